//! Asks the members that this server has heard of, at both of their ports: a recovery stops them by either, and a firewall may close one.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use anyhow::Result;
use bootstrap::{Answering, Layout};
use kvstore_server::{LogEnd, PeerTls, View};

use super::objections::Position;

#[derive(Default)]
pub(super) struct Survey {
    pub(super) members: Vec<Answering>,
    /// By host. Only a peer port tells.
    pub(super) log_ends: BTreeMap<String, LogEnd>,
    /// The other hosts that have answered at neither port.
    pub(super) silent: Vec<String>,
    /// Why one of those cannot be asked, although its member may run.
    pub(super) obstacle: Option<String>,
}

impl Survey {
    pub(super) async fn take(layout: &Layout) -> Result<Self> {
        let servers = bootstrap::known_servers(layout)?;
        let urls = servers.iter().map(|server| server.peer_url.clone()).collect();
        let tls = peer_tls(layout);
        let (members, answers) =
            tokio::join!(bootstrap::ask_members(layout), kvstore_server::ask_at_peer_ports(&tls, urls));
        let (answers, unusable) = match answers {
            Ok(answers) => (answers, None),
            Err(error) => (Vec::new(), Some(error)),
        };
        let own_name = bootstrap::member_name(layout)?;
        let mut survey = Self { members: members?, ..Self::default() };
        for server in servers {
            let answer = answers.iter().find(|(url, _)| *url == server.peer_url).map(|(_, answer)| answer);
            if let Some(end) = answer.and_then(|answer| answer.as_ref().ok()?.log_end) {
                survey.log_ends.insert(server.host.clone(), end);
            }
            if survey.members.iter().any(|member| member.host == server.host) {
                continue;
            }
            match answer {
                _ if server.is_own => {}
                Some(Ok(view)) => {
                    let knows_this_server = own_name.as_ref().is_none_or(|name| view.has_member(name.as_str()));
                    survey.members.push(answering(server.host, view, knows_this_server));
                }
                Some(Err(error)) if error.kind() == ErrorKind::InvalidData => {
                    survey.obstacle = Some(format!(
                        "a member runs at {}, and may work, but cannot be asked ({error}): compare the clocks and certificates",
                        server.host
                    ));
                }
                Some(Err(_)) | None => survey.silent.push(server.host),
            }
        }
        if let Some(error) = unusable.filter(|_| !survey.silent.is_empty()) {
            survey.obstacle = Some(format!("the other members may work, but this server cannot ask them ({error})"));
        }
        Ok(survey)
    }

    pub(super) fn position_of(&self, member: &Answering) -> Position {
        let log_end = self.log_ends.get(&member.host).copied();
        Position { cluster_id: member.cluster_id, revision: member.revision, log_end }
    }

    /// That of this server's member, if it has answered.
    pub(super) fn own_position(&self) -> Option<Position> {
        let own = self.members.iter().filter(|member| member.is_own);
        own.map(|member| self.position_of(member)).max_by_key(|position| position.log_end)
    }
}

fn answering(host: String, view: &View, knows_this_server: bool) -> Answering {
    Answering {
        host,
        is_own: false,
        cluster_id: view.cluster,
        revision: view.revision,
        has_leader: view.leader != 0,
        knows_this_server,
        voters: view.voters(),
        member_hosts: Vec::new(),
        data: bootstrap::DataState::Sound,
    }
}

fn peer_tls(layout: &Layout) -> PeerTls {
    let (cert_file, key_file) = layout.pair("member-client");
    PeerTls {
        cert_file,
        key_file,
        client: None,
        trusted_ca_file: layout.pair("members-ca").0,
        crl_file: None,
        allowed_common_names: Vec::new(),
        allowed_hostnames: Vec::new(),
        server_name: None,
    }
}
