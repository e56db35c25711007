use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::*;
use crate::last_valid::Copies;
use crate::{Document, ParseOptions, Verdict};

fn place_in(folder: &Path, boot_id: &str, node: &str) -> Place {
    let copies = folder.join("manifests");
    fs::create_dir_all(&copies).unwrap();
    Place::new(&copies, boot_id, &WatchedKind::of_agent(&node.parse().unwrap()))
}

fn with_one_object(folder: &Path, object: &Value) -> (Place, Journal) {
    let place = place_in(folder, "boot", "a");
    let mut journal = place.begin();
    journal.append("first", Some(object));
    journal.take_place(&place);
    (place, journal)
}

fn objects(place: &Place) -> Option<BTreeMap<String, Value>> {
    place.read().and_then(Iterator::collect).ok()
}

#[test]
fn a_writer_that_is_killed_at_any_byte_leaves_its_last_whole_change() {
    let folder = tempfile::tempdir().unwrap();
    let (place, mut journal) = with_one_object(folder.path(), &json!({}));
    let size = || fs::metadata(&place.path).unwrap().len();
    let mut model = objects(&place).unwrap();
    let mut by_size = BTreeMap::from([(size(), model.clone())]);
    let first_size = size();
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..40 {
        let name = format!("Service/{}", random.random_range(0..5));
        let object = random.random_bool(0.7).then(|| json!({"note": "ä\t\n".repeat(random.random_range(0..3))}));
        journal.append(&name, object.as_ref());
        journal.flush();
        match object {
            Some(object) => model.insert(name, object),
            None => model.remove(&name),
        };
        by_size.insert(size(), model.clone());
    }
    let file = File::options().write(true).open(&place.path).unwrap();
    for cut in (first_size..=size()).rev() {
        file.set_len(cut).unwrap();
        let (_, expected) = by_size.range(..=cut).next_back().unwrap();
        assert_eq!(objects(&place).as_ref(), Some(expected), "at byte {cut}");
    }
}

#[test]
fn it_does_not_grow_with_time() {
    let folder = tempfile::tempdir().unwrap();
    let (place, mut journal) = with_one_object(folder.path(), &json!(1));
    for round in 0..100 {
        journal.append("busy", Some(&json!([round, "x".repeat(100_000)])));
        journal.flush();
        assert!(fs::metadata(&place.path).unwrap().len() < MIN_GROWTH_BYTES + 300_000);
    }
    let objects = objects(&place).unwrap();
    assert_eq!((&objects["first"], &objects["busy"][0]), (&json!(1), &json!(99)));
}

#[test]
fn a_run_that_has_not_listed_everything_leaves_the_journal_before_it() {
    let folder = tempfile::tempdir().unwrap();
    let (place, _) = with_one_object(folder.path(), &json!(1));
    let mut next = place.begin();
    next.append("second", Some(&json!(2)));
    next.flush();
    assert_eq!(objects(&place), Some([("first".to_owned(), json!(1))].into()));
    next.take_place(&place);
    assert_eq!(objects(&place), Some([("second".to_owned(), json!(2))].into()));
}

#[test]
fn none_that_may_be_behind_the_kernel_is_read() {
    let folder = tempfile::tempdir().unwrap();
    let (place, mut journal) = with_one_object(folder.path(), &json!(1));
    assert!(objects(&place).is_some());
    assert_eq!(objects(&place_in(folder.path(), "next-boot", "a")), None);
    assert_eq!(objects(&place_in(folder.path(), "boot", "renamed")), None);

    journal.file = Some(BufWriter::new(File::create("/dev/full").unwrap()));
    journal.append("policy", Some(&json!(2)));
    journal.flush();
    assert_eq!(objects(&place), None, "the disk was full");

    with_one_object(folder.path(), &json!(1));
    Copies::open(&folder.path().join("manifests")).unwrap().retain(std::iter::empty());
    assert_eq!(objects(&place), None, "an agent without a journal has run");
}

#[test]
fn a_pod_means_the_same_without_its_passwords() {
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": "web", "namespace": "shop", "uid": "1", "labels": {"app": "web"},
            "annotations": {
                "kubernetes.io/config.mirror": "2", "kubectl.kubernetes.io/last-applied-configuration": "hunter",
            },
        },
        "spec": {
            "serviceAccountName": "web", "initContainers": [{"name": "first", "args": ["hunter"]}],
            "containers": [{
                "name": "main", "env": [{"name": "PASSWORD", "value": "hunter"}],
                "ports": [{"name": "http", "containerPort": 80, "hostPort": 8080}],
            }],
        },
        "status": {"phase": "Running", "podIP": "10.0.0.2"},
    });
    let folder = tempfile::tempdir().unwrap();
    let (place, _) = with_one_object(folder.path(), &pod);
    assert!(!fs::read_to_string(&place.path).unwrap().contains("hunter"));
    let parse = |pod: &Value| match crate::parse(&Document::of_api(pod.clone()), &ParseOptions::new("east")) {
        (_, Verdict::Taken(object, ..)) => object,
        _ => panic!("{pod} is refused"),
    };
    assert_eq!(parse(&objects(&place).unwrap()["first"]), parse(&pod));
}
