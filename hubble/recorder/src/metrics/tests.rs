//! From the text of the option to the page that Prometheus reads.

use hubble_flows::json::{self, Unknown};
use hubble_flows::pb::Flow;
use prometheus::core::Collector;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::series::AllSeries;
use super::{of_specs, spec};

fn drop_of(pod: &str) -> Value {
    json!({
        "verdict": "DROPPED", "drop_reason_desc": "POLICY_DENIED", "l4": {"TCP": {"destination_port": 80}},
        "IP": {"source": "10.0.0.1", "destination": "192.0.2.1"}, "traffic_direction": "EGRESS", "event_type": {"type": 1},
        "source": {"namespace": "shop", "pod_name": pod, "workloads": [{"name": "web", "kind": "Deployment"}]},
        "destination": {"identity": 2, "labels": ["reserved:world"]}, "destination_names": ["example.com"],
    })
}

fn count(option: &str, flows: &[Value]) -> AllSeries {
    let (series, metrics) = (AllSeries::new(10), of_specs(spec::parse(option)).unwrap());
    for flow in flows.iter().map(|flow| json::read::<Flow, _>(flow, Unknown::Refuse).unwrap()) {
        for metric in &metrics {
            metric.count(&flow, &mut |family, values| _ = series.lock().add(metric, family, values, &flow));
        }
    }
    series
}

fn page(series: &AllSeries) -> Vec<String> {
    let families: Vec<_> = series.collect().into_iter().filter(|it| !it.get_metric().is_empty()).collect();
    let text = prometheus::TextEncoder::new().encode_to_string(&families).unwrap();
    text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

#[test]
fn a_context_is_the_first_fact_that_is_known() {
    for (option, labels) in [
        (
            "drop:sourceContext=dns|workload-name;destinationContext=pod|dns|ip",
            [r#"source="web""#, r#"destination="example.com""#],
        ),
        (
            "drop:sourceContext=ip;sourceEgressContext=pod;destinationContext=reserved-identity",
            [r#"source="shop/web-1""#, r#"destination="reserved:world""#],
        ),
        (
            "flows-to-world:port;labelsContext=source_workload_kind",
            [r#"source_workload_kind="Deployment""#, r#"port="80""#],
        ),
    ] {
        let page = page(&count(option, &[drop_of("web-1"), drop_of("web-1")]));
        assert!(page.len() == 1 && page[0].ends_with(" 2"), "{page:?}");
        assert!(labels.iter().all(|label| page[0].contains(label)), "{page:?}");
    }
}

/// cilium/cilium#23162, #31889: the series of pods that had gone stayed for ever.
#[test]
fn the_series_of_a_pod_that_has_gone_disappear_and_those_of_its_workload_stay() {
    let flows = [drop_of("web-1"), drop_of("web-2")];
    for (option, lengths) in [
        ("drop:sourceContext=pod", [2, 2, 1]),
        ("drop:labelsContext=source_pod", [2, 2, 1]),
        ("drop:sourceContext=workload", [1, 1, 1]),
    ] {
        let series = count(option, &flows);
        let after_sweep = |_| {
            series.sweep(|_, name| name == "web-2");
            page(&series).len()
        };
        assert_eq!([(); 3].map(after_sweep), lengths, "{option}");
    }
}

#[test]
fn a_full_metric_is_named_until_its_idle_series_have_made_room() {
    let flows: Vec<_> = (0..11).map(|number| drop_of(&format!("web-{number}"))).collect();
    let series = count("drop:sourceContext=pod", &flows);
    assert_eq!((page(&series).len(), series.sweep(|_, _| true)), (10, vec!["hubble_drop_total"]));
    assert!((0..120).any(|_| series.sweep(|_, _| true).is_empty()));
}

#[test]
fn a_mistake_is_named_with_the_right_words() {
    for (option, word) in [
        ("drops", "flows-to-world"),
        ("drop:query", "labelsContext"),
        ("drop:sourceContext=pods", "pod-name"),
        ("drop tcp drop", "twice"),
    ] {
        let error = of_specs(spec::parse(option)).err().unwrap();
        assert!(error.contains(word), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn an_option_is_refused_or_makes_a_valid_page(
        option in r"(drop|flow|policy|dns|\PC{0,3})(:((source|destination)(Egress)?Context=(pod|ip|\||x){0,3};|labelsContext=(source_ip|source_pod|,){0,3};|[;:= ]){0,3})?",
        pod in r"\PC{0,9}",
    ) {
        if of_specs(spec::parse(&option)).is_ok() {
            prop_assert!(page(&count(&option, &[drop_of(&pod)])).iter().all(|line| line.starts_with("hubble_")));
        }
    }
}
