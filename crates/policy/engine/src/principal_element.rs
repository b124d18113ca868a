//! Matching of the `Principal` element in resource-based and trust policies.

use crate::{
    AccountId, Arn, Principal, PrincipalKind,
    document::{PrincipalPair, StatementEffect},
    injected_bugs::{Bug, bug},
};

/// How a statement matches the caller, from least to most direct. This determines which other
/// policy types a resource-based policy waives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PrincipalMatch {
    /// By account, which delegates to the account's own policies.
    Account,
    /// By IAM user or role.
    Identity,
    /// By session.
    Session,
    /// By `*` or `NotPrincipal`.
    Anyone,
}

/// `Principal` or `NotPrincipal`.
#[derive(Clone, Debug)]
pub(crate) struct PrincipalElement {
    negated: bool,
    patterns: Box<[PrincipalPattern]>,
}

#[derive(Clone, Debug)]
enum PrincipalPattern {
    Anyone,
    Account(AccountId),
    Arn(Box<str>),
    /// The unique ID that replaces an ARN in a stored policy: `AIDA...`, `AROA...`, or
    /// `AROA...:name` for a session.
    UniqueId(Box<str>),
    AnyService,
    Service(Box<str>),
    AnyProvider,
    /// The ARN or the domain of an identity provider.
    Provider(Box<str>),
    /// An account's canonical user ID.
    CanonicalUser(Box<str>),
}

impl PrincipalElement {
    pub(crate) fn new(negated: bool, principals: &[PrincipalPair]) -> Self {
        Self {
            negated,
            patterns: principals
                .iter()
                .map(|(kind, value)| PrincipalPattern::new(kind, value))
                .collect(),
        }
    }

    /// Returns how the element matches the caller, if it does. `NotPrincipal` with `Deny` never
    /// exempts a caller that has a permissions boundary (AWS, "`NotPrincipal`", key points).
    pub(crate) fn match_principal(
        &self,
        principal: &Principal,
        effect: StatementEffect,
        has_boundary: bool,
    ) -> Option<PrincipalMatch> {
        let matched = self.patterns.iter().filter_map(|p| p.match_principal(principal));
        if !self.negated {
            return matched.max();
        }
        let is_exempt = match effect {
            StatementEffect::Allow => matched.max().is_some(),
            StatementEffect::Deny if bug(Bug::NotPrincipalExemptsAnyListed) => {
                matched.max().is_some()
            }
            StatementEffect::Deny if has_boundary && !bug(Bug::NotPrincipalIgnoresBoundary) => {
                false
            }
            StatementEffect::Deny => self.lists_every_name(principal),
        };
        if is_exempt { None } else { Some(PrincipalMatch::Anyone) }
    }

    /// Returns `true` if every identifier of the caller is listed, as `NotPrincipal` with `Deny`
    /// requires. A user needs its own ARN and its account, and a role session also needs its role
    /// (AWS, "`NotPrincipal` with `Deny`").
    fn lists_every_name(&self, principal: &Principal) -> bool {
        let listed = |matched: PrincipalMatch| {
            self.patterns.iter().any(|p| p.matches_as(principal, matched))
        };
        listed(PrincipalMatch::Anyone)
            || (principal.account.is_none() || listed(PrincipalMatch::Account))
                && (principal.kind == PrincipalKind::Root || listed(PrincipalMatch::Identity))
                && (!principal.kind.is_session() || listed(PrincipalMatch::Session))
    }
}

impl PrincipalPattern {
    /// Compiles one entry, which the parser has already validated.
    fn new(kind: &str, value: &str) -> Self {
        match (kind, value) {
            ("*", _) | ("AWS", "*") => Self::Anyone,
            ("Service", "*") => Self::AnyService,
            ("Service", name) => Self::Service(name.into()),
            ("Federated", "*") => Self::AnyProvider,
            ("Federated", name) => Self::Provider(name.into()),
            ("CanonicalUser", id) => Self::CanonicalUser(id.into()),
            (_, text) => {
                let root = || Arn::parse(text).ok()?.root_account();
                match text.parse().ok().or_else(root) {
                    Some(account) => Self::Account(account),
                    None if text.starts_with("arn:") => Self::Arn(text.into()),
                    None => Self::UniqueId(text.into()),
                }
            }
        }
    }

    fn match_principal(&self, principal: &Principal) -> Option<PrincipalMatch> {
        let names = [
            PrincipalMatch::Anyone,
            PrincipalMatch::Session,
            PrincipalMatch::Identity,
            PrincipalMatch::Account,
        ];
        names.into_iter().find(|matched| self.matches_as(principal, *matched))
    }

    /// Returns `true` if this pattern matches the caller in exactly the given way.
    fn matches_as(&self, principal: &Principal, matched: PrincipalMatch) -> bool {
        let kind = principal.kind;
        match (self, matched) {
            (Self::Anyone, PrincipalMatch::Anyone) => true,
            (Self::Account(account), PrincipalMatch::Account) => {
                principal.account == Some(*account)
            }
            (Self::Arn(arn), PrincipalMatch::Account) => is_root_in_other_partition(arn, principal),
            (Self::CanonicalUser(id), PrincipalMatch::Account) => {
                principal.canonical_user_id.as_ref().is_some_and(|known| **known == **id)
            }
            (Self::Arn(arn), PrincipalMatch::Identity) if bug(Bug::SessionArnMatchesAsRole) => {
                **arn == *principal.entity_arn || **arn == *principal.arn
            }
            (Self::Arn(arn), PrincipalMatch::Session) => {
                let matched = kind.is_session() && **arn == *principal.arn;
                matched && !bug(Bug::SessionArnMatchesAsRole)
            }
            (Self::Arn(arn), PrincipalMatch::Identity) => {
                principal.account.is_some() && **arn == *principal.entity_arn
            }
            (Self::UniqueId(id), PrincipalMatch::Identity) => **id == *principal.entity_id,
            (Self::UniqueId(id), PrincipalMatch::Session) => {
                kind == PrincipalKind::AssumedRole && **id == *principal.user_id
            }
            (Self::AnyService, PrincipalMatch::Identity) => kind == PrincipalKind::Service,
            (Self::Service(name), PrincipalMatch::Identity) => {
                kind == PrincipalKind::Service
                    && (**name == *principal.arn
                        || principal.service_names.iter().any(|known| **name == **known))
            }
            (Self::AnyProvider, PrincipalMatch::Identity) => kind == PrincipalKind::Federated,
            (Self::Provider(name), PrincipalMatch::Identity) => {
                kind == PrincipalKind::Federated && **name == *principal.arn
            }
            _ => false,
        }
    }
}

/// Returns `true` if `arn` is the caller's account root in a partition other than `aws`, which
/// [`Arn::root_account`] does not handle.
fn is_root_in_other_partition(arn: &str, principal: &Principal) -> bool {
    let Some(account) = principal.account else { return false };
    if principal.arn.starts_with("arn:aws:") {
        return false;
    }
    Arn::parse(arn).is_ok_and(|arn| {
        let same = principal.parsed_arn().is_some_and(|own| own.partition() == arn.partition());
        same && arn.service() == "iam"
            && arn.region().is_empty()
            && arn.resource() == "root"
            && arn.account_id() == Some(account)
    })
}

#[cfg(test)]
mod tests;
