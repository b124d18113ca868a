//! A request that a step needs, and the condition keys that IAM and STS give it.

use std::{borrow::Cow, sync::Arc};

use tidegate_policy::{
    Context, TagKeyCase,
    global_keys::{self, REQUEST_TAG, RESOURCE_TAG, TAG_KEYS},
};

use crate::escalation::{
    NEW_NAME, Tags,
    world::{Entity, Kind, StepAction},
};

/// Values by condition key. `None` makes a key absent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Values(pub(crate) Vec<(String, Option<String>)>);

impl Values {
    pub(crate) fn entry(&self, key: &str) -> Option<&(String, Option<String>)> {
        self.0.iter().find(|(own, _)| own.eq_ignore_ascii_case(key))
    }

    pub(crate) fn get(&self, key: &str) -> Option<&String> {
        self.entry(key)?.1.as_ref()
    }

    /// Returns the tags that the request sets.
    pub(crate) fn tags(&self) -> Tags {
        let tag = |(key, value): &(String, Option<String>)| {
            Some((global_keys::tag_name(key, REQUEST_TAG)?.to_owned(), value.clone()?))
        };
        self.0.iter().filter_map(tag).collect()
    }
}

/// The resource of a request.
#[derive(Clone, Copy)]
pub(crate) enum Target<'a> {
    /// An entity, whose condition keys are all known.
    Entity(&'a Entity),
    /// A resource that the input does not describe.
    Resource(&'a str),
    /// `*`. The caller's own policies must also allow these actions and resources.
    Everything(&'a [(Cow<'static, StepAction>, String)]),
}

/// The account of a [`Target::Resource`], unless its ARN names a different one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    Caller,
    /// The caller's account, after it has left its organization.
    Departed,
    /// Any account but the caller's.
    Other,
}

/// The optional arguments of a call that need a permission of their own.
#[derive(Clone, Copy)]
pub(crate) struct Passed {
    pub(crate) tags: bool,
    pub(crate) source_identity: bool,
}

impl Passed {
    pub(crate) const ALL: Self = Self { tags: true, source_identity: true };
}

/// A request without its caller.
#[derive(Clone)]
pub(crate) struct Attempt<'a> {
    pub(crate) action: Cow<'static, StepAction>,
    pub(crate) target: Target<'a>,
    pub(crate) owner: Owner,
    /// The values that are given.
    pub(crate) values: Values,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(action: &str, target: Target<'a>) -> Self {
        Self {
            action: StepAction::new(action),
            target,
            owner: Owner::Caller,
            values: Values::default(),
        }
    }

    pub(crate) fn on(action: &str, entity: &'a Entity) -> Self {
        Self::new(action, Target::Entity(entity))
    }

    /// Creates a request whose context has the entity's permissions boundary.
    pub(crate) fn with_boundary(action: &str, entity: &'a Entity) -> Self {
        Self::on(action, entity).with("iam:PermissionsBoundary", entity.boundary_arn())
    }

    /// Gives `key` a value, unless it has one.
    pub(crate) fn with(mut self, key: &str, value: Option<&str>) -> Self {
        if self.values.entry(key).is_none() {
            self.values.0.push((key.to_owned(), value.map(str::to_owned)));
        }
        self
    }

    pub(crate) fn with_all(&self, values: &Values) -> Self {
        let mut attempt = self.clone();
        for (key, value) in &values.0 {
            attempt = attempt.with(key, value.as_deref());
        }
        attempt
    }

    pub(crate) fn entity(&self) -> Option<&'a Entity> {
        if let Target::Entity(entity) = self.target { Some(entity) } else { None }
    }

    pub(super) fn probes(&self) -> &'a [(Cow<'static, StepAction>, String)] {
        if let Target::Everything(probes) = self.target { probes } else { &[] }
    }

    pub(super) fn resource(&self) -> &'a str {
        match self.target {
            Target::Entity(entity) => &entity.arn,
            Target::Resource(arn) => arn,
            Target::Everything(_) => "*",
        }
    }

    pub(crate) fn is_assume(&self) -> bool {
        self.action.action.lower().starts_with("sts:assumerole")
    }

    /// Returns the action that passing tags needs, or `None` if the call takes no tags.
    pub(super) fn tagging_action(&self) -> Option<&'static str> {
        self.entity()?;
        match self.action.action.lower() {
            "iam:createuser" | "iam:taguser" => Some("iam:TagUser"),
            "iam:createrole" | "iam:tagrole" => Some("iam:TagRole"),
            "iam:createpolicy" | "iam:tagpolicy" => Some("iam:TagPolicy"),
            _ => self.is_assume().then_some("sts:TagSession"),
        }
    }

    /// Returns the further actions that the call needs if it sets tags or a source identity.
    pub(crate) fn implied(&self, passed: Passed) -> Vec<Cow<'static, StepAction>> {
        let mut actions = Vec::new();
        if passed.tags {
            actions.extend(self.tagging_action().map(StepAction::new));
        }
        if passed.source_identity && self.is_assume() {
            actions.push(StepAction::new("sts:SetSourceIdentity"));
        }
        actions
    }

    /// Returns the request's context. Any value of `sts:TransitiveTagKeys` stands for all tags,
    /// and that of `aws:TagKeys` has one key per line.
    pub(crate) fn context(&self, common: &Arc<Context>, values: &Values) -> Context {
        let mut context = Context::default().with_fallback(Arc::clone(common));
        // A fallback cannot hide a key, so removing one needs a copy.
        if values.0.iter().any(|(key, value)| value.is_none() && common.get(key).is_some()) {
            context = Context::clone(common);
            context.retain(|key| values.entry(key).is_none());
        }

        if let Some(entity) = self.entity() {
            let is_principal = matches!(entity.kind, Kind::User | Kind::Role);
            let case = if is_principal { TagKeyCase::Ignored } else { TagKeyCase::Distinct };
            context.mark_iam_tag_keys(case);
            for (key, value) in &entity.tags {
                context.add(&global_keys::tag_key(RESOURCE_TAG, key), value.as_str());
                if is_principal {
                    context.insert(&["iam:ResourceTag/", key].concat(), value.as_str());
                }
            }
        }
        if self.is_assume() {
            context.insert("sts:RoleSessionName", NEW_NAME);
        }

        let tag_keys: Vec<String> = values.tags().into_keys().collect();
        for (key, value) in &values.0 {
            let Some(value) = value else { continue };
            if key.eq_ignore_ascii_case("sts:TransitiveTagKeys") {
                context.insert(key, tag_keys.clone());
            } else if global_keys::is(key, TAG_KEYS) {
                context.insert(key, value.lines().map(str::to_owned).collect::<Vec<_>>());
            } else {
                context.insert(key, value.as_str());
            }
        }
        if !tag_keys.is_empty() {
            context.insert(TAG_KEYS, tag_keys);
        }
        context
    }
}
