//! Threads that serve connections. Each has its own single-threaded runtime. A woken request runs after those already
//! queued on the thread, so responses accumulate and are written to a connection together.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use runtime::Tasks;
use tokio::sync::mpsc;

use super::{Admission, ClientContext, Listener, admission::ConnectionPermit, connection, listener::Accepted, tls};
use crate::driver::Mailbox;

/// Delay after a failed accept: the process has too many open files, or the client disconnected.
const PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Workers {
    tasks: Tasks,
    threads: Vec<JoinHandle<()>>,
}

/// An accepted connection with its permit.
type AcceptedConnection = (Accepted, ConnectionPermit);

/// Distributes connections to the workers, round-robin.
#[derive(Clone)]
struct Dispatcher(Arc<(Vec<mpsc::UnboundedSender<AcceptedConnection>>, AtomicUsize)>);

// === impl Workers ===

impl Workers {
    pub(crate) fn new(tasks: Tasks) -> Self {
        Self { tasks, threads: Vec::new() }
    }

    /// Starts `count` threads that serve the connections of these listeners.
    ///
    /// # Errors
    /// When no thread can be started.
    pub(crate) fn start(&mut self, count: usize, client: &ClientContext, listeners: Vec<Listener>) -> io::Result<()> {
        let (dispatcher, taken): (Vec<_>, Vec<_>) = (0..count).map(|_| mpsc::unbounded_channel()).unzip();
        let dispatcher = Dispatcher(Arc::new((dispatcher, AtomicUsize::new(0))));
        let mut listeners = Some(listeners);
        for accepted_connections in taken {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let mailbox = Arc::new(Mailbox::default());
            let client = ClientContext { handle: client.handle.with_mailbox(mailbox.clone()), ..client.clone() };
            let (tasks, dispatcher, admission) =
                (self.tasks.clone(), dispatcher.clone(), client.shared.admission.clone());
            // The first thread accepts connections for all of them.
            let listeners = listeners.take().unwrap_or_default();
            let thread = std::thread::Builder::new().name("store-edge".to_owned()).spawn(move || {
                runtime.block_on(async move {
                    tasks.spawn_finite("store mailbox", async move { mailbox.serve().await });
                    if let Some(tls) = listeners.iter().find_map(Listener::tls) {
                        tasks.spawn_finite("certificate files", tls::watch_files(tls.clone()));
                    }
                    for listener in listeners {
                        tasks.spawn_finite("store listener", accept(listener, dispatcher.clone(), admission.clone()));
                    }
                    let stopping = tasks.stopping();
                    tokio::select! {
                        () = stopping.cancelled() => {}
                        () = serve(accepted_connections, client, &tasks) => {}
                    }
                });
            })?;
            self.threads.push(thread);
        }
        Ok(())
    }

    /// Stops all threads and their connections.
    pub(crate) fn stop(&mut self) {
        self.tasks.stopping().cancel();
        for thread in self.threads.drain(..) {
            // A thread that panicked has ended as well.
            drop(thread.join());
        }
    }
}

async fn serve(
    mut accepted_connections: mpsc::UnboundedReceiver<AcceptedConnection>,
    client: ClientContext,
    tasks: &Tasks,
) {
    while let Some((accepted, permit)) = accepted_connections.recv().await {
        let client = client.clone();
        tasks.spawn_finite("store connection", async move {
            match accepted.open() {
                Ok(incoming) => connection::serve(incoming, permit, client).await,
                Err(error) => tracing::warn!(%error, "a connection could not be served"),
            }
        });
    }
}

/// Accepts connections until the server stops.
async fn accept(mut listener: Listener, dispatcher: Dispatcher, admission: Admission) {
    if !listener.is_open().await {
        return;
    }
    let listener = match listener.open() {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "nothing can be accepted"),
    };
    loop {
        match listener.accept().await {
            Ok(accepted) => {
                if let Some(permit) = admission.admit(accepted.address) {
                    dispatcher.dispatch((accepted, permit));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

// === impl Dispatcher ===

impl Dispatcher {
    fn dispatch(&self, accepted_connections: AcceptedConnection) {
        let (workers, next) = &*self.0;
        let worker = next.fetch_add(1, Ordering::Relaxed) % workers.len();
        // Fails only while the server stops.
        drop(workers[worker].send(accepted_connections));
    }
}
