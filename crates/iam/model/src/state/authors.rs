//! Remembers who granted access through a resource policy, a trust policy or an identity provider,
//! so that a quarantine can list what its target left behind.
//!
//! A policy is replaced as a whole, so a later writer can copy a grant without having made it. The
//! earlier authors therefore stay on record for as long as one of the earlier grantees does.

use tidegate_base::AccountId;
use tidegate_policy::PolicyDocument;

use crate::ids::UNTRACED;

/// Maximum number of entries, unless the latest author alone has more.
const AUTHORS_MAX: usize = 64;

/// Returns the `latest` author's entries together with the `earlier` ones.
pub(crate) fn merge(mut latest: Vec<String>, earlier: &[String]) -> Vec<String> {
    let others: Vec<_> = earlier.iter().filter(|entry| !latest.contains(entry)).cloned().collect();
    if others.is_empty() || latest.len() + others.len() <= AUTHORS_MAX {
        latest.extend(others);
    } else {
        latest.push(UNTRACED.to_owned());
    }
    latest
}

/// Returns the authors of the policy `new`, which `latest` writes in place of `old`. Both documents
/// must name their principals by unique ID.
pub(crate) fn after_replacement(
    owner: AccountId,
    (old, earlier): (Option<PolicyDocument>, &[String]),
    (new, latest): (Option<PolicyDocument>, Vec<String>),
) -> Vec<String> {
    let keeps_grantee = old
        .zip(new)
        .is_none_or(|(old, new)| !old.grantees(owner).is_disjoint(&new.grantees(owner)));
    if keeps_grantee { merge(latest, earlier) } else { latest }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_writes_do_not_erase_an_author_without_a_trace() {
        let mut authors = vec!["AKIASTOLEN".to_owned()];
        for session in 0..3 * AUTHORS_MAX {
            authors = merge(vec![format!("ASIA{session}")], &authors);
            assert!(authors.len() <= AUTHORS_MAX);
            assert!(authors.iter().any(|entry| entry == "AKIASTOLEN" || entry == UNTRACED));
        }
    }
}
