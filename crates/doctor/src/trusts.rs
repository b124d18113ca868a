//! Policies that an older build understood otherwise: they trust names, or compare in a way that AWS does not.

use std::collections::BTreeSet;

use super::{Findings, Level, Sample};

/// A role a line: whoever gets a name that it trusts is let in.
pub(super) fn trusts(samples: &[Sample], found: &mut Findings) {
    compared_anew(samples, found);
    let roles: BTreeSet<&str> = samples
        .iter()
        .flat_map(|s| s.own.node.roles_trusting_names.iter().map(String::as_str))
        .collect();
    for role in roles {
        found.add(
            Level::Warn,
            "trust policy",
            role,
            "it trusts users or roles by name: whoever is made under that name next is let in"
                .to_owned(),
            "write it again as it is, with `tidegate role set-trust`: the ids of whoever it names now are kept then",
        );
    }
}

/// A policy a line: people who upgrade see what may decide otherwise now.
fn compared_anew(samples: &[Sample], found: &mut Findings) {
    let policies: BTreeSet<&str> = samples
        .iter()
        .flat_map(|s| s.own.node.policies_compared_anew.iter().map(String::as_str))
        .collect();
    for policy in policies {
        found.add(
            Level::Warn,
            "policy",
            policy,
            "older builds compared a condition or a resource of it otherwise than AWS does: it may decide otherwise now"
                .to_owned(),
            "`tidegate policy lint` names the place; docs/aws-clients.md, \"How policies are compared\", says what to write instead",
        );
    }
}
