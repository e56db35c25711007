//! Manifests as people write and save them, from the file to the tables.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use std::fs;

use k8s::{Follower, ParseOptions, Tables};
use runtime::Changed;
use statedb::{Reader, Writer, table};
use tables::{Alarm, BackendSet, MeshObject, Pod, PolicyRule, RefusedPolicy, ServiceRow};

/// A policy that closes `app=web`, and a Service in front of it.
const POLICY: &str = "apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: web, namespace: shop}
spec:
  endpointSelector: {matchLabels: {app: web}}
  ingress:
  - fromEndpoints:
    - matchLabels: {app: till}
";
const SERVICE: &str = "apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {clusterIP: 10.96.0.10, selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";

struct Read {
    pods: Reader<Pod>,
    rules: Reader<PolicyRule>,
    services: Reader<ServiceRow>,
    backends: Reader<BackendSet>,
    mesh_objects: Reader<MeshObject>,
    refused: Reader<RefusedPolicy>,
    alarms: Reader<Alarm>,
}

/// What a folder with one file leads to.
fn read(name: &str, content: &[u8]) -> Read {
    fn hidden<R: statedb::Row>() -> Writer<R> {
        table().0
    }
    let ((pods, pods_read), (rules, rules_read)) = (table(), table());
    let ((services, services_read), (backends, backends_read)) = (table(), table());
    let ((mesh_objects, mesh_read), (refused_policies, refused), (alarms, alarms_read)) = (table(), table(), table());
    let (nodes, namespaces, ip_pools) = (hidden(), hidden(), hidden());
    let tables = Tables {
        traffic_objects: table().0,
        routing_objects: table().0,
        nodes,
        pods,
        namespaces,
        ip_pools,
        services,
        backends,
        rules,
        refused_policies,
        mesh_objects,
        alarms,
        verdicts: None,
    };
    let options = ParseOptions { serves_outside: false, ..ParseOptions::new("east") };
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(name), content).unwrap();
    assert!(Follower::new(folder.path().to_owned(), None, options, tables).look(&Changed::Anything));
    Read {
        pods: pods_read,
        rules: rules_read,
        services: services_read,
        backends: backends_read,
        mesh_objects: mesh_read,
        refused,
        alarms: alarms_read,
    }
}

impl Read {
    /// Services, policies, refused policies, alarms.
    fn counts(&self) -> [usize; 4] {
        [
            self.services.snapshot().len(),
            self.rules.snapshot().len(),
            self.refused.snapshot().len(),
            self.alarms.snapshot().len(),
        ]
    }
}

#[test]
fn what_kubectl_applies_is_in_force_however_it_is_saved() {
    let both = format!("{SERVICE}---\n{POLICY}");
    let wide = |to_bytes: fn(u16) -> [u8; 2], mark: &[u8]| {
        [mark, &both.encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>()].concat()
    };
    let json = |text: &str| {
        k8s::read(&"x".into(), &k8s::Text { text: text.to_owned(), is_whole: true }).documents[0].value.to_string()
    };
    let indented = |text: &str| text.lines().map(|line| format!("\n  {line}")).collect::<String>();
    let list = format!("kind: List\napiVersion: v1\nitems:\n-{}\n-{}\n", indented(SERVICE), indented(POLICY));
    for (name, content) in [
        ("plain.yaml", both.clone().into_bytes()),
        ("capitals.YAML", both.clone().into_bytes()),
        ("windows.yml", both.replace('\n', "\r\n").into_bytes()),
        ("mark.yaml", format!("\u{feff}{both}").into_bytes()),
        ("utf-16.yaml", wide(u16::to_le_bytes, b"\xff\xfe")),
        ("utf-16-be.yaml", wide(u16::to_be_bytes, b"\xfe\xff")),
        ("utf-16-without-mark.yaml", wide(u16::to_le_bytes, b"")),
        ("latin-1.yaml", [b"# caf\xe9\n", both.as_bytes()].concat()),
        ("dots.yaml", format!("{SERVICE}...\n{POLICY}").into_bytes()),
        ("tab.yaml", format!("{SERVICE}---\t# who may reach it\n{POLICY}").into_bytes()),
        ("tabs.yaml", both.replace(": ", ":\t").into_bytes()),
        ("version.yaml", format!("%YAML 1.2\n---\n{SERVICE}...\n%YAML 1.2\n---\n{POLICY}").into_bytes()),
        ("beside.yaml", format!("--- {}\n--- {}\n", json(SERVICE), json(POLICY)).into_bytes()),
        ("list.yaml", list.into_bytes()),
        ("stream.json", format!("{}\n{}\n", json(SERVICE), json(POLICY)).into_bytes()),
        ("described.yaml", format!("{SERVICE}---\ndescription: the till alone\n{POLICY}").into_bytes()),
        ("noted.yaml", format!("{}{both}", "# note\n".repeat(200)).into_bytes()),
        ("noted-within.yaml", both.replace("spec:\n", &format!("spec:\n{}", "  # note\n".repeat(200))).into_bytes()),
    ] {
        let found = read(name, &content);
        assert_eq!(
            found.counts(),
            [1, 1, 0, 0],
            "{name}: {}{}",
            found.alarms.snapshot().text(),
            found.refused.snapshot().text()
        );
    }
}

#[test]
fn what_is_not_in_force_is_named_by_line_with_what_to_write() {
    fn check(text: &str, counts: [usize; 4], place: &str, part: &str) {
        let found = read("a.yaml", text.as_bytes());
        assert_eq!(
            found.counts(),
            counts,
            "{text}\n{}{}",
            found.alarms.snapshot().text(),
            found.refused.snapshot().text()
        );
        let of_policy =
            |row: &RefusedPolicy| format!("k8s/a.yaml:{}: {}", row.resource.line.unwrap_or_default(), row.reason);
        let alarms = found.alarms.snapshot();
        let refused = found.refused.snapshot();
        let said = alarms
            .iter()
            .map(|row| format!("{}: {}", row.name, row.message))
            .chain(refused.iter().map(|row| of_policy(row)));
        let said: String = said.collect();
        assert!(said.starts_with(&format!("k8s/a.yaml:{place}: ")) && said.contains(part), "{said}");
    }
    check(&format!("{SERVICE}{POLICY}"), [0, 0, 0, 1], "5", "write a line with --- before it");
    check(
        &format!("{SERVICE}---\n{}", POLICY.replace("ingress:", "ingress")),
        [1, 0, 0, 1],
        "11",
        "a colon is missing after",
    );
    check(&POLICY.replace("fromEndpoints", "fromEndpoint"), [0, 0, 1, 0], "7", "is fromEndpoints meant?");
    check(&POLICY.replace("app: web", "app: \u{201c}web\u{201d}"), [0, 0, 1, 0], "5", "U+201C");
    check(&POLICY.replace("kind: ", "kind:\u{a0}"), [0, 0, 0, 1], "2", "a no-break space");
    check(&format!("{POLICY}  ingress: []\n"), [0, 0, 0, 1], "9", "ingress stands in line 6 already");
    check(&SERVICE.replace("port: 80,", "port: '80',"), [0, 0, 0, 1], "4", "write it without quotes");
    check(&SERVICE.replace("targetPort", "targetport"), [1, 0, 0, 1], "4", "is targetPort meant?");
    check(
        "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: a}\nspec: {ingress: [{ports: [{port: '80'}]}]}\n",
        [0, 0, 1, 0],
        "4",
        "a number has no quotes",
    );
    check(&SERVICE.replace("v1", "v2"), [0, 0, 0, 1], "1", "write apiVersion: v1 and kind: Service");
    check("replicas: 3\n", [0, 0, 0, 1], "1", "not a Kubernetes object");
}

#[test]
fn what_other_controllers_serve_is_left_to_them() {
    let slice = |label: &str| {
        format!(
            "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\naddressType: IPv4\nendpoints: [{{addresses: [192.0.2.1]}}]\n\
             ports: [{{port: 80}}]\nmetadata:\n  name: web-1\n  labels: {{kubernetes.io/service-name: web, {label}}}\n"
        )
    };
    for (label, backends) in [
        ("app: web", 1),
        ("endpointslice.kubernetes.io/managed-by: endpointslice-mesh-controller.cilium.io", 0),
        ("service.kubernetes.io/service-proxy-name: other", 0),
    ] {
        let found = read("slice.yaml", slice(label).as_bytes());
        assert_eq!((found.backends.snapshot().len(), found.alarms.snapshot().len()), (backends, 0), "{label}");
    }
}

#[test]
fn only_servers_write_dates() {
    let export = "apiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceExport\nmetadata: {name: web}\n";
    let found = read("export.yaml", export.as_bytes());
    assert_eq!((found.mesh_objects.snapshot().len(), found.alarms.snapshot().len()), (1, 0));
}

/// Whatever stands in a file, reading ends, and says of every object what became of it.
#[test]
fn no_text_ends_the_reader() {
    let whole = format!(
        "{SERVICE}---\n{POLICY}---\n{{\"apiVersion\": \"v1\", \"kind\": \"Pod\", \"metadata\": {{\"name\": \"a\"}}}}\n"
    );
    let marks = [
        "{", "}", "[", "]", ":", "- ", "&a ", "*a", "|", "\"", "'", "%", "---", "\t", "\n", "#", "\u{a0}", "\u{0}",
        "<<: ", "? ",
    ];
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = |bound: usize| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        usize::try_from(state % bound as u64).unwrap()
    };
    for _ in 0..3_000 {
        let mut text = whole.clone();
        for _ in 0..=next(4) {
            let at = next(text.len());
            if text.is_char_boundary(at) {
                text.insert_str(at, marks[next(marks.len())]);
            }
        }
        let reading = k8s::read(&"a.yaml".into(), &k8s::Text { text: text.clone(), is_whole: next(2) == 0 });
        assert!(reading.documents.len() + reading.unreadable.len() > 0, "{text}");
        let lines = u32::try_from(text.lines().count()).unwrap();
        assert!(
            reading.unreadable.iter().all(|one| (1..=lines + 1).contains(&one.line)),
            "{text}\n{:?}",
            reading.unreadable
        );
        for document in &reading.documents {
            assert!((1..=lines).contains(&document.line_of("spec.ports[0].port")), "{text}");
        }
    }
}

#[test]
fn a_pod_keeps_its_labels_whatever_else_it_says() {
    let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: web, labels: {app: web}}\nspec:\n  containers:\n  - {name: a, resources: {limits: {cpu: 2}}}\n";
    let found = read("pod.yaml", pod.as_bytes());
    assert_eq!(
        (found.pods.snapshot().len(), found.alarms.snapshot().len()),
        (1, 0),
        "{}",
        found.alarms.snapshot().text()
    );
}

/// The ranges of one namespace filled a map that all share, and no pod of the node started.
#[test]
fn the_policy_for_whose_ranges_no_room_is_left_closes_its_own_pods() {
    let policy = |namespace: &str, name: &str, numbers: std::ops::Range<u32>| {
        let ranges: Vec<_> = numbers.map(|at| format!("10.{}.{}.0/24", at >> 8, at & 255)).collect();
        let spec = serde_json::json!({"endpointSelector": {}, "egressDeny": [{"toCIDR": ranges}]});
        let metadata = serde_json::json!({"namespace": namespace, "name": name});
        serde_json::json!({"apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": metadata, "spec": spec})
    };
    // Ranges that are named twice take room once.
    let all = [("a", "large", 0..30_000), ("a", "twin", 30_000..50_000), ("b", "other", 30_000..50_000)];
    let found = read("all.json", all.map(|(a, b, c)| policy(a, b, c).to_string()).concat().as_bytes());
    let rules = found.rules.snapshot();
    let closed: Vec<_> = rules.iter().map(|row| &row.rule).filter(|rule| !rule.missing.is_empty()).collect();
    assert_eq!(closed.iter().map(|rule| &*rule.resource.name).collect::<Vec<_>>(), ["large"]);
    assert_eq!(closed[0].egress, [model::RuleEntry { action: model::Action::Deny, ..Default::default() }]);
}
