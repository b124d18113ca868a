//! Extracts policies from an account export: the AWS CLI's output for
//! `GetAccountAuthorizationDetails`.

use serde_json::Value;
use tidegate_policy::PolicyKind;
use tidegate_policy_analysis::snapshot::{Account, AccountDetails, Document};

/// One policy from an account export.
#[derive(Debug)]
pub(super) struct AccountPolicy {
    /// `user/ada/photos`, `role/deploy/trust`, or an ARN.
    pub(super) name: String,
    pub(super) kind: PolicyKind,
    pub(super) text: String,
}

/// Top-level members that distinguish an export from a policy.
const LISTS: [&str; 4] = ["UserDetailList", "GroupDetailList", "RoleDetailList", "Policies"];

/// Returns `true` if `text` could be an account export.
pub(super) fn looks_like_export(text: &str) -> bool {
    LISTS.iter().any(|list| text.contains(&format!("\"{list}\"")))
}

/// Parses an export, or returns `None` if `text` is not one.
pub(super) fn parse(text: &str) -> Option<Result<AccountDetails, String>> {
    if !looks_like_export(text) {
        return None;
    }
    let value: Value = serde_json::from_str(text).ok()?;
    let members = value.as_object()?;
    if members.contains_key("Statement") || !LISTS.iter().any(|list| members.contains_key(*list)) {
        return None;
    }
    Some(AccountDetails::parse_lists(text))
}

/// Returns all inline policies, trust policies and default versions of managed policies.
pub(super) fn policies(details: &AccountDetails) -> Vec<AccountPolicy> {
    let mut all = Vec::new();
    let mut add = |name, kind, document: &Document| {
        all.push(AccountPolicy { name, kind, text: document.indented() });
    };
    for (kind, entity) in details.entities() {
        let name = |policy: &str| format!("{kind}/{}/{policy}", entity.name());
        for inline in &entity.inline_policies {
            add(name(&inline.policy_name), PolicyKind::Identity, &inline.policy_document);
        }
        if let Some(trust) = &entity.assume_role_policy_document {
            add(name("trust"), PolicyKind::Trust, trust);
        }
        if let Some(version) = entity.default_version() {
            add(entity.arn.clone(), PolicyKind::Identity, &version.document);
        }
    }
    all
}

/// Describes each principal whose policies are unknown.
pub(super) fn unknown_principals(details: &AccountDetails) -> Vec<String> {
    // Linting does not require the ARNs that identify an account.
    let Ok(account) = Account::new(details, None) else { return Vec::new() };
    account.unknown_members().map(|(arn, reason)| format!("{arn}: {reason}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DETAILS: &str = r#"{
      "UserDetailList": [{"UserName": "ada", "Path": "/", "UserPolicyList": [
        {"PolicyName": "plain", "PolicyDocument": {"Statement": []}},
        {"PolicyName": "text", "PolicyDocument": "{\"Statement\": 1}"},
        {"PolicyName": "encoded", "PolicyDocument": "%7B%22Statement%22%3A%20%22%C3%A9%2B+%22%7D"},
        {"PolicyName": "broken", "PolicyDocument": "%7B%2"}]}, {"UserName": "bob"}],
      "GroupDetailList": [{"GroupName": "ops", "GroupPolicyList": [{"PolicyName": "g",
        "PolicyDocument": {}}]}],
      "RoleDetailList": [{"RoleName": "deploy", "AssumeRolePolicyDocument": {"Statement": 2},
        "RolePolicyList": []}],
      "Policies": [{"Arn": "arn:aws:iam::123456789012:policy/p", "PolicyVersionList": [
        {"Document": {"old": 1}, "IsDefaultVersion": false}, {"Document": {"new": 1},
        "IsDefaultVersion": true}]}],
      "IsTruncated": false}"#;

    #[test]
    fn finds_all_account_policies() {
        let extracted = policies(&parse(DETAILS).unwrap().unwrap());
        let found: Vec<_> = extracted.iter().map(|h| (&*h.name, h.kind, &*h.text)).collect();
        let identity = PolicyKind::Identity;
        assert_eq!(
            found,
            [
                ("user/ada/plain", identity, "{\n  \"Statement\": []\n}"),
                ("user/ada/text", identity, "{\n  \"Statement\": 1\n}"),
                ("user/ada/encoded", identity, "{\n  \"Statement\": \"é++\"\n}"),
                ("user/ada/broken", identity, "%7B%2"),
                ("group/ops/g", identity, "{}"),
                ("role/deploy/trust", PolicyKind::Trust, "{\n  \"Statement\": 2\n}"),
                ("arn:aws:iam::123456789012:policy/p", identity, "{\n  \"new\": 1\n}"),
            ]
        );
    }

    #[test]
    fn does_not_mistake_policy_for_account() {
        for text in [
            "{}",
            r#"{"Statement": []}"#,
            r#"{"Statement": [], "Policies": []}"#,
            "{",
            "[\"Policies\"]",
        ] {
            assert!(parse(text).is_none(), "{text}");
        }
        assert!(policies(&parse(r#"{"Policies": []}"#).unwrap().unwrap()).is_empty());
        let error = parse(r#"{"UserDetailList": [{"Path": "/"}]}"#).unwrap().unwrap_err();
        assert!(error.contains("missing field"), "{error}");
    }
}
