// The view of health, and the reasons that an empty map gives.

import { button, card, inTab, picture, play, says } from "./browser";
import { flow, lost, NODES, node, type Scene, SHOP } from "./scenes";

const TROUBLED = [
  ...NODES,
  node("east/node-3", { stores: [{ cluster: "west", problem: "its certificate has expired" }] }),
  lost("west/node-3", "timed out"),
  lost("north/*", "its nodes are not known"),
];

inTab("lost clusters, silent nodes and failing stores are named", { ...SHOP, nodes: TROUBLED }, "", async (page) => {
  await says(page, "nav", "1 cluster lost, 1 node silent, 1 store failing");
  await says(page, ".notices", "No flows from cluster north: its nodes are not known; nor from 1 more");
  await button(page, "Health").click();
  await says(page, "[aria-label=east]", "3 of 3 answer");
  await says(
    page,
    "[aria-label=west]",
    /fails for 1 of 5 nodes. east\/node-3 says: its certificate.*node-3✕ timed out/,
  );
  await says(page, "[aria-label=north]", "its nodes are not known");
  await picture(page, "health");
  await play(SHOP);
  await says(page, "nav", "2 clusters, 4 nodes");
  await button(page, "Traffic").click();
  await card(page, "cart").click();
});

const REPLY = flow("east/shop/db", "east/shop/web", 40000, { is_reply: true });
const EMPTY: [Scene, address: string, reason: RegExp][] = [
  [{ failure: "too many streams" }, "", /No flows can be read.*Too many streams/],
  [{}, "", /No node answers.*knows none/],
  [{ nodes: [lost("east/one", "bad certificate")] }, "", /No node answers.*east\/one: bad certificate/],
  [{ nodes: [node("east/one", { seen_flows: 0 })] }, "", /No traffic yet/],
  [{ nodes: NODES, live: [REPLY] }, "", /No flow makes a link/],
  [SHOP, "?cluster=south", /No such cluster.*east, west/],
  [SHOP, "?namespace=mail", /No flows in mail/],
  [SHOP, "?port=http", /A filter is wrong.*65535/],
  [SHOP, "?port=25", /No flow matches/],
];

// cilium/hubble-ui#1046: "No data found to render a service map", whatever the cause.
for (const [scene, address, reason] of EMPTY) {
  inTab(`an empty map says why: ${reason.source.split(".*").join(", ")}`, scene, address, (page) =>
    says(page, ".empty", reason),
  );
}
