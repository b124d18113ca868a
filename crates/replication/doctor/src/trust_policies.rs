//! Reports trust policies that name principals without pinning their unique IDs, which a seed file
//! can create.

use std::collections::BTreeSet;

use super::{Findings, Level, Sample};

/// Adds one finding per affected role. Any principal that acquires a trusted name can assume the
/// role.
pub(super) fn check_trust_policies(samples: &[Sample], findings: &mut Findings) {
    let roles: BTreeSet<&str> = samples
        .iter()
        .flat_map(|s| s.info.node.roles_trusting_names.iter().map(String::as_str))
        .collect();
    for role in roles {
        findings.add(
            Level::Warn,
            "trust policy",
            role,
            "trusts users or roles by name, so any new principal created with that name can \
             assume it"
                .to_owned(),
            "save the policy again unchanged with `tidegate role set-trust` to pin the IDs of \
             the current principals",
        );
    }
}
