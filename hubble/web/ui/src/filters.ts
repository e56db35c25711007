// The filters, whose only home is the URL: a link shows somebody else the same, and Back undoes a change.

import { useEffect, useMemo, useState } from "preact/hooks";

/** The parameters that the relay reads. */
const KEYS = ["cluster", "namespace", "from", "to", "port", "protocol", "verdict", "since"] as const;
export type Key = (typeof KEYS)[number] | "view" | "unfold";

export interface Filters {
  /** The query for the relay; empty if nothing is filtered. */
  query: string;
  all(key: Key): string[];
  one(key: Key): string;
  set(changes: Partial<Record<Key, string | string[]>>): void;
  clear(): void;
}

export function useFilters(): Filters {
  const [search, setSearch] = useState(location.search);
  useEffect(() => {
    const follow = () => setSearch(location.search);
    addEventListener("popstate", follow);
    return () => removeEventListener("popstate", follow);
  }, []);
  return useMemo(() => {
    const parameters = new URLSearchParams(search);
    const all = (key: Key) => parameters.getAll(key).filter(Boolean);
    const set: Filters["set"] = (changes) => {
      const url = new URL(location.href);
      for (const [key, values] of Object.entries(changes)) {
        url.searchParams.delete(key);
        for (const value of [values].flat().filter(Boolean)) url.searchParams.append(key, value);
      }
      if (url.search !== location.search) history.pushState(null, "", url);
      setSearch(url.search);
    };
    return {
      query: String(new URLSearchParams(KEYS.flatMap((key) => all(key).map((value) => [key, value])))),
      all,
      one: (key) => all(key)[0] ?? "",
      set,
      clear: () => set(Object.fromEntries(KEYS.map((key) => [key, ""]))),
    };
  }, [search]);
}
