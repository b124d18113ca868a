//! Translates the resources of IAM and IAM Identity Center into claims.

use std::collections::BTreeMap;

use serde_json::Value;
use tidegate_policy::iam_arn;

use super::{
    attributes::{first, is_written, list, short_type, sides, strings, text},
    facts::{Claims, Kind, Object, Slot},
};
use crate::resource::Resource;

/// The prefix of a role that stands for a permission set. No real name contains a tilde.
pub(super) const PERMISSION_SET: &str = "permission-set~";

/// Adds the claims of one side of a resource. Returns `false` if its type is not modeled here.
pub(super) fn read(
    resource: &Resource,
    values: &Value,
    all: &[Resource],
    claims: &mut Claims,
) -> bool {
    let mut reader = Reader { resource, values, claims };
    match short_type(resource).split_once('_') {
        Some(("iam", name)) => reader.iam(name).is_some(),
        Some(("ssoadmin", name)) if !resource.is_data => {
            reader.identity_center(name, all).is_some()
        }
        _ => false,
    }
}

struct Reader<'a> {
    resource: &'a Resource,
    values: &'a Value,
    claims: &'a mut Claims,
}

impl Reader<'_> {
    fn arn(&self, kind: Kind, path: &str, name: &str) -> String {
        let Resource { partition, account, .. } = self.resource;
        let word = Kind::ENTITIES.iter().find(|e| e.0 == kind).map_or("", |e| e.1);
        let path = path.strip_prefix('/').unwrap_or(path);
        let slash = if path.is_empty() || path.ends_with('/') { "" } else { "/" };
        format!("arn:{partition}:iam::{account}:{word}/{path}{slash}{name}")
    }

    fn refer(&mut self, kind: Kind, name: &str) -> Object {
        let name = iam_arn::name(name);
        let object = Object::new(Some(self.resource.account), kind, name);
        self.claims.named.push((object.clone(), self.arn(kind, "/", name)));
        object
    }

    fn iam(&mut self, type_name: &str) -> Option<()> {
        let values = self.values;
        let name = first(values, &["name"]).unwrap_or(&self.resource.address);
        let (word, rest) = type_name.split_once('_').unwrap_or((type_name, ""));
        let kind = Kind::of_entity(word);
        let holder = first(values, &[word, &format!("{word}_name")]);
        let plural = |word| [strings(values, word), strings(values, &format!("{word}s"))].concat();
        match (word, rest) {
            (_, "") => self.entity(kind?, first(values, &["name", "user_name", "group_name"])?),
            _ if self.resource.is_data => {}
            (_, "policy") => {
                let holder = self.refer(kind?, holder?);
                self.claims.own(&holder, Slot::Inline, name, text(values, "policy"));
            }
            // `aws_iam_policy_attachment` reads all holders, and detaches only those that it read.
            ("policy", "attachment") | (_, "policy_attachment") => {
                for (kind, word) in Kind::ENTITIES {
                    for holder in plural(word) {
                        let holder = self.refer(kind, holder);
                        self.claims.own(&holder, Slot::Attached, text(values, "policy_arn"), "");
                    }
                }
            }
            (_, "policies_exclusive") => {
                let holder = self.refer(kind?, holder?);
                self.claims.limit(&holder, Slot::Inline, strings(values, "policy_names"));
            }
            (_, "policy_attachments_exclusive") => {
                let holder = self.refer(kind?, holder?);
                self.attach_all(&holder, "policy_arns", true);
            }
            ("group", "membership") | ("user", "group_membership") => {
                for group in plural("group") {
                    let group = self.refer(Kind::Group, group);
                    for user in plural("user") {
                        let user = self.refer(Kind::User, user);
                        self.claims.own(&user, Slot::Group, &group.name, "");
                    }
                }
            }
            ("instance", "profile") => {
                for role in plural("role") {
                    let role = self.refer(Kind::Role, role);
                    self.claims.own(&role, Slot::Profile, name, "");
                }
            }
            _ => return None,
        }
        Some(())
    }

    fn entity(&mut self, kind: Kind, name: &str) {
        let Self { resource, values, .. } = *self;
        // The `arn` of a user or group is out of date when its name or path changes.
        let built = self.arn(kind, text(values, "path"), name);
        let arn = first(values, &["arn"]).filter(|_| kind == Kind::Policy).unwrap_or(&built);
        let name = if kind == Kind::Policy { arn } else { name };
        let object = Object::new(Some(resource.account), kind, name);
        self.claims.own(&object, Slot::Exists, "", arn);
        if let Some(document) = first(values, &["assume_role_policy", "policy"]) {
            self.claims.own(&object, Slot::Document, "", document);
        }
        if !matches!(kind, Kind::User | Kind::Role) {
            return;
        }
        let single = |names| first(values, names).map(|value| ("", value));
        self.claims.fill(
            &object,
            Slot::UniqueId,
            single(&["unique_id", "user_id"]).as_slice(),
            false,
        );
        self.claims.fill(
            &object,
            Slot::Boundary,
            single(&["permissions_boundary"]).as_slice(),
            true,
        );
        let maps =
            ["tags_all", "tags"].into_iter().filter_map(|name| values.get(name)?.as_object());
        let tags = maps.flatten().filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)));
        let hidden = first(values, &["tags", "tags_all"]).map(|word| (word, word));
        let tags: BTreeMap<_, _> = tags.chain(hidden).collect();
        self.claims.fill(&object, Slot::Tag, &Vec::from_iter(tags), true);

        self.attach_all(
            &object,
            "managed_policy_arns",
            is_written(resource, "managed_policy_arns"),
        );
        let inline = list(values, "inline_policy").iter().filter_map(|block| {
            Some((first(block, &["name"]).unwrap_or("inline_policy"), first(block, &["policy"])?))
        });
        let inline: Vec<_> = inline.collect();
        self.claims.fill(&object, Slot::Inline, &inline, is_written(resource, "inline_policy"));
    }

    fn attach_all(&mut self, holder: &Object, attribute: &str, is_owned: bool) {
        let arns: Vec<_> = strings(self.values, attribute).iter().map(|arn| (*arn, "")).collect();
        self.claims.fill(holder, Slot::Attached, &arns, is_owned);
    }

    fn identity_center(&mut self, type_name: &str, all: &[Resource]) -> Option<()> {
        let values = self.values;
        let arn = first(values, &["permission_set_arn", "arn"])?;
        let mut sets =
            all.iter().filter(|r| r.kind == "aws_ssoadmin_permission_set").flat_map(sides);
        let name = sets.find(|set| text(set, "arn") == arn).and_then(|set| first(set, &["name"]));
        let name = format!("{PERMISSION_SET}{}", name.unwrap_or(iam_arn::name(arn)));
        let policies = |block: &Value| -> Vec<String> {
            let references = list(block, "customer_managed_policy_reference").iter();
            let own = references.map(|r| self.arn(Kind::Policy, text(r, "path"), text(r, "name")));
            own.chain(first(block, &["managed_policy_arn"]).map(str::to_owned)).collect()
        };
        let (slot, found) = match type_name {
            "permission_set" => (Slot::Exists, vec![self.arn(Kind::Role, "/", &name)]),
            "permission_set_inline_policy" => {
                (Slot::Inline, vec![text(values, "inline_policy").into()])
            }
            "managed_policy_attachment" | "customer_managed_policy_attachment" => {
                (Slot::Attached, policies(values))
            }
            "permissions_boundary_attachment" => {
                (Slot::Boundary, policies(list(values, "permissions_boundary").first()?))
            }
            _ => return None,
        };
        let role = self.refer(Kind::Role, &name);
        for value in &found {
            match slot {
                Slot::Attached => self.claims.own(&role, slot, value, ""),
                Slot::Inline => self.claims.own(&role, slot, "AwsSSOInlinePolicy", value),
                _ => self.claims.own(&role, slot, "", value),
            }
        }
        Some(())
    }
}
