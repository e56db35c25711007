// What the relay sends. The types of the same names in ../../src/ describe the fields.

import { useEffect, useState } from "preact/hooks";

export type Verdict = "forwarded" | "dropped" | "audit" | "traced";
export type FlowId = { node: string; uuid: string; nanos: string };

export interface Service {
  id: number;
  kind: "pods" | "service" | "system" | "dns" | "world";
  cluster: string;
  namespace: string;
  name: string;
  filter: string;
}

export interface Link {
  id: number;
  from: number;
  to: number;
  port: string;
  verdict: Verdict;
  count: number;
  last: number;
  reason?: string;
  egress?: string[];
  ingress?: string[];
  flow?: FlowId;
}

export interface Party {
  cluster: string;
  namespace: string;
  name: string;
  address: string;
  identity: number;
  labels: string[];
}

export interface Row {
  flow: FlowId;
  time: number;
  from: Party;
  to: Party;
  port: string;
  verdict: Verdict;
  reason: string;
  direction: string;
  policies: string[];
  event: string;
  summary: string;
  reply: boolean;
}

export interface Frame {
  now: number;
  services: Service[];
  links: Link[];
  rows: Row[];
  flows: number;
  lost: number;
  left_out: number;
  silent: [node: string, why: string][];
  end: { why: string; retry: boolean } | null;
}

export interface Cluster {
  name: string;
  problem: string;
  nodes: { name: string; problem: string; version: string; uptime_secs: number; seen_flows: number }[];
  store: { working: number; failing: number; example: [node: string, why: string] | null };
  namespaces: string[];
}

/** Neither field is set until the first answer. */
export type Answer<T> = { value?: T; error?: string };

export const NO_RELAY = "the relay does not answer, or your login has ended";
/** The relay waits at most 10 s for a node. */
const TIMEOUT_MS = 15_000;

/** Asks once, or again after each pause. So requests never pile up behind a slow one. */
export function useAnswer<T>(path: string, pauseMs?: number): Answer<T> {
  const [latest, setLatest] = useState<[string, Answer<T>]>();
  useEffect(() => {
    let [isWanted, timer] = [true, 0];
    const round = async () => {
      const answer = pauseMs && document.hidden ? undefined : await ask<T>(path);
      if (!isWanted) return;
      if (answer) setLatest([path, answer]);
      if (pauseMs) timer = window.setTimeout(round, pauseMs);
    };
    void round();
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [path, pauseMs]);
  return latest?.[0] === path ? latest[1] : {};
}

async function ask<T>(path: string): Promise<Answer<T>> {
  try {
    const response = await fetch(path, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.ok) return { value: await response.json() };
    // A proxy answers with a page of its own.
    const isOurs = response.headers.get("content-type")?.startsWith("text/plain");
    return { error: isOurs ? await response.text() : `${NO_RELAY} (HTTP ${response.status})` };
  } catch {
    return { error: NO_RELAY };
  }
}

export const isDenied = (verdict: Verdict) => verdict === "dropped" || verdict === "audit";
