// The panel beside the map. It takes the focus when something is chosen, and Escape gives the focus back.

import { useLayoutEffect, useRef } from "preact/hooks";
import { ArrowDetails, CardDetails, type Context, FlowDetails } from "./details";
import type { NumberedRow } from "./live";

export type Selection = { kind: "card" | "arrow"; id: string } | { kind: "flow"; row: NumberedRow };

export function Panel({ selection, close, ...context }: Context & { selection: Selection; close(): void }) {
  const panel = useRef<HTMLElement>(null);
  const opener = useRef<Element | null>(null);
  useLayoutEffect(() => {
    if (!panel.current?.contains(document.activeElement) && document.activeElement !== document.body) {
      opener.current = document.activeElement;
    }
    panel.current?.focus();
  }, [selection]);
  const leave = () => {
    if (opener.current instanceof HTMLElement || opener.current instanceof SVGElement) opener.current.focus();
    close();
  };

  const card = selection.kind === "card" && context.graph.cards.get(selection.id);
  const arrow = selection.kind === "arrow" && context.graph.arrows.get(selection.id);
  return (
    <aside ref={panel} tabIndex={-1} aria-label="Details" onKeyDown={({ key }) => key === "Escape" && leave()}>
      <button type="button" class="close" aria-label="Close" onClick={leave}>
        ✕
      </button>
      {selection.kind === "flow" ? (
        <FlowDetails key={selection.row.key} row={selection.row} />
      ) : card ? (
        <CardDetails card={card} {...context} />
      ) : arrow ? (
        <ArrowDetails key={arrow.id} arrow={arrow} {...context} />
      ) : (
        <p class="faint">This is not on the map now.</p>
      )}
    </aside>
  );
}
