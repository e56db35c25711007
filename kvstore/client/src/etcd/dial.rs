//! The first of a name's addresses that answers.
//!
//! A name with an IPv4 and an IPv6 address is common, and so is a network where one family leads nowhere: tried one after the
//! other, a dead address takes all the time that there is.

use std::{future::poll_fn, io, net::SocketAddr, pin::Pin, task::Poll, time::Duration};

use tokio::{
    net::{TcpStream, ToSocketAddrs, lookup_host},
    time::sleep,
};

/// Until the next address is tried beside those before; RFC 8305 recommends it.
const STAGGER: Duration = Duration::from_millis(250);

pub(super) type Attempt<A, T> = Pin<Box<dyn Future<Output = (A, io::Result<T>)> + Send>>;

/// Connects to a name's first address that answers. Without a limit of its own: a dead address may take minutes to fail.
///
/// # Errors
/// What each address said.
pub async fn dial(host: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let addresses = in_turn(lookup_host(host).await?.collect());
    first(addresses, |address| Box::pin(async move { (address, TcpStream::connect(address).await) })).await.map_err(why)
}

/// One of each family in turn, beginning with the resolver's first.
pub(super) fn in_turn(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let first_family = addresses.first().is_some_and(SocketAddr::is_ipv4);
    let (ours, others): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|address| address.is_ipv4() == first_family);
    let (mut ours, mut others) = (ours.into_iter(), others.into_iter());
    let mut turns = Vec::new();
    loop {
        let pair = [ours.next(), others.next()];
        if pair == [None, None] {
            return turns;
        }
        turns.extend(pair.into_iter().flatten());
    }
}

/// What the first attempt gives that succeeds. The next one begins when one before has failed, or takes long.
pub(super) async fn first<A, T>(
    addresses: Vec<A>,
    dial: impl Fn(A) -> Attempt<A, T>,
) -> Result<T, Vec<(A, io::Error)>> {
    let mut waiting = addresses.into_iter();
    let (mut running, mut failed) = (Vec::new(), Vec::new());
    loop {
        running.extend(waiting.next().map(&dial));
        if running.is_empty() {
            return Err(failed);
        }
        let is_last = waiting.len() == 0;
        tokio::select! {
            (address, answer) = any(&mut running) => match answer {
                Ok(connected) => return Ok(connected),
                Err(error) => failed.push((address, error)),
            },
            () = sleep(STAGGER), if !is_last => {}
        }
    }
}

/// The answer of the attempt that ends first; it is taken out.
async fn any<A, T>(running: &mut Vec<Attempt<A, T>>) -> (A, io::Result<T>) {
    poll_fn(|cx| {
        let ended = running.iter_mut().enumerate().find_map(|(at, attempt)| match attempt.as_mut().poll(cx) {
            Poll::Ready(answer) => Some((at, answer)),
            Poll::Pending => None,
        });
        match ended {
            Some((at, answer)) => {
                drop(running.swap_remove(at));
                Poll::Ready(answer)
            }
            None => Poll::Pending,
        }
    })
    .await
}

/// One address needs no name in the message: whoever reads it knows the endpoint.
fn why(mut failed: Vec<(SocketAddr, io::Error)>) -> io::Error {
    match (failed.pop(), failed.is_empty()) {
        (None, _) => io::Error::other("the name has no address"),
        (Some((_, error)), true) => error,
        (Some(last), false) => {
            failed.push(last);
            let each: Vec<String> = failed.iter().map(|(address, error)| format!("{address}: {error}")).collect();
            io::Error::other(each.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn families_take_turns() {
        let given = addresses(&["[fd00::1]:1", "[fd00::2]:1", "[fd00::3]:1", "192.0.2.1:1"]);
        let expect = addresses(&["[fd00::1]:1", "192.0.2.1:1", "[fd00::2]:1", "[fd00::3]:1"]);
        assert_eq!(in_turn(given), expect);
        assert!(in_turn(Vec::new()).is_empty());
    }

    /// With dead IPv6, a name of both families was never reached.
    #[tokio::test(start_paused = true)]
    async fn an_address_that_leads_nowhere_costs_a_quarter_of_a_second() {
        let dial = |address: SocketAddr| -> Attempt<SocketAddr, SocketAddr> {
            Box::pin(async move {
                if address.is_ipv6() {
                    std::future::pending::<()>().await;
                }
                let refused = address.port() == 2;
                (address, if refused { Err(io::ErrorKind::ConnectionRefused.into()) } else { Ok(address) })
            })
        };
        let start = Instant::now();
        let check = async |texts: &[&str], expect: Result<&str, &str>, millis: u128| {
            let start = Instant::now();
            let got = first(addresses(texts), dial).await.map_err(why);
            assert_eq!(
                got.map(|address| address.to_string()).map_err(|error| error.to_string()),
                expect.map(str::to_owned).map_err(str::to_owned)
            );
            assert_eq!(start.elapsed().as_millis(), millis, "{texts:?}");
        };
        check(&["[fd00::1]:1", "192.0.2.1:1"], Ok("192.0.2.1:1"), 250).await;
        check(&["192.0.2.1:1", "[fd00::1]:1"], Ok("192.0.2.1:1"), 0).await;
        check(&["192.0.2.1:2", "192.0.2.2:1"], Ok("192.0.2.2:1"), 0).await;
        check(&["192.0.2.1:2"], Err("connection refused"), 0).await;
        check(
            &["192.0.2.1:2", "192.0.2.2:2"],
            Err("192.0.2.1:2: connection refused, 192.0.2.2:2: connection refused"),
            0,
        )
        .await;
        check(&[], Err("the name has no address"), 0).await;
        assert_eq!(start.elapsed(), STAGGER);
    }
}
