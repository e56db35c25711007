//! Delivers responses from the driver to the clients' threads. Each thread is woken once per iteration for all of its
//! connections, so that several responses for one connection are sent together.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::{core::Answer, edge::Outbox};

#[derive(Default)]
pub(crate) struct Mailbox {
    deliveries: Mutex<Vec<Delivery>>,
    arrived: Notify,
}

enum Delivery {
    Answer(oneshot::Sender<Answer>, Answer),
    /// The outbox has new messages.
    Flush(Outbox),
}

/// All deliveries of one driver iteration, grouped by thread.
#[derive(Default)]
pub(crate) struct Deliveries(Vec<(Option<Arc<Mailbox>>, Vec<Delivery>)>);

// === impl Mailbox ===

impl Mailbox {
    /// Forwards deliveries to the waiting requests and streams. Never returns.
    pub(crate) async fn serve(&self) {
        loop {
            self.arrived.notified().await;
            let deliveries = std::mem::take(&mut *self.deliveries.lock());
            deliveries.into_iter().for_each(Delivery::hand_over);
        }
    }
}

// === impl Delivery ===

impl Delivery {
    fn hand_over(self) {
        match self {
            // The client may have stopped waiting.
            Self::Answer(to, answer) => drop(to.send(answer)),
            Self::Flush(outbox) => outbox.flush(),
        }
    }
}

// === impl Deliveries ===

impl Deliveries {
    pub(super) fn answer(&mut self, mailbox: Option<Arc<Mailbox>>, to: oneshot::Sender<Answer>, answer: Answer) {
        self.add(mailbox, Delivery::Answer(to, answer));
    }

    pub(super) fn flush(&mut self, mailbox: Option<Arc<Mailbox>>, outbox: Outbox) {
        self.add(mailbox, Delivery::Flush(outbox));
    }

    /// Deliveries without a mailbox are made on this thread.
    pub(crate) fn send(self) {
        for (mailbox, deliveries) in self.0 {
            let Some(mailbox) = mailbox else {
                deliveries.into_iter().for_each(Delivery::hand_over);
                continue;
            };
            mailbox.deliveries.lock().extend(deliveries);
            mailbox.arrived.notify_one();
        }
    }

    fn add(&mut self, mailbox: Option<Arc<Mailbox>>, delivery: Delivery) {
        // A linear search is enough: there is one mailbox per thread.
        let place = |(other, _): &(Option<Arc<Mailbox>>, _)| {
            other.as_ref().map(Arc::as_ptr) == mailbox.as_ref().map(Arc::as_ptr)
        };
        match self.0.iter().position(place) {
            Some(at) => self.0[at].1.push(delivery),
            None => self.0.push((mailbox, vec![delivery])),
        }
    }
}
