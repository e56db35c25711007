//! The chart's store finds nodes for its members, replaces those that are lost, and its clients find them.

mod disks;
pub(super) mod pod;
mod snapshots;
mod users;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::wait_until;

use self::pod::Machine;
use super::{APPS, CHART, CORE, Cluster, NODES};

const SETTLE: Duration = Duration::from_secs(60);
const RECORD: &str = "configmaps/causeway-store-address";
const FIRST_PORT: &str = "store.peerPort=12390";

/// The cluster has no control-plane Node, as managed ones. Earlier charts pinned every store like this one.
pub(super) fn a_pinned_store_is_set_free(cluster: &Cluster) -> Result<()> {
    let plan = cluster.mesh.cluster("east")?;
    plan.nodes.iter().try_for_each(|node| cluster.node(&node.name, &node.ipv4.to_string()))?;
    cluster.install(&format!("store.address={}", plan.nodes[1].ipv4))?;
    let pod = || {
        anyhow::Ok(cluster.api.get(&format!("{APPS}/deployments/causeway-store"))?["spec"]["template"]["spec"].take())
    };
    ensure!(pod()?["nodeName"] == "east-2");
    let [of_1, of_2] = [0, 1].map(|at| format!("store.address={}", plan.nodes[at].ipv4));
    for values in [of_1.clone(), format!("store.nodeName=east-1,{of_2}"), format!("store.nodeName=east-1,{of_1}")] {
        ensure!(!takes(cluster, &values)?, "with {values} the store would lack its address or its data");
    }
    cluster.api.delete(&format!("{NODES}/east-2"))?;
    ensure!(takes(cluster, &format!("store.nodeName=east-1,{of_1}"))?, "the store cannot leave a lost node");
    cluster.node("east-2", &plan.nodes[1].ipv4.to_string())?;
    // The first upgrade may fail before any pod has started.
    for replicas in [1, 2] {
        cluster.install(&format!("operator.replicas={replicas}"))?;
    }
    ensure!(!takes(cluster, &of_1)?, "no placer has taken the data from east-2 yet");
    ensure!(pod()?["nodeName"].is_null() && pod()?["nodeSelector"] == json!({"causeway/store": "true"}));
    ["causeway-store", "causeway-store-placer"].iter().try_for_each(|account| cluster.api.log_in(account))
}

pub(super) fn it_grows_and_keeps_its_data_through_losses(cluster: &Cluster) -> Result<()> {
    let (plan, folder) = (cluster.mesh.cluster("east")?, tempfile::tempdir()?);
    let places = plan.nodes.iter().map(|node| (&*node.name, &node.netns, node.ipv4));
    let places = places.chain([("east-3", &plan.store_netns, plan.store_ip)]);
    let machines = places.map(|place| Machine::new(cluster, folder.path(), place)).collect::<Result<Vec<_>>>()?;
    let [a, b, c] = &machines[..] else { unreachable!() };
    let install = |values: &str| cluster.install(&format!("{FIRST_PORT},{values}"));
    let result = (|| {
        cluster.install(FIRST_PORT)?;
        b.write_as_a_pinned_store()?;
        let mut placer = c.start_placer()?;
        let mut pods = machines.iter().map(|it| it.start_store().map(Some)).collect::<Result<Vec<_>>>()?;
        has_voters(cluster, &[b])?;
        wait_until("the placer says why there is only one member", SETTLE, || {
            let notes = cluster.api.get(&format!("{CORE}/{RECORD}"))?["metadata"]["annotations"].take();
            ensure!(notes["causeway/shortfall"].as_str().is_some_and(|why| why.contains("1 of 3")), "{notes}");
            Ok(())
        })?;

        // Until a cloud controller has run, a Node may have none of its machine's addresses.
        testbed::run(c.netns, &["ip", "route", "replace", "default", "via", &a.address.to_string()])?;
        cluster.node(c.name, "203.0.113.9")?;
        let first = has_voters(cluster, &[a, b, c])?;

        pods[1] = None;
        std::fs::remove_dir_all(b.data())?;
        pods[1] = Some(b.start_store()?);
        wait_until("the founder's empty disk gets another member", SETTLE, || {
            ensure!(members(cluster)?[b.name]["id"] != first[b.name]["id"]);
            Ok(())
        })?;
        let second = has_voters(cluster, &[a, b, c])?;
        ensure!([a, c].iter().all(|it| second[it.name] == first[it.name]), "{first} became {second}");

        c.kvstore("member remove east-1")?;
        wait_until("a member that somebody has removed is replaced", SETTLE, || {
            ensure!(members(cluster)?[a.name]["id"] != first[a.name]["id"]);
            Ok(())
        })?;
        let second = has_voters(cluster, &[a, b, c])?;

        empty_the_record(cluster)?;
        install("operator.replicas=1")?;
        ensure!(
            has_voters(cluster, &[a, b, c])? == second,
            "an upgrade or an emptied ConfigMap has changed the members"
        );

        for (at, left) in [(0, &[b, c][..]), (1, &[c])] {
            pods[at] = None;
            cluster.api.delete(&format!("{NODES}/{}", machines[at].name))?;
            has_voters(cluster, left)?;
        }
        // These two have the data of a majority of the old cluster.
        for (pod, machine) in pods.iter_mut().zip([a, b]) {
            cluster.node(machine.name, &machine.address.to_string())?;
            *pod = Some(machine.start_store()?);
        }
        has_voters(cluster, &[a, b, c])?;
        ensure!([a, b].iter().all(|it| it.data().with_extension("before-move").exists()), "old data was used");

        // Three members become one, and the only one moves.
        ensure!(!can_be_pinned(cluster, c)?, "one of three members has no majority");
        for machine in [c, a] {
            drop(placer);
            install(&format!("store.nodeName={}", machine.name))?;
            placer = c.start_placer()?;
            has_voters(cluster, &[machine])?;
        }
        ensure!(can_be_pinned(cluster, a)? && !can_be_pinned(cluster, b)?, "only the first has the data");
        let once =
            ["place-store", "kube-system", "causeway-store-address", "--once", "--members=1", "--only-node=typo"];
        let refusal =
            cluster.run("causeway-store-placer", &once).err().context("a Node that does not exist is taken")?;
        ensure!(format!("{refusal:#}").contains("store.nodeName is typo, and there is no such Node"), "{refusal:#}");
        has_voters(cluster, &[a])?;

        // The next move is from a cordoned node, and is interrupted by an uninstall before the new member has started.
        drop(placer);
        pods[1] = None;
        let cordon = |is_cordoned: bool| {
            let mut node = cluster.api.get(&format!("{NODES}/{}", a.name))?;
            node["spec"]["unschedulable"] = is_cordoned.into();
            cluster.api.request("PUT", &format!("{NODES}/{}", a.name), Some(&node.to_string()))
        };
        cordon(true)?;
        install(&format!("store.nodeName={}", b.name))?;
        placer = c.start_placer()?;
        wait_until("the new member's node is labelled", SETTLE, || {
            ensure!(cluster.api.get(&format!("{NODES}/{}", b.name))?["metadata"]["labels"]["causeway/store"] == "true");
            Ok(())
        })?;
        drop(placer);
        empty_the_record(cluster)?;
        placer = c.start_placer()?;
        wait_until("the old member founds the store again", SETTLE, || {
            ensure!(members(cluster)?[a.name].is_object());
            Ok(())
        })?;
        pods[1] = Some(b.start_store()?);
        a.in_store_pod("hand-over-store", "")?;
        ensure!(members(cluster)?[a.name].is_null(), "a drain ends the only member before another has its data");
        has_voters(cluster, &[b])?;

        // The store grows again, at the default port, and by a placer that is not root.
        drop(placer);
        cordon(false)?;
        cluster.install(users::PER_NODE)?;
        pods.clear();
        let image = folder.path().join("image");
        testbed::run(b.netns, &["cp", "-a", &b.data().to_string_lossy(), &image.to_string_lossy()])?;
        let mut pods = machines.iter().map(Machine::start_store).collect::<Result<Vec<_>>>()?;
        placer = c.start_placer()?;
        has_voters(cluster, &[a, b, c])?;
        disks::a_disk_from_when_it_was_alone_waits(cluster, [a, b, c], &mut pods, &image).context("an early image")?;
        let before = has_voters(cluster, &[a, b, c])?.to_string();
        ensure!(!a.kvstore("member list")?.contains(":12390"), "a member is listed with the former port");
        ensure!(!takes(cluster, FIRST_PORT)?, "the first new pod would not find the others");
        // As after a rollback, which the chart cannot refuse.
        let path = format!("{APPS}/deployments/causeway-store");
        let replace = |from: &str, to: &str| {
            let changed = cluster.api.get(&path)?.to_string().replace(from, to);
            cluster.api.request("PUT", &path, Some(&changed))
        };
        let owners = cluster.api.get(&path)?["metadata"]["managedFields"].take();
        replace("--peer-port=12380", "--peer-port=12390")?;
        ensure!(takes(cluster, "store.peerPort=12380")?, "the chart refuses the port that the members use");
        replace("--peer-port=12390", "--peer-port=12380")?;
        // Helm changes no arguments that another writer has set.
        let mut store = cluster.api.get(&path)?;
        store["metadata"]["managedFields"] = owners;
        cluster.api.request("PUT", &path, Some(&store.to_string()))?;
        let placer =
            disks::older_copies_of_all_disks_are_told(cluster, [a, b, c], &mut pods, placer).context("older copies")?;
        let placer =
            disks::a_reinstall_takes_the_latest_disk(cluster, [a, b, c], &mut pods, placer).context("reinstall")?;
        disks::an_older_record_loses_nothing(cluster, [a, b, c], &before).context("an older record")?;
        disks::unusable_data_is_replaced(cluster, [a, b, c], &mut pods).context("unusable data")?;
        snapshots::a_restore_leaves_one_store(cluster, [a, b, c], &mut pods).context("snapshots")?;
        users::each_node_has_its_own(cluster, [a, b, c]).context("users")?;
        disks::a_reinstall_on_new_nodes_is_told(cluster, [a, b, c], &mut pods, placer).context("new Nodes")
    })();
    result.inspect_err(|_| machines.iter().for_each(Machine::print_logs))
}

fn can_be_pinned(cluster: &Cluster, machine: &Machine) -> Result<bool> {
    takes(cluster, &format!("{FIRST_PORT},store.nodeName={},store.address={}", machine.name, machine.address))
}

/// Whether the chart takes these values, or asks for another upgrade first.
fn takes(cluster: &Cluster, values: &str) -> Result<bool> {
    match cluster.api.helm(&["upgrade", "causeway", CHART, "--reset-values", "--dry-run=server", "--set", values]) {
        Ok(_) => Ok(true),
        Err(error) if format!("{error:#}").contains("First upgrade with --set store.") => Ok(false),
        Err(error) => Err(error),
    }
}

fn empty_the_record(cluster: &Cluster) -> Result<()> {
    let mut record = cluster.api.get(&format!("{CORE}/{RECORD}"))?;
    record["data"] = Value::Null;
    record["metadata"]["annotations"]["causeway/members"] = "{}".into();
    cluster.api.request("PUT", &format!("{CORE}/{RECORD}"), Some(&record.to_string())).map(drop)
}

fn members(cluster: &Cluster) -> Result<Value> {
    let record = cluster.api.get(&format!("{CORE}/{RECORD}"))?;
    Ok(serde_json::from_str(record["metadata"]["annotations"]["causeway/members"].as_str().unwrap_or("{}"))?)
}

/// Waits until exactly these machines have a voter with the first key, and Kubernetes and clients know it. Returns the record.
fn has_voters(cluster: &Cluster, machines: &[&Machine]) -> Result<Value> {
    let names: Vec<_> = machines.iter().map(|machine| machine.name).collect();
    wait_until(&format!("the store runs on {names:?}"), SETTLE, || {
        let members = members(cluster)?;
        ensure!(names.iter().all(|name| members[name]["role"] == "voter"), "{members}");
        let addresses: String = machines.iter().map(|machine| format!("{}\n", machine.address)).collect();
        let record = cluster.api.get(&format!("{CORE}/{RECORD}"))?;
        ensure!(record["data"]["store.address"] == addresses, "clients are sent to {}", record["data"]);
        let labelled = cluster.api.get(&format!("{NODES}?labelSelector=causeway/store"))?;
        let labelled: Vec<_> =
            labelled["items"].as_array().into_iter().flatten().map(|it| &it["metadata"]["name"]).collect();
        let replicas = cluster.api.get(&format!("{APPS}/deployments/causeway-store"))?["spec"]["replicas"].take();
        ensure!(labelled == names && replicas == names.len(), "{replicas} pods would run on {labelled:?}");
        for machine in machines {
            let list = machine.kvstore("member list")?;
            ensure!(list.lines().count() == names.len() && !list.contains("true"), "{} lists {list}", machine.name);
            ensure!(machine.kvstore("get first")?.contains("kept"), "{} lacks the data", machine.name);
        }
        Ok(members)
    })
}
