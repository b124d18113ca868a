//! Classifies IP addresses, so that an account cannot use a node to reach its internal network.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The kind of network that an address belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AddressClass {
    /// The public internet.
    Public,
    /// A private network, or this machine.
    Private,
    /// Never a legitimate destination, such as a cloud metadata service.
    Forbidden,
}

fn classify_v4(ip: Ipv4Addr) -> AddressClass {
    let [a, b, c, _] = ip.octets();
    let shared = a == 100 && (64..128).contains(&b);
    if ip.is_loopback() || ip.is_private() || shared {
        return AddressClass::Private;
    }
    let reserved =
        a == 0 || a >= 240 || (a == 192 && b == 0 && c == 0) || (a == 198 && (18..20).contains(&b));
    if ip.is_link_local() || ip.is_multicast() || ip.is_documentation() || reserved {
        return AddressClass::Forbidden;
    }
    AddressClass::Public
}

fn classify_v6(ip: Ipv6Addr) -> AddressClass {
    let [first, second, ..] = ip.segments();
    if ip.is_loopback() || first & 0xfe00 == 0xfc00 {
        // The AWS metadata service is inside the private range.
        let metadata = ip == Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);
        return if metadata { AddressClass::Forbidden } else { AddressClass::Private };
    }
    // Global unicast, excluding the documentation range and ranges that embed an IPv4 address.
    let embeds_ipv4 = first == 0x2002 || (first == 0x2001 && second == 0);
    let documentation = first == 0x2001 && second == 0xdb8;
    if first & 0xe000 == 0x2000 && !embeds_ipv4 && !documentation {
        AddressClass::Public
    } else {
        AddressClass::Forbidden
    }
}

pub(super) fn classify(ip: IpAddr) -> AddressClass {
    match ip.to_canonical() {
        IpAddr::V4(ip) => classify_v4(ip),
        IpAddr::V6(ip) => classify_v6(ip),
    }
}

/// Returns whether a URL host is a private address literal, or a name that the public DNS cannot
/// have, such as that of a container or a Kubernetes service. Does not use DNS.
pub fn is_private(host: &str) -> bool {
    const SUFFIXES: [&str; 5] = [".home.arpa", ".internal", ".local", ".localhost", ".svc"];
    if let Ok(ip) = host.trim_matches(['[', ']']).parse() {
        return classify(ip) == AddressClass::Private;
    }
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    !name.contains('.') || SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Returns whether a URL host is `localhost` or a loopback address literal. Does not use DNS.
pub fn is_loopback(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || bare.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_addresses() {
        let check = |text: &str, expected: AddressClass| {
            assert_eq!(classify(text.parse().unwrap()), expected, "{text}");
        };
        for public in ["1.1.1.1", "142.250.1.1", "100.63.0.1", "172.32.0.1", "2606:4700::1111"] {
            check(public, AddressClass::Public);
        }
        for private in [
            "127.0.0.1",
            "10.1.2.3",
            "172.16.0.1",
            "192.168.1.1",
            "100.64.0.1",
            "::1",
            "fd00::1",
            "::ffff:10.0.0.1",
        ] {
            check(private, AddressClass::Private);
        }
        for forbidden in [
            "169.254.169.254",
            "0.0.0.0",
            "224.0.0.1",
            "255.255.255.255",
            "192.0.2.1",
            "198.18.0.1",
            "fe80::1",
            "ff02::1",
            "fd00:ec2::254",
            "::ffff:169.254.169.254",
            "64:ff9b::a9fe:a9fe",
            "2002:a9fe:a9fe::1",
            "::",
        ] {
            check(forbidden, AddressClass::Forbidden);
        }
    }

    #[test]
    fn recognizes_only_literal_loopback_hosts() {
        for loopback in ["localhost", "127.0.0.1", "127.9.9.9", "[::1]"] {
            assert!(is_loopback(loopback), "{loopback}");
        }
        for other in ["localhost.evil.com", "127.0.0.1.nip.io", "10.0.0.1", "", "[::2]"] {
            assert!(!is_loopback(other), "{other}");
        }
    }
}
