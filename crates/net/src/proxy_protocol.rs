//! Reads the address of a client behind a load balancer, using version 1 or 2 of the PROXY
//! protocol (<https://www.haproxy.org/download/2.9/doc/proxy-protocol.txt>).
//!
//! Only the configured proxies are trusted. For HTTP proxies, see [`crate::forwarded`].

use std::{fmt::Display, io, net::IpAddr};

use ppp::{v1, v2};
use tokio::io::AsyncReadExt as _;

use crate::platform::BoxedIo;

/// The prefix of a version 1 header, which is a line of text.
const TEXT_PREFIX: &[u8] = b"PROXY ";
/// Maximum length of a version 1 header, including its CRLF.
const LINE_BYTES_MAX: usize = 107;
/// The prefix of a version 2 header.
const SIGNATURE: &[u8] = v2::PROTOCOL_PREFIX;
/// The version and command of a version 2 header for the load balancer's own connections.
const LOCAL_COMMAND: u8 = 0x20;
/// Maximum length after the fixed 16 bytes. Addresses take up to 216, and load balancers add TLVs.
const PAYLOAD_BYTES_MAX: usize = 4_096;

/// Trusted load balancers, as addresses or CIDR blocks such as `10.0.0.0/8`.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies(Vec<(IpAddr, u32)>);

fn aligned_bits(address: IpAddr) -> (u128, u32) {
    match address.to_canonical() {
        IpAddr::V4(address) => (u128::from(u32::from(address)) << 96, 32),
        IpAddr::V6(address) => (u128::from(address), 128),
    }
}

fn parse_cidr(text: &str) -> Option<(IpAddr, u32)> {
    let (address, length) = text.split_once('/').map_or((text, None), |(a, l)| (a, Some(l)));
    let address: IpAddr = address.parse().ok()?;
    let width = aligned_bits(address).1;
    let length = length.map_or(Some(width), |l| l.parse().ok())?;
    (length <= width).then_some((address, length))
}

impl TrustedProxies {
    /// Parses addresses and CIDR blocks. The error names the first invalid entry.
    pub fn parse(texts: &[String]) -> Result<Self, String> {
        let invalid = |text: &String| format!("{text:?} is not an IP address or CIDR block");
        let blocks = texts.iter().map(|text| parse_cidr(text).ok_or_else(|| invalid(text)));
        Ok(Self(blocks.collect::<Result<_, _>>()?))
    }

    /// Returns whether `address` belongs to a trusted proxy.
    pub fn contains(&self, address: IpAddr) -> bool {
        let (bits, width) = aligned_bits(address);
        self.0.iter().any(|(block, length)| {
            let (block, block_width) = aligned_bits(*block);
            let common_prefix = (bits ^ block).leading_zeros();
            block_width == width && common_prefix >= *length
        })
    }
}

/// The reason that a trusted proxy's connection did not start with a valid header.
#[derive(Debug, thiserror::Error)]
#[error("invalid PROXY protocol header: {0}")]
pub(crate) struct InvalidHeader(String);

fn malformed(reason: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, InvalidHeader(reason.to_string()))
}

/// Parses a version 1 header, including its CRLF.
fn parse_line(line: &[u8]) -> io::Result<Option<IpAddr>> {
    // The rest of this line must be ignored, but `ppp` rejects more than four further words.
    if line.starts_with(b"PROXY UNKNOWN ") {
        return Ok(None);
    }
    let source = match v1::Header::try_from(line).map_err(malformed)?.addresses {
        v1::Addresses::Unknown => return Ok(None),
        // `ppp` accepts a port such as `+80`.
        _ if line.contains(&b'+') => return Err(malformed("a port has a sign")),
        v1::Addresses::Tcp4(addresses) => IpAddr::V4(addresses.source_address),
        v1::Addresses::Tcp6(addresses) => IpAddr::V6(addresses.source_address),
    };
    Ok(Some(source.to_canonical()))
}

/// Reads the PROXY header and returns the client's address. Returns `None` for the load balancer's
/// own connections, such as health checks.
///
/// # Errors
///
/// The stream does not start with a valid header.
pub async fn read_client_address(io: &mut BoxedIo) -> io::Result<Option<IpAddr>> {
    // The shortest header of either version is longer than this.
    let mut start = [0; SIGNATURE.len()];
    io.read_exact(&mut start).await?;
    if start == SIGNATURE {
        read_binary(io).await
    } else if start.starts_with(TEXT_PREFIX) {
        read_line(io, start.to_vec()).await
    } else {
        Err(malformed("missing, although the connection comes from a trusted proxy"))
    }
}

/// Reads the rest of a version 1 header. It has no length, so reading more than a byte at a time
/// could consume the client's data.
async fn read_line(io: &mut BoxedIo, mut line: Vec<u8>) -> io::Result<Option<IpAddr>> {
    loop {
        if line.ends_with(b"\r\n") {
            return parse_line(&line);
        }
        if line.len() >= LINE_BYTES_MAX {
            return Err(malformed("too long"));
        }
        line.push(io.read_u8().await?);
    }
}

/// Reads the rest of a version 2 header.
async fn read_binary(io: &mut BoxedIo) -> io::Result<Option<IpAddr>> {
    let mut head = [0; 4];
    io.read_exact(&mut head).await?;
    let [command, _, high, low] = head;
    let length = usize::from(u16::from_be_bytes([high, low]));
    if length > PAYLOAD_BYTES_MAX {
        return Err(malformed("too long"));
    }
    let mut payload = vec![0; length];
    io.read_exact(&mut payload).await?;
    // The address family must be ignored for this command, but `ppp` validates it.
    if command == LOCAL_COMMAND {
        return Ok(None);
    }
    let header = [SIGNATURE, &head, &payload].concat();
    match v2::Header::try_from(&header[..]).map_err(malformed)?.addresses {
        v2::Addresses::IPv4(addresses) => Ok(Some(addresses.source_address.into())),
        v2::Addresses::IPv6(addresses) => Ok(Some(addresses.source_address.to_canonical())),
        _ => Err(malformed("no IP address")),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;

    fn header(command: u8, family: u8, payload: &[u8]) -> Vec<u8> {
        let length = u16::try_from(payload.len()).unwrap().to_be_bytes();
        [SIGNATURE, &[command, family], &length, payload, b"then TLS"].concat()
    }

    async fn read(bytes: Vec<u8>) -> io::Result<(Option<IpAddr>, Vec<u8>)> {
        let mut io: BoxedIo = Box::new(tokio::io::join(io::Cursor::new(bytes), tokio::io::sink()));
        let address = read_client_address(&mut io).await?;
        let mut remaining = Vec::new();
        io.read_to_end(&mut remaining).await?;
        Ok((address, remaining))
    }

    #[tokio::test]
    async fn reads_client_address_and_consumes_only_header() {
        let v4 = [203, 0, 113, 7, 10, 0, 0, 1, 1, 2, 1, 187];
        let (address, remaining) = read(header(0x21, 0x11, &v4)).await.unwrap();
        assert_eq!(
            (address.unwrap().to_string(), &remaining[..]),
            ("203.0.113.7".into(), &b"then TLS"[..])
        );
        let v6 = [&Ipv6Addr::LOCALHOST.octets()[..], &[0; 20], &[4, 0, 1, 9]].concat();
        assert_eq!(
            read(header(0x21, 0x21, &v6)).await.unwrap().0,
            Some(Ipv6Addr::LOCALHOST.into())
        );
        assert_eq!(read(header(0x20, 0, &[])).await.unwrap().0, None);
        assert_eq!(read(header(0x20, 0x11, &[])).await.unwrap().0, None);
        for bad in [
            header(0x21, 0, &[]),
            header(0x31, 0x11, &v4),
            header(0x21, 0x11, &v4[..3]),
            // Each of these has a whole source address, but not the rest of the address block.
            header(0x21, 0x11, &v4[..4]),
            header(0x21, 0x11, &v4[..11]),
            header(0x21, 0x21, &v6[..16]),
            header(0x21, 0x21, &v6[..35]),
        ] {
            assert!(read(bad).await.is_err());
        }
        assert!(read(b"GET / HTTP/1.1\r\nHost: a\r\n".to_vec()).await.is_err());
        assert!(read(header(0x21, 0x11, &vec![0; 5_000])).await.is_err());
    }

    #[tokio::test]
    async fn reads_version_1() {
        let long = format!("UNKNOWN {}", "x".repeat(LINE_BYTES_MAX));
        for (line, expected) in [
            ("TCP4 203.0.113.7 10.0.0.1 50000 443", Ok(Some("203.0.113.7"))),
            ("TCP6 2001:db8::7 ::1 50000 443", Ok(Some("2001:db8::7"))),
            ("TCP6 ::ffff:203.0.113.7 ::1 50000 443", Ok(Some("203.0.113.7"))),
            ("UNKNOWN", Ok(None)),
            ("UNKNOWN ::1 ::1 1 2", Ok(None)),
            ("UNKNOWN and any number of other words", Ok(None)),
            ("TCP4 ::1 ::1 50000 443", Err("invalid IP address for the source")),
            ("TCP4 203.0.113.7 host 50000 443", Err("invalid IP address for the destination")),
            ("TCP4 203.0.113.7 10.0.0.1 65536 443", Err("port for the source")),
            ("TCP4 203.0.113.7 10.0.0.1 +80 443", Err("a port has a sign")),
            ("TCP6 2001:db8::7 ::1 50000 +80", Err("a port has a sign")),
            ("TCP4 203.0.113.7 10.0.0.1 080 443", Err("port for the source")),
            ("TCP4 203.0.113.7 10.0.0.1 50000", Err("port for the destination")),
            ("UDP4 203.0.113.7 10.0.0.1 50000 443", Err("invalid protocol")),
            (long.as_str(), Err("too long")),
        ] {
            match (read(format!("PROXY {line}\r\nthen TLS").into()).await, expected) {
                (Ok((address, remaining)), Ok(expected)) => {
                    assert_eq!(address.map(|a| a.to_string()).as_deref(), expected, "{line}");
                    assert_eq!(remaining, b"then TLS");
                }
                (Err(error), Err(reason)) => assert!(error.to_string().contains(reason), "{line}"),
                (found, _) => panic!("{line}: {found:?}"),
            }
        }
    }

    #[test]
    fn matches_addresses_and_cidr_blocks() {
        let texts = ["10.1.0.0/16", "192.0.2.1", "fd00::/8"].map(ToOwned::to_owned);
        let proxies = TrustedProxies::parse(&texts).unwrap();
        for (address, is_proxy) in [
            ("10.1.2.3", true),
            ("10.2.0.1", false),
            ("192.0.2.1", true),
            ("192.0.2.2", false),
            ("::ffff:10.1.9.9", true),
            ("fd12::1", true),
            ("2001:db8::1", false),
        ] {
            assert_eq!(proxies.contains(address.parse().unwrap()), is_proxy, "{address}");
        }
        assert!(!TrustedProxies::default().contains(IpAddr::from([127, 0, 0, 1])));
        for invalid in ["10.0.0.0/33", "10.0.0", "", "a/8", "::/129"] {
            let error = TrustedProxies::parse(&[invalid.to_owned()]).unwrap_err();
            assert_eq!(error, format!("{invalid:?} is not an IP address or CIDR block"));
        }
    }
}
