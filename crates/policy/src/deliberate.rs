//! Bugs made on purpose: the proof that the differential test would find them.
//!
//! Only this crate's unit tests and the test-only `mutation-testing` feature can enable a bug. In
//! every other build [`bug`] is a constant `false`.

macro_rules! bugs {
    ($($bug:ident,)*) => {
        /// A bug. Each is one that an evaluator of this language has had, or that a reader of AWS's pages would make.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Bug {
            $($bug,)*
        }

        #[cfg(any(test, feature = "mutation-testing"))]
        const ALL: &[Bug] = &[$(Bug::$bug,)*];
    };
}

bugs! {
    AnyLevelOfAnOrganizationSuffices,
    RootEscapesServiceControl,
    ServiceLinkedRolesAreBound,
    ServicesEscapeResourceControl,
    RoleArnWaivesTheBoundary,
    StarWaivesOnlyIdentity,
    SessionArnIsTheRoles,
    FederatedSessionNeedsNoPolicy,
    NamingWaivesAcrossAccounts,
    TrustPolicyMayBeSilent,
    NotPrincipalSparesWhoeverIsListed,
    NotPrincipalForgetsTheBoundary,
    ContextSpeaksForThePrincipal,
    MfaIsFalseForLongTermKeys,
    PrincipalArnIsTheSessions,
    MissingKeyFailsNegated,
    ForAllValuesFailsOnNothing,
    EmptyValueCountsInSets,
    UnreadableIsNoMatch,
    ArnWildcardsCrossColons,
    ValuesAreWildcards,
    OldVersionKnowsVariables,
    SeveralValuesInVariables,
    DefaultIsIgnored,
    DenyIsForgottenBehindAnAllow,
    ListedValuesAreNegatedOneByOne,
    OneOfSeveralValuesMatches,
    ActionsKeepTheirCase,
    TagKeysKeepTheirCase,
    ContextSpeaksForTheResource,
    NothingStandsBehindAStar,
}

/// Whether this bug is switched on.
#[cfg(not(any(test, feature = "mutation-testing")))]
#[inline]
pub(crate) const fn bug(_: Bug) -> bool {
    false
}

#[cfg(any(test, feature = "mutation-testing"))]
thread_local! {
    static SWITCHED_ON: core::cell::Cell<Option<Bug>> = const { core::cell::Cell::new(None) };
}

/// Whether this bug is switched on.
#[cfg(any(test, feature = "mutation-testing"))]
pub(crate) fn bug(wanted: Bug) -> bool {
    SWITCHED_ON.get() == Some(wanted)
}

/// Runs `detects` once per bug, with that bug enabled on the current thread. Returns the names of
/// the bugs for which it returned `false`.
#[cfg(feature = "mutation-testing")]
pub fn undetected_bugs(detects: impl Fn() -> bool) -> Vec<String> {
    let is_undetected = |bug: &&Bug| {
        SWITCHED_ON.set(Some(**bug));
        let detected = detects();
        SWITCHED_ON.set(None);
        !detected
    };
    ALL.iter().filter(is_undetected).map(|bug| format!("{bug:?}")).collect()
}

#[cfg(test)]
mod tests;
