//! The Cluster service: turns its requests into changes of members. Beside it, the exchange of statements between stores.

use bytes::Bytes;
use prost::Message;
use tonic::Status;

use super::{
    ClientContext,
    client_context::ask_and_audit,
    grpc_encoding::{decode, status},
};
use crate::{
    config::peer_address,
    core::{
        Caller, Failure, Request as Ask, Statement,
        members::{Action, Member, MemberChange},
    },
    pb::etcdserverpb as pb,
    transport::FormerMembers,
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

/// The answer also names the members from before a recovery, which the core does not know.
pub(super) async fn exchange(client: &ClientContext, caller: Caller, heard: Statement) -> Result<Bytes, Status> {
    let answer = ask_and_audit(client, caller, || "Exchange".to_owned(), Ask::Exchange(Box::new(heard))).await?;
    let mut own: Statement = decode(&answer)?;
    if let Some(data_dir) = client.shared.data_dir.clone() {
        // The disk may hang.
        let former = tokio::task::spawn_blocking(move || FormerMembers::read(&data_dir)).await;
        own.peer_urls.extend(former.unwrap_or_default().urls);
    }
    Ok(own.encode_to_vec().into())
}

fn checked(urls: Vec<String>) -> Result<Vec<String>, Status> {
    let are_valid = (1..=MAX_URLS).contains(&urls.len()) && urls.iter().all(|url| peer_address(url).is_some());
    let trimmed = urls.iter().map(|url| url.trim_end_matches('/').to_owned());
    if are_valid { Ok(trimmed.collect()) } else { Err(status(Failure::BadMemberUrls)) }
}
