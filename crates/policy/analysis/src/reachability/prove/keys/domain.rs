//! The values that a condition key can have in the requests of a class of callers.

use std::collections::BTreeSet;

use tidegate_base::ArnRef;
use tidegate_policy::{
    Context, PrincipalKind, Request, Value, catalog,
    internals::{Key, Values},
};

use super::super::{
    CallerClass,
    callers::SERVICE_LINKED_PATH,
    patterns::{Valuation, key_name},
};
use crate::{
    reachability::{
        cells::{CharClass, Matcher},
        known::{PartialRequest, Unknowns},
    },
    snapshot::ANY_SESSION,
};

/// Returns `true` if `key` has the same value in every request by a member of `class`. `request` is
/// one such request.
pub(crate) fn is_known(key: &Key, class: &CallerClass, request: &Request<'_>) -> bool {
    let kind = request.principal.kind;
    let open = class.caller.open;
    match key {
        Key::PrincipalType => true,
        Key::Username if kind != PrincipalKind::User => true,
        Key::UserId if kind == PrincipalKind::User => class.has_known_id,
        Key::UserId if kind == PrincipalKind::FederatedUser => open < Unknowns::Identity,
        Key::UserId | Key::PrincipalArn if kind == PrincipalKind::Root => open < Unknowns::Account,
        Key::Session(_) if matches!(kind, PrincipalKind::Service | PrincipalKind::Anonymous) => {
            true
        }
        Key::ResourceAccount => request.resource_account.is_some(),
        _ => PartialRequest::new(request, open).is_known(key),
    }
}

/// Returns the value of `key` in `request`.
pub(crate) fn value_in(key: &Key, request: &Request<'_>) -> Option<Value> {
    key.values(request).map(|values| match values {
        Values::One(text) => Value::from(text),
        Values::Many(texts) => Value::Many(texts.to_vec()),
    })
}

/// The number of values that a key has if it is present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arity {
    Single,
    /// A list with one item.
    ListOfOne,
    /// One value for each of the tags whose keys differ only in case. In a [`Valuation`], a list
    /// stands for two or more such tags.
    Tags,
    /// A single value or any list.
    Any,
}

/// Returns the arity of a key. A context key is single-valued only if AWS documents it as such and
/// it is not in `set_keys`.
pub(crate) fn arity(name: &str, set_keys: &BTreeSet<String>) -> Arity {
    if Context::is_tag_key(name) {
        return Arity::Tags;
    }
    let is_documented_single = || catalog::condition_key(name).is_some_and(|key| !key.multivalued);
    match Key::new(name) {
        Key::PrincipalOrgPaths | Key::PrincipalServiceNames => Arity::ListOfOne,
        key if key.is_multivalued() => Arity::Any,
        Key::Context(_) if set_keys.contains(name) || !is_documented_single() => Arity::Any,
        _ => Arity::Single,
    }
}

/// A superset of the values that a key can have.
#[derive(Clone, Debug)]
pub(crate) struct Domain {
    pub(crate) name: String,
    pub(super) arity: Arity,
    pub(super) is_required: bool,
    /// Patterns that every value matches.
    pub(super) shapes: Vec<Matcher>,
    /// Patterns that no value matches.
    pub(super) forbidden: Vec<Matcher>,
}

impl Domain {
    pub(crate) fn new(
        name: &str,
        class: &CallerClass,
        fixed: &Valuation,
        set_keys: &BTreeSet<String>,
    ) -> Self {
        let key = Key::new(name);
        let others = &class.others;
        let accounts = || others.accounts.iter().map(|account| Matcher::literal(account.as_str()));
        let (shapes, forbidden) = match &key {
            Key::PrincipalAccount => (vec![Matcher::default().account()], accounts().collect()),
            Key::ResourceAccount => (vec![Matcher::default().account()], Vec::new()),
            Key::Username => (vec![Matcher::default().name()], Vec::new()),
            Key::PrincipalArn => principal_arn(class, fixed),
            Key::UserId => user_id(class, fixed),
            Key::PrincipalServiceName | Key::PrincipalServiceNames => {
                let named = others.services.iter().map(|name| Matcher::literal(name));
                (vec![Matcher::default().name()], named.collect())
            }
            _ => (Vec::new(), Vec::new()),
        };
        // A session can override a tag of its role, but cannot remove it.
        let is_role_tag =
            matches!(&key, Key::PrincipalTag(tag) if class.caller.principal.tag(tag).is_some());
        let is_required = !shapes.is_empty() || is_role_tag;
        Self { name: name.to_owned(), arity: arity(name, set_keys), is_required, shapes, forbidden }
    }

    pub(crate) fn contains(&self, text: &str) -> bool {
        self.shapes.iter().all(|shape| shape.matches(text))
            && !self.forbidden.iter().any(|pattern| pattern.matches(text))
    }

    /// Returns `true` if the key can be absent.
    pub(crate) fn is_optional(&self) -> bool {
        !self.is_required
    }
}

/// Returns the value of a single-valued key, if it is fixed.
pub(crate) fn fixed_text<'a>(fixed: &'a Valuation, key: &Key) -> Option<&'a str> {
    fixed.get(&key_name(key))?.as_ref()?.as_slice().first().map(String::as_str)
}

/// Appends the caller's account to `matcher`.
fn with_account(matcher: Matcher, class: &CallerClass, fixed: &Valuation) -> Matcher {
    if class.caller.open < Unknowns::Account
        && let Some(own) = class.caller.principal.account
    {
        return matcher.text(own.as_str());
    }
    match fixed_text(fixed, &Key::PrincipalAccount) {
        Some(account) => matcher.text(account),
        None => matcher.account(),
    }
}

/// Returns the shapes and the forbidden patterns of `aws:PrincipalArn`.
fn principal_arn(class: &CallerClass, fixed: &Valuation) -> (Vec<Matcher>, Vec<Matcher>) {
    let principal = &class.caller.principal;
    let partition = ArnRef::parse(&principal.arn).map_or_default(|arn| arn.partition);
    let service = if principal.kind == PrincipalKind::FederatedUser { "sts" } else { "iam" };
    let start = Matcher::literal(&format!("arn:{partition}:{service}::"));
    let account = with_account(start.clone(), class, fixed);
    let any_name = |matcher: Matcher| matcher.many(CharClass::Any).one(CharClass::NotSlash);
    let linked = any_name(account.clone().text(":role").text(SERVICE_LINKED_PATH));

    let mut forbidden: Vec<Matcher> = Vec::new();
    let mut shapes = vec![match principal.kind {
        PrincipalKind::User => any_name(account.text(":user/")),
        PrincipalKind::AssumedRole if principal.service_linked => linked,
        PrincipalKind::AssumedRole => {
            forbidden.push(linked);
            any_name(account.text(":role/"))
        }
        PrincipalKind::FederatedUser => any_name(account.text(":federated-user/")),
        _ => account.text(":root"),
    }];

    let name = match principal.kind {
        PrincipalKind::User => fixed_text(fixed, &Key::Username),
        // Unlike a session's unique ID, its ARN contains the name of its role.
        PrincipalKind::AssumedRole if class.others.arns.contains(&*principal.arn) => {
            principal.entity_arn.rsplit('/').next()
        }
        _ => None,
    };
    shapes.extend(name.map(|name| Matcher::default().many(CharClass::Any).text("/").text(name)));

    // The named accounts and principals have classes of their own.
    if class.caller.open == Unknowns::Account {
        let accounts = class.others.accounts.iter();
        forbidden.extend(accounts.map(|a| start.clone().text(a.as_str()).many(CharClass::Any)));
    } else {
        let arns = class.others.arns.iter();
        let arns = arns.filter(|arn| shapes.iter().all(|shape| shape.matches(arn)));
        forbidden.extend(arns.map(|arn| Matcher::literal(arn)));
    }
    (shapes, forbidden)
}

/// Returns the session name that all members of a class of role sessions have.
fn session_name(class: &CallerClass) -> Option<&str> {
    class.caller.principal.arn.rsplit('/').next().filter(|name| {
        // A fixed caller with an open session name has an arbitrary one.
        *name != ANY_SESSION && class.caller.open != Unknowns::SessionName
    })
}

/// Returns the shapes and the forbidden patterns of `aws:userid`.
fn user_id(class: &CallerClass, fixed: &Valuation) -> (Vec<Matcher>, Vec<Matcher>) {
    let principal = &class.caller.principal;
    let ids = class.others.ids.iter();
    let account = with_account(Matcher::default(), class, fixed);
    let any_id = |prefix| Matcher::literal(prefix).many(CharClass::NotColon);
    let (shape, forbidden) = match principal.kind {
        PrincipalKind::User => (any_id("AIDA"), ids.map(|id| Matcher::literal(id)).collect()),
        PrincipalKind::AssumedRole => {
            let (id, forbidden) = if class.has_known_id {
                (Matcher::literal(&principal.entity_id), Vec::new())
            } else {
                (any_id("AROA"), ids.map(|id| Matcher::literal(id).text(":").name()).collect())
            };
            match session_name(class) {
                Some(session) => (id.text(":").text(session), forbidden),
                None => (id.text(":").name(), forbidden),
            }
        }
        PrincipalKind::FederatedUser => (account.text(":").name(), Vec::new()),
        _ => (account, Vec::new()),
    };
    (vec![shape], forbidden)
}
