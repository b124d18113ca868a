//! Trust policies that name principals without their unique ids, as a seed file can create them.

use std::collections::BTreeSet;

use super::{Findings, Level, Sample};

/// A role a line: whoever gets a name that it trusts is let in.
pub(super) fn trusts(samples: &[Sample], found: &mut Findings) {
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
