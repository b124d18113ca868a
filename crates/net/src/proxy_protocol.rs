//! Reads the address of a client behind a load balancer, using version 2 of the PROXY protocol
//! (<https://www.haproxy.org/download/2.9/doc/proxy-protocol.txt>).
//!
//! Only the configured proxies are trusted. `X-Forwarded-For` is never read.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use tokio::io::AsyncReadExt as _;

use crate::platform::BoxedIo;

/// What every header begins with.
const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
/// Bytes behind the first sixteen. Addresses have at most 216, and balancers add some fields.
const REST_MAX: usize = 4_096;

/// Load balancers: addresses, or blocks of them such as `10.0.0.0/8`.
#[derive(Clone, Debug, Default)]
pub struct Proxies(Vec<(IpAddr, u32)>);

fn bits(address: IpAddr) -> (u128, u32) {
    match address.to_canonical() {
        IpAddr::V4(address) => (u128::from(u32::from(address)) << 96, 32),
        IpAddr::V6(address) => (u128::from(address), 128),
    }
}

fn block(text: &str) -> Option<(IpAddr, u32)> {
    let (address, length) = text.split_once('/').map_or((text, None), |(a, l)| (a, Some(l)));
    let address: IpAddr = address.parse().ok()?;
    let most = bits(address).1;
    let length = length.map_or(Some(most), |l| l.parse().ok())?;
    (length <= most).then_some((address, length))
}

impl Proxies {
    /// Reads what settings name; the wrong one where one is no address and no block.
    pub fn read(texts: &[String]) -> Result<Self, String> {
        let blocks = texts.iter().map(|text| block(text).ok_or_else(|| text.clone()));
        Ok(Self(blocks.collect::<Result<_, _>>()?))
    }

    /// Whether an address is one of them.
    pub fn has(&self, address: IpAddr) -> bool {
        let (own, width) = bits(address);
        self.0.iter().any(|(block, length)| {
            let (block, of) = bits(*block);
            let differing = (own ^ block).leading_zeros();
            of == width && differing >= *length
        })
    }
}

fn malformed(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("no PROXY header of version 2: {what}"))
}

/// The address of the client in an IPv4 or IPv6 header; `None` for others.
fn address(family: u8, rest: &[u8]) -> Option<IpAddr> {
    match family >> 4 {
        1 => Some(Ipv4Addr::from(<[u8; 4]>::try_from(rest.get(..4)?).ok()?).into()),
        2 => Some(Ipv6Addr::from(<[u8; 16]>::try_from(rest.get(..16)?).ok()?).into()),
        _ => None,
    }
}

/// Reads the header that a load balancer sends before anything else. `None`: the balancer speaks for
/// itself, as it does to see whether somebody is there.
///
/// # Errors
/// There is no such header.
pub async fn client(io: &mut BoxedIo) -> io::Result<Option<IpAddr>> {
    let mut head = [0; 16];
    io.read_exact(&mut head).await?;
    let [.., version, family, high, low] = head;
    if head.get(..12) != Some(&SIGNATURE) {
        return Err(malformed("it begins otherwise"));
    }
    let length = usize::from(u16::from_be_bytes([high, low]));
    if length > REST_MAX {
        return Err(malformed("it is too long"));
    }
    let mut rest = vec![0; length];
    io.read_exact(&mut rest).await?;
    match version {
        0x20 => Ok(None),
        0x21 => {
            let found = address(family, &rest).ok_or_else(|| malformed("it has no IP address"))?;
            Ok(Some(found.to_canonical()))
        }
        _ => Err(malformed("another version or command")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
        let length = u16::try_from(rest.len()).unwrap().to_be_bytes();
        [&SIGNATURE[..], &[command, family], &length, rest, b"then TLS"].concat()
    }

    async fn read(bytes: Vec<u8>) -> io::Result<(Option<IpAddr>, Vec<u8>)> {
        let mut io: BoxedIo = Box::new(tokio::io::join(io::Cursor::new(bytes), tokio::io::sink()));
        let address = client(&mut io).await?;
        let mut left = Vec::new();
        io.read_to_end(&mut left).await?;
        Ok((address, left))
    }

    #[tokio::test]
    async fn the_client_is_who_the_balancer_names_and_the_rest_is_left() {
        let v4 = [203, 0, 113, 7, 10, 0, 0, 1, 1, 2, 1, 187];
        let (address, left) = read(header(0x21, 0x11, &v4)).await.unwrap();
        assert_eq!(
            (address.unwrap().to_string(), &left[..]),
            ("203.0.113.7".into(), &b"then TLS"[..])
        );
        let v6 = [&Ipv6Addr::LOCALHOST.octets()[..], &[0; 20], &[4, 0, 1, 9]].concat();
        assert_eq!(
            read(header(0x21, 0x21, &v6)).await.unwrap().0,
            Some(Ipv6Addr::LOCALHOST.into())
        );
        assert_eq!(read(header(0x20, 0, &[])).await.unwrap().0, None);
        for bad in [header(0x21, 0, &[]), header(0x31, 0x11, &v4), header(0x21, 0x11, &v4[..3])] {
            assert!(read(bad).await.is_err());
        }
        assert!(read(b"GET / HTTP/1.1\r\nHost: a\r\n".to_vec()).await.is_err());
        assert!(read(header(0x21, 0x11, &vec![0; 5_000])).await.is_err());
    }

    #[test]
    fn proxies_are_addresses_and_blocks() {
        let texts = ["10.1.0.0/16", "192.0.2.1", "fd00::/8"].map(ToOwned::to_owned);
        let proxies = Proxies::read(&texts).unwrap();
        for (address, is_one) in [
            ("10.1.2.3", true),
            ("10.2.0.1", false),
            ("192.0.2.1", true),
            ("192.0.2.2", false),
            ("::ffff:10.1.9.9", true),
            ("fd12::1", true),
            ("2001:db8::1", false),
        ] {
            assert_eq!(proxies.has(address.parse().unwrap()), is_one, "{address}");
        }
        assert!(!Proxies::default().has(IpAddr::from([127, 0, 0, 1])));
        for wrong in ["10.0.0.0/33", "10.0.0", "", "a/8", "::/129"] {
            assert_eq!(Proxies::read(&[wrong.to_owned()]).unwrap_err(), wrong);
        }
    }
}
