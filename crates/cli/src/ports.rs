//! Port allocation for development clusters.
//!
//! A cluster's ports are unbound between `--write-configs-only` and the start of its nodes, and
//! whenever a node is down, so probing for free ports is not enough. All of a user's processes
//! share a cursor in a locked file and allocate round-robin from below the kernel's ephemeral
//! range. A port is reused only after the cursor wraps around, some 800 clusters later.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    net::{Ipv4Addr, TcpListener},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::Path,
};

use rand::RngExt;
use tidegate_net::held_ports::hold;

/// The range from which Linux picks ephemeral ports.
const EPHEMERAL_RANGE: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// The lowest port to allocate. Few services listen above it by default.
const FIRST: u16 = 10_000;
/// The default start of the ephemeral range on Linux.
const FIRST_EPHEMERAL: u16 = 32_768;

/// Allocates `count` free loopback ports that no other recent cluster of this user was given.
/// They stay bound if this process [holds its ports](tidegate_net::held_ports).
///
/// # Errors
/// Returns an error if there are not enough free ports.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    let range = candidates(fs::read_to_string(EPHEMERAL_RANGE).ok().as_deref());
    // Not `temp_dir()`: processes with different `TMPDIR`s still share the machine's ports.
    let path = format!("/tmp/tidegate-ports-{}", rustix::process::geteuid().as_raw());
    match lock(Path::new(&path)) {
        Ok(cursor) => allocate(&cursor, range, count),
        Err(error) => {
            tracing::warn!(%error, path, "ports may collide with those of a stopped cluster");
            probe(None, range, count)
        }
    }
}

/// Opens or creates the cursor file, and locks it until it is closed.
fn lock(path: &Path) -> io::Result<File> {
    let file = tidegate_files::open_lock(path)?;
    file.lock()?;
    Ok(file)
}

/// Returns the next `count` free ports after the cursor, and advances it.
fn allocate(mut cursor: &File, range: Range<u16>, count: usize) -> io::Result<Vec<u16>> {
    let mut stored = [0; 2];
    let next = cursor.read_exact(&mut stored).ok().map(|()| u16::from_be_bytes(stored));
    let ports = probe(next, range, count)?;
    if let Some(last) = ports.last() {
        cursor.write_all_at(&(last + 1).to_be_bytes(), 0)?;
    }
    Ok(ports)
}

/// Returns the first `count` bindable ports from `start`, or from a random port, wrapping around.
fn probe(start: Option<u16>, range: Range<u16>, count: usize) -> io::Result<Vec<u16>> {
    let start = start.unwrap_or_else(|| rand::rng().random_range(range.clone()));
    let start = start.clamp(range.start, range.end);
    let ports: Vec<u16> = (start..range.end)
        .chain(range.start..start)
        .filter(|port| {
            TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok_and(|s| hold(&s).is_ok())
        })
        .take(count)
        .collect();
    if ports.len() < count {
        let message = format!("fewer than {count} free ports in {range:?}");
        return Err(io::Error::new(io::ErrorKind::AddrInUse, message));
    }
    Ok(ports)
}

/// Returns the ports to allocate from, given the kernel's ephemeral range.
fn candidates(ephemeral: Option<&str>) -> Range<u16> {
    let first = ephemeral.and_then(|range| range.split_whitespace().next()?.parse().ok());
    match first {
        Some(first) if first > FIRST + 1_000 => FIRST..first,
        // A wide range leaves too few below it.
        _ => FIRST..FIRST_EPHEMERAL,
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, thread};

    use super::*;

    #[test]
    fn candidates_exclude_ephemeral_ports() {
        assert_eq!(candidates(Some("32768\t60999\n")), 10_000..32_768);
        assert_eq!(candidates(Some("20000 60999")), 10_000..20_000);
        assert_eq!(candidates(Some("1024 65535")), 10_000..32_768);
        assert_eq!(candidates(Some("")), 10_000..32_768);
        assert_eq!(candidates(None), 10_000..32_768);
    }

    #[test]
    fn concurrent_allocations_are_disjoint() {
        // Independent random starts would almost certainly overlap at this size.
        let threads: Vec<_> = (0..50).map(|_| thread::spawn(|| free_ports(50).unwrap())).collect();
        let ports: BTreeSet<u16> = threads.into_iter().flat_map(|t| t.join().unwrap()).collect();
        assert_eq!(ports.len(), 50 * 50);
    }

    #[test]
    fn a_bound_port_is_skipped() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let error = probe(Some(port), port..port + 1, 1).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn the_cursor_wraps_around() {
        let port = free_ports(1).unwrap()[0];
        assert_eq!(probe(Some(port + 1), port..port + 1, 1).unwrap(), [port]);
    }
}
