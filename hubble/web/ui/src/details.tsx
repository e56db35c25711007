// What the panel says about a card, an arrow and a flow.

import { isDenied, type Party, type Row } from "./api";
import { Decision } from "./decision";
import { kindOf } from "./drawing";
import type { Filters } from "./filters";
import { type Arrow, type Card, current, type Graph, place } from "./graph";
import type { Live } from "./live";
import type { Selection } from "./panel";
import { Badge, clock, counted, span } from "./words";

/** Arrows of a card in each direction, and links of an arrow, that are listed. Denied ones come first. */
const MAX_ARROWS = 50;
const MAX_LINKS = 20;
/** Drops of an arrow that nodes are asked about; each question takes one of the relay's streams. */
const MAX_EXPLAINED = 3;

export interface Context {
  graph: Graph;
  live: Live;
  filters: Filters;
  select(selection: Selection): void;
}

const filterOf = (card: Card) => (card.isFolded ? card.namespace && `${card.namespace}/` : card.services[0]?.filter);

export function CardDetails({ card, graph, filters, select }: Context & { card: Card }) {
  const list = (title: string, own: "from" | "to", other: "from" | "to") => {
    const arrows = [...graph.arrows.values()].filter((arrow) => arrow[own] === card);
    arrows.sort((one, other) => Number(isDenied(other.verdict)) - Number(isDenied(one.verdict)));
    return (
      arrows.length > 0 && (
        <section>
          <h3>{title}</h3>
          {arrows.slice(0, MAX_ARROWS).map((arrow) => (
            <button type="button" class="peer" key={arrow.id} onClick={() => select({ kind: "arrow", id: arrow.id })}>
              <span>
                {arrow[other].name} <span class="faint">{place(arrow[other])}</span>
              </span>
              <Badge verdict={arrow.verdict} />
            </button>
          ))}
          {arrows.length > MAX_ARROWS && <p class="faint">and {arrows.length - MAX_ARROWS} more</p>}
          <button type="button" onClick={() => filters.set({ [other]: "", [own]: filterOf(card) ?? "" })}>
            Only flows {own} it
          </button>
        </section>
      )
    );
  };
  return (
    <>
      <h2>{card.name}</h2>
      <p class="faint">{[place(card), kindOf(card)].filter(Boolean).join(" · ")}</p>
      {card.namespace && (
        <button type="button" onClick={() => filters.set({ cluster: card.cluster, namespace: card.namespace })}>
          Open this namespace
        </button>
      )}
      {list("Called by", "to", "from")}
      {list("Calls", "from", "to")}
    </>
  );
}

export function ArrowDetails({ arrow, live, filters }: Context & { arrow: Arrow }) {
  const { from, to } = arrow;
  const [inForce, now] = [new Set(current(arrow.links)), live.frame?.now ?? 0];
  const rank = (link: Arrow["links"][number]) => 2 * Number(inForce.has(link)) + Number(isDenied(link.verdict));
  const links = arrow.links.toSorted((one, other) => rank(other) - rank(one));
  return (
    <>
      <h2>
        {from.name} → {to.name}
      </h2>
      <p class="faint">
        {place(from) || kindOf(from)} → {place(to) || kindOf(to)}
      </p>
      <button type="button" onClick={() => filters.set({ from: filterOf(from) ?? "", to: filterOf(to) ?? "" })}>
        Only these flows
      </button>
      {links.slice(0, MAX_LINKS).map((link, at) => (
        <section key={link.id}>
          <h3>
            {link.port} <Badge verdict={link.verdict} />
          </h3>
          <p class="faint">
            {(from.isFolded || to.isFolded) &&
              `${live.services.get(link.from)?.name} → ${live.services.get(link.to)?.name}: `}
            {counted(link.count, "flow")}, the last{" "}
            {now - link.last < 2000 ? "just now" : `${span((now - link.last) / 1000)} ago`}
          </p>
          {inForce.has(link) ? (
            <Decision
              verdict={link.verdict}
              reason={link.reason}
              policies={[
                ["egress", link.egress],
                ["ingress", link.ingress],
              ]}
              flow={at < MAX_EXPLAINED ? link.flow : undefined}
            />
          ) : (
            <p class="faint">
              {isDenied(link.verdict) ? "Later flows had another verdict." : "Before the drops, or on the way to them."}
            </p>
          )}
        </section>
      ))}
      {links.length > MAX_LINKS && <p class="faint">and {links.length - MAX_LINKS} more</p>}
    </>
  );
}

export function FlowDetails({ row }: { row: Row }) {
  const end = (title: string, party: Party) => (
    <section>
      <h3>
        {title} {party.name}
      </h3>
      <p class="faint">{[place(party), party.address, `identity ${party.identity}`].filter(Boolean).join(" · ")}</p>
      {[...new Set(party.labels)].map((label) => (
        <code key={label} class="label">
          {label}
        </code>
      ))}
    </section>
  );
  return (
    <>
      <h2>
        {row.from.name} → {row.to.name}
      </h2>
      <p class="faint">{[clock(row.time), row.flow.node, row.event, row.summary].filter(Boolean).join(" · ")}</p>
      <section>
        <h3>
          {row.reply && "Reply to "}
          {row.port} <Badge verdict={row.verdict} />
        </h3>
        <Decision
          verdict={row.verdict}
          reason={row.reason}
          policies={[[row.direction, row.policies]]}
          flow={row.flow}
        />
      </section>
      {end("From", row.from)}
      {end("To", row.to)}
    </>
  );
}
