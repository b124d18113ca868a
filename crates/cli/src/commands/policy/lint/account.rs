//! Extracts policies from an account export: the AWS CLI's output for
//! `GetAccountAuthorizationDetails`.

use serde::Deserialize;
use serde_json::Value;
use tidegate_base::percent_decode;
use tidegate_policy::PolicyKind;
use tidegate_policy_analysis::reachability::check_last_page;

/// One policy from an account export.
#[derive(Debug)]
pub(super) struct AccountPolicy {
    /// `user/ada/photos`, `role/deploy/trust`, or an ARN.
    pub(super) name: String,
    pub(super) kind: PolicyKind,
    pub(super) text: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct AccountExport {
    user_detail_list: Vec<Entity>,
    group_detail_list: Vec<Entity>,
    role_detail_list: Vec<Entity>,
    policies: Vec<ManagedEntry>,
}

/// Top-level members that distinguish an export from a policy.
const LISTS: [&str; 4] = ["UserDetailList", "GroupDetailList", "RoleDetailList", "Policies"];

/// A user, a group or a role with its inline policies.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entity {
    #[serde(alias = "UserName", alias = "GroupName", alias = "RoleName")]
    name: String,
    #[serde(
        alias = "UserPolicyList",
        alias = "GroupPolicyList",
        alias = "RolePolicyList",
        default
    )]
    inline: Vec<InlineEntry>,
    assume_role_policy_document: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InlineEntry {
    policy_name: String,
    policy_document: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ManagedEntry {
    arn: String,
    #[serde(default)]
    policy_version_list: Vec<ManagedVersion>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ManagedVersion {
    document: Option<Value>,
    #[serde(default)]
    is_default_version: bool,
}

/// Returns `true` if `text` could be an account export.
pub(super) fn looks_like_export(text: &str) -> bool {
    LISTS.iter().any(|list| text.contains(&format!("\"{list}\"")))
}

/// Returns all inline policies, trust policies and default versions of managed policies, or `None`
/// if `text` is not an export.
pub(super) fn policies(text: &str) -> Option<Result<Vec<AccountPolicy>, String>> {
    if !looks_like_export(text) {
        return None;
    }
    let value: Value = serde_json::from_str(text).ok()?;
    let members = value.as_object()?;
    if members.contains_key("Statement") || !LISTS.iter().any(|list| members.contains_key(*list)) {
        return None;
    }
    if let Err(error) = check_last_page(&value) {
        return Some(Err(error));
    }
    Some(serde_json::from_value(value).map(AccountExport::into_policies).map_err(|e| e.to_string()))
}

impl AccountExport {
    fn into_policies(self) -> Vec<AccountPolicy> {
        let mut all = Vec::new();
        let owners = [
            ("user", self.user_detail_list),
            ("group", self.group_detail_list),
            ("role", self.role_detail_list),
        ];
        for (kind, entities) in owners {
            for entity in entities {
                for inline in entity.inline {
                    all.push(AccountPolicy {
                        name: format!("{kind}/{}/{}", entity.name, inline.policy_name),
                        kind: PolicyKind::Identity,
                        text: document_text(inline.policy_document),
                    });
                }
                all.extend(entity.assume_role_policy_document.map(|trust| AccountPolicy {
                    name: format!("{kind}/{}/trust", entity.name),
                    kind: PolicyKind::Trust,
                    text: document_text(trust),
                }));
            }
        }
        for managed in self.policies {
            let default = managed.policy_version_list.into_iter().find(|v| v.is_default_version);
            all.extend(default.and_then(|version| version.document).map(|text| AccountPolicy {
                name: managed.arn,
                kind: PolicyKind::Identity,
                text: document_text(text),
            }));
        }
        all
    }
}

/// Returns a document's text. The API returns it as a URL-encoded string, and the AWS CLI as nested
/// JSON.
fn document_text(value: Value) -> String {
    match value {
        Value::String(text) if text.trim_start().starts_with('{') => text,
        Value::String(text) => percent_decode(&text).unwrap_or(text),
        other => format!("{other:#}"),
    }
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
        let extracted = policies(DETAILS).unwrap().unwrap();
        let found: Vec<_> = extracted.iter().map(|h| (&*h.name, h.kind, &*h.text)).collect();
        let identity = PolicyKind::Identity;
        assert_eq!(
            found,
            [
                ("user/ada/plain", identity, "{\n  \"Statement\": []\n}"),
                ("user/ada/text", identity, "{\"Statement\": 1}"),
                ("user/ada/encoded", identity, "{\"Statement\": \"é++\"}"),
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
            assert!(policies(text).is_none(), "{text}");
        }
        assert!(policies(r#"{"Policies": []}"#).unwrap().unwrap().is_empty());
        let error = policies(r#"{"UserDetailList": [{"Path": "/"}]}"#).unwrap().unwrap_err();
        assert!(error.contains("missing field"), "{error}");
    }
}
