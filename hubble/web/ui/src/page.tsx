// The page: filters on top, the map over the table of flows, and a panel beside them.

import { render } from "preact";
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import { type Cluster, useAnswer } from "./api";
import { EmptyMap } from "./empty";
import { type Filters, useFilters } from "./filters";
import { graphOf } from "./graph";
import { gaps, Health, summary } from "./health";
import { type Live, type NumberedRow, useLive } from "./live";
import { ServiceMap } from "./map";
import { Panel, type Selection } from "./panel";
import { FlowTable } from "./table";
import { ThemeButton } from "./theme";
import { Toolbar } from "./toolbar";
import { counted, sentence } from "./words";

const HEALTH_PAUSE_MS = 5000;

function Page() {
  const filters = useFilters();
  const live = useLive(filters.query);
  const health = useAnswer<Cluster[]>("api/health", HEALTH_PAUSE_MS);
  const [{ text, isWell }, isHealth] = [summary(health), filters.one("view") === "health"];
  useEffect(() => {
    const search = (event: KeyboardEvent) => {
      if (event.key !== "/" || event.target instanceof HTMLInputElement) return;
      event.preventDefault();
      document.querySelector<HTMLElement>("input[name=from]")?.focus();
    };
    addEventListener("keydown", search);
    return () => removeEventListener("keydown", search);
  }, []);
  return (
    <>
      <header class="top">
        <img src="icon.svg" alt="" />
        <h1>
          Hubble <span class="faint wide">Causeway</span>
        </h1>
        <nav>
          <button type="button" aria-current={!isHealth} onClick={() => filters.set({ view: "" })}>
            Traffic
          </button>
          <button type="button" aria-current={isHealth} onClick={() => filters.set({ view: "health" })}>
            Health <span class={`badge ${isWell ? "forwarded" : "dropped"}`}>{text}</span>
          </button>
        </nav>
        <ThemeButton />
      </header>
      <div class={isHealth ? "view hidden" : "view"}>
        <Traffic filters={filters} live={live} clusters={health.value} />
      </div>
      {isHealth && <Health health={health} />}
    </>
  );
}

function Traffic({ filters, live, clusters }: { filters: Filters; live: Live; clusters: Cluster[] | undefined }) {
  const [selection, select] = useState<Selection>();
  const choose = useCallback((row: NumberedRow) => select({ kind: "flow", row }), []);
  const isUnfolded = filters.one("unfold") !== "";
  const graph = useMemo(() => {
    const open = new URLSearchParams(live.query).getAll("namespace");
    return graphOf(live.services, live.links, live.frame?.now ?? 0, (name) => isUnfolded || open.includes(name));
  }, [live, isUnfolded]);
  const missing = gaps(clusters ?? [], live, filters.all("cluster"));
  const isEmpty = graph.cards.size === 0;
  const notices = [
    live.end && !isEmpty && `${sentence(live.end.why)}. What you see is old; the page keeps trying.`,
    missing[0] && `No flows from ${missing[0]}${missing.length > 1 ? `; nor from ${missing.length - 1} more` : ""}`,
    live.frame?.left_out && `The map is full and lacks ${counted(live.frame.left_out, "flow")}: narrow the filters.`,
  ];
  return (
    <>
      <Toolbar filters={filters} clusters={clusters ?? []} />
      <div class="notices" role="status">
        {notices.map((notice) => (notice ? <p key={notice}>{notice}</p> : null))}
      </div>
      <main class="traffic">
        <section class="map" aria-label="Service map">
          {isEmpty && <EmptyMap live={live} clusters={clusters} filters={filters} gaps={missing} />}
          <ServiceMap
            graph={graph}
            filters={filters}
            clusters={clusters?.map(({ name }) => name) ?? []}
            selection={selection}
            select={select}
          />
        </section>
        <FlowTable live={live} chosen={selection?.kind === "flow" ? selection.row : undefined} choose={choose} />
        {selection && (
          <Panel
            selection={selection}
            close={() => select(undefined)}
            graph={graph}
            live={live}
            filters={filters}
            select={select}
          />
        )}
      </main>
    </>
  );
}

render(<Page />, document.body);
