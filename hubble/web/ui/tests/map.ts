// What the map shows, and that it follows the relay.

import assert from "node:assert/strict";
import { arrow, arrows, card, cards, have, inTab, PAGE, picture, play, says, shop } from "./browser";
import { allowed, denied, flow, NODES, SHOP } from "./scenes";

// cilium/hubble-ui#736 asks for all namespaces at once, and #1065 for an island for each.
inTab("namespaces of two clusters are islands of one map", SHOP, "", async (page) => {
  await shop(page);
  await have(page.locator(".island text"), ["east / shop", "east / data", "west / bank", "west / search"]);
  await have(page.locator(".arrow:not(.forwarded) title"), [
    "cart to ledger: dropped",
    "checkout to host: dropped",
    "catalog to index: audit",
  ]);
  const misplaced = await page.evaluate(() => {
    const boxes = (part: string) =>
      [...document.querySelectorAll(`${part} rect`)].map((shape) => {
        const { left, right, top, bottom } = shape.getBoundingClientRect();
        return {
          left,
          right,
          top,
          bottom,
          name: shape.parentElement?.firstElementChild?.textContent || shape.parentElement?.textContent || "",
        };
      });
    const [cards, islands] = [boxes(".card"), boxes(".island")];
    type Box = (typeof cards)[number];
    const touch = (a: Box, b: Box) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
    return cards.filter(
      (card) =>
        cards.some((other) => other !== card && touch(card, other)) ||
        islands.some((island) => touch(card, island) !== card.name.includes(island.name)),
    );
  });
  assert.deepEqual(misplaced, []);
  await picture(page, "shop");
});

const link = (more: object) => flow("east/shop/web", "west/shop/db", 80, more);
const OPEN = { nodes: NODES, live: [link(allowed("shop/db"))] };

inTab("a link turns red with the first drop, and green when drops have ended", OPEN, "", async (page) => {
  await have(arrows(page), ["web to db: forwarded"]);
  // The sender's node still forwards what the receiver's node drops.
  await play({ nodes: NODES, live: [link(denied("shop/db")), link({})] });
  await have(arrows(page), ["web to db: dropped"]);
  await play(OPEN);
  await page.waitForTimeout(3000);
  await have(arrows(page), ["web to db: forwarded"]);
});

const PEERS = { nodes: NODES, live: [flow("east/data/etcd", "east/data/etcd", 2380, denied("data/etcd"))] };

inTab("a drop between pods of one service has an arrow", PEERS, "", async (page) => {
  await have(arrows(page), ["etcd to etcd: dropped"]);
});

const TO_HOST = {
  nodes: NODES,
  recorded: [
    flow("east/test/curl", "reserved:host", 10250, { ...denied("test/closed", [], "egress"), is_reply: null }),
  ],
  live: [flow("east/test/curl", "example.com", 443)],
  per_second: 2000,
};

// cilium/hubble-ui#1125: only the command line showed it.
inTab(
  "one drop on the way to the host stays on the map and in the table in a flood",
  TO_HOST,
  "?namespace=test",
  async (page) => {
    await says(page, "#rate", /\d,\d{3} seen/);
    await page.locator(".scroller").hover();
    await page.mouse.wheel(0, 5000);
    await says(page, ".flows tbody tr", /curl-0.*host.*10250\/TCP.*dropped.*test\/closed/);
    await have(arrows(page), ["curl to host: dropped", "curl to example.com: forwarded"]);
  },
);

inTab("after a failure of the relay the page says so, and goes on by itself", SHOP, "", async (page) => {
  await shop(page);
  await play({ failure: "the relay is stopping" });
  await says(page, ".notices", "The relay is stopping. What you see is old");
  assert.equal(await card(page, "cart").count(), 1);
  await page.route("**/api/**", (route) => route.fulfill({ status: 502, contentType: "text/html", body: "proxy" }));
  await says(page, ".notices", "The relay does not answer");
  await play(OPEN);
  await page.unrouteAll();
  await have(cards(page), ["web", "db"]);
  await have(page.locator(".notices p"), []);
});

// cilium/hubble-ui#814: polls piled up, and only a part of the flows was drawn.
inTab("flows come by one request that stays open", OPEN, "", async (page) => {
  await have(arrows(page), ["web to db: forwarded"]);
  const asked: string[] = [];
  page.on("request", (request) => asked.push(new URL(request.url()).pathname));
  await play(SHOP);
  await arrow(page, "checkout to host").waitFor({ state: "attached" });
  await page.waitForTimeout(4000);
  assert.ok(asked.length <= 2 && asked.every((path) => path.endsWith("/api/health")), String(asked));
});

inTab("the base path is found without its slash, and keeps the filters", SHOP, "../hubble?port=6379", async (page) => {
  await have(cards(page), ["cart", "redis"]);
  assert.equal(page.url(), `${PAGE}?port=6379`);
});
