//! Facts that only a live account has.

use std::collections::{BTreeMap, BTreeSet};

use super::details::Tag;

/// Facts about a live account that are not in its authorization details.
#[derive(Clone, Debug, Default, Hash)]
pub struct Facts {
    /// Credentials by user ARN. A user that is not listed has none.
    pub users: BTreeMap<String, UserFacts>,
    /// The ARNs of the OIDC and SAML providers.
    pub providers: BTreeSet<String>,
    /// The tags of managed policies and providers, by ARN.
    pub tags: BTreeMap<String, Vec<Tag>>,
    /// The ARNs of disabled or quarantined users and roles. Becoming one of them is conditional.
    pub disabled: BTreeSet<String>,
    /// Whether the account is that of the cluster's operator.
    pub is_operator: bool,
    /// Whether the account is its organization's delegated administrator for IAM.
    pub is_iam_delegate: bool,
}

/// A user's credentials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct UserFacts {
    /// The number of access keys, including inactive ones.
    pub access_keys: usize,
    pub has_password: bool,
    pub has_mfa: bool,
    /// Whether signing in requires MFA. A user without a device then enrolls one.
    pub requires_mfa: bool,
    /// Whether it is a service user that needs an exception to get a password.
    pub is_barred_from_sign_in: bool,
}
