//! Injected bugs, used to verify that the differential test can detect mistakes.
//!
//! Only this crate's unit tests and the test-only `mutation-testing` feature can enable a bug. In
//! every other build [`bug`] is a constant `false`.

macro_rules! bugs {
    ($($bug:ident,)*) => {
        /// A plausible evaluator bug: one seen in other implementations, or an easy misreading of
        /// AWS's documentation.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Bug {
            $($bug,)*
        }

        #[cfg(any(test, feature = "mutation-testing"))]
        const ALL: &[Bug] = &[$(Bug::$bug,)*];
    };
}

bugs! {
    AnyOrganizationLevelSuffices,
    RootEscapesServiceControl,
    ServiceLinkedRolesAreBound,
    ServicesEscapeResourceControl,
    RoleArnWaivesBoundary,
    StarWaivesOnlyIdentity,
    SessionArnMatchesAsRole,
    FederatedSessionNeedsNoPolicy,
    NamingWaivesAcrossAccounts,
    TrustPolicyNeedNotAllow,
    NotPrincipalExemptsAnyListed,
    NotPrincipalIgnoresBoundary,
    ContextOverridesPrincipal,
    MfaIsFalseForLongTermKeys,
    PrincipalArnIsSessionArn,
    MissingKeyFailsNegated,
    ForAllValuesFailsOnEmpty,
    EmptyValueCountsInSets,
    InvalidValueIsFalse,
    ArnWildcardsCrossColons,
    ValuesAreWildcards,
    OldVersionExpandsVariables,
    SeveralValuesInVariables,
    DefaultIsIgnored,
    DenyIgnoredAfterAllow,
    ListedValuesAreNegatedOneByOne,
    OneOfSeveralValuesMatches,
    ActionsAreCaseSensitive,
    TagKeysAreCaseSensitive,
    ContextOverridesResource,
    IndexIgnoresTextAfterWildcard,
}

/// Returns `true` if the bug is enabled.
#[cfg(not(any(test, feature = "mutation-testing")))]
#[inline]
pub(crate) const fn bug(_: Bug) -> bool {
    false
}

#[cfg(any(test, feature = "mutation-testing"))]
thread_local! {
    static ENABLED: core::cell::Cell<Option<Bug>> = const { core::cell::Cell::new(None) };
}

/// Returns `true` if the bug is enabled.
#[cfg(any(test, feature = "mutation-testing"))]
pub(crate) fn bug(candidate: Bug) -> bool {
    ENABLED.get() == Some(candidate)
}

/// Runs `detects` once per bug, with that bug enabled on the current thread. Returns the names of
/// the bugs for which it returned `false`.
#[cfg(feature = "mutation-testing")]
pub fn undetected_bugs(detects: impl Fn() -> bool) -> Vec<String> {
    let is_undetected = |bug: &&Bug| {
        ENABLED.set(Some(**bug));
        let detected = detects();
        ENABLED.set(None);
        !detected
    };
    ALL.iter().filter(is_undetected).map(|bug| format!("{bug:?}")).collect()
}

#[cfg(test)]
mod tests;
