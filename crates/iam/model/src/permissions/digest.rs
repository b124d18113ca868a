//! Binds a command to the facts that its SCPs and RCPs were checked against.

use tidegate_policy::Principal;
use tidegate_replica::sha256;

use super::RequiredPermission;

/// Hashes everything that a decision on `permissions` takes from the account's state, apart from
/// the account's own policies. If two digests are equal, the same SCPs and RCPs decide alike.
///
/// The encoding is part of the state machine's behavior. Changing it requires a new apply version.
pub fn guardrail_digest(principal: &Principal, permissions: &[RequiredPermission]) -> [u8; 32] {
    // This pattern names every field, so that a new one cannot be forgotten.
    let Principal {
        arn,
        principal_arn,
        entity_arn,
        entity_id,
        user_id,
        username,
        tags,
        // These follow from the ARNs, the credentials or the directory.
        kind: _,
        account: _,
        organization: _,
        session: _,
        service_names: _,
        service_linked: _,
        canonical_user_id: _,
    } = principal;
    let mut encoded = Vec::new();
    let names = [arn, principal_arn, entity_arn, entity_id, user_id].into_iter().chain(username);
    put_list(&mut encoded, names);
    put_list(&mut encoded, tags.iter().flat_map(|(key, value)| [key, value]));
    for permission in permissions {
        let RequiredPermission { action, target, keys } = permission;
        put_list(&mut encoded, [action.as_str(), target.arn()]);
        put_list(&mut encoded, target.tags().iter().flat_map(|tag| [&tag.key, &tag.value]));
        put_list(&mut encoded, keys.iter().map(|(key, _)| key));
        for (_, value) in keys {
            put_list(&mut encoded, value.as_slice());
        }
    }
    sha256(&encoded)
}

/// Appends a list of texts. Both terminators are bytes that never occur in UTF-8.
fn put_list(encoded: &mut Vec<u8>, texts: impl IntoIterator<Item: AsRef<str>>) {
    for text in texts {
        encoded.extend(text.as_ref().bytes().chain([0xfe]));
    }
    encoded.push(0xff);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tidegate_base::AccountId;

    use super::*;
    use crate::{TargetResource, record::Tag};

    #[test]
    fn every_fact_changes_the_digest() {
        let caller = Principal::root(AccountId::from_u64(7).unwrap());
        let on = |arn: &str, key: &str, value: &str| {
            let tags = [Tag { key: key.to_owned(), value: value.to_owned() }];
            let target = TargetResource::from_trusted_arn(arn).with_tags(&tags);
            RequiredPermission::new("iam:TagRole", target)
        };
        let usual = || on("role/a", "team", "red");
        let moved = Principal { principal_arn: "user/org/ada".into(), ..caller.clone() };
        let tagged = Principal { tags: [("team".into(), "red".into())].into(), ..caller.clone() };
        let digests = [
            guardrail_digest(&caller, &[usual()]),
            guardrail_digest(&moved, &[usual()]),
            guardrail_digest(&tagged, &[usual()]),
            guardrail_digest(&caller, &[usual(), usual()]),
            guardrail_digest(&caller, &[on("role/org/a", "team", "red")]),
            guardrail_digest(&caller, &[on("role/a", "teamr", "ed")]),
            guardrail_digest(&caller, &[usual().with("iam:PermissionsBoundary", "a")]),
            guardrail_digest(&caller, &[usual().with("iam:PermissionsBoundary", "b")]),
        ];
        assert_eq!(BTreeSet::from(digests).len(), digests.len());
    }
}
