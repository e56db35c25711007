//! The events have their numbers from RFC 4271 section 8.1.

use super::*;
use crate::message::tests::{EXTERNAL, decode_all, framed};
use crate::message::{Attributes, Encoder, Restart, keepalive};

const LOCAL: LocalAddresses = LocalAddresses { own: IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2)), other: None };
const SECOND: Duration = Duration::from_secs(1);

struct Scene {
    now: Instant,
    session: Session,
}

fn their_open() -> Open {
    let restart = Some(Restart { has_restarted: false, secs: 30, families: [(Afi::Ipv4, true)].into() });
    Open {
        asn: 65000,
        hold_secs: 9,
        id: [10, 0, 0, 1].into(),
        has_wide_asns: true,
        families: Afi::ALL.into(),
        has_extended_next_hop: false,
        restart,
    }
}

/// Routes to 10.0.N.0/24 with this AS as their path.
fn routes(numbers: std::ops::Range<u32>, asn: u32) -> Vec<u8> {
    let prefixes: Vec<_> = numbers.map(|n| IpNet::new_assert((10 << 24 | n << 8).to_be_bytes().into(), 24)).collect();
    let mut bytes = Vec::new();
    Encoder { afi: Afi::Ipv4, dialect: EXTERNAL, local_asn: asn }.announce(
        [10, 0, 0, 1].into(),
        &Attributes::default(),
        &prefixes,
        &mut bytes,
    );
    bytes
}

impl Scene {
    /// Events 3 (start), 16 (connected), 19 (OPEN) and 26 (KEEPALIVE) lead through the states.
    fn at(state: State, peer: Peer) -> Self {
        let now = runtime::now();
        let mut scene = Self { now, session: Session::new(now, Arc::new(peer), 1.0) };
        assert_eq!((scene.wait(0), scene.session.state()), ("connect".into(), State::Connect));
        if state >= State::OpenSent {
            assert_eq!((scene.connect(Side::Ours), scene.session.state()), ("open".into(), State::OpenSent));
        }
        if state >= State::OpenConfirm {
            assert_eq!(
                (scene.get(&their_open().encode()), scene.session.state()),
                ("keepalive".into(), State::OpenConfirm)
            );
        }
        if state == State::Established {
            assert_eq!(
                (scene.get(&keepalive()), scene.session.state()),
                ("table ipv4, table ipv6".into(), State::Established)
            );
        }
        scene
    }

    fn graceful() -> Self {
        Self::at(State::Established, Peer { restart_secs: Some(120), ..Peer::example() })
    }

    fn connect(&mut self, side: Side) -> String {
        self.session.handle_connected(self.now, side, LOCAL);
        self.done()
    }

    fn get(&mut self, bytes: &[u8]) -> String {
        self.get_at(Side::Ours, bytes)
    }

    /// In pieces, as TCP may deliver them.
    fn get_at(&mut self, side: Side, bytes: &[u8]) -> String {
        bytes.chunks(17).for_each(|piece| self.session.handle_bytes(self.now, side, piece));
        self.done()
    }

    fn lose(&mut self) -> String {
        self.session.handle_closed(self.now, Side::Ours, "closed".into());
        self.done()
    }

    fn wait(&mut self, secs: u32) -> String {
        self.now += SECOND * secs;
        self.session.handle_timeout(self.now);
        self.done()
    }

    fn done(&mut self) -> String {
        let word = |message| match message {
            Message::Open(open) => {
                if open.restart.is_some_and(|it| !it.has_restarted) { "open again" } else { "open" }.to_owned()
            }
            Message::Notification(it) => format!("{}/{}", it.code, it.subcode),
            Message::Update(it) => it.end_of_rib.map_or("update".to_owned(), |afi| format!("end {afi}")),
            _ => "keepalive".to_owned(),
        };
        let words = std::iter::from_fn(|| self.session.poll_action()).flat_map(|action| match action {
            Action::Connect => vec!["connect".to_owned()],
            Action::Send(_, bytes) => decode_all(&bytes, EXTERNAL).into_iter().map(word).collect(),
            Action::Close(side) => vec![format!("close {side:?}")],
            Action::SendTable(afi) => vec![format!("table {afi}")],
            Action::Learn(prefix, path) => vec![format!("{}{prefix}", if path.is_some() { '+' } else { '-' })],
        });
        words.collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn each_event_does_in_each_state_what_the_rfc_says() {
    type Event = fn(&mut Scene) -> String;
    let stop: Event = |it| {
        it.session.stop(Stop::Shutdown);
        it.done()
    };
    let ends = |code: &str| format!("{code}, close Ours");
    let all = |text: String| [text.clone(), text.clone(), text];
    let table: [(u8, Event, [String; 3]); 12] = [
        (2, stop, all(ends("6/2"))),
        (10, |it| it.wait(240), all(ends("4/0"))),
        (11, |it| it.wait(3), ["", "keepalive", "keepalive"].map(Into::into)),
        (18, Scene::lose, all("close Ours".into())),
        (19, |it| it.get(&their_open().encode()), ["keepalive".into(), ends("5/2"), ends("5/3")]),
        (21, |it| it.get(&[0; 19]), all(ends("1/1"))),
        (22, |it| it.get(&Open { asn: 1, ..their_open() }.encode()), [ends("2/2"), ends("5/2"), ends("5/3")]),
        (24, |it| it.get(&Notification::new(2, 1).encode()), all("close Ours".into())),
        (25, |it| it.get(&Notification::new(99, 99).encode()), all("close Ours".into())),
        (26, |it| it.get(&keepalive()), [ends("5/1"), "table ipv4, table ipv6".into(), String::new()]),
        (27, |it| it.get(&routes(0..1, 65000)), [ends("5/1"), ends("5/2"), "+10.0.0.0/24".into()]),
        (28, |it| it.get(&framed(2, &[0, 9, 0, 0])), all(ends("3/1"))),
    ];
    for (number, event, expected) in table {
        for (state, expected) in [State::OpenSent, State::OpenConfirm, State::Established].into_iter().zip(expected) {
            let mut scene = Scene::at(state, Peer::example());
            assert_eq!(event(&mut scene), expected, "event {number} in {state:?}");
            if number != 2 && expected.ends_with("close Ours") {
                assert_eq!(
                    (scene.session.state(), scene.wait(1)),
                    (State::Idle, "connect".into()),
                    "after {number} in {state:?}"
                );
            }
        }
    }
}

/// metallb/metallb#1114: a session with a wrong AS was tried again without a pause.
#[test]
fn a_peer_that_refuses_is_asked_ever_more_rarely_and_its_reason_is_kept() {
    let mut scene = Scene::at(State::Connect, Peer { connect_retry_secs: 5, ..Peer::example() });
    for pause in [1, 2, 4, 5, 5] {
        scene.connect(Side::Ours);
        scene.get(&[their_open().encode(), Notification::BAD_PEER_AS.encode()].concat());
        assert_eq!((scene.wait(pause - 1), scene.wait(1)), (String::new(), "connect".into()));
    }
    assert!(scene.session.error().contains("bad peer AS (2/2); the router expects another AS number"));
}

#[test]
fn the_reason_stays_while_the_router_holds_the_session_down() {
    let mut scene = Scene::at(State::OpenSent, Peer::example());
    scene.get(&Open { asn: 1, ..their_open() }.encode());
    for (pause, error) in [(1, "the peer is in AS 1"), (299, "the peer is in AS 1"), (4, "closed")] {
        assert_eq!([scene.wait(pause), scene.connect(Side::Ours), scene.lose()], ["connect", "open", "close Ours"]);
        assert!(scene.session.error().starts_with(error), "{}", scene.session.error());
    }
}

#[test]
fn of_two_connections_that_of_the_higher_identifier_stays() {
    for (id, expected) in [(1, "6/7, close Theirs"), (3, "6/7, close Ours, keepalive")] {
        let (mut scene, open) =
            (Scene::at(State::OpenSent, Peer::example()), Open { id: [10, 0, 0, id].into(), ..their_open() }.encode());
        scene.get(&open);
        scene.connect(Side::Theirs);
        assert_eq!(scene.get_at(Side::Theirs, &open), expected);
    }
    for (mut scene, expected) in [
        (Scene::at(State::Established, Peer::example()), "6/7, close Theirs"),
        (Scene::graceful(), "close Ours, keepalive"),
    ] {
        let mut open = their_open();
        open.restart.iter_mut().for_each(|restart| restart.has_restarted = true);
        scene.connect(Side::Theirs);
        assert_eq!(scene.get_at(Side::Theirs, &open.encode()), expected);
    }
}

/// cilium/cilium#31346: a NOTIFICATION at the end defeated graceful restart. In #28168 the first OPEN lacked the restart bit.
#[test]
fn only_a_peer_that_is_taken_away_is_told_so_with_graceful_restart() {
    for (why, expected) in
        [(Stop::Shutdown, "close Ours"), (Stop::Reconfigured, "close Ours"), (Stop::Deconfigured, "6/3, close Ours")]
    {
        let mut scene = Scene::graceful();
        scene.session.stop(why);
        assert_eq!(scene.done(), expected);
    }
}

#[test]
fn the_routes_of_a_restarting_peer_stay_until_it_has_sent_its_new_ones() {
    let mut scene = Scene::graceful();
    scene.get(&routes(0..2, 65000));
    assert_eq!(
        (scene.lose(), scene.wait(29), scene.connect(Side::Ours)),
        ("close Ours".into(), "connect".into(), "open again".into())
    );
    scene.get(&[their_open().encode(), keepalive(), routes(0..1, 65000)].concat());
    assert_eq!((scene.wait(2), scene.get(&framed(2, &[0; 4]))), (String::new(), "-10.0.1.0/24".into()));
    assert_eq!((scene.lose(), scene.wait(30)), ("close Ours".into(), "-10.0.0.0/24, connect".into()), "it stays away");

    let mut scene = Scene::graceful();
    scene.get(&routes(0..1, 65000));
    scene.session.handle_bfd_down(scene.now);
    assert_eq!(scene.done(), "6/10, close Ours, -10.0.0.0/24", "a broken path is no restart");
}

#[test]
fn prefixes_have_a_limit_and_a_loop_is_a_withdrawal() {
    let mut scene = Scene::at(
        State::Established,
        Peer { families: [(Afi::Ipv4, Some(1)), (Afi::Ipv6, None)].into(), ..Peer::example() },
    );
    assert_eq!(
        (scene.get(&routes(0..1, 65000)), scene.get(&routes(0..1, 65001))),
        ("+10.0.0.0/24".into(), "-10.0.0.0/24".into())
    );
    assert_eq!(scene.get(&routes(0..2, 65000)), "+10.0.0.0/24, 6/1, close Ours, -10.0.0.0/24");

    let mut scene = Scene::at(State::Established, Peer::example());
    assert_eq!(scene.get(&routes(0..100_100, 65000)).matches('+').count(), 100_000);
    assert!(
        scene.session.established().is_some_and(|(.., it)| it.has_overflowed),
        "without maxPrefixes the session stays"
    );
}

#[test]
fn a_table_is_sent_again_on_request_and_a_family_without_next_hop_is_empty() {
    let (mut scene, attributes) = (Scene::at(State::Established, Peer::example()), Attributes::default());
    let mut send = |afi, prefix: &str| {
        scene.session.send_table(afi, [(prefix.parse().unwrap(), &attributes)].into_iter());
        scene.done()
    };
    assert_eq!(
        [send(Afi::Ipv4, "10.1.0.0/24"), send(Afi::Ipv6, "fd00::/64"), send(Afi::Ipv4, "10.1.0.0/24")],
        ["update, end ipv4", "end ipv6", "update"]
    );
    assert_eq!(
        (scene.get(&framed(5, &[0, 1, 0, 1])), scene.get(&framed(5, &[0, 25, 0, 70]))),
        ("table ipv4".into(), String::new())
    );
}
