// The controls of the filters.

import { useEffect, useRef, useState } from "preact/hooks";
import type { Cluster } from "./api";
import type { Filters, Key } from "./filters";

/** Choices that a list shows at one time. Its search finds the others. */
const MAX_LISTED = 200;
const END = "A pod's name or its start, namespace/pod, label=value, an address or prefix, a DNS name, or an identity";

type Control = { filters: Filters; name: Key; label: string };

export function Toolbar({ filters, clusters }: { filters: Filters; clusters: Cluster[] }) {
  const chosen = clusters.filter(({ name }) => !filters.one("cluster") || filters.all("cluster").includes(name));
  return (
    <search class="toolbar">
      <Several filters={filters} name="cluster" label="Clusters" choices={clusters.map(({ name }) => name)} />
      <Several filters={filters} name="namespace" label="Namespaces" choices={chosen.flatMap((it) => it.namespaces)} />
      <Text filters={filters} name="from" label="From" example="pod, label=value, IP" help={END} />
      <Text filters={filters} name="to" label="To" example="pod, IP, *.example.com" help={END} />
      <Text filters={filters} name="port" label="Port" example="any" help="The destination port" />
      <One
        filters={filters}
        name="protocol"
        label="Protocol"
        none="any"
        choices={["tcp", "udp", "icmp", "sctp", "dns", "http"]}
      />
      <One filters={filters} name="verdict" label="Verdict" none="any" choices={["forwarded", "dropped", "audit"]} />
      <One filters={filters} name="since" label="Since" none="recent" choices={["1m", "1h", "6h", "24h"]} />
      <button type="button" disabled={!filters.query} onClick={filters.clear}>
        Clear
      </button>
    </search>
  );
}

function Text({ filters, name, label, example, help }: Control & { example: string; help: string }) {
  // The page is drawn again every second, which must not undo what is being typed.
  const [input, value] = [useRef<HTMLInputElement>(null), filters.one(name)];
  useEffect(() => {
    if (input.current) input.current.value = value;
  }, [value]);
  return (
    <label class={`field ${name}`} title={help}>
      <span>{label}</span>
      <input
        ref={input}
        name={name}
        placeholder={example}
        autocomplete="off"
        spellcheck={false}
        onChange={(event) => filters.set({ [name]: event.currentTarget.value.trim() })}
      />
    </label>
  );
}

function One({ filters, name, label, none, choices }: Control & { none: string; choices: string[] }) {
  const value = filters.one(name);
  return (
    <label class="field">
      <span>{label}</span>
      <select name={name} value={value} onChange={(event) => filters.set({ [name]: event.currentTarget.value })}>
        {[...new Set(["", ...choices, value])].map((choice) => (
          <option key={choice} value={choice}>
            {choice || none}
          </option>
        ))}
      </select>
    </label>
  );
}

function Several({ filters, name, label, choices }: Control & { choices: string[] }) {
  const [search, setSearch] = useState("");
  const chosen = filters.all(name);
  const found = [...new Set([...choices, ...chosen])].filter((choice) => choice.includes(search)).sort();
  const toggle = (choice: string) =>
    filters.set({ [name]: chosen.includes(choice) ? chosen.filter((it) => it !== choice) : [...chosen, choice] });
  return (
    <div class={`several ${name}`}>
      <button type="button" class="field" popovertarget={`choose-${name}`}>
        <span>{label}</span> {chosen.length > 2 ? `${chosen.length} chosen` : chosen.join(", ") || "all"} ▾
      </button>
      <div id={`choose-${name}`} popover="auto">
        <input
          aria-label={`Search ${name}s`}
          placeholder="Search"
          autofocus
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
        {found.slice(0, MAX_LISTED).map((choice) => (
          <label key={choice}>
            <input type="checkbox" checked={chosen.includes(choice)} onChange={() => toggle(choice)} /> {choice}
          </label>
        ))}
        {found.length === 0 && <p class="faint">None has had flows.</p>}
        {found.length > MAX_LISTED && <p class="faint">and {found.length - MAX_LISTED} more</p>}
      </div>
    </div>
  );
}
