//! The command's end of the connection to a helper.

use std::any::Any;
use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::Mutex;

use crate::protocol::{Answer, Moment, Request, VERSION};

/// The logs of the longest scenario take a fifth of this.
const MAX_ANSWER: u64 = 256 << 20;
const LIMIT: Duration = Duration::from_secs(60);
/// After a cut, a connection waits up to two minutes for its next retransmission.
const LIMIT_TO_STOP: Duration = Duration::from_secs(150);

pub(crate) type Reader = Box<dyn AsyncRead + Send + Unpin>;
pub(crate) type Writer = Box<dyn AsyncWrite + Send + Unpin>;

pub(crate) struct Connection {
    /// The node or host, for errors.
    name: String,
    streams: Mutex<Streams>,
    /// When the helper began, by our clock. The quickest answer tells that best.
    origin: Cell<Instant>,
    _process: Box<dyn Any>,
}

struct Streams {
    stdin: Writer,
    stdout: BufReader<Reader>,
    stderr: Reader,
    asked: u64,
    /// The beginning of an answer that nobody waits for any more.
    line: Vec<u8>,
}

impl Connection {
    pub(crate) fn new(name: &str, stdin: Writer, stdout: Reader, stderr: Reader, process: impl Any) -> Self {
        let streams = Streams { stdin, stdout: BufReader::new(stdout), stderr, asked: 0, line: Vec::new() };
        let origin = Cell::new(Instant::now() + LIMIT);
        Self { name: name.to_owned(), streams: Mutex::new(streams), origin, _process: Box::new(process) }
    }

    pub(crate) async fn ask<T: DeserializeOwned>(&self, request: &Request) -> Result<T> {
        let limit = if matches!(request, Request::StopSending) { LIMIT_TO_STOP } else { LIMIT };
        let mut streams = self.streams.lock().await;
        let asked = async {
            let answer = tokio::time::timeout(limit, streams.exchange(request)).await;
            let answer = answer.map_err(|_| anyhow!("its helper does not answer within {limit:?}"))??;
            let origin = Instant::now().checked_sub(Duration::from_micros(answer.now));
            self.origin.set(origin.into_iter().fold(self.origin.get(), Instant::min));
            serde_json::from_value(answer.result.map_err(anyhow::Error::msg)?).context("understand its helper")
        };
        asked.await.with_context(|| format!("on {}", self.name))
    }

    /// A time of the helper, by our clock.
    pub(crate) fn instant(&self, moment: Moment) -> Instant {
        self.origin.get().checked_add(Duration::from_micros(moment)).unwrap_or_else(Instant::now)
    }
}

impl Streams {
    async fn exchange(&mut self, request: &Request) -> Result<Answer> {
        self.asked += 1;
        // If the helper has ended, reading tells why.
        self.stdin.write_all(format!("{}\n", serde_json::to_string(request)?).as_bytes()).await.ok();
        self.stdin.flush().await.ok();
        loop {
            let room = MAX_ANSWER.saturating_sub(self.line.len() as u64);
            (&mut self.stdout).take(room).read_until(b'\n', &mut self.line).await?;
            let line = std::mem::take(&mut self.line);
            ensure!((line.len() as u64) < MAX_ANSWER, "its helper's answer has more than {MAX_ANSWER} bytes");
            if !line.ends_with(b"\n") {
                bail!("its helper has ended: {}", self.last_words().await);
            }
            // A login may print a greeting.
            if !line.starts_with(b"{\"version\":") {
                continue;
            }
            let is_known = line.starts_with(format!("{{\"version\":{VERSION},").as_bytes());
            ensure!(is_known, "Causeway has another version there: use the `causeway` of that version");
            let answer: Answer = serde_json::from_slice(&line).context("understand its helper")?;
            if answer.number == self.asked {
                return Ok(answer);
            }
        }
    }

    async fn last_words(&mut self) -> String {
        let mut said = Vec::new();
        let mut stderr = (&mut self.stderr).take(2000);
        tokio::time::timeout(Duration::from_secs(1), stderr.read_to_end(&mut said)).await.ok();
        match String::from_utf8_lossy(&said).trim().trim_start_matches("error: ") {
            "" => "it was killed, or the connection to it is lost".to_owned(),
            said if said.contains("unrecognized subcommand") => "Causeway is too old there: upgrade it".to_owned(),
            said => said.to_owned(),
        }
    }
}
