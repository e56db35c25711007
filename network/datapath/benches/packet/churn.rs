//! The share of packets that hit the flow cache, while the mesh is calm and while it changes.

use crate::{
    fixture::{CLIENT, Node, REDIRECT, Standing, V4, at, tcp_port},
    frontend,
    large_node::{self, FIRST_IDENTITY, PODS, SERVICES, ip},
    rounds::Rounds,
};
use datapath::{Program, flow_cache, measure::FRAMES, plan::service::Services};
use model::{Direction, L3n4Addr, Protocol};
use rand::random_range;
use std::{cell::RefCell, time::Instant};

const SIZE: (u32, u32) = (500_000, 16_000);
/// Changes a second.
const RATES: [u32; 2] = [0, 300];
/// Packets a second of each flow. The first one in each tick is never a hit.
const PACE: u32 = 50;
const SECS: u32 = 3;

pub(crate) fn measure() {
    Standing::new(large_node::full_size).enter(|node| {
        let mut services = Services::default();
        let [frames, _] = large_node::fill(node, &mut services, SIZE);
        let flows = Vec::from_iter((0..FRAMES as usize).map(|flow| &frames[flow % 3][flow]));
        let state = RefCell::new((node, services));
        let share = |rate: &u32| {
            let (node, services) = &mut *state.borrow_mut();
            let (before, began, mut changes) = (flow_cache::counts(&mut node.kernel)?.hits, Instant::now(), 0);
            let due = |rate: u32| (began.elapsed().as_secs_f64() * f64::from(rate)) as u32;
            for (sent, frame) in (0..SECS * PACE * FRAMES).zip(flows.iter().cycle()) {
                while due(PACE * FRAMES) < sent {}
                assert_eq!(node.run(Program::LxcIn, frame, node.client.host_ifindex, 0).action, REDIRECT);
                if changes < due(*rate) {
                    change(node, services);
                    changes += 1;
                }
            }
            Ok([(flow_cache::counts(&mut node.kernel)?.hits - before) as f64 * 100.0 / f64::from(SECS * PACE * FRAMES)])
        };
        let rounds = Rounds::take(3, &RATES, share).unwrap();
        for (side, rate) in RATES.iter().enumerate() {
            rounds.print(&format!("hits in the flow cache at {rate} changes a second"), "%", None, |round| {
                round[side][0]
            });
        }
    });
}

/// A pod moves, has its row in the client's policy written, and becomes the backend of one of 10,000 Services.
fn change(node: &mut Node, services: &mut Services) {
    let (pod, identity) = (ip(V4, PODS, random_range(..SIZE.0)), FIRST_IDENTITY + random_range(..SIZE.1));
    node.allow(CLIENT, Direction::Egress, identity, tcp_port(8000));
    node.announce(&pod.to_string(), identity, Some([192, 168, 77, random_range(2..250)].into()));
    let service = L3n4Addr::new(ip(V4, SERVICES, random_range(..10_000)), 80, Protocol::Tcp);
    node.apply(services.upsert(&frontend(service, at(pod, 8000))).unwrap());
}
