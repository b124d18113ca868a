//! Partial evaluation with what is known before a request is made: the caller, and facts about
//! the resource.

use tidegate_base::AccountId;
use tidegate_policy::{
    Context, PrincipalKind, Request, ResourceFacts,
    internals::{Condition, Key, Template, TemplatePart, Truth},
};

use crate::glob::{Glob, Step};

/// A request whose caller is known but whose action, resource and context are not.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartialRequest<'a> {
    /// Valid only for keys for which [`PartialRequest::is_known`] is true.
    pub(crate) request: &'a Request<'a>,
    pub(crate) open: Unknowns,
    /// The facts that `request` has about the resource.
    pub(crate) resource: Option<&'a KnownResource>,
}

/// The condition keys that have the same value in every request for a resource.
#[derive(Clone, Debug, Default)]
pub struct KnownResource {
    /// The organization, if it is known, and the tags.
    pub(crate) facts: ResourceFacts,
    /// The keys that a service derives from the resource, such as `s3:ResourceAccount`.
    pub(crate) context: Context,
    /// The value of `aws:ResourceAccount`, for requests without the cross-account rules.
    pub(crate) owner: Option<AccountId>,
    /// Whether the resource is a user or role whose tags are all known.
    pub(crate) has_all_tags: bool,
}

impl KnownResource {
    /// Returns `true` if the key's value, or its absence, is known.
    pub(crate) fn determines(&self, key: &Key) -> bool {
        match key {
            Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_) => self.facts.organization.is_some(),
            Key::ResourceTag(_) => self.has_all_tags,
            Key::Context(name) if name.starts_with("iam:resourcetag/") => self.has_all_tags,
            Key::Context(name) => self.context.get(name).is_some(),
            _ => false,
        }
    }
}

/// The caller attributes that stay symbolic. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unknowns {
    /// The caller is fully known.
    Nothing,
    /// Session keys such as `aws:MultiFactorAuthPresent`, which depend on the credentials used.
    #[default]
    Session,
    /// The role session name, and therefore `aws:userid`.
    SessionName,
    /// The principal's tags and unique ID.
    Entity,
    /// The account's organization.
    Attributes,
    /// Which principal in the account it is.
    Identity,
    /// Which account it is in.
    Account,
}

impl Unknowns {
    /// Returns `true` if principal tags are symbolic. Session tags can override those of a role.
    pub(crate) fn includes_tags(self, kind: PrincipalKind) -> bool {
        if kind == PrincipalKind::AssumedRole {
            self >= Self::Session
        } else {
            self >= Self::Entity
        }
    }
}

/// The strings that a pattern with variables matches.
pub(crate) enum PatternMatch {
    /// Exactly those that the glob matches.
    Exact(Glob),
    /// A subset of those that the glob matches, because a symbolic variable can have any value.
    UpperBound(Glob),
    /// None, because a variable has no value.
    Nothing,
}

impl<'a> PartialRequest<'a> {
    /// Creates a request without facts about the resource, other than its owner.
    pub(crate) fn new(request: &'a Request<'a>, open: Unknowns) -> Self {
        Self { request, open, resource: None }
    }

    /// Returns `true` if the key's value does not depend on anything symbolic.
    pub(crate) fn is_known(self, key: &Key) -> bool {
        let kind = self.request.principal.kind;
        match key {
            Key::Session(_) => self.open < Unknowns::Session,
            Key::PrincipalServiceName | Key::PrincipalServiceNames => {
                kind != PrincipalKind::Service || self.open < Unknowns::Identity
            }
            Key::ResourceOrgId(_)
            | Key::ResourceOrgPaths(_)
            | Key::ResourceTag(..)
            | Key::CalledViaFirst(_)
            | Key::CalledViaLast(_)
            | Key::Context(_) => self.resource.is_some_and(|known| known.determines(key)),
            _ => kind.is_accountless() || self.is_known_for_account_principal(key),
        }
    }

    /// Like [`Self::is_known`], for the keys that describe a principal in an account.
    fn is_known_for_account_principal(self, key: &Key) -> bool {
        let kind = self.request.principal.kind;
        match key {
            Key::UserId if kind == PrincipalKind::AssumedRole => self.open < Unknowns::SessionName,
            Key::UserId if kind == PrincipalKind::User => self.open < Unknowns::Entity,
            Key::PrincipalTag(_) => !self.open.includes_tags(kind),
            Key::PrincipalOrgId | Key::PrincipalOrgPaths => self.open < Unknowns::Attributes,
            Key::PrincipalArn | Key::PrincipalType | Key::UserId | Key::Username => {
                self.open < Unknowns::Identity
            }
            Key::PrincipalAccount => self.open < Unknowns::Account,
            _ => true,
        }
    }

    fn all_known(self, template: &Template) -> bool {
        let known = |part: &TemplatePart| match part {
            TemplatePart::Variable { key: Some(key), .. } => self.is_known(key),
            _ => true,
        };
        match template {
            Template::Plain(_) => true,
            Template::Parts(parts) => parts.iter().all(known),
        }
    }

    /// Evaluates a condition, or returns `None` if it depends on something symbolic.
    pub(crate) fn evaluate(self, condition: &Condition) -> Option<Truth> {
        let known = self.is_known(&condition.key)
            && condition.templates().iter().all(|template| self.all_known(template));
        known.then(|| condition.evaluate(self.request))
    }

    /// Returns whether all variables in `template` have values, or `None` if that is unknown.
    pub(crate) fn resolves(self, template: &Template) -> Option<bool> {
        self.all_known(template).then(|| template.resolves(self.request))
    }

    /// Returns a glob that covers all that `template` can match, or `None` if it matches nothing.
    pub(crate) fn upper_bound(self, template: &Template) -> Option<Glob> {
        match self.resolve_pattern(template) {
            PatternMatch::Exact(glob) | PatternMatch::UpperBound(glob) => Some(glob),
            PatternMatch::Nothing => None,
        }
    }

    /// Substitutes the known variables in a pattern.
    pub(crate) fn resolve_pattern(self, template: &Template) -> PatternMatch {
        let parts = match template {
            Template::Plain(text) => return PatternMatch::Exact(Glob::new(text)),
            Template::Parts(parts) => &***parts,
        };
        let mut steps = Vec::new();
        let mut exact = true;
        for part in parts {
            match part {
                TemplatePart::Pattern(text) => steps.extend_from_slice(Glob::new(text).steps()),
                TemplatePart::Escape(text) => steps.extend(text.chars().map(Step::Char)),
                TemplatePart::Variable { key: Some(key), default: _ } if !self.is_known(key) => {
                    exact = false;
                    steps.push(Step::Star);
                }
                TemplatePart::Variable { key, default } => {
                    let value = key.as_ref().and_then(|key| key.single(self.request));
                    let Some(value) = value.or(default.as_deref()) else {
                        return PatternMatch::Nothing;
                    };
                    steps.extend(value.chars().map(Step::Char));
                }
            }
        }
        let glob = Glob::from_steps(steps);
        if exact { PatternMatch::Exact(glob) } else { PatternMatch::UpperBound(glob) }
    }
}
