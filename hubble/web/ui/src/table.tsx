// The latest flows. It stands still while the pointer or the focus is in it, so that a row can be read and chosen.

import { useMemo, useRef, useState } from "preact/hooks";
import type { Party } from "./api";
import { place } from "./graph";
import { type Live, type NumberedRow, ROWS } from "./live";
import { Badge, clock, counted, number } from "./words";

/** The least height of a row in pixels, and the rows that are drawn beyond those in sight. */
const [ROW_HEIGHT, SPARE_ROWS] = [27, 5];

interface Props {
  live: Live;
  chosen: NumberedRow | undefined;
  choose(row: NumberedRow): void;
}

export function FlowTable({ live, chosen, choose }: Props) {
  const [isPaused, setPaused] = useState(false);
  const [hasPointer, setPointer] = useState(false);
  const [focused, setFocused] = useState<number>();
  // Most rows are replaced before anybody scrolls to them, so they are drawn only then. At most half the window is ours.
  const [scrolled, setScrolled] = useState(0);
  const count = scrolled + Math.ceil(innerHeight / 2 / ROW_HEIGHT) + SPARE_ROWS;
  const shown = useRef(live);
  const isHeld = isPaused || hasPointer || focused !== undefined;
  if (!isHeld || shown.current.query !== live.query || shown.current.rows.length === 0) shown.current = live;
  const { rows } = shown.current;
  const stop = rows.some((row) => row.key === focused) ? focused : rows[0]?.key;

  const body = useMemo(
    () =>
      rows.slice(0, count).map((row) => (
        <tr
          key={row.key}
          class={row.key === chosen?.key ? "chosen" : undefined}
          tabIndex={row.key === stop ? 0 : -1}
          onClick={() => choose(row)}
          onFocus={() => setFocused(row.key)}
          onBlur={() => setFocused(undefined)}
          onKeyDown={(event) => {
            const { nextElementSibling, previousElementSibling } = event.currentTarget;
            const next = { ArrowDown: nextElementSibling, ArrowUp: previousElementSibling }[event.key];
            if (next instanceof HTMLElement) next.focus();
            else if (event.key === "Enter" || event.key === " ") choose(row);
            else return;
            event.preventDefault();
          }}
        >
          <td class="faint">{clock(row.time)}</td>
          <End party={row.from} />
          <End party={row.to} />
          <td>{row.reply ? <span class="faint">reply</span> : row.port}</td>
          <td>
            <Badge verdict={row.verdict} />
          </td>
          <td>
            {row.policies.length > 0 && `${row.policies.map((policy) => policy.split(" ").at(-1)).join(", ")}`}
            <span class="faint">
              {row.policies.length > 0 && (row.reason || row.summary) && " · "}
              {row.reason || row.summary}
            </span>
          </td>
        </tr>
      )),
    [rows, count, chosen, stop, choose],
  );

  const { flows = 0, lost = 0 } = live.frame ?? {};
  return (
    <section class="flows" aria-label="Flows">
      <header>
        <h2>Flows</h2>
        <span class="faint" id="rate">
          {number(flows)} seen{live.perSecond > 0 && `, ${number(live.perSecond)} a second`}
          {flows > ROWS && (
            <span class="wide">
              {" "}
              · the latest {ROWS} that passed and {ROWS} that were denied
            </span>
          )}
        </span>
        {lost > 0 && <span class="audit">{counted(lost, "event")} lost by nodes</span>}
        <button type="button" aria-pressed={isPaused} onClick={() => setPaused(!isPaused)}>
          {isPaused ? "Resume" : isHeld ? "Held" : "Pause"}
        </button>
      </header>
      <div class="scroller" onScroll={(event) => setScrolled(Math.floor(event.currentTarget.scrollTop / ROW_HEIGHT))}>
        <table onPointerEnter={() => setPointer(true)} onPointerLeave={() => setPointer(false)}>
          <thead>
            <tr>
              {["Time", "From", "To", "Port", "Verdict", "Policy and details"].map((title) => (
                <th key={title}>{title}</th>
              ))}
            </tr>
          </thead>
          <tbody>{body}</tbody>
        </table>
        <div style={{ height: `${Math.max(0, rows.length - count) * ROW_HEIGHT}px` }} />
      </div>
    </section>
  );
}

function End({ party }: { party: Party }) {
  return (
    <td>
      {party.name} <span class="faint">{place(party) || party.address}</span>
    </td>
  );
}
