//! `GetAccountSummary`: an account's usage and quotas.

use tidegate_aws_protocol::{Fields, Value};
use tidegate_model::{self as model, Quota};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::account::settings,
};

/// Entries of the summary that the operator can raise.
const ADJUSTABLE: [(&str, Quota); 10] = [
    ("UsersQuota", Quota::USERS),
    ("GroupsQuota", Quota::GROUPS),
    ("RolesQuota", Quota::ROLES),
    ("PoliciesQuota", Quota::POLICIES),
    ("InstanceProfilesQuota", Quota::INSTANCE_PROFILES),
    ("ServerCertificatesQuota", Quota::SERVER_CERTIFICATES),
    ("AttachedPoliciesPerUserQuota", Quota::POLICIES_PER_USER),
    ("AttachedPoliciesPerGroupQuota", Quota::POLICIES_PER_GROUP),
    ("AttachedPoliciesPerRoleQuota", Quota::POLICIES_PER_ROLE),
    ("AssumeRolePolicySizeQuota", Quota::TRUST_POLICY),
];

/// Entries of the summary that are the same for every account.
const FIXED: [(&str, usize); 9] = [
    ("UserPolicySizeQuota", model::USER_INLINE_MAX),
    ("GroupPolicySizeQuota", model::GROUP_INLINE_MAX),
    ("GroupsPerUserQuota", model::GROUPS_PER_USER_MAX),
    ("SigningCertificatesPerUserQuota", model::SIGNING_CERTIFICATES_MAX),
    ("AccessKeysPerUserQuota", model::ACCESS_KEYS_MAX),
    ("PolicySizeQuota", model::MANAGED_POLICY_MAX),
    ("PolicyVersionsInUseQuota", 10_000),
    ("VersionsPerPolicyQuota", model::VERSIONS_MAX),
    ("RolePolicySizeQuota", model::ROLE_INLINE_MAX),
];

pub(crate) async fn get(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let count = |kind| account.resource_count(kind);
    let providers =
        count(model::ResourceKind::OidcProvider) + count(model::ResourceKind::SamlProvider);
    let usage = [
        ("AccountPasswordPresent", usize::from(account.password("").is_some())),
        ("Users", account.users().len()),
        ("Groups", account.groups().len()),
        ("Roles", account.roles().len()),
        ("Policies", account.policies().len()),
        ("PolicyVersionsInUse", account.policies().map(|p| p.versions.len()).sum()),
        ("AccountAccessKeysPresent", usize::from(account.access_keys("").next().is_some())),
        ("ServerCertificates", count(model::ResourceKind::ServerCertificate)),
        (
            "AccountSigningCertificatesPresent",
            usize::from(
                account.owned_by(model::ResourceKind::SigningCertificate, "").next().is_some(),
            ),
        ),
        ("GlobalEndpointTokenVersion", settings::token_version(&account)),
        ("MFADevices", count(model::ResourceKind::MfaDevice)),
        ("MFADevicesInUse", account.mfa_devices().filter(|(_, d)| d.user.is_some()).count()),
        ("AccountMFAEnabled", usize::from(account.factor_count("") > 0)),
        ("InstanceProfiles", count(model::ResourceKind::InstanceProfile)),
        ("Providers", providers),
    ];
    let number = |n: usize| Value::Integer(i64::try_from(n).unwrap_or(i64::MAX));
    let adjustable = ADJUSTABLE.map(|(name, quota)| (name, account.quota(quota)));
    let all = usage.into_iter().chain(adjustable).chain(FIXED);
    let map = all.map(|(name, n)| (name.to_owned(), number(n))).collect();
    Ok(Fields::new().with("SummaryMap", Value::Map(map)))
}
