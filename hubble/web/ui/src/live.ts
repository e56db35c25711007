// Follows the relay's stream for the current filters, and connects again when it breaks.

import { useEffect, useState } from "preact/hooks";
import { type Frame, isDenied, type Link, NO_RELAY, type Row, type Service } from "./api";

/** Rows of flows that passed, and as many of denied ones. */
export const ROWS = 100;
const RETRY_MS = 2000;
/** The relay sends a frame every second, even an empty one. */
const SILENCE_MS = 10_000;
/** A browser has six connections to a host, so a tab that nobody looks at gives its own back. */
const HIDDEN_MS = 60_000;

export type NumberedRow = Row & { key: number };

export interface Live {
  query: string;
  services: ReadonlyMap<number, Service>;
  links: ReadonlyMap<number, Link>;
  /** Newest first. */
  rows: NumberedRow[];
  frame?: Frame;
  /** Frames since the stream began. */
  frames: number;
  perSecond: number;
  end: Frame["end"];
}

const empty = (query: string): Live => {
  return { query, services: new Map(), links: new Map(), rows: [], frames: 0, perSecond: 0, end: null };
};

let nextKey = 0;

function merged<T extends { id: number }>(known: ReadonlyMap<number, T>, changed: T[]): ReadonlyMap<number, T> {
  const all = new Map(known);
  for (const item of changed) all.set(item.id, item);
  return all;
}

function apply(live: Live, frame: Frame): Live {
  const room = [ROWS, ROWS];
  const rows = [...frame.rows.map((row) => ({ ...row, key: nextKey++ })).reverse(), ...live.rows]
    .sort((one, other) => other.time - one.time)
    .filter((row) => {
      const kind = Number(isDenied(row.verdict));
      room[kind] = (room[kind] ?? 0) - 1;
      return room[kind] >= 0;
    });
  // The first frames bring what nodes have recorded before, which says nothing about the rate.
  const before = live.frames > 4 ? live.frame : undefined;
  return {
    query: live.query,
    services: merged(live.services, frame.services),
    links: merged(live.links, frame.links),
    rows,
    frame,
    frames: live.frames + 1,
    perSecond: before ? ((frame.flows - before.flows) * 1000) / Math.max(1, frame.now - before.now) : 0,
    end: null,
  };
}

export function useLive(query: string): Live {
  const [live, setLive] = useState(empty(query));
  useEffect(() => {
    let [shown, timer, seenAt] = [empty(query), 0, Date.now()];
    let source: EventSource | undefined;
    const after = (ms: number, step: () => void) => {
      clearTimeout(timer);
      timer = window.setTimeout(step, ms);
    };
    // What was shown stays until a new stream has something to replace it.
    const stop = (end: NonNullable<Frame["end"]>) => {
      source?.close();
      setLive({ ...shown, end });
      if (end.retry) after(RETRY_MS, connect);
      else clearTimeout(timer);
    };
    const broken = () => stop({ why: NO_RELAY, retry: true });
    const isForgotten = () => {
      if (!document.hidden) seenAt = Date.now();
      return Date.now() - seenAt > HIDDEN_MS;
    };
    const connect = () => {
      source?.close();
      if (isForgotten()) return after(RETRY_MS / 4, connect);
      let own = empty(query);
      source = new EventSource(`api/live?${query}`);
      source.onerror = broken;
      source.onmessage = ({ data }) => {
        const frame: Frame = JSON.parse(data);
        if (frame.end) return stop(frame.end);
        if (isForgotten()) return connect();
        own = apply(own, frame);
        shown = own;
        setLive(own);
        after(SILENCE_MS, broken);
      };
      after(SILENCE_MS, broken);
    };
    connect();
    return () => {
      source?.close();
      clearTimeout(timer);
    };
  }, [query]);
  return live.query === query ? live : empty(query);
}
