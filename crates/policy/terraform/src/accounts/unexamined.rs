//! Reports the changes that can affect access, and that the snapshots do not express.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidegate_base::AccountId;
use tidegate_policy_analysis::review::{Change, Placeholders, UnexaminedChange};

use super::{
    attributes::{canonical, first, gap, list, short_type, strings, text},
    facts::{Kind, Object, Transition},
    resource_policies,
};
use crate::resource::Resource;

// Each list has names separated by spaces. A name can start or end with `*`.

/// Types for which any change can widen access, including a deletion.
const CONTROLS: &str = "iam_* organizations_* ssoadmin_* controltower_control awscc_iam_* \
    awscc_organizations_* awscc_sso_*";

/// Exceptions to `CONTROLS`.
const HARMLESS: &str = "iam_account_alias iam_account_password_policy iam_server_certificate \
    iam_security_token_service_preferences iam_service_linked_role iam_virtual_mfa_device \
    organizations_tag organizations_aws_service_access ssoadmin_application";

const CREDENTIALS: &str = "iam_access_key iam_user_login_profile iam_user_ssh_key \
    iam_service_specific_credential iam_signing_certificate";

/// Types that grant access without a policy.
const GRANTS: &str = "ssoadmin_account_assignment ssoadmin_application_assignment \
    identitystore_group_membership iam_saml_provider iam_openid_connect_provider kms_grant \
    organizations_delegated_administrator lambda_layer_version_permission ami_launch_permission \
    ram_principal_association ram_resource_association ram_resource_share_associations_exclusive \
    snapshot_create_volume_permission signer_signing_profile_permission s3control_access_grant \
    network_interface_permission redshift_data_share_authorization rolesanywhere_* \
    servicecatalog_portfolio_share awscc_lambda_permission awscc_lambda_layer_version_permission \
    awscc_ram_resource_share awscc_identitystore_group_membership ssm_activation \
    iot_role_alias lakeformation_permissions *_admin_account";

/// Types that can create any other resource.
const TEMPLATES: &str = "cloudformation_stack* awscc_cloudformation_stack* \
    serverlessapplicationrepository_cloudformation_stack servicecatalog_provisioned_product \
    cloudcontrolapi_resource";

/// Attributes that hold an IAM policy, except in `OTHER_POLICIES`.
const POLICY_ATTRIBUTES: &str = "policy *policy_document access_policy access_policies \
    *resource_policy repository_policy repository_policy_text session_policy key_policy \
    inline_policy file_system_policy policy_template";

const OTHER_POLICIES: &str = "*_lifecycle_policy *_data_protection_policy iot_policy_attachment \
    cloudwatch_log_account_policy cloudwatch_log_index_policy networkmanager_* verifiedaccess_* \
    opensearchserverless_security_policy ses_receipt_filter";

/// Blocks with an IAM policy, which can be unknown as a whole.
const POLICY_BLOCKS: &str = "s3control_multi_region_access_point_policy.details \
    fsx_s3_access_point_attachment.s3_access_point";

const PRIVATE_ACLS: &str = "private bucket-owner-* log-delivery-write aws-exec-read";

/// Attributes that have no effect on what a resource grants.
const INCIDENTAL: &str = "id arn tags tags_all description timeouts";

fn is_in(names: &str, name: &str) -> bool {
    names.split(' ').any(|pattern| match pattern.split_once('*') {
        Some((start, end)) => name.starts_with(start) && name.ends_with(end),
        None => pattern == name,
    })
}

pub(super) fn report(plan: &Transition<'_>, change: &mut Change) {
    let all = plan.edits.iter().map(|edit| edit.resource);
    let destroyed: Vec<_> = all.clone().filter(|resource| resource.after.is_none()).collect();
    let created: Vec<_> = all.filter(|resource| resource.before.is_none()).collect();
    for resource in plan.edits.iter().filter(|edit| !edit.is_modeled).map(|edit| edit.resource) {
        // A recreated credential has a new secret, and a recreated stack reads its template again.
        let is_issued = [CREDENTIALS, TEMPLATES].iter().any(|all| is_in(all, short_type(resource)));
        let is_unchanged = match (&resource.before, &resource.after) {
            (None, _) if is_issued => false,
            _ if resource.is_replaced && is_issued => false,
            (None, _) => destroyed.iter().any(|old| is_same(old, resource)),
            (_, None) => created.iter().any(|new| is_same(resource, new)),
            _ => is_same(resource, resource),
        };
        if is_unchanged {
            continue;
        }
        if let Some(reason) = reason_for_type(resource, plan) {
            let sides = [&resource.before, &resource.after].map(|side| settings(side.as_ref()));
            change.unexamined.push(gap(resource, reason, Some(json!(sides).to_string())));
        } else if resource.after.is_some() || is_detached(resource, &destroyed) {
            change.unexamined.extend(changed_attributes(resource));
        }
    }
}

/// Returns the attributes that matter in a comparable form. An unset one is empty.
fn settings(values: Option<&Value>) -> BTreeMap<&str, String> {
    let all = values.and_then(Value::as_object).into_iter().flatten();
    let form = |value: &Value| {
        // The order of a list matters to the functions of a template.
        let unordered = value.as_str().filter(|text| !canonical(text).contains("Fn::"));
        let text = unordered.map_or_else(|| value.to_string(), canonical);
        if is_in("null [] {}", &text) { String::new() } else { text }
    };
    all.filter(|(name, _)| !is_in(INCIDENTAL, name)).map(|(name, v)| (&**name, form(v))).collect()
}

/// Returns `true` if `new` is after the change what `old` was before it.
fn is_same(old: &Resource, new: &Resource) -> bool {
    (&old.kind, old.account) == (&new.kind, new.account) && {
        let before = settings(old.before.as_ref());
        settings(new.after.as_ref()).iter().all(|(name, v)| before.get(name).map_or("", |s| s) == v)
    }
}

/// Returns `true` if a destroyed resource is the policy of something that remains.
fn is_detached(resource: &Resource, destroyed: &[&Resource]) -> bool {
    let references = settings(resource.before.as_ref());
    let service = short_type(resource).split('_').next().unwrap_or_default();
    let owners = destroyed.iter().filter(|r| r.kind != resource.kind && r.kind.contains(service));
    let owners = owners.filter_map(|owner| owner.before.as_ref());
    let mut ids =
        owners.flat_map(|v| ["id", "arn", "name"].map(|name| first(v, &[name]))).flatten();
    is_in("*_policy *_lock", &resource.kind) && !ids.any(|id| references.values().any(|v| v == id))
}

fn reason_for_type(resource: &Resource, plan: &Transition<'_>) -> Option<&'static str> {
    let name = short_type(resource);
    let after = resource.after.as_ref();
    if is_in(CREDENTIALS, name) {
        let user = first(after?, &["user", "user_name", "username"]).unwrap_or_default();
        let user = Object::new(Some(resource.account), Kind::User, user);
        let is_new = plan.created.contains(&user) && !plan.exported.has(&user);
        let is_harmless = is_new || text(after?, "status") == "Inactive";
        (!is_harmless).then_some("it issues credentials for an existing user; check who gets them")
    } else if is_in(TEMPLATES, name) {
        let had_iam = resource.before.iter().any(|old| !list(old, "capabilities").is_empty());
        (after.is_some() || had_iam)
            .then_some("the resources and policies in its template are not examined")
    } else if is_in(GRANTS, name) {
        let after = after?;
        let is_harmless = match name {
            // A new provider admits no one until a trust policy names it.
            "iam_saml_provider" | "iam_openid_connect_provider" => {
                let id = first(after, &["url", "name"]).unwrap_or_default();
                let id = id.trim_start_matches("https://");
                let known = Placeholders::find(id).next().and_then(|word| id.split(word.0).next());
                let arn = format!("-provider/{}", known.unwrap_or(id));
                resource.before.is_none() && !plan.before.iter().any(|f| f.value.contains(&arn))
            }
            "kms_grant" | "lakeformation_permissions" | "lambda_layer_version_permission" => {
                let grantee = first(after, &["grantee_principal", "principal"]).unwrap_or_default();
                ["IAM_ALLOWED_PRINCIPALS", resource.account.as_str()].contains(&grantee)
                    || AccountId::in_arn(grantee) == Some(resource.account)
            }
            _ => false,
        };
        (!is_harmless).then_some("it grants access without a policy, which is not examined")
    } else {
        (is_in(CONTROLS, name) && !is_in(HARMLESS, name))
            .then_some("its type can affect access, and is not examined")
    }
}

fn changed_attributes(resource: &Resource) -> Vec<UnexaminedChange> {
    let Resource { before, after, .. } = resource;
    let values = after.as_ref().or(before.as_ref());
    let names = values.and_then(Value::as_object).into_iter().flat_map(|values| values.keys());
    let names = names.filter(|name| Some(name.as_str()) != resource_policies::attribute(resource));
    // The other attributes of such a resource say what it applies to.
    let is_separate = is_in("*_policy *_acl", &resource.kind);
    let target = if is_separate { settings(values) } else { BTreeMap::new() };
    let is_moved = is_separate && resource.is_replaced;
    let gaps = names.filter_map(|name| {
        let [old, new] = [before, after].map(|side| {
            let mut found = BTreeSet::new();
            if let Some(value) = side.as_ref().and_then(|values| values.get(name)) {
                find_policies(short_type(resource), name, value, &mut found);
            }
            found
        });
        let [had, has] = [before, after]
            .map(|side| side.as_ref().map_or_default(|v| grantees(short_type(resource), v, name)));
        let reason = if old != new || (is_moved && !new.is_empty()) {
            format!("the policy in `{name}` is not examined")
        } else if has.iter().any(|grantee| is_moved || !had.contains(grantee)) {
            format!(
                "`{name}` can grant access to other accounts or the public, and is not examined"
            )
        } else {
            return None;
        };
        Some(gap(resource, &reason, Some(json!([old, new, has, target]).to_string())))
    });
    gaps.collect()
}

/// Collects the policies and templates in an attribute, and the unknown values that stand for one.
fn find_policies(kind: &str, name: &str, value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Array(items) => items.iter().for_each(|v| find_policies(kind, name, v, found)),
        Value::Object(members) => {
            members.iter().for_each(|(n, v)| find_policies(kind, n, v, found));
        }
        Value::String(text) => {
            let text = canonical(text);
            let is_expected = (is_in(POLICY_ATTRIBUTES, name) && !is_in(OTHER_POLICIES, kind))
                || is_in(POLICY_BLOCKS, &format!("{kind}.{name}"));
            let has = |word| text.contains(word);
            // Firewall rules and data protection policies have statements without an effect.
            let is_policy = has("Statement") && has("Effect") && has(":");
            let is_template =
                has("AWSTemplateFormatVersion") || has("AWS::IAM::") && has("Properties");
            let is_likely =
                has("Statement") || has("Principal") || Placeholders::is_arbitrary(&text);
            if is_policy || is_template || (is_expected && is_likely) {
                found.insert(text);
            }
        }
        _ => {}
    }
}

/// Returns the entries for outsiders in an attribute that is an access control list.
fn grantees(kind: &str, values: &Value, name: &str) -> Vec<String> {
    let is_s3 = is_in("s3_* awscc_s3_*", kind);
    let grants = |acl: &Value| {
        let owner = list(acl, "owner").first().and_then(|owner| owner.get("id"));
        let foreign = list(acl, "grant").iter().filter(|grant| {
            let grantee = list(grant, "grantee").first().unwrap_or(grant);
            let is_other = first(grantee, &["uri", "email_address"]).is_some();
            let is_owner = !is_other && owner.is_some() && grantee.get("id") == owner;
            !is_owner && !text(grantee, "uri").ends_with("/s3/LogDelivery")
        });
        foreign.map(Value::to_string).collect::<Vec<_>>()
    };
    let entries = |key: &str| -> Vec<String> {
        list(values, name).iter().flat_map(|map| strings(map, key)).map(str::to_owned).collect()
    };
    let words = strings(values, name).into_iter().map(str::to_owned);
    match name {
        "acl" if is_s3 => words.filter(|acl| !is_in(PRIVATE_ACLS, acl)).collect(),
        "access_control" if is_s3 => words.filter(|acl| acl != "Private").collect(),
        "grant" if is_s3 => grants(values),
        "access_control_policy" if is_s3 => list(values, name).iter().flat_map(grants).collect(),
        "permissions" if kind == "ssm_document" => entries("account_ids"),
        "roles" if kind.contains("cognito_identity_pool_role") => entries("unauthenticated"),
        "auth_type" if kind == "awscc_lambda_url" => words.filter(|w| w != "AWS_IAM").collect(),
        "project_visibility" => words.filter(|word| word != "PRIVATE").collect(),
        "shared_accounts" => words.collect(),
        _ => Vec::new(),
    }
}
