//! `causeway chaos helper`: does on one node what the command asks. It runs as root, and sees the node's processes and network.

mod agent;
mod faults;
mod pause;
mod pods;
mod probes;
mod processes;
mod requests;

use std::io::BufRead;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use cli_support::client::Socket;
use cli_support::output::print;
use nix::sys::signal::{Signal, kill};
use serde_json::{Value, to_value};
use tokio::task::block_in_place;

use self::agent::Agent;
pub(crate) use self::agent::NO_ANSWER;
use self::faults::Faults;
use self::pods::Pods;
use self::probes::Probes;
use crate::protocol::{Answer, Moment, Request, SILENCE, Status, VERSION};

static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// What a helper has once the node is its own.
struct Run {
    pods: Pods,
    probes: Probes,
    faults: Faults,
    _lock: UnixListener,
}

pub(crate) async fn run(socket: Socket) -> Result<()> {
    ensure!(
        nix::unistd::geteuid().is_root(),
        "it needs root: log in as root, or give --remote-causeway 'sudo causeway'"
    );
    LazyLock::force(&BEGAN);
    let (mut agent, mut run) = (Agent::new(socket), None);
    let served = tokio::select! {
        biased;
        signal = runtime::terminated() => Err(anyhow!("stopped by {}", signal?)),
        served = serve(&mut agent, &mut run) => served,
    };
    let ended = end(run.as_mut());
    run.iter().for_each(|run| run.pods.end_containers());
    served.and(ended)
}

async fn serve(agent: &mut Agent, run: &mut Option<Run>) -> Result<()> {
    let (sender, mut lines) = tokio::sync::mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin().lock().lines().map_while(Result::ok).try_for_each(|line| sender.blocking_send(line))
    });
    for number in 1.. {
        let line = tokio::time::timeout(SILENCE, lines.recv()).await;
        let Some(line) = line.map_err(|_| anyhow!("it has heard nothing for {SILENCE:?}"))? else { break };
        let request = serde_json::from_str(&line).context("understand the request");
        let result = async { answer(agent, run, request?).await }.await.map_err(|error| format!("{error:#}"));
        let answer = Answer { version: VERSION, number, now: moment(Instant::now()), result };
        print(&format!("{}\n", serde_json::to_string(&answer)?))?;
    }
    Ok(())
}

async fn answer(agent: &mut Agent, run: &mut Option<Run>, request: Request) -> Result<Value> {
    Ok(match (request, run.as_mut()) {
        (Request::Describe, _) => to_value(block_in_place(|| agent.describe())?),
        (Request::Begin { run: id, namespace, ends_other_run }, None) => {
            let (lock, mut found) = block_in_place(|| lock(ends_other_run))?;
            let pods = Pods::new(agent.socket(), id, namespace).await;
            let new = run.insert(Run { pods, probes: Probes::default(), faults: Faults::default(), _lock: lock });
            found.extend(block_in_place(|| anyhow::Ok([new.faults.end()?, new.pods.remove_from_host()?].concat()))?);
            agent.watch();
            to_value(found)
        }
        (Request::End, run) => to_value(end(run)?),
        (Request::Apply(objects), Some(run)) => to_value(run.pods.apply(objects).await?),
        (Request::Listen(probes), Some(run)) => to_value(run.probes.listen(&run.pods, &probes).await?),
        (Request::Send(probes), Some(run)) => to_value(run.probes.send(&run.pods, &probes).await?),
        (Request::StopSending, Some(run)) => to_value(run.probes.stop_sending().await?),
        (Request::StopListening, Some(run)) => to_value(run.probes.stop_listening().await?),
        (Request::Inject(number, injection), Some(run)) => {
            to_value(block_in_place(|| run.faults.inject(agent, number, injection))?)
        }
        (Request::Poll, Some(run)) => to_value(Status { agent: agent.state(), ended: run.faults.ended() }),
        (Request::Compare { addresses, is_first }, Some(_)) => {
            to_value(block_in_place(|| agent.compare(&addresses, is_first))?)
        }
        _ => bail!("the request comes out of order"),
    }?)
}

/// The faults end first.
fn end(run: Option<&mut Run>) -> Result<()> {
    run.map_or(Ok(()), |run| block_in_place(|| run.faults.end().and(run.pods.remove_from_host()).map(drop)))
}

/// One run at a time has a node. The name of an abstract socket is free again when its process ends, however that happens.
fn lock(ends_other_run: bool) -> Result<(UnixListener, Vec<String>)> {
    let (name, mut ended) = (SocketAddr::from_abstract_name("causeway-chaos")?, Vec::new());
    let began = Instant::now();
    loop {
        match UnixListener::bind_addr(&name) {
            Ok(lock) => return Ok((lock, ended)),
            Err(error) if error.kind() != std::io::ErrorKind::AddrInUse => return Err(error).context("lock the node"),
            Err(_) => {}
        }
        let is_early = began.elapsed() < Duration::from_secs(20);
        ensure!(
            ends_other_run && is_early,
            "another run has the node: wait for its end, or run `causeway chaos repair`"
        );
        let signal = if began.elapsed() < Duration::from_secs(10) { Signal::SIGTERM } else { Signal::SIGKILL };
        for pid in processes::other_helpers() {
            kill(pid, signal).ok();
            ended = vec!["the helper of another run".to_owned()];
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn moment(at: Instant) -> Moment {
    at.saturating_duration_since(*BEGAN).as_micros() as u64
}
