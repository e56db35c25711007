// The health of clusters, their stores and their nodes.

import type { Answer, Cluster } from "./api";
import type { Live } from "./live";
import { counted, number, sentence, span } from "./words";

/** Nodes of a cluster that are listed. Those with a problem come first. */
const MAX_NODES = 200;

/** What keeps flows of these clusters from the page; of all clusters if none is named. */
export function gaps(clusters: Cluster[], live: Live, chosen: string[]): string[] {
  const nodes = new Map(live.frame?.silent);
  for (const cluster of clusters) {
    if (cluster.problem) nodes.set(`${cluster.name}/*`, cluster.problem);
    for (const { name, problem } of cluster.nodes) if (problem) nodes.set(`${cluster.name}/${name}`, problem);
  }
  return [...nodes]
    .filter(([node]) => chosen.length === 0 || chosen.some((cluster) => node.startsWith(`${cluster}/`)))
    .map(([node, why]) => `${node.endsWith("/*") ? `cluster ${node.slice(0, -2)}` : node}: ${why}`);
}

export function summary({ value: clusters, error }: Answer<Cluster[]>): { text: string; isWell: boolean } {
  if (!clusters) return { text: error ? "unknown" : "…", isWell: !error };
  const nodes = clusters.flatMap((cluster) => cluster.nodes);
  const troubles = [
    [clusters.filter((cluster) => cluster.problem).length, "cluster", "lost"],
    [nodes.filter((node) => node.problem).length, "node", "silent"],
    [clusters.filter((cluster) => cluster.store.failing > 0).length, "store", "failing"],
  ] as const;
  const told = troubles.filter(([count]) => count > 0).map(([count, noun, how]) => `${counted(count, noun)} ${how}`);
  const well = `${counted(clusters.length, "cluster")}, ${counted(nodes.length, "node")}`;
  return { text: told.join(", ") || well, isWell: told.length === 0 };
}

export function Health({ health }: { health: Answer<Cluster[]> }) {
  return (
    <main class="health">
      {health.error && <p class="dropped">{sentence(health.error)}</p>}
      {health.value?.map((cluster) => (
        <ClusterHealth key={cluster.name} cluster={cluster} />
      ))}
    </main>
  );
}

function ClusterHealth({ cluster: { name, problem, nodes, store } }: { cluster: Cluster }) {
  const sorted = nodes.toSorted((one, other) => Number(!one.problem) - Number(!other.problem));
  const answering = nodes.filter((node) => !node.problem).length;
  return (
    <section aria-label={name}>
      <h2>{name}</h2>
      <p class={problem || answering < nodes.length ? "dropped" : "forwarded"}>
        <b>Nodes</b> {problem ? `✕ ${problem}` : `${answering} of ${nodes.length} answer`}
      </p>
      <p class={store.example ? "dropped" : store.working > 0 ? "forwarded" : "faint"}>
        <b>Store</b>{" "}
        {store.example
          ? `✕ fails for ${store.failing} of ${counted(store.failing + store.working, "node")}. ${store.example.join(" says: ")}`
          : store.working > 0
            ? `works for the ${counted(store.working, "node")} that report on it`
            : "no node reports on it"}
      </p>
      {nodes.length > 0 && (
        <table>
          <thead>
            <tr>
              {["Node", "State", "Version", "Up for", "Flows seen"].map((title) => (
                <th key={title}>{title}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {sorted.slice(0, MAX_NODES).map((node) => (
              <tr key={node.name}>
                <td>{node.name}</td>
                {node.problem ? (
                  <td class="dropped" colSpan={4}>
                    ✕ {node.problem}
                  </td>
                ) : (
                  <>
                    <td class="forwarded">✓ answers</td>
                    <td>{node.version}</td>
                    <td>{span(node.uptime_secs)}</td>
                    <td>{number(node.seen_flows)}</td>
                  </>
                )}
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {nodes.length > MAX_NODES && <p class="faint">and {nodes.length - MAX_NODES} more</p>}
    </section>
  );
}
