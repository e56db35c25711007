// A worker that places cards and arrows, so that the page never waits for it.

import { Graph, layout } from "@dagrejs/dagre";
import { CARD, type Placement, type Point, type Sketch } from "./shapes";

/** Beyond these, dagre needs seconds, and its layers are no clearer than a sorted grid. */
const MAX_CARDS = 80;
const MAX_ARROWS = 120;
const MARGIN = 20;
/** Around the cards of an island, whose title is above them. */
const PADDING = { side: 14, top: 28 };

self.onmessage = ({ data }: MessageEvent<Sketch>) => {
  const sketch = { ...data, arrows: data.arrows.filter(({ from, to }) => from !== to) };
  try {
    const isSmall = sketch.cards.length <= MAX_CARDS && sketch.arrows.length <= MAX_ARROWS;
    self.postMessage(isSmall ? inLayers(sketch) : inGrid(sketch));
  } catch {
    // Dagre gives up on a few graphs with groups.
    self.postMessage(inGrid(sketch));
  }
};

/** Clients stand left of their servers, and arrows go around cards. */
function inLayers({ cards, arrows }: Sketch): Placement {
  const graph = new Graph({ compound: true });
  graph.setGraph({ rankdir: "LR", nodesep: 26, edgesep: 22, ranksep: 22, marginx: MARGIN, marginy: MARGIN });
  for (const { id, island } of cards) {
    graph.setNode(id, { ...CARD });
    if (island) graph.setNode(`in ${island}`, {}).setParent(id, `in ${island}`);
  }
  for (const { from, to } of arrows) graph.setEdge(from, to, { width: 64, height: 14, labelpos: "c" });
  layout(graph);
  const { width = 0, height = 0 } = graph.graph();
  if (!Number.isFinite(width + height)) throw new Error("the layout has no size");
  const box = (id: string) => {
    const { x, y, width, height } = graph.node(id);
    return { x: x - width / 2, y: y - height / 2, width, height };
  };
  const routes = arrows.map(({ id, from, to }) => {
    const { points, x, y }: Point & { points: Point[] } = graph.edge(from, to);
    const between = points.slice(1, -1);
    const route = [side(box(from), between[0]), ...between, side(box(to), between.at(-1))];
    return [id, { path: curve(route), label: { x, y } }] as const;
  });
  return {
    width,
    height,
    cards: new Map(cards.map(({ id }) => [id, box(id)])),
    islands: new Map(cards.filter(({ island }) => island).map(({ island }) => [island, box(`in ${island}`)])),
    arrows: new Map(routes),
  };
}

/** Islands in rows, each with its cards in the order of their names. */
function inGrid({ cards, arrows }: Sketch): Placement {
  const step = { x: CARD.width + 36, y: CARD.height + 16 };
  const widest = Math.max(6, Math.ceil(Math.sqrt(cards.length) * 0.8));
  const placement: Placement = { width: 0, height: 0, cards: new Map(), islands: new Map(), arrows: new Map() };
  const members = new Map<string, string[]>();
  for (const { id, island } of cards) members.set(island, [...(members.get(island) ?? []), id]);
  let [x, y] = [MARGIN, MARGIN];
  for (const [island, ids] of members) {
    const columns = Math.min(widest, Math.ceil(Math.sqrt(ids.length) * 0.7));
    const width = (columns - 1) * step.x + CARD.width + 2 * PADDING.side;
    const height = Math.ceil(ids.length / columns) * step.y + PADDING.top;
    if (x > MARGIN && x + width > (widest + 1) * step.x) [x, y] = [MARGIN, placement.height];
    if (island) placement.islands.set(island, { x, y, width, height });
    for (const [at, id] of ids.entries()) {
      const [column, row] = [at % columns, Math.floor(at / columns)];
      placement.cards.set(id, { x: x + PADDING.side + column * step.x, y: y + PADDING.top + row * step.y });
    }
    x += width + MARGIN;
    placement.width = Math.max(placement.width, x);
    placement.height = Math.max(placement.height, y + height + MARGIN);
  }
  for (const { id, from, to } of arrows) {
    const [start, end] = [placement.cards.get(from), placement.cards.get(to)];
    if (!start || !end) continue;
    const middle = (card: Point) => ({ x: card.x + CARD.width / 2, y: card.y + CARD.height / 2 });
    const [one, other] = [side(start, middle(end)), side(end, middle(start))];
    const out = (at: Point, card: Point) => `${at.x + (at.x > card.x ? 48 : -48)},${at.y}`;
    placement.arrows.set(id, {
      path: `M${one.x},${one.y}C${out(one, start)} ${out(other, end)} ${other.x},${other.y}`,
    });
  }
  return placement;
}

/** Where an arrow touches a card: on the side that faces `towards`, and a little towards it. */
function side(card: Point, towards: Point = card): Point {
  const middle = card.y + CARD.height / 2;
  const shift = Math.max(-15, Math.min(15, (towards.y - middle) / 5));
  return { x: towards.x >= card.x + CARD.width / 2 ? card.x + CARD.width : card.x, y: middle + shift };
}

/** A path that passes each point horizontally. */
function curve(points: Point[]): string {
  const piece = ({ x, y }: Point, at: number) => {
    const before = points[at - 1];
    return before ? `C${(before.x + x) / 2},${before.y} ${(before.x + x) / 2},${y} ${x},${y}` : `M${x},${y}`;
  };
  return points.map(piece).join("");
}
