// The service map. It is one stop of the Tab key; arrow keys go from card to card, and a card's panel lists its arrows.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { ArrowHeads, ArrowShape, CardShape } from "./drawing";
import type { Filters } from "./filters";
import type { Graph } from "./graph";
import type { Selection } from "./panel";
import { routeOf, usePlacement } from "./placement";
import { type Box, CARD, type Placement } from "./shapes";
import { Viewport } from "./viewport";
import { counted, cut, number } from "./words";

/** More arrows than this hide each other. */
const MAX_DRAWN = 150;
/** Below this scale no name can be read, and text is what makes drawing slow. */
const LEAST_FOR_TEXT = 0.4;
const DIRECTIONS: Record<string, [number, number]> = {
  ArrowLeft: [-1, 0],
  ArrowRight: [1, 0],
  ArrowUp: [0, -1],
  ArrowDown: [0, 1],
};

interface Props {
  graph: Graph;
  filters: Filters;
  /** All clusters, whose order gives them their colours. */
  clusters: string[];
  selection: Selection | undefined;
  select(selection: Selection): void;
}

export function ServiceMap({ graph, filters, clusters, selection, select }: Props) {
  const placement = usePlacement(graph);
  const [focused, setFocused] = useState("");
  // The next card may be out of sight, and is then drawn only because it gets the focus.
  const wanted = useRef("");
  useLayoutEffect(() => {
    if (wanted.current) document.getElementById(`card ${wanted.current}`)?.focus();
    wanted.current = "";
  });
  const cards = [...graph.cards.values()].filter((card) => placement?.cards.has(card.id));
  if (!placement || cards.length === 0) return null;

  const chosen = selection && "id" in selection ? selection.id : "";
  const all = [...graph.arrows.values()];
  const near = new Set(all.filter((it) => [it.id, it.from.id, it.to.id].includes(chosen)));
  const isCrowded = all.length > MAX_DRAWN;
  const others = all.filter((it) => !near.has(it) && (!isCrowded || it.verdict !== "forwarded"));
  const drawn = [...near, ...others].slice(0, MAX_DRAWN).reverse();
  const stop = cards.some((card) => card.id === focused) ? focused : cards[0]?.id;
  const islands = new Map(cards.map((card) => [card.island, card.cluster]));
  const colour = (cluster: string) => (clusters.includes(cluster) ? `c${clusters.indexOf(cluster) % 6}` : "");

  const move = (event: KeyboardEvent, from: string) => {
    const direction = DIRECTIONS[event.key];
    if (!direction || event.altKey) return;
    event.preventDefault();
    const next = neighbour(placement, from, direction);
    if (!next) return;
    wanted.current = next;
    setFocused(next);
  };
  const isIn = (visible: Box, card: string) => {
    const { x, y } = placement.cards.get(card) ?? visible;
    const [right, bottom] = [visible.x + visible.width, visible.y + visible.height];
    return x + CARD.width > visible.x && x < right && y + CARD.height > visible.y && y < bottom;
  };

  return (
    <>
      <Viewport width={placement.width} height={placement.height}>
        {(visible, scale) => (
          <>
            <ArrowHeads />
            {[...placement.islands].map(
              ([name, box]) =>
                islands.has(name) && (
                  <g key={name} class={`island ${colour(islands.get(name) ?? "")}`}>
                    <rect {...box} rx={10} />
                    <text x={box.x + 10} y={box.y + 16}>
                      {cut(name, Math.floor(box.width / 7.5))}
                    </text>
                  </g>
                ),
            )}
            <g class={`${placement.isGrid ? "grid" : ""} ${near.size > 0 ? "dimmed" : ""}`}>
              {drawn.map((arrow) => (
                <ArrowShape
                  key={arrow.id}
                  arrow={arrow}
                  route={routeOf(placement, arrow)}
                  isNear={near.has(arrow)}
                  select={() => select({ kind: "arrow", id: arrow.id })}
                />
              ))}
            </g>
            <g>
              {cards
                .filter(({ id }) => id === stop || isIn(visible, id))
                .map((card) => (
                  <CardShape
                    key={card.id}
                    card={card}
                    at={placement.cards.get(card.id)}
                    look={`${colour(card.cluster)} ${card.id === chosen ? "chosen" : ""}`}
                    hasText={scale >= LEAST_FOR_TEXT}
                    isStop={card.id === stop}
                    select={() => select({ kind: "card", id: card.id })}
                    focus={() => setFocused(card.id)}
                    move={(event) => move(event, card.id)}
                  />
                ))}
            </g>
            {placement.isGrid &&
              drawn
                .filter((arrow) => near.has(arrow))
                .map((arrow) => (
                  <path key={arrow.id} class={`over ${arrow.verdict}`} d={routeOf(placement, arrow)?.path} />
                ))}
          </>
        )}
      </Viewport>
      <p class="legend">
        <span class="key forwarded">forwarded</span>
        <span class="key dropped">dropped</span>
        <span class="key audit">audit</span>
        {isCrowded &&
          `${number(drawn.length)} of ${counted(all.length, "link")}: denied ones, and those of the chosen card`}
        {graph.canFold && (
          <button type="button" onClick={() => filters.set({ unfold: filters.one("unfold") ? "" : "all" })}>
            {filters.one("unfold") ? "Fold namespaces" : "Unfold namespaces"}
          </button>
        )}
      </p>
    </>
  );
}

/** The nearest card in a direction. Those straight ahead count as nearer. */
function neighbour({ cards }: Placement, from: string, [right, down]: [number, number]): string | undefined {
  const { x, y } = cards.get(from) ?? { x: 0, y: 0 };
  const ahead = [...cards].flatMap(([id, at]) => {
    const forward = (at.x - x) * right + (at.y - y) * down;
    return forward > 0 ? [{ id, cost: forward + 3 * Math.abs((at.x - x) * down + (at.y - y) * right) }] : [];
  });
  return ahead.sort((one, other) => one.cost - other.cost)[0]?.id;
}
