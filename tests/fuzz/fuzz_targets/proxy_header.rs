//! Fuzzes the PROXY protocol header. The reader must consume exactly the header, because the bytes
//! after it belong to the client, and must report the header's source address.

#![no_main]

use std::{
    io::Cursor,
    net::IpAddr,
    pin::pin,
    task::{Context, Poll, Waker},
};

use libfuzzer_sys::fuzz_target;
use tidegate_net::{platform::BoxedIo, proxy_protocol::read_client_address};
use tokio::io::AsyncReadExt as _;

/// The longest version 1 header.
const LINE_BYTES_MAX: usize = 107;
/// The fixed part of a version 2 header.
const FIXED_BYTES: usize = 16;

fn complete<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("an in-memory stream is always ready"),
    }
}

/// Returns the length and the client address of an accepted header.
fn read(data: &[u8]) -> Option<(usize, Option<IpAddr>)> {
    let mut io: BoxedIo = Box::new(tokio::io::join(Cursor::new(data.to_vec()), tokio::io::sink()));
    let address = complete(read_client_address(&mut io)).ok()?;
    let remaining = complete(io.read_to_end(&mut Vec::new())).expect("reading succeeds");
    Some((data.len() - remaining, address))
}

/// Returns the length and the source address that the specification assigns to a valid header.
fn reference(data: &[u8]) -> Option<(usize, Option<IpAddr>)> {
    if data.starts_with(b"PROXY ") {
        let end = data.windows(2).take(LINE_BYTES_MAX - 1).position(|pair| pair == b"\r\n")?;
        let line = String::from_utf8_lossy(&data[..end]);
        let mut words = line.split(' ').skip(1);
        let source: Option<IpAddr> = match words.next()? {
            "UNKNOWN" => None,
            "TCP4" => Some(IpAddr::V4(words.next()?.parse().ok()?)),
            "TCP6" => Some(IpAddr::V6(words.next()?.parse().ok()?)),
            _ => return None,
        };
        let is_port = |word: &str| word.parse::<u16>().is_ok_and(|port| port.to_string() == word);
        let ports: Vec<_> = words.skip(1).collect();
        let is_valid = source.is_none() || (ports.len() == 2 && ports.into_iter().all(is_port));
        return is_valid.then_some((end + 2, source));
    }
    let rest = data.strip_prefix(b"\r\n\r\n\0\r\nQUIT\n")?;
    let (&[command, family, high, low], rest) = rest.split_first_chunk::<4>()?;
    let payload = rest.get(..usize::from(u16::from_be_bytes([high, low])))?;
    let source = match (command, family >> 4) {
        (0x20, _) => None,
        (0x21, 1) if payload.len() >= 12 => Some(IpAddr::from(*payload.first_chunk::<4>()?)),
        (0x21, 2) if payload.len() >= 36 => Some(IpAddr::from(*payload.first_chunk::<16>()?)),
        _ => return None,
    };
    Some((FIXED_BYTES + payload.len(), source))
}

fuzz_target!(|data: &[u8]| {
    let Some((length, address)) = read(data) else { return };
    let (expected_length, source) = reference(data).expect("an accepted header is valid");
    assert_eq!((length, address), (expected_length, source.map(|source| source.to_canonical())));
    assert_eq!(read(&data[..length]), Some((length, address)), "the client's data had an effect");
    assert_eq!(read(&data[..length - 1]), None, "a truncated header was accepted");
});
