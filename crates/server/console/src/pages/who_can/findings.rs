//! Counts the principals that have access, and keeps one page of them.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy::Principal;
use tidegate_policy_analysis::reachability::{
    Caller, CallerKind, Outcome, PrincipalAccess, Unknowns, Verdict,
};

use super::question::Check;
use crate::{conditions::needs_only_tls, humanize::short_name};

/// Principals per page.
const ROWS_MAX: usize = 50;

/// The name of the caller that stands for the users of identity providers that anyone can use.
const INTERNET: &str = "Anyone on the internet";

/// One way in which a principal may pass a check. It contains no text from SCPs and RCPs, except
/// for a condition that requires TLS.
#[derive(Clone)]
pub(super) struct Access {
    pub(super) check: Check,
    /// The access of the principal itself, or of the last role in `chain`.
    pub(super) result: PrincipalAccess,
    /// True if an SCP or RCP adds other conditions, which `result` omits.
    pub(super) is_limited: bool,
    pub(super) chain: Option<Chain>,
}

/// The roles that a principal assumes to get access.
#[derive(Clone)]
pub(super) struct Chain {
    pub(super) caller: Caller,
    /// The roles' ARNs, in order.
    pub(super) roles: Vec<String>,
    /// The requirements for assuming them, as noun phrases.
    pub(super) conditions: Vec<String>,
}

/// How sure an [`Access`] is, from most to least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    Certain,
    Conditional,
    Unknown,
}

impl Access {
    /// Returns the principal that this access is listed under.
    pub(super) fn caller(&self) -> &Caller {
        self.chain.as_ref().map_or(&self.result.caller, |chain| &chain.caller)
    }

    /// Returns the name that the chain's last session must have, if a policy requires one.
    pub(super) fn session_name(&self) -> Option<&str> {
        let Caller { kind, name, .. } = &self.result.caller;
        (self.chain.is_some() && *kind == CallerKind::RoleSession).then(|| short_name(name))
    }

    pub(super) fn certainty(&self) -> Certainty {
        // Any client can use TLS, so requiring it keeps no one out.
        let is_open = match &self.result.verdict {
            Verdict::When(formula) => needs_only_tls(formula),
            verdict => *verdict == Verdict::Always,
        };
        let is_unconditional = is_open
            && !self.is_limited
            && self.session_name().is_none()
            && self.chain.as_ref().is_none_or(|chain| chain.conditions.is_empty());
        match self.result.outcome {
            Outcome::Unknown => Certainty::Unknown,
            _ if is_unconditional => Certainty::Certain,
            _ => Certainty::Conditional,
        }
    }
}

/// Describes a principal that belongs to no particular account.
pub(super) fn outsider(kind: CallerKind, name: &str, principal: Principal) -> Caller {
    Caller { kind, name: name.into(), principal, open: Unknowns::Account }
}

/// Describes everyone who can sign up with a shared identity provider.
pub(super) fn anyone_at(provider: &str) -> Caller {
    outsider(CallerKind::Provider, INTERNET, Principal::federated(provider))
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Findings {
    /// One page of principals by sort key, with the checks that they may pass.
    pub(super) page: BTreeMap<String, Vec<Access>>,
    pub(super) has_more: bool,
    /// The sort keys of the principals that have access, on all pages.
    pub(super) confirmed: BTreeSet<String>,
    /// The number of those that are outside the account.
    pub(super) outside: usize,
    /// True if anonymous clients or all accounts have unconditional access.
    pub(super) is_public: bool,
    /// The number of results that are neither proved nor refuted.
    pub(super) unknown: usize,
    /// True if the time limit left some of the account's principals unanalyzed.
    pub(super) is_timed_out: bool,
    /// True if a limit cut the search for role chains off.
    pub(super) are_chains_unknown: bool,
}

impl Findings {
    /// Counts `access`, and keeps it if it belongs to the page that follows the sort key `after`.
    pub(super) fn add(&mut self, after: &str, is_own: bool, access: Access) {
        let Caller { kind, name, .. } = access.caller();
        let rank = match kind {
            CallerKind::Anonymous => 0,
            CallerKind::Provider if &**name == INTERNET => 0,
            CallerKind::AnyAccount => 1,
            _ if !is_own => 2,
            CallerKind::Root => 3,
            CallerKind::User | CallerKind::FederatedUser => 4,
            _ => 5,
        };
        let key = format!("{rank} {} {name}", short_name(name).to_ascii_lowercase());
        if access.certainty() == Certainty::Unknown {
            self.unknown += 1;
        } else {
            self.is_public |= rank <= 1 && access.certainty() == Certainty::Certain;
            self.outside += usize::from(self.confirmed.insert(key.clone()) && !is_own);
        }
        if key.as_str() > after {
            self.page.entry(key).or_default().push(access);
        }
        if self.page.len() > ROWS_MAX {
            self.page.pop_last();
            self.has_more = true;
        }
    }
}
