//! A server and a client of HTTP/1.1 that show every byte. The server answers with its name, its client's address and the head
//! of the request.
//!
//! It sends `N` bytes for a path that ends in `/bytes/N`, is late for one that ends in `/milliseconds/N`, and echoes what follows an upgrade or a CONNECT.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use netlink::Namespace;
use socket2::{Domain, Socket, Type};

pub const PORT: u16 = 8000;
/// How long an expected answer may take on a busy machine.
pub(crate) const ANSWER: Duration = Duration::from_secs(10);

/// A running server. Dropping it closes its port.
pub struct Server {
    listener: Arc<Socket>,
    requests: Arc<AtomicU64>,
}

pub struct Client<S = TcpStream>(pub BufReader<S>);

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Server {
    /// # Errors
    /// When the port is taken.
    pub fn start(netns: &str, name: &str, port: u16) -> Result<Self> {
        let listener = Arc::new(Namespace::open(netns)?.enter(|| Socket::new(Domain::IPV6, Type::STREAM, None))??);
        listener.set_reuse_address(true)?;
        listener.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
        listener.listen(4096)?;
        let server = Self { listener: Arc::clone(&listener), requests: Arc::default() };
        let (name, requests) = (Arc::<str>::from(name), Arc::clone(&server.requests));
        std::thread::spawn(move || {
            while let Ok((socket, _)) = listener.accept() {
                let (stream, name, requests) = (TcpStream::from(socket), Arc::clone(&name), Arc::clone(&requests));
                let serve = move || {
                    stream.set_nodelay(true)?;
                    serve(&stream, &name, stream.peer_addr()?.ip(), &requests)
                };
                std::thread::Builder::new().stack_size(128 << 10).spawn(serve).ok();
            }
        });
        Ok(server)
    }

    /// The requests that it has got.
    pub fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.listener.shutdown(std::net::Shutdown::Both).ok();
    }
}

/// Serves one connection.
///
/// # Errors
/// When it breaks.
pub fn serve(stream: impl Read + Write, name: &str, client: IpAddr, requests: &AtomicU64) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let head = read_head(&mut stream)?;
        requests.fetch_add(1, Ordering::Relaxed);
        let tunnel = match header(&head, "upgrade") {
            Some(protocol) => Some(format!("101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: {protocol}")),
            None => head.starts_with("CONNECT ").then(|| "200 OK".to_owned()),
        };
        if let Some(status) = tunnel {
            stream.get_mut().write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes())?;
            let mut buffer = [0; 1024];
            while let length @ 1.. = stream.read(&mut buffer)? {
                stream.get_mut().write_all(&buffer[..length])?;
            }
            return Ok(());
        }
        let number =
            |part: &str| head.split(' ').nth(1).and_then(|path| path.rsplit_once(part)?.1.parse::<usize>().ok());
        number("/milliseconds/").into_iter().for_each(|time| std::thread::sleep(Duration::from_millis(time as u64)));
        let length = number("/bytes/");
        let body =
            length.map_or_else(|| format!("{name} {}\n{head}", client.to_canonical()), |length| "x".repeat(length));
        stream
            .get_mut()
            .write_all(format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
    }
}

impl Client {
    /// # Errors
    /// When the connection is refused, or not answered in time.
    pub fn connect(netns: &str, to: SocketAddr) -> Result<Self> {
        let stream = Namespace::open(netns)?.enter(|| TcpStream::connect_timeout(&to, ANSWER))?;
        Self::new(stream.with_context(|| format!("connect from {netns} to {to}"))?)
    }

    /// # Errors
    /// When the socket takes no options.
    pub fn new(stream: TcpStream) -> Result<Self> {
        stream.set_read_timeout(Some(ANSWER))?;
        stream.set_nodelay(true)?;
        Ok(Self::on(stream))
    }
}

impl<S: Read + Write> Client<S> {
    /// On a stream that has its time limits already.
    pub fn on(stream: S) -> Self {
        Self(BufReader::with_capacity(2048, stream))
    }

    /// The body of a page.
    ///
    /// # Errors
    /// When there is no answer, or its status is not 200.
    pub fn get(&mut self, path: &str) -> Result<String> {
        let answer = self.ask(&format!("GET {path}\nhost: localhost"))?;
        ensure!(answer.status == 200, "{path} has status {}: {}", answer.status, answer.body);
        Ok(answer.body)
    }

    /// Sends a request such as `GET /a`, which further lines of headers may follow.
    ///
    /// # Errors
    /// When there is no answer.
    pub fn ask(&mut self, request: &str) -> Result<Answer> {
        let (first, headers) = request.split_once('\n').unwrap_or((request, ""));
        let host = if header(request, "host").is_some() { "" } else { "host: web\r\n" };
        let headers: String = headers.lines().map(|line| format!("{line}\r\n")).collect();
        self.0.get_mut().write_all(format!("{first} HTTP/1.1\r\n{host}{headers}\r\n").as_bytes())?;
        let head = read_head(&mut self.0).with_context(|| format!("read the answer to {first}"))?;
        let status =
            head.split(' ').nth(1).and_then(|code| code.parse().ok()).with_context(|| format!("no HTTP: {head}"))?;
        let mut body = vec![0; header(&head, "content-length").map_or(Ok(0), str::parse)?];
        self.0.read_exact(&mut body)?;
        Ok(Answer { status, head, body: String::from_utf8(body)? })
    }
}

impl Answer {
    /// The server's name, and the client's address as it has seen it.
    pub fn ends(&self) -> Option<(&str, IpAddr)> {
        let (name, address) = self.body.lines().next()?.split_once(' ')?;
        Some((name, address.parse().ok()?))
    }
}

/// Asks for a page from within a namespace, and returns its body.
///
/// # Errors
/// When there is no answer, or its status is not 200.
pub fn get(netns: &str, to: SocketAddr, path: &str) -> Result<String> {
    Client::connect(netns, to)?.get(path)
}

/// Asks for `/public` and `/admin` while `disturb` runs, on one open connection and on new ones. Returns the number of requests.
///
/// # Errors
/// When one gets no answer, or another than 200 and `denial`.
pub fn loses_nothing(netns: &str, to: SocketAddr, denial: u16, disturb: impl FnOnce() -> Result<()>) -> Result<u64> {
    let is_over = AtomicBool::new(false);
    let ask = || {
        let (mut open, mut count) = (Client::connect(netns, to)?, 0);
        while !is_over.load(Ordering::Relaxed) {
            for connection in [&mut open, &mut Client::connect(netns, to)?] {
                let answers = [connection.ask("GET /public")?, connection.ask("GET /admin")?];
                ensure!([answers[0].status, answers[1].status] == [200, denial], "{answers:?}");
            }
            count += 4;
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(count)
    };
    std::thread::scope(|scope| {
        let asking = scope.spawn(ask);
        let disturbed = disturb();
        is_over.store(true, Ordering::Relaxed);
        disturbed.and(asking.join().map_err(|_| anyhow!("the client has died"))?)
    })
}

/// The first value of a header.
pub fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().skip(1).filter_map(|line| line.split_once(':'));
    headers.find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

fn read_head(stream: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(head)
}
