//! The keys through which the nodes of a cluster tell a person how they see the mesh. All are leased, and no agent
//! imports the keys of other nodes.

use model::{ClusterName, NodeName};

use super::prefix;

/// For each node, the state of its connections to remote clusters.
pub fn mesh_views_prefix(cluster: &ClusterName) -> String {
    format!("{}mesh-views/", prefix(cluster))
}

pub fn mesh_view_key(cluster: &ClusterName, node: &NodeName) -> String {
    format!("{}{node}", mesh_views_prefix(cluster))
}

/// Requests that every node examines itself. A request has no value: it cannot say what to examine.
pub fn doctor_requests_prefix(cluster: &ClusterName) -> String {
    format!("{}doctor/requests/", prefix(cluster))
}

pub fn doctor_request_key(cluster: &ClusterName, id: u64) -> String {
    format!("{}{id}", doctor_requests_prefix(cluster))
}

/// The ID in the key of a request.
pub fn parse_doctor_request_key(cluster: &ClusterName, key: &[u8]) -> Option<u64> {
    std::str::from_utf8(key).ok()?.strip_prefix(&doctor_requests_prefix(cluster))?.parse().ok()
}

/// The answers to one request. They have its lease, and so they are deleted with it.
pub fn doctor_answers_prefix(cluster: &ClusterName, id: u64) -> String {
    format!("{}doctor/answers/{id}/", prefix(cluster))
}

pub fn doctor_answer_key(cluster: &ClusterName, id: u64, node: &NodeName) -> String {
    format!("{}{node}", doctor_answers_prefix(cluster, id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_names_a_request() {
        let east: ClusterName = "east".parse().unwrap();
        let id = |key: &str| parse_doctor_request_key(&east, key.as_bytes());
        assert_eq!(id(&doctor_request_key(&east, 7)), Some(7));
        for other in ["east/doctor/requests/", "east/doctor/requests/../x", "west/doctor/requests/7"] {
            assert_eq!(id(&format!("causeway/v1/{other}")), None, "{other}");
        }
        assert_eq!(doctor_answer_key(&east, 7, &"n".parse().unwrap()), "causeway/v1/east/doctor/answers/7/n");
        assert_eq!(mesh_view_key(&east, &"n".parse().unwrap()), "causeway/v1/east/mesh-views/n");
    }
}
