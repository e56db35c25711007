use proptest::prelude::*;

use super::*;

const SETTINGS: Settings =
    Settings { transmit_millis: 200, receive_millis: 200, multiplier: 3, local_address: None, restart_secs: Some(30) };

/// Lets sessions talk for some milliseconds. One alone hears nothing.
fn run(now: &mut Instant, sessions: &mut [Session], millis: u32) {
    for _ in 0..millis {
        *now += Duration::from_millis(1);
        for at in 0..sessions.len() {
            sessions[at].handle_timeout(*now);
            while let Some(packet) = sessions[at].poll_packet(*now, 1.0) {
                sessions
                    .get_mut(1 - at)
                    .into_iter()
                    .for_each(|other| other.handle_packet(*now, Packet::decode(&packet.encode()).unwrap()));
            }
        }
    }
}

fn pair() -> (Instant, [Session; 2]) {
    let (mut now, mut both) = (runtime::now(), [Session::new(SETTINGS, 1), Session::new(SETTINGS, 2)]);
    run(&mut now, &mut both, 2000);
    assert!(both.iter().all(|it| it.status() == Status { state: State::Up, failures: 0 } && !it.is_polling));
    (now, both)
}

#[test]
fn silence_is_noticed_after_three_intervals_and_the_session_comes_back() {
    let (mut now, mut both) = pair();
    run(&mut now, &mut both[..1], 399);
    assert_eq!(both[0].status().state, State::Up);
    run(&mut now, &mut both[..1], 202);
    assert_eq!(both[0].status(), Status { state: State::Down, failures: 1 });
    run(&mut now, &mut both, 2000);
    assert_eq!(both[0].status(), Status { state: State::Up, failures: 1 });
}

#[test]
fn a_farewell_and_a_packet_for_another_session_are_no_failures() {
    let (now, [mut router, node]) = pair();
    router.handle_packet(now, Packet { state: State::Down, your_discriminator: 9, ..node.packet() });
    assert_eq!(router.status().state, State::Up);
    router.handle_packet(now, node.farewell());
    assert_eq!(router.status(), Status { state: State::Down, failures: 0 });
}

#[test]
fn a_session_outlives_a_restart_within_its_time_and_is_quick_again_afterwards() {
    for (away, failures) in [(29_000, 0), (31_000, 1)] {
        let (mut now, mut both) = pair();
        let (packet, discriminators) = both[1].pause().unwrap();
        both[0].handle_packet(now, packet);
        run(&mut now, &mut both[..1], away);
        both[1] = Session::resume(now, SETTINGS, discriminators);
        run(&mut now, &mut both, 3000);
        assert_eq!(
            both.each_ref().map(Session::status),
            [failures, 0].map(|failures| Status { state: State::Up, failures })
        );
        run(&mut now, &mut both[..1], 601);
        assert_eq!(both[0].status().state, State::Down);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(41), ..ProptestConfig::default() })]

    #[test]
    fn no_packet_makes_a_session_send_faster_than_it_was_told(flags: u8, multiplier: u8, intervals: [u8; 12], length in 20..30usize) {
        let bytes = [&[0x20, flags, multiplier, 24, 0, 0, 0, 2, 0, 0, 0, 1][..], &intervals, &[0; 6]].concat();
        let (now, mut session) = (runtime::now(), Session::new(SETTINGS, 1));
        if let Some(packet) = Packet::decode(&bytes[..length]) {
            prop_assert_eq!(Packet::decode(&packet.encode()), Some(packet));
            session.handle_packet(now, packet);
        }
        prop_assert!(std::iter::from_fn(|| session.poll_packet(now, 0.0)).take(9).count() <= 2);
        prop_assert!(session.poll_timeout().is_none_or(|at| at >= now + Duration::from_millis(150)));
    }
}
