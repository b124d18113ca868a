//! Representative callers, each of which stands in for a class of principals.

use std::{collections::BTreeSet, sync::Arc};

use super::{known::Unknowns, prove::CallerClass, references::mentioned_accounts};
use crate::{
    cases::PrincipalSpec,
    snapshot::{ANY_SESSION, Member},
};
use tidegate_base::{AccountId, Arn};
use tidegate_policy::{PolicyDocument, Principal, PrincipalBlock, PrincipalKind, PrincipalPair};

/// The class of principals that a [`Caller`] represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallerKind {
    /// The root user of an account.
    Root,
    /// An IAM user.
    User,
    /// Any session of a role, except those that a policy names explicitly.
    Role,
    /// A role session with a specific name.
    RoleSession,
    /// A federated user session.
    FederatedUser,
    /// Any principal that a specific account authorizes.
    Account,
    /// A service principal.
    Service,
    /// Any user of an identity provider.
    Provider,
    /// Any principal that any account authorizes.
    AnyAccount,
    /// An unauthenticated caller.
    Anonymous,
}

impl CallerKind {
    /// Returns the name used in machine-readable output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Root => "root",
            Self::User => "user",
            Self::Role => "role",
            Self::RoleSession => "role-session",
            Self::FederatedUser => "federated-user",
            Self::Account => "account",
            Self::Service => "service",
            Self::Provider => "identity-provider",
            Self::AnyAccount => "any-account",
            Self::Anonymous => "anonymous",
        }
    }
}

/// A principal or class of principals to analyze.
#[derive(Clone, Debug)]
pub struct Caller {
    pub kind: CallerKind,
    /// An ARN, account ID, unique ID, service, provider, `*` or `anonymous`.
    pub name: Arc<str>,
    /// A concrete principal that represents the class.
    pub principal: Principal,
    /// The attributes that stay symbolic.
    pub open: Unknowns,
}

impl Caller {
    /// Creates the caller for an account member. Its session, and for a role the session name, stay
    /// symbolic. So do its unique ID and tags, if the account details omit them.
    pub(crate) fn from_member(member: &Member) -> Self {
        let kind = match member.principal.kind {
            PrincipalKind::Root => CallerKind::Root,
            PrincipalKind::AssumedRole if member.is_any_session() => CallerKind::Role,
            PrincipalKind::AssumedRole => CallerKind::RoleSession,
            _ => CallerKind::User,
        };
        let open = if member.has_unknown_id() {
            Unknowns::Entity
        } else if kind == CallerKind::Role {
            Unknowns::SessionName
        } else {
            Unknowns::Session
        };
        Self { kind, name: Arc::clone(&member.arn), principal: member.principal.clone(), open }
    }

    /// Creates a caller that represents any principal of `account`.
    pub(crate) fn any_in_account(kind: CallerKind, name: &str, account: AccountId) -> Self {
        let principal = Principal::user(account, "/", "some-user", "AIDASOMEUSER");
        let is_any_account = kind == CallerKind::AnyAccount;
        let open = if is_any_account { Unknowns::Account } else { Unknowns::Identity };
        Self { kind, name: name.into(), principal, open }
    }

    /// Returns `true` if a policy names this caller only by its unique ID. In a policy that was
    /// read from a cluster, such a principal has been deleted.
    pub fn is_unique_id(&self) -> bool {
        self.name == self.principal.entity_id || self.is_session_id()
    }

    /// Returns `true` if this caller is named by the ID of a role session, `AROA…:name`.
    fn is_session_id(&self) -> bool {
        self.principal.kind == PrincipalKind::AssumedRole && self.name == self.principal.user_id
    }

    /// Returns `true` if this caller stands for the members of `class`.
    pub(crate) fn represents(&self, class: &CallerClass) -> bool {
        let own = &self.principal;
        let other = &class.caller.principal;
        if self.is_session_id() {
            return own.user_id == other.user_id;
        }
        if self.is_unique_id() {
            return own.entity_id == other.entity_id;
        }
        match self.kind {
            CallerKind::AnyAccount => class.caller.open == Unknowns::Account,
            CallerKind::Account if own.canonical_user_id.is_some() => {
                own.canonical_user_id == other.canonical_user_id
            }
            CallerKind::Account => own.account == other.account,
            // A policy that names a user or a role also applies to its sessions.
            CallerKind::User | CallerKind::Role => own.entity_arn == other.entity_arn,
            _ => own.arn == other.arn,
        }
    }

    /// Like [`Self::represents`], but `*` stands for everyone.
    pub(crate) fn covers(&self, class: &CallerClass) -> bool {
        (self.kind == CallerKind::AnyAccount && class.caller.kind != CallerKind::Anonymous)
            || self.represents(class)
    }

    /// Returns the caller under which to report this one: its account if its name is symbolic, or
    /// `*` if its account is too.
    pub(crate) fn generalized(&self) -> Self {
        if self.is_unique_id() {
            return self.clone();
        }
        match (self.open, self.principal.account) {
            (Unknowns::Account, _) => {
                Self { kind: CallerKind::AnyAccount, name: "*".into(), ..self.clone() }
            }
            (Unknowns::Identity, Some(account)) => {
                Self { kind: CallerKind::Account, name: account.as_str().into(), ..self.clone() }
            }
            _ => self.clone(),
        }
    }

    pub(crate) fn without_account(kind: CallerKind, principal: Principal) -> Self {
        Self { kind, name: Arc::clone(&principal.arn), principal, open: Unknowns::Session }
    }

    pub(crate) fn anonymous() -> Self {
        Self {
            name: "anonymous".into(),
            ..Self::without_account(CallerKind::Anonymous, Principal::anonymous())
        }
    }

    /// Returns the callers that one `Principal` entry names. `outside_account` is an account that
    /// no policy mentions, used to represent `*`. A unique ID yields no callers, because it refers
    /// to a deleted principal.
    pub(crate) fn from_principal_entry(
        pair: &PrincipalPair,
        outside_account: AccountId,
    ) -> Vec<Self> {
        match (&*pair.0, &*pair.1) {
            ("*", _) | ("AWS", "*") => {
                vec![
                    Self::any_in_account(CallerKind::AnyAccount, "*", outside_account),
                    Self::anonymous(),
                ]
            }
            ("Service", "*") => {
                let service = Principal::service("any.amazonaws.com");
                let caller = Self::without_account(CallerKind::Service, service);
                vec![Self { open: Unknowns::Identity, ..caller }]
            }
            ("Service", name) => {
                vec![Self::without_account(CallerKind::Service, Principal::service(name))]
            }
            ("Federated", name) => {
                vec![Self::without_account(CallerKind::Provider, Principal::federated(name))]
            }
            ("CanonicalUser", id) => {
                let mut caller = Self::any_in_account(CallerKind::Account, id, outside_account);
                caller.principal.canonical_user_id = Some(id.into());
                vec![caller]
            }
            (_, text) => Self::from_arn(text).into_iter().collect(),
        }
    }

    /// Creates a caller from an account ID or the ARN of an account, user, role or session.
    pub fn from_arn(text: &str) -> Option<Self> {
        let arn = Arn::parse(text).ok();
        let root = arn.as_ref().filter(|arn| arn.resource() == "root");
        let account = text.parse().ok().or_else(|| root?.account_id());
        if let Some(account) = account {
            return Some(Self::any_in_account(CallerKind::Account, text, account));
        }

        let arn = arn?;
        let (kind, spec) = match arn.resource().split('/').next()? {
            "user" => (CallerKind::User, PrincipalSpec::new(text)),
            "assumed-role" => (CallerKind::RoleSession, PrincipalSpec::new(text)),
            "federated-user" => (CallerKind::FederatedUser, PrincipalSpec::new(text)),
            "role" => {
                let account = arn.account();
                let name = arn.resource().rsplit('/').next()?;
                let session = format!("arn:aws:sts::{account}:assumed-role/{name}/{ANY_SESSION}");
                let spec = PrincipalSpec::new(&session).with_issuer_arn(Some(text.to_owned()));
                (CallerKind::Role, spec)
            }
            _ => return None,
        };
        let principal = spec.principal().ok()?;
        Some(Self { kind, name: text.into(), principal, open: Unknowns::Attributes })
    }
}

/// Returns the distinct entries of all `Principal` and `NotPrincipal` elements.
pub(crate) fn principal_entries<'a>(
    documents: impl IntoIterator<Item = &'a PolicyDocument>,
) -> BTreeSet<&'a PrincipalPair> {
    let statements = documents.into_iter().flat_map(PolicyDocument::statements);
    statements.flat_map(|statement| statement.principals.listed()).collect()
}

/// Returns representatives of the callers that the principal elements of `document` match.
pub(crate) fn named_callers(document: &PolicyDocument, outside_account: AccountId) -> Vec<Caller> {
    let wildcard: PrincipalPair = ("*".into(), "*".into());
    let mut pairs = principal_entries([document]);
    if has_not_principal(document) {
        pairs.insert(&wildcard);
    }
    pairs.into_iter().flat_map(|pair| Caller::from_principal_entry(pair, outside_account)).collect()
}

/// Keeps only the first caller for each principal.
pub(crate) fn remove_duplicates(callers: &mut Vec<Caller>) {
    let mut seen = Vec::new();
    callers.retain(|caller| {
        let is_new = !seen.contains(&caller.principal);
        seen.push(caller.principal.clone());
        is_new
    });
}

/// Returns `true` if any statement uses `NotPrincipal`.
pub(crate) fn has_not_principal(document: &PolicyDocument) -> bool {
    let is_not_principal = |p: &PrincipalBlock| matches!(p, PrincipalBlock::NotPrincipal(_));
    document.statements().iter().any(|statement| is_not_principal(&statement.principals))
}

/// Returns an account ID that is not in `others` and that no policy mentions.
pub(crate) fn unmentioned_account<'a>(
    documents: impl IntoIterator<Item = &'a PolicyDocument>,
    others: &[AccountId],
) -> Option<AccountId> {
    let mentioned: BTreeSet<AccountId> =
        documents.into_iter().flat_map(mentioned_accounts).collect();
    let mut ids = (0..1_000_000_000_000).rev().filter_map(|id| AccountId::from_u64(id).ok());
    ids.find(|id| !others.contains(id) && !mentioned.contains(id))
}
