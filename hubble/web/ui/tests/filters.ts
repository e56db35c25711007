// Filters, and their place in the URL.

import assert from "node:assert/strict";
import { arrows, button, card, cards, have, inTab, says, shop } from "./browser";
import { SHOP } from "./scenes";

inTab("filters stand in the URL, survive a reload, and Back undoes them", SHOP, "", async (page) => {
  await button(page, "Namespaces").click();
  for (const name of ["data", "search"]) await page.getByRole("checkbox", { name }).check();
  await page.keyboard.press("Escape");
  const both = ["cart", "redis", "frontend", "catalog", "index"];
  await have(cards(page), both);
  await page.getByLabel("Verdict").selectOption("audit");
  assert.equal(new URL(page.url()).search, "?namespace=data&namespace=search&verdict=audit");
  await page.reload();
  await have(arrows(page), ["catalog to index: audit"]);
  assert.equal(await page.locator(".flows tbody .badge:not(.audit)").count(), 0);
  await page.goBack();
  await have(cards(page), both);
  await button(page, "Clear").click();
  await shop(page);
  assert.equal(new URL(page.url()).search, "");
});

inTab("a cluster shows what enters and leaves it", SHOP, "?cluster=west&verdict=dropped", async (page) => {
  await have(arrows(page), ["cart to ledger: dropped"]);
});

inTab("what is typed survives new flows, and counts after Enter", SHOP, "", async (page) => {
  await shop(page);
  await page.locator("[name=to]").pressSequentially("*.example.com", { delay: 120 });
  assert.equal(new URL(page.url()).search, "");
  await page.keyboard.press("Enter");
  await have(arrows(page), ["payments to api.example.com: forwarded"]);
});

inTab("a card's panel filters by it", SHOP, "", async (page) => {
  await shop(page);
  await card(page, "ledger").click();
  await button(page, "Only flows to it").click();
  await have(arrows(page), ["cart to ledger: dropped", "payments to ledger: forwarded"]);
  await says(page, "aside", "Called by");
});
