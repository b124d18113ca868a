//! For each lint code, a policy that triggers it and a similar one that is clean.

use super::LintCode::{self, *};
use tidegate_policy::PolicyKind::{
    self, Identity, Resource, ResourceControl, ServiceControl, Session, Trust,
};

/// A bare statement is shorthand for a 2012-10-17 policy with only that statement.
pub(super) struct Case {
    pub(super) code: LintCode,
    pub(super) kind: PolicyKind,
    pub(super) raises: &'static str,
    pub(super) near_miss: &'static str,
}

macro_rules! cases {
    ($($code:ident $kind:ident { $raises:literal $near_miss:literal })*) => {
        pub(super) const CASES: &[Case] = &[
            $(Case {
                code: LintCode::$code,
                kind: PolicyKind::$kind,
                raises: $raises,
                near_miss: $near_miss,
            },)*
        ];
    };
}

mod errors;
mod warnings;

/// Returns every case.
pub(super) fn all_cases() -> impl Iterator<Item = &'static Case> {
    errors::CASES.iter().chain(warnings::CASES)
}

/// Size limit codes, each with a policy type and the maximum number of counted characters.
pub(super) const LENGTHS: &[(LintCode, PolicyKind, usize)] = &[
    (PolicySizeExceedsIdentityPolicyQuota, Identity, 6144),
    (PolicySizeExceedsIdentityPolicyQuota, PolicyKind::Boundary, 6144),
    (PolicySizeExceedsSessionPolicyQuota, Session, 2048),
    (PolicySizeExceedsRoleTrustPolicyQuota, Trust, 2048),
    (PolicySizeExceedsScpQuota, ServiceControl, 10_240),
    (PolicySizeExceedsRcpQuota, ResourceControl, 5120),
    (DocumentTooLarge, Resource, 1 << 20),
];
