// Where cards and arrows go. For a small map it asks the worker of layout.ts, and only when some have come or gone.

import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import type { Arrow, Graph } from "./graph";
import { inGrid, pathInGrid } from "./grid";
import { CARD, type Placement, type Route, type Sketch } from "./shapes";

/** Beyond these, dagre needs seconds, and its layers are no clearer than a sorted grid. */
const MAX_CARDS = 60;
const MAX_ARROWS = 80;

// The page has one map. Its worker starts with the page, and so is ready before the first flows.
const worker = new Worker("layout.js");
const state: { asked?: Graph | undefined; isBusy?: boolean; latest?: Placement; show?(placement: Placement): void } =
  {};

worker.onmessage = ({ data }: MessageEvent<Placement>) => {
  [state.isBusy, state.latest] = [false, data];
  state.show?.(data);
};

function hasSameKeys(one: Map<string, unknown>, other: Map<string, unknown> | undefined): boolean {
  return one.size === other?.size && [...one.keys()].every((key) => other.has(key));
}

const betweenCards = (graph: Graph) => [...graph.arrows.values()].filter(({ from, to }) => from !== to);

export function usePlacement(graph: Graph): Placement | undefined {
  const [answer, setAnswer] = useState(state.latest);
  state.show = setAnswer;
  const grid = useMemo(() => {
    const isLarge = graph.cards.size > MAX_CARDS || betweenCards(graph).length > MAX_ARROWS;
    return isLarge ? inGrid([...graph.cards.values()]) : undefined;
  }, [graph]);
  // One question at a time. Its answer draws the map again, and so leads to the next.
  useLayoutEffect(() => {
    // A map that shrinks keeps its grid until the worker has answered.
    if (grid) [state.asked, state.latest] = [undefined, grid];
    const { asked, isBusy } = state;
    if (grid || isBusy || graph === asked || graph.cards.size === 0) return;
    state.asked = graph;
    if (hasSameKeys(graph.cards, asked?.cards) && hasSameKeys(graph.arrows, asked?.arrows)) return;
    state.isBusy = true;
    worker.postMessage({
      cards: [...graph.cards.values()].map(({ id, island }) => ({ id, island })),
      arrows: betweenCards(graph).map(({ id, from, to }) => ({ id, from: from.id, to: to.id })),
    } satisfies Sketch);
  }, [graph, grid, answer]);
  return grid ?? state.latest;
}

/** There is none until the arrow has been placed. */
export function routeOf(placement: Placement, { id, from, to }: Arrow): Route | undefined {
  const [start, end] = [placement.cards.get(from.id), placement.cards.get(to.id)];
  if (!start || !end) return undefined;
  if (from === to) return { path: `M${start.x + CARD.width - 46},${start.y}c-4,-22 30,-22 26,0` };
  return placement.isGrid ? { path: pathInGrid(start, end) } : placement.arrows.get(id);
}
