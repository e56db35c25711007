//! The texts of an agent's event.

use hubble_flows::json;
use hubble_flows::pb::GetAgentEventsResponse;
use hubble_flows::pb::agent_event::Notification;

use super::{Form, Printer, safe};

impl Printer {
    pub(crate) fn agent_event(&mut self, response: &GetAgentEventsResponse) {
        let Some(event) = &response.agent_event else { return };
        let kind = event.r#type().as_str_name();
        let details = event.notification.as_ref().map_or_else(|| "UNKNOWN".to_owned(), |it| safe(&self.details(it)));
        match self.options.output {
            Form::Json => self.line(&json::line(response)),
            Form::Compact => {
                self.line(&format!("{} {kind} ({details})", self.heading(response.time, &response.node_name)))
            }
            _ => self.record(
                response.time,
                &response.node_name,
                [("TYPE", kind.to_owned()), ("DETAILS", details)].into_iter(),
            ),
        }
    }

    fn details(&self, notification: &Notification) -> String {
        let list = |labels: &[String]| format!("[{}]", labels.join(","));
        let parts = match notification {
            Notification::AgentStart(start) => vec![("start time", self.options.time_format.show(start.time))],
            Notification::PolicyUpdate(it) => {
                vec![
                    ("labels", list(&it.labels)),
                    ("revision", it.revision.to_string()),
                    ("count", it.rule_count.to_string()),
                ]
            }
            Notification::EndpointRegenerate(it) => {
                vec![("id", it.id.to_string()), ("labels", list(&it.labels)), ("error", it.error.clone())]
            }
            Notification::EndpointUpdate(it) => {
                vec![("id", it.id.to_string()), ("namespace", it.namespace.clone()), ("pod name", it.pod_name.clone())]
            }
            Notification::IpcacheUpdate(it) => vec![
                ("cidr", it.cidr.clone()),
                ("identity", it.identity.to_string()),
                ("old identity", it.old_identity.map(|old| old.to_string()).unwrap_or_default()),
                ("host ip", it.host_ip.clone()),
                ("old host ip", it.old_host_ip.clone()),
                ("encrypt key", it.encrypt_key.to_string()),
            ],
        };
        let given = parts.iter().filter(|(_, value)| !value.is_empty());
        given.map(|(name, value)| format!("{name}: {value}")).collect::<Vec<_>>().join(", ")
    }
}
