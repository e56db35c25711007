// How one card and one arrow look.
// biome-ignore-all lint/a11y/useSemanticElements: SVG has no button element.

import { isDenied, type Service } from "./api";
import { type Arrow, type Card, place } from "./graph";
import { CARD, type Point, type Route } from "./shapes";
import { counted, cut, signOf } from "./words";

const KINDS: Record<Service["kind"], string> = {
  pods: "pods",
  service: "Service address",
  system: "system",
  dns: "DNS name",
  world: "outside",
};

/** A triangle with an exclamation mark, in the lower right corner of a card. */
const WARNING = `M${CARD.width - 15},26l8,14h-16zm-1,5v5h2v-5zm0,6v2h2v-2z`;

export function kindOf(card: Card): string {
  const kind = card.services[0]?.kind ?? "pods";
  if (card.isFolded) return counted(card.services.length, kind === "dns" ? "name" : "service");
  return kind === "system" && card.cluster ? `in ${card.cluster}` : KINDS[kind];
}

interface CardProps {
  card: Card;
  at: Point | undefined;
  look: string;
  hasText: boolean;
  isStop: boolean;
  select(): void;
  focus(): void;
  move(event: KeyboardEvent): void;
}

export function CardShape({ card, at, look, hasText, isStop, select, focus, move }: CardProps) {
  const title = [card.name, place(card), isDenied(card.verdict) && "has denied flows"].filter(Boolean).join(", ");
  return (
    <g
      id={`card ${card.id}`}
      class={`card ${look}`}
      transform={`translate(${at?.x} ${at?.y})`}
      role="button"
      tabindex={isStop ? 0 : -1}
      onClick={select}
      onFocus={focus}
      onKeyDown={(event) => {
        if (event.key !== "Enter" && event.key !== " ") return move(event);
        event.preventDefault();
        select();
      }}
    >
      <title>{title}</title>
      <rect {...CARD} rx={8} />
      <circle cx={16} cy={23} r={5} />
      {hasText && (
        <>
          <text x={30} y={20} class="name">
            {cut(card.name, 17)}
          </text>
          <text x={30} y={36}>
            {cut(kindOf(card), 18)}
          </text>
        </>
      )}
      {isDenied(card.verdict) && <path class={`warning ${card.verdict}`} d={WARNING} />}
    </g>
  );
}

interface ArrowProps {
  arrow: Arrow;
  route: Route | undefined;
  isNear: boolean;
  select(): void;
}

export function ArrowShape({ arrow, route, isNear, select }: ArrowProps) {
  if (!route) return null;
  const { verdict, ports, from, to } = arrow;
  const sign = verdict === "forwarded" ? "" : `${signOf(verdict)} `;
  return (
    <g
      class={`arrow ${verdict} ${arrow.isIdle ? "idle" : ""} ${isNear ? "near" : ""}`}
      role="button"
      tabindex={-1}
      onClick={select}
    >
      <title>{`${from.name} to ${to.name}: ${arrow.isMixed ? "partly " : ""}${verdict}`}</title>
      <path d={route.path} class="reach" />
      <path d={route.path} class="line" marker-end={`url(#head-${verdict})`} />
      {route.label && (
        <text x={route.label.x} y={route.label.y + 4}>
          {`${sign}${ports[0]}${ports.length > 1 ? ` +${ports.length - 1}` : ""}`}
        </text>
      )}
    </g>
  );
}

export function ArrowHeads() {
  return (
    <defs>
      {["forwarded", "dropped", "audit"].map((verdict) => (
        <marker
          key={verdict}
          id={`head-${verdict}`}
          class={verdict}
          markerUnits="userSpaceOnUse"
          markerWidth={9}
          markerHeight={9}
          refX={8}
          refY={4.5}
          orient="auto"
        >
          <path d="M0,0L9,4.5L0,9z" />
        </marker>
      ))}
    </defs>
  );
}
