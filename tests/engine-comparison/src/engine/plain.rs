//! The baseline: an optimized linear scan over all statements.
//!
//! It supports only what the workloads need. Patterns are split at load time, actions are
//! lowercased, condition values and addresses are parsed up front, denies are checked first and the
//! first allow ends the scan.

use std::{error::Error, net::Ipv4Addr};

use super::Engine;
use crate::{
    policy::{Effect, Policy, Statement},
    workload::TestRequest,
};

/// A pattern split at its wildcards.
enum Pattern {
    Exact(Box<str>),
    /// A single trailing wildcard.
    Prefix(Box<str>),
    Parts {
        head: Box<str>,
        middle: Box<[Box<str>]>,
        tail: Box<str>,
    },
}

impl Pattern {
    fn new(pattern: &str) -> Self {
        let parts: Vec<&str> = pattern.split('*').collect();
        match parts.as_slice() {
            [exact] => Self::Exact((*exact).into()),
            [head, ""] => Self::Prefix((*head).into()),
            [head, middle @ .., tail] => Self::Parts {
                head: (*head).into(),
                middle: middle.iter().map(|part| (*part).into()).collect(),
                tail: (*tail).into(),
            },
            [] => Self::Exact("".into()),
        }
    }

    fn matches(&self, text: &str) -> bool {
        match self {
            Self::Exact(exact) => **exact == *text,
            Self::Prefix(head) => text.starts_with(&**head),
            Self::Parts { head, middle, tail } => {
                let Some(mut rest) = text.strip_prefix(&**head) else { return false };
                for part in middle {
                    let Some((_, after)) = rest.split_once(&**part) else { return false };
                    rest = after;
                }
                rest.ends_with(&**tail)
            }
        }
    }
}

struct Network {
    address: u32,
    mask: u32,
}

impl Network {
    fn parse(text: &str) -> Result<Self, Box<dyn Error>> {
        let (address, length) = text.split_once('/').ok_or("missing network prefix length")?;
        let mask = u32::MAX.checked_shl(32 - length.parse::<u32>()?).unwrap_or(0);
        Ok(Self { address: address.parse::<Ipv4Addr>()?.to_bits() & mask, mask })
    }

    fn contains(&self, address: Ipv4Addr) -> bool {
        address.to_bits() & self.mask == self.address
    }
}

struct CompiledStatement {
    actions: Box<[Pattern]>,
    resources: Box<[Pattern]>,
    mfa: Option<bool>,
    networks: Option<Box<[Network]>>,
    regions: Option<Box<[Box<str>]>>,
}

impl CompiledStatement {
    fn new(statement: &Statement) -> Result<Self, Box<dyn Error>> {
        let condition = &statement.condition;
        let networks = condition.networks().map(|list| list.iter().map(|n| Network::parse(n)));
        Ok(Self {
            actions: statement
                .action
                .iter()
                .map(|action| Pattern::new(&action.to_ascii_lowercase()))
                .collect(),
            resources: statement.resource.iter().map(|r| Pattern::new(r)).collect(),
            mfa: condition.mfa(),
            networks: networks.map(Iterator::collect).transpose()?,
            regions: condition
                .regions()
                .map(|list| list.iter().map(|region| region.as_str().into()).collect()),
        })
    }

    /// Returns `true` if the statement applies. Runs the cheapest checks first.
    fn applies(&self, request: &PlainRequest) -> bool {
        self.mfa.is_none_or(|mfa| mfa == request.mfa)
            && self.actions.iter().any(|pattern| pattern.matches(&request.action))
            && self.resources.iter().any(|pattern| pattern.matches(&request.resource))
            && self
                .networks
                .as_ref()
                .is_none_or(|list| list.iter().any(|n| n.contains(request.address)))
            && self
                .regions
                .as_ref()
                .is_none_or(|list| list.iter().any(|region| **region == *request.region))
    }
}

/// A request with its values normalized and parsed.
pub(super) struct PlainRequest {
    action: String,
    resource: String,
    region: String,
    address: Ipv4Addr,
    mfa: bool,
}

pub(super) struct Plain {
    denies: Vec<CompiledStatement>,
    allows: Vec<CompiledStatement>,
}

impl Engine for Plain {
    const NAME: &'static str = "plain compiled loop";
    type Source = Vec<String>;
    type Request = PlainRequest;

    fn translate(policies: &[Policy]) -> Vec<String> {
        policies.iter().map(Policy::to_json).collect()
    }

    fn load(source: &Vec<String>) -> Result<Self, Box<dyn Error>> {
        let (mut denies, mut allows) = (Vec::new(), Vec::new());
        for text in source {
            let policy: Policy = serde_json::from_str(text)?;
            for statement in &policy.statement {
                let list = if statement.effect == Effect::Deny { &mut denies } else { &mut allows };
                list.push(CompiledStatement::new(statement)?);
            }
        }
        Ok(Self { denies, allows })
    }

    fn request(&self, input: &TestRequest) -> PlainRequest {
        PlainRequest {
            action: input.action.to_ascii_lowercase(),
            resource: input.resource.clone(),
            region: input.region.to_owned(),
            address: input.address.parse().expect("workload addresses are valid"),
            mfa: input.mfa,
        }
    }

    fn decide(&mut self, request: &PlainRequest) -> bool {
        !self.denies.iter().any(|statement| statement.applies(request))
            && self.allows.iter().any(|statement| statement.applies(request))
    }
}

#[cfg(test)]
mod tests {
    use super::Pattern;

    #[test]
    fn patterns_agree_with_tidegate() {
        for pattern in ["", "a", "*", "a*", "*a", "a*b", "a*b*", "a*b*c", "*ab*b", "**b"] {
            for text in ["", "a", "b", "ab", "abb", "acb", "abcbc", "bab", "ababb"] {
                let expected = tidegate_policy::wildcard_matches(pattern, text);
                assert_eq!(Pattern::new(pattern).matches(text), expected, "{pattern} {text}");
            }
        }
    }
}
