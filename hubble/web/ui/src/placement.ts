// Asks the worker of layout.ts where cards and arrows go. It asks only when some have come or gone.

import { useEffect, useRef, useState } from "preact/hooks";
import type { Graph } from "./graph";
import type { Placement, Sketch } from "./shapes";

export function usePlacement(graph: Graph): Placement | undefined {
  const [placement, setPlacement] = useState<Placement>();
  const state = useRef<{ worker?: Worker; asked?: string; isBusy?: boolean }>({}).current;
  useEffect(() => {
    state.worker = new Worker("layout.js");
    state.worker.onmessage = ({ data }) => {
      state.isBusy = false;
      setPlacement(data);
    };
    return () => state.worker?.terminate();
  }, [state]);
  // One question at a time. Its answer draws the map again, and so leads to the next.
  useEffect(() => {
    if (state.isBusy || graph.cards.size === 0) return;
    const byId = (one: { id: string }, other: { id: string }) => (one.id < other.id ? -1 : 1);
    const sketch: Sketch = {
      cards: [...graph.cards.values()].map(({ id, island }) => ({ id, island })).sort(byId),
      arrows: [...graph.arrows.values()].map(({ id, from, to }) => ({ id, from: from.id, to: to.id })).sort(byId),
    };
    const text = JSON.stringify(sketch);
    if (text === state.asked) return;
    [state.asked, state.isBusy] = [text, true];
    state.worker?.postMessage(sketch);
  }, [graph, placement, state]);
  return placement;
}
