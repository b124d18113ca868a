//! TCP connections and traffic per process, from the output of `ss`.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Command,
};

use tidegate_bench::BoxError;

/// TCP payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    /// Bytes sent plus received.
    pub(super) bytes: u64,
    /// Sent segments that contain data.
    pub(super) segments: u64,
}

impl Traffic {
    /// Returns the increase since `earlier`, or `None` if a counter has decreased.
    fn since(self, earlier: Self) -> Option<Self> {
        Some(Self {
            bytes: self.bytes.checked_sub(earlier.bytes)?,
            segments: self.segments.checked_sub(earlier.segments)?,
        })
    }
}

/// One end of a TCP connection.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Socket {
    is_established: bool,
    local: String,
    remote: String,
    /// `None` if the socket has been closed or not yet accepted.
    pid: Option<u32>,
    /// The total since the socket was opened.
    traffic: Traffic,
}

/// Returns the machine's TCP sockets, including closed ones that are still in `TIME-WAIT`.
pub(super) fn list() -> Result<Vec<Socket>, BoxError> {
    let output = Command::new("ss")
        .arg("-tinpHa")
        .output()
        .map_err(|e| format!("failed to run `ss` ({e}); install iproute2"))?;
    if !output.status.success() {
        return Err(format!("`ss` failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    parse(&String::from_utf8_lossy(&output.stdout))
}

/// Parses a line per socket, each optionally followed by an indented line of counters.
fn parse(output: &str) -> Result<Vec<Socket>, BoxError> {
    let mut sockets: Vec<Socket> = Vec::new();
    for line in output.lines().filter(|line| !line.trim().is_empty()) {
        let invalid = || format!("unexpected output of `ss`: {line}");
        if line.starts_with(char::is_whitespace) {
            let socket = sockets.last_mut().ok_or_else(invalid)?;
            socket.traffic = parse_traffic(line).ok_or_else(invalid)?;
        } else {
            sockets.push(parse_socket(line).ok_or_else(invalid)?);
        }
    }
    Ok(sockets)
}

fn parse_socket(line: &str) -> Option<Socket> {
    let mut fields = line.split_whitespace();
    let state = fields.next()?;
    // The lengths of the two queues precede the addresses.
    let local = fields.nth(2)?.to_owned();
    let remote = fields.next()?.to_owned();
    let pid = match line.split_once(",pid=") {
        Some((_, rest)) => Some(rest.split_once(',')?.0.parse().ok()?),
        None => None,
    };
    let is_established = state == "ESTAB";
    Some(Socket { is_established, local, remote, pid, traffic: Traffic::default() })
}

/// Parses a line of counters, from which `ss` omits those that are zero.
fn parse_traffic(line: &str) -> Option<Traffic> {
    let mut traffic = Traffic::default();
    for (name, value) in line.split_whitespace().filter_map(|field| field.split_once(':')) {
        match name {
            "bytes_sent" | "bytes_received" => traffic.bytes += value.parse::<u64>().ok()?,
            "data_segs_out" => traffic.segments += value.parse::<u64>().ok()?,
            _ => {}
        }
    }
    Some(traffic)
}

/// Totals over a series of socket lists.
#[derive(Default)]
pub(super) struct SocketTracker {
    /// The addresses of the nodes' peer listeners.
    peer_addresses: BTreeSet<String>,
    /// Every connection to a peer listener so far, as the addresses of its client and server.
    peer_connections: BTreeSet<(String, String)>,
    initial_peer_connections: usize,
    /// The latest counters, by process ID, local address and remote address.
    counters: BTreeMap<(u32, String, String), Traffic>,
    traffic: BTreeMap<u32, Traffic>,
    established: BTreeMap<u32, usize>,
}

impl SocketTracker {
    /// Starts to track changes relative to the `initial` list.
    pub(super) fn new(peer_addresses: BTreeSet<String>, initial: Vec<Socket>) -> Self {
        let mut tracker = Self { peer_addresses, ..Self::default() };
        tracker.record(initial);
        tracker.traffic.clear();
        tracker.initial_peer_connections = tracker.peer_connections.len();
        tracker
    }

    /// Adds a newer list.
    pub(super) fn record(&mut self, sockets: Vec<Socket>) {
        self.established.clear();
        for Socket { is_established, local, remote, pid, traffic } in sockets {
            if self.peer_addresses.contains(&remote) {
                self.peer_connections.insert((local.clone(), remote.clone()));
            } else if self.peer_addresses.contains(&local) {
                self.peer_connections.insert((remote.clone(), local.clone()));
            }
            let Some(pid) = pid else { continue };
            *self.established.entry(pid).or_default() += usize::from(is_established);
            let earlier = self.counters.insert((pid, local, remote), traffic).unwrap_or_default();
            // Lower counters belong to a new connection that reuses the addresses.
            let increase = traffic.since(earlier).unwrap_or(traffic);
            let total = self.traffic.entry(pid).or_default();
            total.bytes += increase.bytes;
            total.segments += increase.segments;
        }
    }

    /// Returns the traffic of a process since the initial list.
    pub(super) fn traffic(&self, pid: u32) -> Traffic {
        self.traffic.get(&pid).copied().unwrap_or_default()
    }

    /// Returns the number of established connections of a process in the latest list.
    pub(super) fn established(&self, pid: u32) -> usize {
        self.established.get(&pid).copied().unwrap_or_default()
    }

    /// Returns the number of peer connections opened since the initial list.
    ///
    /// This is a lower bound: a connection that opens and is reset between two lists is in neither.
    pub(super) fn opened_connections(&self) -> usize {
        self.peer_connections.len() - self.initial_peer_connections
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTENER: &str = "127.0.0.1:7401";

    /// Returns an established socket with one segment per 100 bytes.
    fn socket(pid: u32, local: &str, remote: &str, bytes: u64) -> Socket {
        Socket {
            is_established: true,
            local: local.to_owned(),
            remote: remote.to_owned(),
            pid: Some(pid),
            traffic: Traffic { bytes, segments: bytes / 100 },
        }
    }

    fn closed(local: &str, remote: &str) -> Socket {
        Socket { is_established: false, pid: None, ..socket(0, local, remote, 0) }
    }

    fn track(initial: Vec<Socket>) -> SocketTracker {
        SocketTracker::new(BTreeSet::from([LISTENER.to_owned()]), initial)
    }

    #[test]
    fn parses_sockets_with_and_without_counters() {
        let output = "\
ESTAB 0      0      127.0.0.1:7401 127.0.0.1:50000 users:((\"tidegate\",pid=41,fd=34))
\t cubic rtt:0.038/0.026 bytes_sent:500 bytes_acked:501 bytes_received:700 segs_out:15 \
segs_in:11 data_segs_out:12 data_segs_in:7 bbr:(bw:124bps,mrtt:0.007) send 1034bps app_limited
TIME-WAIT 0  0      127.0.0.1:50001 127.0.0.1:7401
\t
ESTAB 0      0      [::1]:50002 [::1]:7401 users:((\"two words\",pid=42,fd=9))
\t cubic bytes_sent:100 segs_out:3 data_segs_out:1
";
        let expected = [
            socket(41, LISTENER, "127.0.0.1:50000", 1_200),
            closed("127.0.0.1:50001", LISTENER),
            socket(42, "[::1]:50002", "[::1]:7401", 100),
        ];
        assert_eq!(parse(output).unwrap(), expected);
    }

    #[test]
    fn rejects_unexpected_output() {
        for output in [
            "ESTAB 0 0 a:1",
            "\t bytes_sent:1",
            "ESTAB 0 0 a:1 b:2\n\t bytes_sent:1K",
            "ESTAB 0 0 a:1 b:2 users:((\"tidegate\",pid=x,fd=3))",
        ] {
            assert!(parse(output).is_err(), "{output}");
        }
    }

    #[test]
    fn counts_traffic_of_sockets_that_open_or_close_during_the_window() {
        let mut tracker = track(vec![socket(1, "a:1", LISTENER, 1_000)]);
        tracker.record(vec![socket(1, "a:1", LISTENER, 1_200), socket(1, "a:2", LISTENER, 300)]);
        tracker.record(vec![
            closed("a:1", LISTENER),
            socket(1, "a:2", LISTENER, 400),
            socket(2, LISTENER, "a:2", 400),
        ]);
        assert_eq!(tracker.traffic(1), Traffic { bytes: 600, segments: 6 });
        assert_eq!(tracker.established(1), 1);
    }

    #[test]
    fn counts_all_traffic_of_a_connection_that_reuses_addresses() {
        let mut tracker = track(vec![socket(1, "a:1", LISTENER, 1_000)]);
        tracker.record(vec![socket(1, "a:1", LISTENER, 200)]);
        assert_eq!(tracker.traffic(1), Traffic { bytes: 200, segments: 2 });
    }

    #[test]
    fn counts_each_new_peer_connection_once() {
        let mut tracker = track(vec![socket(1, "a:1", LISTENER, 0), closed("a:2", LISTENER)]);
        tracker.record(vec![
            closed(LISTENER, "a:1"),
            closed("a:2", LISTENER),
            // Both ends of one new connection.
            socket(1, "a:3", LISTENER, 0),
            socket(2, LISTENER, "a:3", 0),
            // Opened and closed between the lists.
            closed(LISTENER, "a:4"),
            // Not a peer connection.
            socket(3, "a:5", "b:443", 0),
        ]);
        assert_eq!(tracker.opened_connections(), 2);
    }
}
