// Asks the worker of layout.ts where cards and arrows go. It asks only when some have come or gone.

import { useLayoutEffect, useState } from "preact/hooks";
import type { Graph } from "./graph";
import type { Placement, Sketch } from "./shapes";

// The page has one map. Its worker starts with the page, and so is ready before the first flows.
const worker = new Worker("layout.js");
const state: { asked?: Graph; isBusy?: boolean; latest?: Placement; show?(placement: Placement): void } = {};

worker.onmessage = ({ data }: MessageEvent<Placement>) => {
  [state.isBusy, state.latest] = [false, data];
  state.show?.(data);
};

function hasSameKeys(one: Map<string, unknown>, other: Map<string, unknown> | undefined): boolean {
  return one.size === other?.size && [...one.keys()].every((key) => other.has(key));
}

export function usePlacement(graph: Graph): Placement | undefined {
  const [placement, setPlacement] = useState(state.latest);
  state.show = setPlacement;
  // One question at a time. Its answer draws the map again, and so leads to the next.
  useLayoutEffect(() => {
    const { asked, isBusy } = state;
    if (isBusy || graph === asked || graph.cards.size === 0) return;
    state.asked = graph;
    if (hasSameKeys(graph.cards, asked?.cards) && hasSameKeys(graph.arrows, asked?.arrows)) return;
    state.isBusy = true;
    worker.postMessage({
      cards: [...graph.cards.values()].map(({ id, island }) => ({ id, island })),
      arrows: [...graph.arrows.values()].map(({ id, from, to }) => ({ id, from: from.id, to: to.id })),
    } satisfies Sketch);
  }, [graph, placement]);
  return placement;
}
