// What the fake relay of ../../tests/web/fake.rs serves: nodes and flows, in the JSON of Hubble's API.

export interface Scene {
  failure?: string;
  nodes?: object[];
  recorded?: object[];
  live?: object[];
  per_second?: number;
}

const identities = new Map<string, number>();
let flows = 0;

/** `CLUSTER/NAMESPACE/APP`, a reserved label, or a DNS name. */
function end(text: string, replica = 0) {
  const identity = identities.get(text) ?? 1000 + identities.size;
  identities.set(text, identity);
  const [cluster_name, namespace, app] = text.split("/");
  if (!app) return { identity, labels: [text.startsWith("reserved:") ? text : "reserved:world"] };
  const labels = [`k8s:app=${app}`, `k8s:io.kubernetes.pod.namespace=${namespace}`];
  return { identity, cluster_name, namespace, pod_name: `${app}-${replica}`, labels };
}

export function flow(from: string, to: string, port: number, more: object = {}, replica = 0) {
  const [source, destination] = [end(from, replica), end(to, replica)];
  const address = ({ identity }: { identity: number }) => `10.0.${identity >> 8}.${identity & 255}`;
  return {
    uuid: `flow-${flows++}`,
    node_name: `${source.cluster_name ?? destination.cluster_name}/node-1`,
    source,
    destination,
    destination_names: /^[\w.]+$/.test(to) ? [to] : [],
    IP: { source: address(source), destination: address(destination) },
    l4: { [port === 53 ? "UDP" : "TCP"]: { source_port: 40000, destination_port: port } },
    verdict: "FORWARDED",
    is_reply: false,
    event_type: { type: 5 },
    Summary: port === 53 ? "UDP" : "TCP Flags: SYN",
    ...more,
  };
}

function policy(text: string) {
  const [namespace, name] = text.split("/");
  return [{ kind: "CiliumNetworkPolicy", namespace, name }];
}

export const allowed = (by: string) => ({ traffic_direction: "INGRESS", ingress_allowed_by: policy(by) });

export function denied(by: string, why: string[] = [], direction = "ingress") {
  const verdict = { verdict: "DROPPED", drop_reason_desc: "POLICY_DENIED", why };
  return { ...verdict, traffic_direction: direction.toUpperCase(), [`${direction}_denied_by`]: policy(by) };
}

export function node(name: string, more: object = {}) {
  const stores = [{ cluster: "east" }, { cluster: "west" }];
  return { name, state: "NODE_CONNECTED", version: "0.3.0", uptime_ns: 9e13, seen_flows: 1_204_331, stores, ...more };
}

export const lost = (name: string, problem: string) => ({ name, state: "NODE_UNAVAILABLE", problem });
export const NODES = ["east/node-1", "east/node-2", "west/node-1", "west/node-2"].map((name) => node(name));
export const ADVICE = "add to bank/ledger an ingress rule: fromEndpoints that select k8s:app=cart, port 5432/TCP";
const NEAR = 'bank/ledger allows this port from other peers: k8s:app=payments, where this peer has "cart"';

/** A shop in two clusters, with two drops and a flow that only audit mode lets pass. */
export const SHOP = {
  nodes: NODES,
  live: [
    flow("reserved:world", "east/shop/frontend", 443, allowed("shop/frontend")),
    flow("east/shop/frontend", "east/shop/cart", 8080, allowed("shop/cart")),
    flow("east/shop/cart", "west/bank/ledger", 5432, denied("bank/ledger", [NEAR, ADVICE])),
    flow("east/shop/frontend", "east/shop/checkout", 8080, allowed("shop/checkout")),
    flow("east/shop/frontend", "west/search/catalog", 9200),
    flow("east/shop/checkout", "west/bank/payments", 8443, allowed("bank/payments")),
    flow("west/bank/payments", "west/bank/ledger", 5432, allowed("bank/ledger")),
    flow("east/shop/cart", "east/data/redis", 6379, allowed("data/redis")),
    flow("west/bank/payments", "api.example.com", 443),
    flow("west/search/catalog", "west/search/index", 9300, { ...denied("search/index"), verdict: "AUDIT" }),
    flow("east/shop/checkout", "reserved:host", 10250, denied("shop/checkout", [], "egress")),
  ],
} satisfies Scene;

/** 500 services of six pods each, in 25 namespaces of two clusters. Each calls three others; one link in 50 is denied. */
export function large(): Scene {
  const name = (at: number) => {
    const team = Math.floor(at / 20) % 25;
    return `${team % 2 ? "west" : "east"}/team-${team}/service-${at % 500}`;
  };
  const live = Array.from({ length: 3000 }, (_, at) => {
    const [from, kind] = [at % 500, Math.floor(at / 500) % 3];
    const to = [from - (from % 20) + Math.floor((from % 20) / 3), from + 1, from + 20 * (1 + (from % 3))][kind] ?? 0;
    const verdict = (at % 1500) % 51 === 7 ? denied("team/closed", [ADVICE]) : allowed("team/open");
    return flow(name(from), name(to), 8080 + kind, verdict, Math.floor(at / 500));
  });
  return { nodes: NODES, live, per_second: 5000 };
}
