// The panel: which policy decided, and what would change that.

import assert from "node:assert/strict";
import { arrow, button, card, inTab, picture, play, says, shop } from "./browser";
import { ADVICE, denied, flow, lost, NODES, node, SHOP } from "./scenes";

inTab("an arrow names its policy, and a drop what would allow it", SHOP, "", async (page) => {
  await page.emulateMedia({ colorScheme: "dark" });
  await shop(page);
  await arrow(page, "cart to redis").locator("text").click();
  await says(page, "aside", /Allowed by\s*CiliumNetworkPolicy data\/redis ingress/);
  await arrow(page, "cart to ledger").locator("text").click();
  await says(page, "aside", /No rule allows it.*Denied by\s*CiliumNetworkPolicy bank\/ledger ingress/);
  await says(page, ".why", ADVICE);
  await page.mouse.move(0, 0);
  await says(page, "#rate", "a second");
  await picture(page, "panel");
});

inTab("the table holds still under the pointer, and a row opens its flow", SHOP, "?port=5432", async (page) => {
  const row = page.locator(".flows tbody tr", { hasText: "dropped" }).first();
  await row.hover();
  await button(page, "Held").waitFor();
  const before = await row.textContent();
  await page.waitForTimeout(1500);
  assert.equal(await row.textContent(), before);
  await row.click();
  await says(page, "aside", /cart-0 → ledger-0.*k8s:app=cart/);
  await says(page, ".why", ADVICE);
});

inTab("a drop that its node has forgotten still names its policy", SHOP, "", async (page) => {
  await shop(page);
  await play({ nodes: NODES });
  await arrow(page, "cart to ledger").locator("text").click();
  await says(page, "aside", /bank\/ledger.*no longer has this flow/);
});

const MARKUP = `<img src=x onerror="document.title='run'"><b id=made>`;
const HOSTILE = {
  nodes: [node(`${MARKUP}/${MARKUP}`, { version: MARKUP }), lost("east/one", MARKUP)],
  live: [
    flow(`${MARKUP}/${MARKUP}/${MARKUP}`, "east/shop/db", 80, denied(`${MARKUP}/${MARKUP}`, [MARKUP])),
    flow("east/shop/db", `east/__proto__/\u202e${"long".repeat(5000)}`, 80, { Summary: MARKUP }),
  ],
};

inTab("text from clusters and from the URL stays text", HOSTILE, "", async (page) => {
  const check = async (part: string) => {
    await says(page, part, MARKUP);
    assert.equal(await page.locator("#made, img[src=x]").count(), 0);
    assert.equal(await page.title(), "Hubble · Causeway");
    assert.ok(!(await page.locator("body").textContent())?.includes("\u202e"));
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${part} is too wide`);
  };
  await says(page, ".card", "longlong");
  for (const part of [".card", ".flows", ".notices"]) await check(part);
  await card(page, "db").click();
  await check("aside");
  await page.locator(".peer", { hasText: "dropped" }).click();
  await check(".why");
  await button(page, "Health").click();
  await check(".health");
  await page.goto(new URL(`?${new URLSearchParams({ namespace: MARKUP.repeat(9) })}`, page.url()).href);
  await check(".empty");
});
