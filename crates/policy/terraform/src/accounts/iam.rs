//! Translates the resources of IAM into declarations.

use std::collections::BTreeMap;

pub(super) use self::identity_center::PERMISSION_SET_PREFIX;
use super::{
    attributes::{first_string, is_written, string, strings, text},
    state::{
        Entry, ObjectId,
        ObjectKind::{self, Group, Policy, Role, User},
        Property,
    },
    transition::{Declarations, IdentityReference},
};
use crate::{
    resource::Resource,
    value::{Text, Value},
};

mod identity_center;

/// Adds what one version of a resource declares. Returns `false` if it is not modeled here.
pub(super) fn declare(
    resource: &Resource,
    attributes: &Value,
    all: &[Resource],
    declarations: &mut Declarations,
) -> bool {
    let mut translator = Translator { resource, attributes, declarations };
    if let Some(kind) = resource.kind.strip_prefix("aws_iam_").and_then(ObjectKind::from_arn_type) {
        return translator.entity(kind);
    }
    if resource.is_data {
        return false;
    }
    match resource.kind.as_str() {
        "aws_iam_user_policy" => translator.inline_policy(User),
        "aws_iam_group_policy" => translator.inline_policy(Group),
        "aws_iam_role_policy" => translator.inline_policy(Role),
        "aws_iam_user_policies_exclusive" => translator.exclusive_inline_policies(User),
        "aws_iam_group_policies_exclusive" => translator.exclusive_inline_policies(Group),
        "aws_iam_role_policies_exclusive" => translator.exclusive_inline_policies(Role),
        "aws_iam_user_policy_attachments_exclusive" => translator.exclusive_attachments(User),
        "aws_iam_group_policy_attachments_exclusive" => translator.exclusive_attachments(Group),
        "aws_iam_role_policy_attachments_exclusive" => translator.exclusive_attachments(Role),
        // `aws_iam_policy_attachment` reads all attachments, and detaches only those that it read.
        "aws_iam_policy_attachment"
        | "aws_iam_user_policy_attachment"
        | "aws_iam_group_policy_attachment"
        | "aws_iam_role_policy_attachment" => {
            translator.attachments();
            true
        }
        "aws_iam_group_membership" | "aws_iam_user_group_membership" => {
            translator.memberships();
            true
        }
        "aws_iam_instance_profile" => {
            translator.instance_profile();
            true
        }
        _ => identity_center::declare(&mut translator, all),
    }
}

/// Returns the ARN of an entity in the account of `resource`. The path can be empty.
pub(super) fn entity_arn(resource: &Resource, kind: ObjectKind, path: &Text, name: &Text) -> Text {
    let Resource { partition, account, .. } = resource;
    let prefix = format!("arn:{partition}:iam::{account}:{}/", kind.arn_type());
    let path = text::strip_prefix(path, "/").unwrap_or_else(|| path.clone());

    let mut arn = text::prefixed(&prefix, &path);
    if !text::ends_with(&arn, "/") {
        arn.push_str("/");
    }
    arn.push(name);
    arn
}

/// One version of a resource, and the declarations that it is translated into.
///
/// The methods that return a `bool` return `false` if a required attribute is missing.
struct Translator<'a> {
    resource: &'a Resource,
    attributes: &'a Value,
    declarations: &'a mut Declarations,
}

impl Translator<'_> {
    /// Records a reference to a user, group or role, given by its name or ARN.
    fn refer(&mut self, kind: ObjectKind, name_or_arn: &Text) -> ObjectId {
        let name = text::base_name(name_or_arn);
        let object = ObjectId::new(Some(self.resource.account), kind, &name);
        let assumed_arn = entity_arn(self.resource, kind, &Text::default(), &name);
        let reference = IdentityReference { object: object.clone(), assumed_arn };
        self.declarations.references.push(reference);
        object
    }

    /// Returns the one identity in an attribute such as `role` or `role_name`.
    fn identity(&mut self, kind: ObjectKind) -> Option<ObjectId> {
        let attribute = kind.arn_type();
        let name = first_string(self.attributes, &[attribute, &format!("{attribute}_name")])?;
        Some(self.refer(kind, &name))
    }

    /// Returns the names in an attribute such as `role` or `roles`.
    fn identity_names(&self, kind: ObjectKind) -> Vec<Text> {
        let attribute = kind.arn_type();
        let mut names = strings(self.attributes, attribute);
        names.extend(strings(self.attributes, &format!("{attribute}s")));
        names
    }

    /// Returns the resource's `name`, or its address if it has none.
    fn name(&self) -> Text {
        first_string(self.attributes, &["name"])
            .unwrap_or_else(|| self.resource.address.as_str().into())
    }

    fn inline_policy(&mut self, kind: ObjectKind) -> bool {
        let Some(identity) = self.identity(kind) else { return false };
        let document = string(self.attributes, "policy");
        let entry = Entry::named(&identity, Property::InlinePolicies, self.name(), document);
        self.declarations.manage(entry);
        true
    }

    fn exclusive_inline_policies(&mut self, kind: ObjectKind) -> bool {
        let Some(identity) = self.identity(kind) else { return false };
        let names = strings(self.attributes, "policy_names");
        self.declarations.restrict(&identity, Property::InlinePolicies, &names);
        true
    }

    fn exclusive_attachments(&mut self, kind: ObjectKind) -> bool {
        let Some(identity) = self.identity(kind) else { return false };
        let attachments = self.attached_policies(&identity, "policy_arns");
        self.declarations.manage_all(&identity, Property::AttachedPolicies, attachments);
        true
    }

    fn attachments(&mut self) {
        let arn = string(self.attributes, "policy_arn");
        for kind in [User, Group, Role] {
            for name in self.identity_names(kind) {
                let identity = self.refer(kind, &name);
                let entry = Entry::link(&identity, Property::AttachedPolicies, arn.clone());
                self.declarations.manage(entry);
            }
        }
    }

    fn memberships(&mut self) {
        for group_name in self.identity_names(Group) {
            let group = self.refer(Group, &group_name);
            for user_name in self.identity_names(User) {
                let user = self.refer(User, &user_name);
                self.declarations.manage(Entry::link(&user, Property::Groups, group.name.clone()));
            }
        }
    }

    fn instance_profile(&mut self) {
        for role_name in self.identity_names(Role) {
            let role = self.refer(Role, &role_name);
            let entry = Entry::link(&role, Property::InstanceProfiles, self.name());
            self.declarations.manage(entry);
        }
    }

    /// Declares a user, group, role or managed policy.
    fn entity(&mut self, kind: ObjectKind) -> bool {
        let attributes = self.attributes;
        let Some(name) = first_string(attributes, &["name", "user_name", "group_name"]) else {
            return false;
        };
        // The `arn` of a user or group is out of date when its name or path changes.
        let mut arn = entity_arn(self.resource, kind, &string(attributes, "path"), &name);
        if kind == Policy {
            arn = first_string(attributes, &["arn"]).unwrap_or(arn);
        }
        let identifier = if kind == Policy { &arn } else { &name };
        let object = ObjectId::new(Some(self.resource.account), kind, identifier);

        self.declarations.manage(Entry::single(&object, Property::Exists, arn));
        if let Some(document) = first_string(attributes, &["assume_role_policy", "policy"]) {
            self.declarations.manage(Entry::single(&object, Property::Document, document));
        }
        if matches!(kind, User | Role) {
            self.principal_properties(&object);
        }
        true
    }

    /// Declares the properties that only users and roles have.
    fn principal_properties(&mut self, principal: &ObjectId) {
        if let Some(id) = first_string(self.attributes, &["unique_id", "user_id"]) {
            self.declarations.observed.push(Entry::single(principal, Property::UniqueId, id));
        }

        let boundary = first_string(self.attributes, &["permissions_boundary"])
            .map(|arn| Entry::single(principal, Property::Boundary, arn));
        self.declarations.manage_all(principal, Property::Boundary, boundary);

        let tags = tags(self.attributes)
            .into_iter()
            .map(|(key, value)| Entry::named(principal, Property::Tags, key, value));
        self.declarations.manage_all(principal, Property::Tags, tags);

        // These two attributes mirror what other resources attach, unless the plan writes them.
        let attached = self.attached_policies(principal, "managed_policy_arns");
        if is_written(self.resource, "managed_policy_arns") {
            self.declarations.manage_all(principal, Property::AttachedPolicies, attached);
        } else {
            self.declarations.observed.extend(attached);
        }
        let inline = self.inline_policy_blocks(principal);
        if is_written(self.resource, "inline_policy") {
            self.declarations.manage_all(principal, Property::InlinePolicies, inline);
        } else {
            self.declarations.observed.extend(inline);
        }
    }

    fn attached_policies(&self, identity: &ObjectId, attribute: &str) -> Vec<Entry> {
        let arns = strings(self.attributes, attribute).into_iter();
        arns.map(|arn| Entry::link(identity, Property::AttachedPolicies, arn)).collect()
    }

    fn inline_policy_blocks(&self, role: &ObjectId) -> Vec<Entry> {
        let mut entries = Vec::new();
        for block in self.attributes.get("inline_policy").items() {
            // An empty block only removes the other inline policies.
            let Some(document) = first_string(block, &["policy"]) else { continue };
            let name = first_string(block, &["name"]).unwrap_or_else(|| "inline_policy".into());
            entries.push(Entry::named(role, Property::InlinePolicies, name, document));
        }
        entries
    }
}

/// Returns the tags of a user or role, including the provider's default tags.
fn tags(attributes: &Value) -> BTreeMap<Text, Text> {
    let mut tags = BTreeMap::new();
    for name in ["tags_all", "tags"] {
        for (key, value) in attributes.get(name).as_object().into_iter().flatten() {
            if let Some(value) = value.text() {
                tags.insert(key.as_str().into(), value);
            }
        }
    }
    // A map that is unknown as a whole counts as one tag whose key and value are unknown.
    if let Some(unknown) = first_string(attributes, &["tags", "tags_all"]) {
        tags.insert(unknown.clone(), unknown);
    }
    tags
}
