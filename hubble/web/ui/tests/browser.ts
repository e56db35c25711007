// Chromium, and a fresh tab for each test. An error in the page or a request to another site fails the test.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { chromium, type Locator, type Page } from "playwright-core";
import type { Scene } from "./scenes";

export const PAGE = process.env.HUBBLE_PAGE ?? assert.fail("run this by: cargo xtask test --long chromium");
const PATIENCE_MS = 15_000;

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
after(() => browser.close());

export async function play(scene: Scene) {
  const request = { method: "PUT", headers: { "content-type": "application/json" }, body: JSON.stringify(scene) };
  assert.ok((await fetch(new URL("/scene", PAGE), request)).ok);
}

/** `address` is relative to the page. */
export function inTab(name: string, scene: Scene, address: string, steps: (page: Page) => Promise<void>) {
  test(name, async () => {
    await play(scene);
    const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
    const faults: string[] = [];
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => faults.push(String(error)));
    page.on("console", (line) => line.text().includes("Content Security Policy") && faults.push(line.text()));
    page.on("request", (it) => new URL(it.url()).origin !== new URL(PAGE).origin && faults.push(it.url()));
    try {
      await page.goto(new URL(address, PAGE).href);
      await steps(page);
      assert.deepEqual(faults, []);
    } finally {
      await page.close();
    }
  });
}

/** Waits until the elements have these texts, in any order. */
export async function have(elements: Locator, texts: string[]) {
  const [wanted, end] = [texts.toSorted(), Date.now() + PATIENCE_MS];
  const found = async () => (await elements.allTextContents()).sort();
  while (String(await found()) !== String(wanted) && Date.now() < end) await elements.page().waitForTimeout(50);
  assert.deepEqual(await found(), wanted);
}

export const says = (page: Page, part: string, text: string | RegExp) =>
  page.locator(part).filter({ hasText: text }).first().waitFor();
export const button = (page: Page, name: string) => page.getByRole("button", { name }).first();
export const card = (page: Page, name: string) => page.locator(".card", { has: page.getByText(name, { exact: true }) });
export const arrow = (page: Page, title: string) => page.locator(".arrow", { hasText: title });
export const cards = (page: Page) => page.locator(".card .name");
export const arrows = (page: Page) => page.locator(".arrow title");

/** Waits until the whole shop is on the map. */
export const shop = (page: Page) => page.locator(".arrow").nth(10).waitFor({ state: "attached" });

/** Keeps a picture in the folder that SCREENSHOTS names, if any. */
export async function picture(page: Page, name: string) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });
}
