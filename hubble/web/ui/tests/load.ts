// How fast the page answers with 500 services and 5,000 flows a second. cilium/hubble-ui#325 froze with 3,000 pods.

import assert from "node:assert/strict";
import type { Locator, Page } from "playwright-core";
import { button, card, inTab, picture, says } from "./browser";
import { large } from "./scenes";

const BOUND_MS = 200;
const ROUNDS = 5;

/** Milliseconds from the press of the mouse until the frame has been painted in which `result` is there. */
async function click(page: Page, result: string): Promise<number> {
  const watch = await page.evaluateHandle((result) => {
    if (document.querySelector(result)) throw new Error(`${result} is there before the click`);
    const time = new Promise<number>((resolve) => {
      const wait = (press: Event) =>
        requestAnimationFrame(() => {
          if (document.querySelector(result)) setTimeout(() => resolve(performance.now() - press.timeStamp));
          else wait(press);
        });
      addEventListener("pointerdown", wait, { once: true, capture: true });
    });
    return { time };
  }, result);
  await Promise.all([page.mouse.down(), page.mouse.up()]);
  await page.waitForFunction((result) => document.querySelector(result), result);
  return watch.evaluate(({ time }) => time);
}

inTab("25 namespaces fit on one screen, and one of them opens", large(), "", async (page) => {
  await page.waitForFunction(() => document.querySelectorAll(".card").length === 25);
  await says(page, "#rate", /\d\d,\d{3} seen/);
  assert.ok(
    await page
      .locator(".viewport")
      .evaluate((it) => it.scrollWidth <= it.clientWidth && it.scrollHeight <= it.clientHeight),
  );
  await picture(page, "large");
  await card(page, "team-3").click();
  await button(page, "Open this namespace").click();
  await card(page, "service-79").click();
  await says(page, "#rate", "a second");
  await picture(page, "namespace");
});

inTab(
  "cards out of sight are reached by scrolling, by the keyboard and by Fit",
  large(),
  "?unfold=all",
  async (page) => {
    await says(page, ".legend", "of 1,500 links");
    assert.equal(await card(page, "service-199").count(), 0);
    await card(page, "service-0").focus();
    for (let presses = 0; presses < 25; presses++) await page.keyboard.press("ArrowDown");
    await says(page, ".card:focus", "west");
    await page.locator(".viewport").evaluate((it) => it.scrollTo(0, it.scrollHeight));
    await card(page, "service-199").waitFor();
    await button(page, "Fit").click();
    await page.locator(".card").nth(499).waitFor();
  },
);

inTab("a click is answered within 0.2 s under load", large(), "?unfold=all", async (page) => {
  await says(page, ".legend", "of 1,500 links");
  await says(page, "#rate", /\d\d,\d{3} seen/);
  const session = await page.context().newCDPSession(page);
  await session.send("Performance.enable");
  const cpu = async () => {
    const { metrics } = await session.send("Performance.getMetrics");
    return 1000 * (metrics.find(({ name }) => name === "ThreadTime")?.value ?? Number.NaN);
  };
  const counters = async () => {
    const seen = Number((await page.locator("#rate").textContent())?.split(" ")[0]?.replaceAll(",", ""));
    return { seen, cpu: await cpu(), at: Date.now() };
  };
  const since = async (start: Awaited<ReturnType<typeof counters>>) => {
    const { seen, cpu, at } = await counters();
    return { rate: (1000 * (seen - start.seen)) / (at - start.at), share: (100 * (cpu - start.cpu)) / (at - start.at) };
  };
  const start = await counters();
  await page.waitForTimeout(5000);
  const idle = await since(start);

  const times = new Map<string, { wall: number; cpu: number }[]>();
  const measure = async (name: string, target: Locator, result: string) => {
    await target.hover();
    const before = await cpu();
    const wall = await click(page, result);
    times.set(name, [...(times.get(name) ?? []), { wall, cpu: (await cpu()) - before }]);
  };
  for (let round = 0; round < ROUNDS; round++) {
    await measure("choose a card", card(page, `service-${10 + round}`), ".peer");
    await measure("choose a link", page.locator(".peer").first(), "aside h3 .badge");
    await measure("close the panel", page.locator(".close"), "main:not(:has(aside))");
    await measure("choose a flow", page.locator(".flows tbody tr").first(), "aside .label");
    await measure("fold", page.locator(".legend button"), ".card:nth-child(25):last-child");
    await measure("unfold", page.locator(".legend button"), ".card:nth-child(40)");
    await measure("show health", page.locator("nav button").last(), ".health");
    await measure("show traffic", page.locator("nav button").first(), ".view:not(.hidden) .card");
  }
  const { rate } = await since(start);
  await picture(page, "unfolded");
  console.log(
    `500 services, ${rate.toFixed(0)} flows a second; between clicks the main thread is ${idle.share.toFixed(0)} % busy`,
  );
  for (const [name, list] of times) {
    const figures = (key: "wall" | "cpu") => {
      const sorted = list.map((it) => Math.round(it[key])).sort((one, other) => one - other);
      return `median ${sorted[ROUNDS >> 1]}, worst ${sorted.at(-1)} ms`;
    };
    console.log(`${name}: ${figures("wall")}; CPU of the main thread, with the test's own scripts: ${figures("cpu")}`);
  }
  assert.ok(rate > 4500, `only ${rate} flows a second arrived`);
  const worst = Math.max(...[...times.values()].flat().map(({ wall }) => wall));
  assert.ok(worst <= BOUND_MS, `the slowest answer took ${worst.toFixed(0)} ms`);
});
