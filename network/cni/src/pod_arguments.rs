//! Reads a pod's labels and named ports from the runtime's arguments, for hosts without Pod objects.

use model::{GivenLabels, NamedPort};
use serde_json::Value;

use crate::error::Error;

/// Labels and ports, checked and in the format that the agent reads.
#[derive(Debug, Default)]
pub(crate) struct PodArguments {
    /// Each as `k8s:key=value`.
    pub(crate) labels: Vec<String>,
    /// Each as `name:port/protocol`.
    pub(crate) named_ports: Vec<String>,
}

/// Maximum number of named ports of a pod. Real pods have far fewer.
const MAX_PORTS: usize = 64;

// === impl PodArguments ===

impl PodArguments {
    /// Reads `args` of the network configuration, and two arguments of `CNI_ARGS`: labels as `app:web,tier:db`, ports
    /// as `http:80,dns:53/UDP`. Labels of both places are merged; contradictions are an error.
    pub(crate) fn read(args: &Value, labels: &str, ports: &str) -> Result<Self, Error> {
        let configured = args.pointer("/cni/labels").map_or(Ok(Vec::new()), pairs).and_then(|pairs| {
            GivenLabels::try_new(pairs.iter().cloned()).map_err(|error| error.to_string())?;
            Ok(pairs)
        });
        let configured = configured.map_err(|rule| Error::Unusable(format!("args.cni.labels: {rule}")))?;
        let argument = labels.split(',').filter(|label| !label.is_empty());
        let argument = argument.map(|label| label.split_once(':').unwrap_or((label, "")));
        let argument = argument.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let labels = GivenLabels::try_new(configured.into_iter().chain(argument))
            .map_err(|error| Error::Argument { name: "K8S_POD_LABELS", rule: error.to_string() })?;
        let refused = |rule: String| Error::Argument { name: "K8S_POD_PORTS", rule };
        let ports = ports.split(',').filter(|port| !port.is_empty()).map(str::parse);
        let ports = ports.collect::<Result<Vec<NamedPort>, _>>().map_err(|error| refused(error.to_string()))?;
        if ports.len() > MAX_PORTS {
            return Err(refused(format!("{} ports, and at most {MAX_PORTS} are taken", ports.len())));
        }
        Ok(Self {
            labels: labels.iter().map(|(key, value)| format!("k8s:{key}={value}")).collect(),
            named_ports: ports.iter().map(ToString::to_string).collect(),
        })
    }
}

/// Reads labels in the form of the CNI conventions, a list of `{"key": ..., "value": ...}`, or as a plain JSON object.
fn pairs(labels: &Value) -> Result<Vec<(String, String)>, String> {
    let text = |at: &str, value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Null => Ok(String::new()),
        other => Err(format!("{at} is {other}, and must be a string")),
    };
    match labels {
        Value::Null => Ok(Vec::new()),
        Value::Object(map) => {
            map.iter().map(|(key, value)| Ok((key.clone(), text(&format!("{key:?}"), value)?))).collect()
        }
        Value::Array(list) => {
            let pair = |(at, entry): (usize, &Value)| {
                let key = entry.get("key").and_then(Value::as_str).ok_or_else(|| {
                    format!("entry {at} is {entry}, and must be {{\"key\": \"app\", \"value\": \"web\"}}")
                })?;
                Ok((key.to_owned(), text(&format!("value of {key:?}"), entry.get("value").unwrap_or(&Value::Null))?))
            };
            list.iter().enumerate().map(pair).collect()
        }
        other => Err(format!("{other} is neither a list of {{\"key\", \"value\"}} nor an object")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn labels(args: &Value, argument: &str) -> Result<String, String> {
        PodArguments::read(args, argument, "").map(|given| given.labels.join(" ")).map_err(|error| error.to_string())
    }

    #[test]
    fn labels_come_as_the_conventions_say_as_an_object_or_as_an_argument() {
        let list = json!({"cni": {"labels": [{"key": "app", "value": "web"}, {"key": "flag"}]}});
        assert_eq!(labels(&list, "").unwrap(), "k8s:app=web k8s:flag=");
        assert_eq!(labels(&json!({"cni": {"labels": {"app": "web"}}}), "").unwrap(), "k8s:app=web");
        assert_eq!(labels(&Value::Null, "tier:db,flag").unwrap(), "k8s:flag= k8s:tier=db");
        assert_eq!(labels(&list, "tier:db,app:web").unwrap(), "k8s:app=web k8s:flag= k8s:tier=db");
        assert_eq!(labels(&json!({"other": 1}), "").unwrap(), "");
    }

    #[test]
    fn what_is_refused_is_named_with_its_place() {
        let check = |args: &Value, argument: &str, expected: &str| {
            let error = labels(args, argument).unwrap_err();
            assert!(error.contains(expected), "{error}");
        };
        check(&json!({"cni": {"labels": [{"key": "app", "value": 5}]}}), "", r#"args.cni.labels: value of "app" is 5"#);
        check(&json!({"cni": {"labels": ["app"]}}), "", r#"args.cni.labels: entry 0 is "app", and must be {"key""#);
        check(&json!({"cni": {"labels": "app"}}), "", "is neither a list");
        check(
            &json!({"cni": {"labels": {"reserved:host": ""}}}),
            "",
            r#"args.cni.labels: label "reserved:host" names a"#,
        );
        check(&Value::Null, "io.kubernetes.pod.namespace:kube-system", "CNI_ARGS: K8S_POD_LABELS: label");
        check(&json!({"cni": {"labels": {"app": "a"}}}), "app:b", r#"K8S_POD_LABELS: label "app" is given twice"#);
        check(&Value::Null, "app=web", r#"label key "app=web" is not allowed"#);
    }

    #[test]
    fn ports_are_read_with_their_protocol() {
        let ports = |text: &str| PodArguments::read(&Value::Null, "", text).map(|given| given.named_ports.join(" "));
        assert_eq!(ports("http:80,dns:53/UDP").unwrap(), "http:80/TCP dns:53/UDP");
        assert!(ports("http").unwrap_err().to_string().contains("K8S_POD_PORTS: \"http\" is not a named port"));
    }
}
