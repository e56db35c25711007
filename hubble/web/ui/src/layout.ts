// A worker that places cards and arrows, so that the page never waits for it.

import { Graph, layout } from "@dagrejs/dagre";
import { CARD, type Placement, type Point, type Sketch } from "./shapes";

/** Beyond these, dagre needs seconds, and its layers are no clearer than a sorted grid. */
const MAX_CARDS = 60;
const MAX_ARROWS = 80;
/** Long chains and cycles make layers so large that a screen shows lines and hardly a card. */
const MAX_SIZE = { width: 2800, height: 1600 };
/** Half the width of an arrow's label, and the room in which an arrow bends before and after it. */
const [LABEL, BEND] = [32, 40];
const MARGIN = 20;
/** Around the cards of an island, whose title is above them. */
const PADDING = { side: 14, top: 28 };

self.onmessage = ({ data }: MessageEvent<Sketch>) => {
  // The order in which flows came must not change the picture.
  const byId = (one: { id: string }, other: { id: string }) => (one.id < other.id ? -1 : 1);
  const sketch = { cards: data.cards.sort(byId), arrows: data.arrows.filter(({ from, to }) => from !== to).sort(byId) };
  const placement = inLayersIfClear(sketch) ?? inGrid(sketch);
  for (const { id, from, to } of data.arrows) {
    const card = from === to && placement.cards.get(from);
    if (card) placement.arrows.set(id, { path: `M${card.x + CARD.width - 46},${card.y}c-4,-22 30,-22 26,0` });
  }
  self.postMessage(placement);
};

function inLayersIfClear(sketch: Sketch): Placement | undefined {
  if (sketch.cards.length > MAX_CARDS || sketch.arrows.length > MAX_ARROWS) return undefined;
  if (longestChain(sketch) * (CARD.width + 2 * LABEL + BEND) > MAX_SIZE.width) return undefined;
  try {
    const placement = inLayers(sketch);
    return placement.width <= MAX_SIZE.width && placement.height <= MAX_SIZE.height ? placement : undefined;
  } catch {
    // Dagre gives up on a few graphs with groups.
    return undefined;
  }
}

/** About the number of layers that dagre would make. It needs longest for just those graphs that get too wide. */
function longestChain({ cards, arrows }: Sketch): number {
  const lengths = new Map<string, number>();
  const length = (card: string): number => {
    if (!lengths.has(card)) {
      // A cycle ends at this entry.
      lengths.set(card, 0);
      lengths.set(card, 1 + Math.max(0, ...arrows.filter(({ from }) => from === card).map(({ to }) => length(to))));
    }
    return lengths.get(card) ?? 0;
  };
  return Math.max(...cards.map(({ id }) => length(id)));
}

/** Clients stand left of their servers, and arrows go around cards. */
function inLayers({ cards, arrows }: Sketch): Placement {
  const graph = new Graph({ compound: true });
  graph.setGraph({ rankdir: "LR", nodesep: 26, edgesep: 22, ranksep: BEND, marginx: MARGIN, marginy: MARGIN });
  for (const { id, island } of cards) {
    graph.setNode(id, { ...CARD });
    if (island) graph.setNode(`in ${island}`, {}).setParent(id, `in ${island}`);
  }
  for (const { from, to } of arrows) graph.setEdge(from, to, { width: 2 * LABEL, height: 14, labelpos: "c" });
  layout(graph);
  const { width = 0, height = 0 } = graph.graph();
  const box = (id: string) => {
    const { x, y, width, height } = graph.node(id);
    return { x: x - width / 2, y: y - height / 2, width, height };
  };
  const routes = arrows.map(({ id, from, to }) => {
    const { points, x, y }: Point & { points: Point[] } = graph.edge(from, to);
    const [start, end] = [side(box(from), points[1]), side(box(to), points.at(-2))];
    const ahead = end.x > start.x ? LABEL : -LABEL;
    // Dagre adds points on the borders of islands, which would make a bend too sharp to follow.
    const between = points.slice(1, -1).flatMap((point) => {
      if (point.x === x) return [x - ahead, x + ahead].map((at) => ({ x: at, y }));
      const room = Math.min(Math.abs(point.x - start.x), Math.abs(point.x - end.x), Math.abs(point.x - x) - LABEL);
      return room > BEND ? [point] : [];
    });
    const route = [start, ...between, end];
    return [id, { path: curve(route), label: { x, y } }] as const;
  });
  return {
    width,
    height,
    isGrid: false,
    cards: new Map(cards.map(({ id }) => [id, box(id)])),
    islands: new Map(cards.filter(({ island }) => island).map(({ island }) => [island, box(`in ${island}`)])),
    arrows: new Map(routes),
  };
}

/** Islands in rows, each with its cards in the order of their names. */
function inGrid({ cards, arrows }: Sketch): Placement {
  const step = { x: CARD.width + 52, y: CARD.height + 28 };
  const widest = Math.max(7, Math.ceil(Math.sqrt(cards.length) * 0.8));
  const placement: Placement = {
    width: 0,
    height: 0,
    isGrid: true,
    cards: new Map(),
    islands: new Map(),
    arrows: new Map(),
  };
  const members = new Map<string, string[]>();
  for (const { id, island } of cards) members.set(island, [...(members.get(island) ?? []), id]);
  let [x, y] = [MARGIN, MARGIN];
  for (const [island, ids] of members) {
    const columns = Math.min(widest, Math.ceil(Math.sqrt(ids.length) * 0.8));
    const width = (columns - 1) * step.x + CARD.width + 2 * PADDING.side;
    const height = Math.ceil(ids.length / columns) * step.y + PADDING.top - PADDING.side;
    if (x > MARGIN && x + width > (widest + 1) * step.x) [x, y] = [MARGIN, placement.height];
    if (island) placement.islands.set(island, { x, y, width, height });
    for (const [at, id] of ids.entries()) {
      const [column, row] = [at % columns, Math.floor(at / columns)];
      placement.cards.set(id, { x: x + PADDING.side + column * step.x, y: y + PADDING.top + row * step.y });
    }
    x += width + MARGIN;
    placement.width = Math.max(placement.width, x + MARGIN);
    placement.height = Math.max(placement.height, y + height + MARGIN);
  }
  for (const { id, from, to } of arrows) {
    const [start, end] = [placement.cards.get(from), placement.cards.get(to)];
    if (!start || !end) continue;
    const middle = (card: Point) => ({ x: card.x + CARD.width / 2, y: card.y + CARD.height / 2 });
    const [one, other] = [side(start, middle(end)), side(end, middle(start))];
    // A straight line through a row would look like arrows between the cards on its way.
    const bow = start.y === end.y && Math.abs(start.x - end.x) > 1.5 * step.x ? Math.sign(start.x - end.x) * 50 : 0;
    const out = (at: Point, card: Point) => `${at.x + (at.x > card.x ? 48 : -48)},${at.y + bow}`;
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
