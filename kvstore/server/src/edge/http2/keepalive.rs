//! Closes connections of dead clients: pings a connection that was silent for a while, even without open requests, and
//! ends it if there is no answer.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use h2::{Ping, PingPong};
use tokio::time::{Instant, Sleep};

use super::activity::Activity;

pub(super) struct Keepalive {
    every: Duration,
    within: Duration,
    pings: Option<PingPong>,
    activity: Arc<Activity>,
    timer: Pin<Box<Sleep>>,
    asked: bool,
}

// === impl Keepalive ===

impl Keepalive {
    pub(super) fn new(every: Duration, within: Duration, pings: Option<PingPong>, activity: Arc<Activity>) -> Self {
        Self { every, within, pings, activity, timer: Box::pin(tokio::time::sleep(every)), asked: false }
    }

    /// Ready when the client did not answer. Poll the connection after this, because it sends the ping.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while self.timer.as_mut().poll(context).is_ready() {
            let heard = self.activity.take_heard();
            if self.asked && !heard {
                return Poll::Ready(());
            }
            self.asked = !heard;
            if self.asked {
                self.ask(context);
            }
            let next = if self.asked { self.within } else { self.every };
            self.timer.as_mut().reset(Instant::now() + next);
        }
        Poll::Pending
    }

    fn ask(&mut self, context: &mut Context<'_>) {
        let Some(pings) = &mut self.pings else { return };
        // h2 allows only one ping at a time, so take the answer to the last one. Any received data counted as an
        // answer, too.
        let _ = pings.poll_pong(context);
        if let Err(error) = pings.send_ping(Ping::opaque()) {
            tracing::debug!(%error, "cannot send a keep-alive ping");
        }
    }
}
