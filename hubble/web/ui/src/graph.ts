// Turns services and links into the cards and arrows of the map. A large map has one card for each namespace.

import type { Link, Service, Verdict } from "./api";

/** More cards than this cannot be read on one screen. */
const MAX_UNFOLDED = 40;
/** A port counts as open again when packets have passed for this long after its last drop. */
const HEALED_MS = 10_000;
/** An arrow fades after this time without a flow. */
const IDLE_MS = 60_000;

export interface Card {
  /** Made of names, so it stays the same in another stream. */
  id: string;
  name: string;
  cluster: string;
  namespace: string;
  /** The cluster and namespace that it stands in; empty outside of all. */
  island: string;
  isFolded: boolean;
  services: Service[];
  /** The worst of the arrows from and to it. */
  verdict: Verdict;
}

export interface Arrow {
  id: string;
  from: Card;
  to: Card;
  links: Link[];
  /** The worst of its ports. */
  verdict: Verdict;
  /** The ports that have this verdict. */
  ports: string[];
  /** Whether some ports are open and others denied. */
  isMixed: boolean;
  isIdle: boolean;
}

export interface Graph {
  cards: Map<string, Card>;
  arrows: Map<string, Arrow>;
  canFold: boolean;
}

export const place = (it: { cluster: string; namespace: string }) =>
  [it.cluster, it.namespace].filter(Boolean).join(" / ");

/** `stays` says which namespaces are never folded. */
export function graphOf(
  services: ReadonlyMap<number, Service>,
  links: ReadonlyMap<number, Link>,
  now: number,
  stays: (namespace: string) => boolean,
): Graph {
  const [cards, arrows, cardOf] = [new Map<string, Card>(), new Map<string, Arrow>(), new Map<number, Card>()];
  const canFold = services.size > MAX_UNFOLDED;
  for (const service of services.values()) {
    const { cluster, namespace, kind } = service;
    const isFolded = canFold && (namespace !== "" || kind === "dns") && !stays(namespace);
    // The world is there twice, as a client and as a server.
    const own = kind === "world" ? service.id : service.filter;
    const id = JSON.stringify(isFolded ? [cluster, namespace] : [cluster, namespace, kind, own]);
    const [name, island] = isFolded ? [namespace || "DNS names", cluster] : [service.name, namespace && place(service)];
    const card: Card = cards.get(id) ?? {
      id,
      name,
      cluster,
      namespace,
      island,
      isFolded,
      services: [],
      verdict: "forwarded",
    };
    card.services.push(service);
    cards.set(id, card);
    cardOf.set(service.id, card);
  }
  for (const link of links.values()) {
    const [from, to] = [cardOf.get(link.from), cardOf.get(link.to)];
    if (!from || !to) continue;
    const id = from.id + to.id;
    const known = arrows.get(id);
    if (known) known.links.push(link);
    else
      arrows.set(id, { id, from, to, links: [link], verdict: "forwarded", ports: [], isMixed: false, isIdle: false });
  }
  for (const arrow of arrows.values()) judge(arrow, now);
  return { cards, arrows, canFold };
}

/** The sender's node forwards what the receiver's node drops, so the latest flow alone does not tell. */
export function current(links: Link[]): Link[] {
  if (links.length === 1) return links;
  const latest = new Map<string, Link>();
  const weight = (link: Link) => link.last + (link.verdict === "forwarded" ? 0 : HEALED_MS);
  for (const link of links) {
    const key = `${link.from} ${link.to} ${link.port}`;
    const other = latest.get(key);
    if (!other || weight(link) > weight(other)) latest.set(key, link);
  }
  return [...latest.values()];
}

function judge(arrow: Arrow, now: number) {
  const links = current(arrow.links);
  const has = (verdict: Verdict) => links.some((link) => link.verdict === verdict);
  arrow.verdict = has("dropped") ? "dropped" : has("audit") ? "audit" : "forwarded";
  arrow.ports = [...new Set(links.filter((link) => link.verdict === arrow.verdict).map((link) => link.port))];
  arrow.isMixed = arrow.verdict !== "forwarded" && has("forwarded");
  arrow.isIdle = links.every((link) => now - link.last > IDLE_MS);
  for (const card of [arrow.from, arrow.to]) {
    if (card.verdict === "forwarded" || arrow.verdict === "dropped") card.verdict = arrow.verdict;
  }
}
