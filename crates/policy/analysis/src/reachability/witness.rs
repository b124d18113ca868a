//! Concrete example requests that demonstrate an analysis result.

use core::fmt;
use std::{collections::BTreeMap, sync::Arc};

use super::{
    SymbolicRequest, Unknowns,
    dimension::{Dimension, DimensionValue},
    references::resource_tag,
    who_can::allow_all_policy,
};
use tidegate_base::AccountId;
use tidegate_policy::{
    Action, Context, Organization, PolicySet, Principal, PrincipalKind, Request, ResourceFacts,
    SessionContext, Value, catalog, global_keys, internals::Key,
};

/// An example request.
#[derive(Clone, Debug)]
pub struct Witness {
    pub principal: Principal,
    pub action: Action,
    pub resource: String,
    /// The account that owns the resource. `None` means the caller's account.
    pub resource_account: Option<AccountId>,
    /// The value of `aws:ResourceAccount`, if it matters and `resource_account` is `None`.
    pub owner: Option<AccountId>,
    /// True if the principal must have a permissions boundary, which may allow everything.
    pub has_boundary: bool,
    /// Resource attributes. If `None`, they are read from the context.
    pub facts: Option<ResourceFacts>,
    /// Condition keys that cannot be derived from the other fields.
    pub context: Context,
}

impl Witness {
    /// Returns the request to evaluate.
    pub fn request(&self) -> Request<'_> {
        Request {
            resource_account: self.resource_account,
            owner: self.owner,
            resource_facts: self.facts.as_ref(),
            // A witness is a point in the analyzed space, so no resource is implied.
            resource: &self.resource,
            ..Request::new(&self.principal, &self.action, &self.resource, &self.context)
        }
    }

    /// Returns `set` with the permissions boundary that the principal must have, if any.
    pub fn policies(&self, set: &PolicySet) -> PolicySet {
        let mut set = set.clone();
        if self.has_boundary && set.boundary.is_none() {
            set.boundary = allow_all_policy();
        }
        set
    }

    /// Returns the condition keys and values from the context, the session, the caller's tags and
    /// organization, and the resource.
    pub fn context_entries(&self) -> Vec<(String, Value)> {
        let mut all = Vec::new();
        for (key, value) in self.context.iter() {
            let name = canonical_key_name(key);
            all.push((name.clone(), value.clone()));
            let variants = self.context.tag_variants(key).enumerate();
            all.extend(variants.map(|(n, value)| (respelled_tag_key(&name, n + 1), value.into())));
        }
        if let Some(session) = &self.principal.session {
            all.extend(session.iter().map(|(key, value)| (canonical_key_name(key), value.clone())));
        }

        all.extend(tag_entries(global_keys::PRINCIPAL_TAG, &self.principal.tags));
        if let Some(organization) = &self.principal.organization {
            all.push((global_keys::PRINCIPAL_ORG_ID.to_owned(), organization.id().into()));
        }

        if let Some(owner) = self.owner {
            all.push((global_keys::RESOURCE_ACCOUNT.to_owned(), owner.as_str().into()));
        }
        if let Some(facts) = &self.facts {
            all.extend(tag_entries(global_keys::RESOURCE_TAG, &facts.tags));
            if let Some(organization) = &facts.organization {
                all.push((global_keys::RESOURCE_ORG_ID.to_owned(), organization.id().into()));
            }
        }
        all
    }
}

/// Returns the condition key and the value of each tag.
fn tag_entries(prefix: &str, tags: &[(Arc<str>, Arc<str>)]) -> Vec<(String, Value)> {
    tags.iter()
        .map(|(key, value)| (global_keys::tag_key(prefix, key), Value::from(&**value)))
        .collect()
}

/// Returns `key` with AWS's capitalization.
fn canonical_key_name(key: &str) -> String {
    let Some(known) = catalog::condition_key(key) else { return key.to_owned() };
    match known.name.split_once("${") {
        None => known.name.to_owned(),
        Some((before, _)) => {
            format!("{before}{}", key.get(before.len()..).unwrap_or_default())
        }
    }
}

/// Returns `name` with those letters of its tag key in uppercase that the bits of `mask` select.
fn respelled_tag_key(name: &str, mut mask: usize) -> String {
    let (prefix, tag) = name.split_once('/').unwrap_or((name, ""));
    let mut respelled = format!("{prefix}/");
    for c in tag.chars() {
        respelled.push(if mask.is_multiple_of(2) { c } else { c.to_ascii_uppercase() });
        mask >>= usize::from(c.is_ascii_alphabetic());
    }
    respelled
}

impl fmt::Display for Witness {
    /// Formats as `s3:GetObject on arn:aws:s3:::b/k by arn:aws:iam::123456789012:user/ada with
    /// aws:SourceIp = 10.0.0.1`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let principal =
            if &*self.principal.arn == "*" { "any principal" } else { &self.principal.arn };
        write!(f, "{} on {} by {principal}", self.action, self.resource)?;
        if self.has_boundary {
            f.write_str(" (which has a permissions boundary)")?;
        }
        for (n, (key, value)) in self.context_entries().iter().enumerate() {
            f.write_str(if n == 0 { " with " } else { ", " })?;
            match value {
                Value::One(value) => write!(f, "{key} = `{value}`")?,
                Value::Many(values) => write!(f, "{key} = [`{}`]", values.join("`, `"))?,
            }
        }
        Ok(())
    }
}

/// The fixed part of a request, before context values are assigned.
#[derive(Clone, Debug)]
pub(crate) struct BaseRequest {
    pub(crate) principal: Principal,
    pub(crate) action: Action,
    pub(crate) resource: String,
    pub(crate) resource_account: Option<AccountId>,
    pub(crate) policy_must_allow: bool,
}

/// The context values assigned so far.
pub(crate) type Assignment<'a> = BTreeMap<&'a Dimension, &'a DimensionValue>;

impl BaseRequest {
    /// Returns the query for this request. `open` specifies which session attributes are unknown.
    pub(crate) fn query(&self, open: Unknowns) -> SymbolicRequest<'_> {
        SymbolicRequest {
            principal: &self.principal,
            action: self.action.as_str(),
            resource: &self.resource,
            resource_account: self.resource_account,
            policy_must_allow: self.policy_must_allow,
            open,
            known_resource: None,
        }
    }

    /// Builds the request with the assigned context values. Unassigned keys are absent.
    pub(crate) fn with_assignment(&self, assignment: &Assignment<'_>) -> Witness {
        let mut principal = self.principal.clone();
        let mut context = Context::default();
        let mut session = Context::default();
        if let Some(known) = &principal.session {
            known.iter().for_each(|(key, value)| session.insert(key, value.clone()));
        }
        let mut facts = self
            .policy_must_allow
            .then(|| ResourceFacts { policy_must_allow: true, ..ResourceFacts::default() });

        for (dimension, setting) in assignment {
            match (dimension, setting.value()) {
                (Dimension::Context(name), Some(value)) => match &mut facts {
                    Some(facts) if is_resource_fact(name) => set_resource_key(facts, name, &value),
                    _ => set_context_key(&mut context, name, value),
                },
                (Dimension::Session(name), Some(value)) => session.insert(name, value),
                (Dimension::PrincipalTag(tag), Some(Value::One(value))) => {
                    let tags = principal
                        .tags
                        .iter()
                        .filter(|(key, _)| !key.eq_ignore_ascii_case(tag))
                        .cloned();
                    let extended = tags.chain([(Arc::from(&**tag), Arc::from(value))]);
                    principal.tags = extended.collect();
                }
                (Dimension::Organization, Some(value)) => {
                    if let [id, path] = value.as_slice() {
                        principal.organization = Some(Arc::new(Organization::new(id, path)));
                    }
                }
                (Dimension::SessionName, Some(Value::One(name))) => {
                    principal = with_session_name(principal, &name);
                }
                _ => {}
            }
        }

        // `*` is not a valid session name.
        if principal.kind == PrincipalKind::AssumedRole && principal.arn.ends_with("/*") {
            principal = with_session_name(principal, "any-session");
        }
        principal.session = SessionContext::from_context(&session).map(Arc::new);
        Witness {
            principal,
            action: self.action.clone(),
            resource: self.resource.clone(),
            resource_account: self.resource_account,
            owner: None,
            has_boundary: false,
            facts,
            context,
        }
    }
}

/// Sets a key. Several values of a tag key stand for tags whose keys differ only in case.
fn set_context_key(context: &mut Context, name: &str, value: Value) {
    if Context::is_tag_key(name) {
        for tag in value.as_slice() {
            context.add(name, tag.as_str());
        }
    } else {
        context.insert(name, value);
    }
}

fn is_resource_fact(name: &str) -> bool {
    matches!(Key::new(name), Key::ResourceTag(_) | Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_))
}

fn set_resource_key(facts: &mut ResourceFacts, name: &str, value: &Value) {
    let first = value.as_slice().first().map_or_default(String::as_str);
    let known = facts.organization.as_deref();
    let id = known.map_or_default(Organization::id).to_owned();
    let path = known.and_then(|known| known.paths().first()).cloned().unwrap_or_default();

    let key = Key::new(name);
    if let Some(tag) = resource_tag(&key) {
        facts.tags.push((tag.into(), first.into()));
    } else if matches!(key, Key::ResourceOrgId(_)) {
        facts.organization = Some(Arc::new(Organization::new(first, &path)));
    } else {
        facts.organization = Some(Arc::new(Organization::new(&id, first)));
    }
}

/// Returns the role session with a different session name.
fn with_session_name(mut principal: Principal, session: &str) -> Principal {
    let rename = |text: &str, before: char| {
        text.rsplit_once(before).map(|(head, _)| format!("{head}{before}{session}").into())
    };
    if let (Some(arn), Some(id)) = (rename(&principal.arn, '/'), rename(&principal.user_id, ':')) {
        principal.arn = arn;
        principal.user_id = id;
    }
    principal
}
