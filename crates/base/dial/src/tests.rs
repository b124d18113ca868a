//! Tests of the order and timing of attempts, on a paused clock.

use std::{future::pending, net::Ipv4Addr};

use tokio::time::{Instant, sleep};

use super::*;

#[derive(Clone, Copy, Debug)]
enum Server {
    Accepts,
    Slow,
    Refuses,
    Untrusted,
    Silent,
}

/// Returns the index of the server that won, and the milliseconds until then.
async fn run(servers: &[Server]) -> Result<(u16, u128), ErrorKind> {
    let addresses = (0..).zip(servers).map(|(port, _)| (Ipv4Addr::LOCALHOST, port).into());
    let started = Instant::now();
    let winner = race(addresses.collect(), |address| async move {
        match servers[usize::from(address.port())] {
            Server::Accepts => {}
            Server::Slow => sleep(Duration::from_secs(1)).await,
            Server::Refuses => return Err(ErrorKind::ConnectionRefused.into()),
            Server::Untrusted => return Err(ErrorKind::InvalidData.into()),
            Server::Silent => pending().await,
        }
        Ok(address.port())
    });
    let winner = winner.await.map_err(|error| error.kind())?;
    Ok((winner, started.elapsed().as_millis()))
}

#[tokio::test(start_paused = true)]
async fn uses_the_first_address_that_responds() {
    use Server::{Accepts, Refuses, Silent, Slow, Untrusted};
    let too_many = [[Refuses; ADDRESSES_MAX].as_slice(), &[Accepts]].concat();
    for (servers, expected) in [
        (vec![Accepts, Accepts], Ok((0, 0))),
        (vec![Refuses, Accepts], Ok((1, 0))),
        (vec![Untrusted, Accepts], Ok((1, 0))),
        (vec![Silent, Accepts], Ok((1, 250))),
        (vec![Silent, Refuses, Silent, Accepts], Ok((3, 500))),
        (vec![Slow, Silent, Refuses], Ok((0, 1_000))),
        (vec![Refuses, Untrusted, Refuses], Err(ErrorKind::InvalidData)),
        (too_many, Err(ErrorKind::ConnectionRefused)),
        (vec![], Err(ErrorKind::NotFound)),
    ] {
        assert_eq!(run(&servers).await, expected, "{servers:?}");
    }
}

#[test]
fn alternates_between_families() {
    let parse = |text: &str| text.split(' ').map(|a| a.parse().unwrap()).collect::<Vec<_>>();
    assert_eq!(
        interleave(parse("[::1]:1 [::2]:1 10.0.0.1:1 10.0.0.2:1 10.0.0.3:1")),
        parse("[::1]:1 10.0.0.1:1 [::2]:1 10.0.0.2:1 10.0.0.3:1")
    );
}
