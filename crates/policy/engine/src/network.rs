//! CIDR blocks for `IpAddress` conditions.

use core::{fmt, net::IpAddr};

/// Parses an IP address. Plain IPv4 takes a fast path around the standard library's parser.
pub(crate) fn parse_address(text: &str) -> Option<IpAddr> {
    parse_ipv4_fast(text.as_bytes()).or_else(|| text.parse().ok())
}

fn parse_ipv4_fast(text: &[u8]) -> Option<IpAddr> {
    let (mut bits, mut number, mut digits, mut dots) = (0_u32, 0_u32, 0, 0);
    for byte in text {
        match byte {
            b'0'..=b'9' if digits == 0 || (digits < 3 && number > 0) => {
                number = number * 10 + u32::from(byte - b'0');
                digits += 1;
            }
            b'.' if digits > 0 && number < 256 && dots < 3 => {
                bits = bits << 8 | number;
                (number, digits, dots) = (0, 0, dots + 1);
            }
            _ => return None,
        }
    }
    (dots == 3 && digits > 0 && number < 256).then(|| IpAddr::V4((bits << 8 | number).into()))
}

/// Parses an IPv4 block whose octets have leading zeros. Like AWS, treats them as decimal.
pub(crate) fn parse_zero_padded(text: &str) -> Option<Network> {
    if text.contains(':') {
        return None;
    }
    let strip_zeros = |number: &str| match number.trim_start_matches('0') {
        "" if !number.is_empty() => "0".to_owned(),
        digits => digits.to_owned(),
    };
    let (address, prefix) = text.split_at(text.find('/').unwrap_or(text.len()));
    let numbers: Vec<String> = address.split('.').map(strip_zeros).collect();
    Network::parse(&format!("{}{prefix}", numbers.join(".")))
}

/// An IPv4 or IPv6 CIDR block. A bare address is a single-address block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Network {
    V4 { base: u32, mask: u32 },
    V6 { base: u128, mask: u128 },
}

/// Formats in CIDR notation. IPv4-mapped blocks are shown as IPv4.
impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.base(), self.prefix())
    }
}

impl Network {
    /// Parses `203.0.113.0/24`, `2001:db8::/32` or a bare address. Like AWS, ignores the host bits.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix.parse::<u32>().ok()?)),
            None => (text, None),
        };
        match address.parse().ok()? {
            IpAddr::V4(address) => {
                let host_bits = 32_u32.checked_sub(prefix.unwrap_or(32))?;
                let mask = u32::MAX.checked_shl(host_bits).unwrap_or(0);
                Some(Self::V4 { base: address.to_bits() & mask, mask })
            }
            IpAddr::V6(address) => {
                let prefix = prefix.unwrap_or(128);
                // Treat IPv4-mapped addresses as IPv4.
                if let (Some(address), 96..=128) = (address.to_ipv4_mapped(), prefix) {
                    return Self::parse(&format!("{address}/{}", prefix - 96));
                }
                let host_bits = 128_u32.checked_sub(prefix)?;
                let mask = u128::MAX.checked_shl(host_bits).unwrap_or(0);
                Some(Self::V6 { base: address.to_bits() & mask, mask })
            }
        }
    }

    /// Returns the first address of the block.
    pub fn base(self) -> IpAddr {
        match self {
            Self::V4 { base, .. } => IpAddr::V4(base.into()),
            Self::V6 { base, .. } => IpAddr::V6(base.into()),
        }
    }

    /// Returns the prefix length.
    fn prefix(self) -> u32 {
        match self {
            Self::V4 { mask, .. } => mask.leading_ones(),
            Self::V6 { mask, .. } => mask.leading_ones(),
        }
    }

    /// Returns `true` if `address` has the block's address family.
    pub(crate) fn is_same_family(self, address: IpAddr) -> bool {
        matches!(
            (self, address.to_canonical()),
            (Self::V4 { .. }, IpAddr::V4(_)) | (Self::V6 { .. }, IpAddr::V6(_))
        )
    }

    /// Returns `true` if the block contains `address`. Address families never match each other,
    /// except that an IPv4-mapped address such as `::ffff:203.0.113.7`, as reported by dual-stack
    /// sockets, counts as IPv4.
    pub fn contains(self, address: IpAddr) -> bool {
        match (self, address.to_canonical()) {
            (Self::V4 { base, mask }, IpAddr::V4(address)) => address.to_bits() & mask == base,
            (Self::V6 { base, mask }, IpAddr::V6(address)) => address.to_bits() & mask == base,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contains_addresses() {
        for (network, address, expected) in [
            ("203.0.113.0/24", "203.0.113.7", true),
            ("203.0.113.9/24", "203.0.113.7", true),
            ("203.0.113.0/24", "203.0.114.7", false),
            ("203.0.113.7", "203.0.113.7", true),
            ("203.0.113.7", "203.0.113.8", false),
            ("0.0.0.0/0", "203.0.113.8", true),
            ("0.0.0.0/0", "2001:db8::1", false),
            ("2001:db8::/32", "2001:db8:1::1", true),
            ("2001:db8::/32", "2001:db9::1", false),
            ("2001:db8::1", "2001:db8::1", true),
            ("::/0", "203.0.113.8", false),
            ("203.0.113.0/24", "::ffff:203.0.113.7", true),
            ("::ffff:203.0.113.0/120", "203.0.113.7", true),
            ("::ffff:203.0.113.0/120", "203.0.114.7", false),
        ] {
            let network = Network::parse(network).unwrap();
            assert_eq!(
                network.contains(address.parse().unwrap()),
                expected,
                "{network:?} {address}"
            );
        }
    }

    #[test]
    fn displays_canonical_form() {
        for (text, expected) in [
            ("203.0.113.9/24", "203.0.113.0/24"),
            ("203.0.113.9", "203.0.113.9/32"),
            ("203.0.113.9/0", "0.0.0.0/0"),
            ("2001:db8:1::1/32", "2001:db8::/32"),
            ("2001:db8::1", "2001:db8::1/128"),
            ("::ffff:203.0.113.9/120", "203.0.113.0/24"),
            ("::ffff:203.0.113.9/64", "::/64"),
        ] {
            let network = Network::parse(text).unwrap();
            assert_eq!(network.to_string(), expected, "{text}");
            assert_eq!(Network::parse(expected), Some(network), "{text}");
        }
    }

    #[test]
    fn ignores_leading_zeros() {
        for (text, expected) in [
            ("072.0.0.0/8", Some("72.0.0.0/8")),
            ("0110.0.00.0/8", Some("110.0.0.0/8")),
            ("010.001.002.003", Some("10.1.2.3/32")),
            ("0400.0.0.0", None),
            ("10..0.0", None),
            ("::01.2.3.4", None),
        ] {
            assert_eq!(
                parse_zero_padded(text).map(|n| n.to_string()).as_deref(),
                expected,
                "{text}"
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn address_parser_matches_std(
            text in "([0-9]{1,3}|25[0-9]|[.:]|[0-9.:a]{0,3})(\\.([0-9]{1,2}|2[0-9]{2})){2,3}[.]?",
        ) {
            proptest::prop_assert_eq!(parse_address(&text), text.parse().ok());
        }
    }

    #[test]
    fn rejects_invalid_blocks() {
        for text in [
            "",
            "203.0.113",
            "203.0.113.0/33",
            "203.0.113.0/",
            "203.0.113.0/-1",
            "2001:db8::/129",
            "example.com",
        ] {
            assert_eq!(Network::parse(text), None, "{text}");
        }
    }
}
