//! Free ports for listeners that come and go.

use std::{fs, io, net::TcpListener, ops::Range};

use rand::Rng;

/// Where Linux says which ports it gives to connections that go out.
const OUTGOING: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// Few services listen below it by default.
const FIRST: u16 = 10_000;
/// Linux gives the ports from here on to connections that go out, unless told otherwise.
const FIRST_OUTGOING: u16 = 32_768;
/// How many ports are tried for each that is wanted.
const TRIES: usize = 100;

/// A free loopback port for each of `count` listeners.
///
/// No connection that goes out gets one of them, so that a node that was away for long finds its
/// port free again. Another listener may still take one.
///
/// # Errors
/// When no port is free.
pub(crate) fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    let ports = candidates(fs::read_to_string(OUTGOING).ok().as_deref());
    let mut listeners = Vec::with_capacity(count);
    // Two clusters that draw at one time share a port in 3 % of the cases if their ports are scattered.
    let first = rand::rng().random_range(ports.clone());
    let row = (first..ports.end).chain(ports.start..first).take(count.saturating_mul(TRIES));
    listeners.extend(row.flat_map(|port| TcpListener::bind(("127.0.0.1", port))).take(count));
    while listeners.len() < count {
        listeners.push(TcpListener::bind("127.0.0.1:0")?);
    }
    listeners.iter().map(|l| Ok(l.local_addr()?.port())).collect()
}

/// The ports to draw from, of the range that the system gives to outgoing connections.
fn candidates(outgoing: Option<&str>) -> Range<u16> {
    let first = outgoing.and_then(|range| range.split_whitespace().next()?.parse().ok());
    match first {
        Some(first) if first > FIRST + 1_000 => FIRST..first,
        // A wide range leaves too few below it.
        _ => FIRST..FIRST_OUTGOING,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{candidates, free_ports};

    #[test]
    fn free_ports_are_not_of_those_for_outgoing_connections() {
        assert_eq!(candidates(Some("32768\t60999\n")), 10_000..32_768);
        assert_eq!(candidates(Some("20000 60999")), 10_000..20_000);
        assert_eq!(candidates(Some("1024 65535")), 10_000..32_768);
        assert_eq!(candidates(Some("")), 10_000..32_768);
        assert_eq!(candidates(None), 10_000..32_768);
    }

    #[test]
    fn each_listener_has_a_port_of_its_own() {
        let ports: BTreeSet<u16> = free_ports(40).unwrap().into_iter().collect();
        assert_eq!(ports.len(), 40);
    }
}
