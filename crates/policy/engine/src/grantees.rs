//! Lists the principals that a resource or trust policy grants access to, without a search.
//!
//! The list errs toward too many: it ignores denies and most conditions. That makes it cheap enough
//! for every write, and no policy can hide a grant from it by being hard to analyze.

use std::collections::BTreeSet;

use crate::{
    AccountId, Arn, ConditionEntry, PolicyDocument, PrincipalBlock, StatementEffect,
    global_keys::{self, Origin, Source},
    operator::{Comparison, Qualifier},
};

/// The key that KMS sets to the caller's account.
const KMS_CALLER_ACCOUNT: &str = "kms:CallerAccount";

impl PolicyDocument {
    /// Returns the principals of the `Allow` statements, except services and `owner` as a whole.
    ///
    /// An account is listed as its ID, and everyone as `*`. A statement for everyone is skipped if
    /// a condition limits it to `owner`.
    pub fn grantees(&self, owner: AccountId) -> BTreeSet<String> {
        let mut grantees = BTreeSet::new();
        for statement in self.statements.iter().filter(|s| s.effect == StatementEffect::Allow) {
            let names: Vec<&str> = match &statement.principals {
                PrincipalBlock::Principal(all) => {
                    let others = all.iter().filter(|(kind, _)| &**kind != "Service");
                    others.map(|(_, name)| &**name).collect()
                }
                PrincipalBlock::NotPrincipal(_) => vec!["*"],
                PrincipalBlock::None => Vec::new(),
            };
            let is_limited = statement.conditions.iter().any(|entry| limits_to(entry, owner));
            for name in names.into_iter().filter(|name| !(is_limited && *name == "*")) {
                let root = Arn::parse(name).ok().filter(|arn| arn.resource() == "root");
                let account = root.and_then(|arn| arn.account_id());
                grantees.insert(account.map_or_else(|| name.to_owned(), |id| id.to_string()));
            }
        }
        grantees.remove(owner.as_str());
        grantees
    }
}

/// Returns `true` if only a request from `owner` can meet the condition.
fn limits_to(entry: &ConditionEntry, owner: AccountId) -> bool {
    let ConditionEntry { operator, key, values } = entry;
    let is_match = matches!(
        operator.comparison,
        Comparison::StringEquals | Comparison::StringLike | Comparison::ArnLike
    );
    if !is_match || operator.negated || operator.if_exists || operator.qualifier != Qualifier::None
    {
        return false;
    }
    // A wildcard or a variable before the account could match another account's ID.
    let is_owners_arn = |value: &str| {
        let literal = value.split(['*', '?', '$']).next().unwrap_or_default();
        AccountId::digits_in_arn(literal) == Some(owner.as_str())
    };
    match requester_origin(key) {
        Some(Origin::Account) => values.iter().all(|value| &**value == owner.as_str()),
        Some(Origin::Arn) => values.iter().all(|value| is_owners_arn(value)),
        _ => false,
    }
}

/// Returns what `key` identifies, if it describes the caller or the source that a service acts for.
/// The owner of a network does not count, because others can send requests through it.
fn requester_origin(key: &str) -> Option<Origin> {
    if key.eq_ignore_ascii_case(KMS_CALLER_ACCOUNT) {
        return Some(Origin::Account);
    }
    let global = global_keys::lookup(key)?;
    match global.source {
        Source::Principal | Source::ServiceSource => global.origin,
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PolicyKind;

    const OWNER: &str = "111122223333";

    fn check(members: &str, expected: &[&str]) {
        let text = format!(r#"{{"Statement": {{"Effect": "Allow", "Action": "*", {members}}}}}"#);
        let document =
            PolicyDocument::parse(&text.replace("OWNER", OWNER), PolicyKind::Resource).unwrap();
        let grantees = document.grantees(OWNER.parse().unwrap());
        assert_eq!(grantees.iter().collect::<Vec<_>>(), expected, "{members}");
    }

    #[test]
    fn lists_principals_other_than_the_owner() {
        check(r#""Principal": {"AWS": ["OWNER", "arn:aws:iam::OWNER:root"]}"#, &[]);
        check(r#""Principal": {"Service": "sns.amazonaws.com"}"#, &[]);
        check(r#""Principal": {"AWS": "arn:aws:iam::444455556666:root"}"#, &["444455556666"]);
        check(r#""Principal": {"Federated": "accounts.google.com"}"#, &["accounts.google.com"]);
        check(r#""NotPrincipal": {"AWS": "OWNER"}"#, &["*"]);
    }

    #[test]
    fn only_a_condition_on_the_owner_limits_a_wildcard() {
        for (operator, key, values, is_limited) in [
            ("StringEquals", "AWS:SourceOwner", r#""OWNER""#, true),
            ("ArnLike", "aws:PrincipalArn", r#""arn:aws:iam::OWNER:role/*""#, true),
            ("StringLike", "aws:PrincipalArn", r#""arn:*:iam::OWNER:role/*""#, false),
            ("StringEquals", "aws:PrincipalAccount", r#"["OWNER", "444455556666"]"#, false),
            ("StringNotEquals", "aws:PrincipalAccount", r#""OWNER""#, false),
            ("StringEqualsIfExists", "aws:SourceAccount", r#""OWNER""#, false),
            ("ForAllValues:StringEquals", "aws:SourceAccount", r#""OWNER""#, false),
            ("StringEquals", "aws:ResourceAccount", r#""OWNER""#, false),
        ] {
            let members = format!(
                r#""Principal": "*", "Condition": {{"{operator}": {{"{key}": {values}}}}}"#
            );
            check(&members, if is_limited { &[] } else { &["*"] });
        }
    }
}
