use super::super::{error, silent, warning};
use super::*;

fn node(name: &str, remotes: &[&str], findings: Vec<Finding>) -> Examination {
    let remotes = remotes.iter().map(|name| (*name).to_owned()).collect();
    Examination { cluster: "east".into(), node: name.into(), remotes, probed: 2, findings, manifests: None }
}

#[test]
fn equal_findings_are_merged_and_silent_nodes_are_findings() {
    let refused = error(Layer::Tcp, "west", "refused\n    fix: forged\x1b", "start it");
    let diagnosis = Diagnosis::of(&[
        node("a", &["north", "west"], vec![refused.clone(), warning(Layer::Tls, "north", "expires", "renew it")]),
        node("b", &["west"], vec![refused]),
        silent("east", "c", "it does not answer", "restart it"),
    ]);
    let expected = "\
FROM  TO     FAILS AT (NODES)
east  east   agent (1)
east  north  client-file (1)
east  west   tcp (2)

error: agent: east -> east, on c
    it does not answer
    fix: restart it

error: client-file: east -> north, on b
    other nodes have a client file for this cluster, and these have none
    fix: causeway clustermesh connect FILE    # or copy the client file from another node

error: tcp: east -> west, on a, b
    refused     fix: forged\\u{1b}
    fix: start it

warning: tls: east -> north, on a
    expires
    fix: renew it

nodes asked: 3, paths probed: 4, errors: 3, warnings: 1
";
    assert_eq!(diagnosis.text(), expected);
}
