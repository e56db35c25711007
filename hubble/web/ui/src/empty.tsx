// Says why the map is empty, and what to do about it.

import type { Cluster } from "./api";
import type { Filters } from "./filters";
import type { Live } from "./live";
import { counted, sentence } from "./words";

/** The first frames come within half a second, and may just be too early. */
const PATIENCE_FRAMES = 3;

interface Props {
  live: Live;
  clusters: Cluster[] | undefined;
  filters: Filters;
  gaps: string[];
}

export function EmptyMap(props: Props) {
  const [title, text] = reason(props);
  return (
    <div class="empty" role="status">
      <h2>{title}</h2>
      <p>{text}</p>
      {text && props.filters.query && (
        <button type="button" onClick={props.filters.clear}>
          Clear the filters
        </button>
      )}
    </div>
  );
}

function reason({ live, clusters, filters, gaps }: Props): [title: string, text: string] {
  if (live.end?.retry) return ["No flows can be read", `${sentence(live.end.why)}. The page keeps trying.`];
  if (live.end) return ["A filter is wrong", `${sentence(live.end.why)}.`];
  if (!clusters || live.frames < PATIENCE_FRAMES) return ["Asking the nodes…", ""];
  if (live.rows.length > 0) {
    return ["No flow makes a link", "The flows below are replies, translations, or of unknown direction."];
  }
  const names = filters.all("cluster");
  const chosen = clusters.filter(({ name }) => names.length === 0 || names.includes(name));
  if (names.length > 0 && chosen.length === 0) {
    return ["No such cluster", `The relay knows ${clusters.map(({ name }) => name).join(", ")}.`];
  }
  const answering = chosen.flatMap(({ nodes }) => nodes).filter(({ problem }) => !problem);
  if (answering.length === 0) return ["No node answers", `${gaps[0] ?? "The relay knows none"}.`];
  if (answering.every((node) => node.seen_flows === 0)) {
    return ["No traffic yet", `The relay reaches ${counted(answering.length, "node")}, where nothing was recorded.`];
  }
  const namespaces = filters.all("namespace");
  if (namespaces.length > 0 && !chosen.some((it) => it.namespaces.some((name) => namespaces.includes(name)))) {
    return [`No flows in ${namespaces.join(", ")}`, "It does not exist, or its pods have been quiet."];
  }
  const hint = filters.one("since") ? "" : " Choose a time under Since to search the drops that nodes keep on disk.";
  return ["No flow matches", `The relay reaches ${counted(answering.length, "node")}, with only other flows.${hint}`];
}
