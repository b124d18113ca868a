//! Blocks of IP addresses, as `IpAddress` conditions name them.

use core::{fmt, net::IpAddr};

/// Reads an address. The usual form, four numbers without leading zeros, is read here: it takes a third of the time that the standard
/// library's parser does, which reads all others.
pub(crate) fn parse_address(text: &str) -> Option<IpAddr> {
    dotted(text.as_bytes()).or_else(|| text.parse().ok())
}

fn dotted(text: &[u8]) -> Option<IpAddr> {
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

/// Reads a block of IPv4 whose numbers have leading zeros: they are decimal, as for AWS.
pub(crate) fn decimal(text: &str) -> Option<Network> {
    if text.contains(':') {
        return None;
    }
    let plain = |number: &str| match number.trim_start_matches('0') {
        "" if !number.is_empty() => "0".to_owned(),
        digits => digits.to_owned(),
    };
    let (address, prefix) = text.split_at(text.find('/').unwrap_or(text.len()));
    let numbers: Vec<String> = address.split('.').map(plain).collect();
    Network::parse(&format!("{}{prefix}", numbers.join(".")))
}

/// A CIDR block of IPv4 or IPv6; a bare address is a block of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Network {
    V4 { base: u32, mask: u32 },
    V6 { base: u128, mask: u128 },
}

/// As a policy names it; an IPv4 block in IPv6's clothes without them.
impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.base(), self.prefix())
    }
}

impl Network {
    /// Reads `203.0.113.0/24`, `2001:db8::/32` or an address. Bits behind the prefix are ignored, as AWS does.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix.parse::<u32>().ok()?)),
            None => (text, None),
        };
        match address.parse().ok()? {
            IpAddr::V4(address) => {
                let behind = 32_u32.checked_sub(prefix.unwrap_or(32))?;
                let mask = u32::MAX.checked_shl(behind).unwrap_or(0);
                Some(Self::V4 { base: address.to_bits() & mask, mask })
            }
            IpAddr::V6(address) => {
                let prefix = prefix.unwrap_or(128);
                // An IPv4 address in IPv6's clothes is the IPv4 address.
                if let (Some(address), 96..=128) = (address.to_ipv4_mapped(), prefix) {
                    return Self::parse(&format!("{address}/{}", prefix - 96));
                }
                let behind = 128_u32.checked_sub(prefix)?;
                let mask = u128::MAX.checked_shl(behind).unwrap_or(0);
                Some(Self::V6 { base: address.to_bits() & mask, mask })
            }
        }
    }

    /// The first address of the block.
    pub fn base(self) -> IpAddr {
        match self {
            Self::V4 { base, .. } => IpAddr::V4(base.into()),
            Self::V6 { base, .. } => IpAddr::V6(base.into()),
        }
    }

    /// The bits that all addresses of the block share.
    fn prefix(self) -> u32 {
        match self {
            Self::V4 { mask, .. } => mask.leading_ones(),
            Self::V6 { mask, .. } => mask.leading_ones(),
        }
    }

    /// Whether an address is of the same family as the block.
    pub(crate) fn is_of_family(self, address: IpAddr) -> bool {
        matches!(
            (self, address.to_canonical()),
            (Self::V4 { .. }, IpAddr::V4(_)) | (Self::V6 { .. }, IpAddr::V6(_))
        )
    }

    /// Whether an address lies in the block. An IPv4 block holds no IPv6 address, nor the other way round; but an address such as
    /// `::ffff:203.0.113.7`, as a socket of both families reports it, is the IPv4 address.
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
    fn blocks_hold_their_addresses() {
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
    fn a_block_is_written_with_the_bits_that_count() {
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
    fn leading_zeros_mean_nothing() {
        for (text, expected) in [
            ("072.0.0.0/8", Some("72.0.0.0/8")),
            ("0110.0.00.0/8", Some("110.0.0.0/8")),
            ("010.001.002.003", Some("10.1.2.3/32")),
            ("0400.0.0.0", None),
            ("10..0.0", None),
            ("::01.2.3.4", None),
        ] {
            assert_eq!(decimal(text).map(|n| n.to_string()).as_deref(), expected, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn addresses_are_read_as_the_standard_library_does(
            text in "([0-9]{1,3}|25[0-9]|[.:]|[0-9.:a]{0,3})(\\.([0-9]{1,2}|2[0-9]{2})){2,3}[.]?",
        ) {
            proptest::prop_assert_eq!(parse_address(&text), text.parse().ok());
        }
    }

    #[test]
    fn what_is_no_block_is_refused() {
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
