// The keyboard, contrast in both themes, and a narrow window.

import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { arrow, button, card, cards, have, inTab, picture, says, shop } from "./browser";
import { ADVICE, lost, NODES, SHOP } from "./scenes";

async function tabTo(page: Page, part: string) {
  for (let presses = 0; presses < 30; presses++) {
    await page.keyboard.press("Tab");
    if (await page.locator(`${part}:focus-visible`).count()) return;
  }
  assert.fail(`Tab does not reach ${part}`);
}

inTab("the keyboard reaches a drop's advice, the table and the filters", SHOP, "?to=bank/ledger", async (page) => {
  await have(cards(page), ["cart", "payments", "ledger"]);
  await tabTo(page, ".card");
  for (const key of ["ArrowRight", "ArrowRight", "Enter"]) await page.keyboard.press(key);
  await says(page, "aside h2", "ledger");
  await tabTo(page, ".peer");
  await page.keyboard.press("Enter");
  await says(page, ".why", ADVICE);
  await page.keyboard.press("Escape");
  await have(page.locator("aside"), []);
  await says(page, ".card:focus", "ledger");
  await tabTo(page, "tr");
  for (const key of ["ArrowDown", "Enter"]) await page.keyboard.press(key);
  await says(page, "aside h2", "→ ledger-0");
  await page.keyboard.press("Escape");
  await page.locator("tr:nth-child(2):focus").waitFor();
  await page.keyboard.type("/cart\n");
  await have(cards(page), ["cart", "ledger"]);
});

/** Texts whose contrast to their ground is below 4.5, as WCAG 2 computes it. It runs in the page. */
function faintTexts(): string[] {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  if (!canvas) return ["no canvas"];
  const luminance = (layers: string[]) => {
    for (const colour of layers) {
      canvas.fillStyle = colour;
      canvas.fillRect(0, 0, 1, 1);
    }
    const linear = (value: number) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
    const [red = 0, green = 0, blue = 0] = [...canvas.getImageData(0, 0, 1, 1).data].map((it) => linear(it / 255));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };
  return [...document.body.querySelectorAll(":not(title, noscript, option, :disabled)")].flatMap((element) => {
    if (![...element.childNodes].some((child) => child instanceof Text && child.data.trim())) return [];
    const grounds: string[] = [];
    for (let at: Element | null = element; at; at = at.parentElement)
      grounds.unshift(getComputedStyle(at).backgroundColor);
    const [style, isDrawn] = [getComputedStyle(element), element instanceof SVGElement];
    const shape = isDrawn && element.parentElement?.querySelector("rect");
    if (shape) grounds.push(getComputedStyle(shape).fill);
    const both = [luminance(grounds) + 0.05, luminance([isDrawn ? style.fill : style.color]) + 0.05];
    const contrast = Math.max(...both) / Math.min(...both);
    return contrast < 4.5 ? [`${element.textContent}: ${contrast.toFixed(2)}`] : [];
  });
}

const ground = (page: Page) => page.evaluate(() => getComputedStyle(document.body).backgroundColor);

for (const colorScheme of ["light", "dark"] as const) {
  const scene = { ...SHOP, nodes: [...NODES, lost("west/node-3", "timed out")] };
  inTab(`every text can be read in the ${colorScheme} theme`, scene, "", async (page) => {
    await page.emulateMedia({ colorScheme });
    await shop(page);
    assert.equal(Number((await ground(page)).match(/\d+/)) < 128, colorScheme === "dark");
    await arrow(page, "cart to ledger").locator("text").click();
    await says(page, ".why", ADVICE);
    assert.deepEqual(await page.evaluate(faintTexts), []);
    for (const verdict of ["forwarded", "dropped", "audit"]) {
      await page.locator(`.flows .badge.${verdict}`).first().click();
      assert.deepEqual(await page.evaluate(faintTexts), []);
    }
    await button(page, "Health").click();
    await says(page, ".health", "timed out");
    assert.deepEqual(await page.evaluate(faintTexts), []);
  });
}

inTab("the chosen theme is kept", SHOP, "", async (page) => {
  const light = await ground(page);
  await button(page, "Dark theme").click();
  await button(page, "Light theme").waitFor();
  await page.reload();
  await button(page, "Light theme").waitFor();
  assert.notEqual(await ground(page), light);
});

inTab("a narrow window has room for the map and the panel", SHOP, "", async (page) => {
  await page.setViewportSize({ width: 420, height: 800 });
  await shop(page);
  await card(page, "cart").click();
  for (const part of [".map", "aside"]) {
    const box = await page.locator(part).boundingBox();
    assert.ok(box && box.width === 420 && box.height > 300, `${part}: ${JSON.stringify(box)}`);
  }
  await picture(page, "narrow");
});
