// A worker that places the cards and arrows of a small map in layers, so that the page never waits for it.

import { Graph, layout } from "@dagrejs/dagre";
import { inGrid } from "./grid";
import { byId, CARD, MARGIN, type Placement, type Point, type Sketch, side } from "./shapes";

/** Long chains and cycles make layers so large that a screen shows lines and hardly a card. */
const MAX_SIZE = { width: 2800, height: 1600 };
/** Half the width of an arrow's label, and the room in which an arrow bends before and after it. */
const [LABEL, BEND] = [32, 40];

self.onmessage = ({ data }: MessageEvent<Sketch>) => {
  const sketch = { cards: data.cards.sort(byId), arrows: data.arrows.sort(byId) };
  self.postMessage(inLayersIfClear(sketch) ?? inGrid(sketch.cards));
};

function inLayersIfClear(sketch: Sketch): Placement | undefined {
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

/** A path that passes each point horizontally. */
function curve(points: Point[]): string {
  const piece = ({ x, y }: Point, at: number) => {
    const before = points[at - 1];
    return before ? `C${(before.x + x) / 2},${before.y} ${(before.x + x) / 2},${y} ${x},${y}` : `M${x},${y}`;
  };
  return points.map(piece).join("");
}
