//! The Cluster service: turns its requests into changes of members.

use bytes::Bytes;
use tonic::Status;

use super::grpc_encoding::{decode, status};
use crate::{
    config::peer_address,
    core::{
        Failure, Request as Ask,
        members::{Action, Member, MemberChange},
    },
    pb::etcdserverpb as pb,
};

/// More than any machine has addresses, and few enough for the greeting of a connection.
const MAX_URLS: usize = 8;

pub(super) fn change(action: Action, raw: &Bytes) -> Result<Ask, Status> {
    let member = match action {
        Action::Add => {
            let pb::MemberAddRequest { peer_ur_ls, is_learner } = decode(raw)?;
            // 0 means "none".
            Member {
                id: rand::random::<u64>().max(1),
                peer_urls: checked(peer_ur_ls)?,
                is_learner,
                ..Member::default()
            }
        }
        Action::Update => {
            let pb::MemberUpdateRequest { id, peer_ur_ls } = decode(raw)?;
            Member { id, peer_urls: checked(peer_ur_ls)?, ..Member::default() }
        }
        // A request to promote has the same form.
        _ => Member { id: decode::<pb::MemberRemoveRequest>(raw)?.id, ..Member::default() },
    };
    Ok(Ask::ChangeMembers(Box::new(MemberChange::new(action, member))))
}

fn checked(urls: Vec<String>) -> Result<Vec<String>, Status> {
    let are_valid = (1..=MAX_URLS).contains(&urls.len()) && urls.iter().all(|url| peer_address(url).is_some());
    let trimmed = urls.iter().map(|url| url.trim_end_matches('/').to_owned());
    if are_valid { Ok(trimmed.collect()) } else { Err(status(Failure::BadMemberUrls)) }
}
