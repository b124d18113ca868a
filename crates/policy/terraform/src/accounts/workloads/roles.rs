//! Finds the roles of a resource, following its instance profiles and launch templates.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy::iam_arn;

use super::table::{TABLE, WorkloadType};
use crate::{
    accounts::{
        attributes::{AttributePath, Phase, first_string, string, text},
        iam::entity_arn,
        state::{ObjectId, ObjectKind, Property, State},
    },
    resource::Resource,
    value::{Text, Value},
};

pub(super) const INSTANCE_PROFILE: &str = "aws_iam_instance_profile";
const LAUNCH_TEMPLATES: [&str; 2] = ["aws_launch_template", "aws_launch_configuration"];

/// The attributes by which a block refers to a launch template.
const TEMPLATE_IDENTIFIERS: [&str; 4] =
    ["id", "name", "launch_template_id", "launch_template_name"];

/// The roles of one resource, before or after the plan.
#[derive(Default)]
pub(super) struct Roles<'a> {
    pub(super) arns: BTreeSet<Text>,
    /// The identifiers of the instance profiles and launch templates that are not in the input.
    /// Each stands for an unknown role.
    pub(super) unresolved: BTreeSet<Text>,
    /// The instance profiles and launch templates in the plan that lead to the roles.
    pub(super) through: Vec<&'a Resource>,
}

/// The roles, instance profiles and launch templates that exist before or after the plan.
pub(super) struct RoleFinder<'a> {
    phase: Phase,
    state: &'a State,
    profiles: Vec<&'a Resource>,
    templates: Vec<&'a Resource>,
}

impl<'a> RoleFinder<'a> {
    pub(super) fn new(phase: Phase, state: &'a State, resources: &'a [Resource]) -> Self {
        let of_types = |kinds: &[&str]| {
            resources.iter().filter(|resource| kinds.contains(&resource.kind.as_str())).collect()
        };
        let profiles = of_types(&[INSTANCE_PROFILE]);
        let templates = of_types(&LAUNCH_TEMPLATES);
        Self { phase, state, profiles, templates }
    }

    /// Returns the roles of a resource, or `None` if it does not exist in this phase.
    pub(super) fn roles(&self, resource: &'a Resource) -> Option<Roles<'a>> {
        let attributes = self.attributes(resource)?;
        let mut roles = Roles::default();
        if let Some(workload_type) = TABLE.types.get(&resource.kind) {
            self.add_listed(workload_type, resource, attributes, &mut roles);
        } else if !TABLE.other_types.ignored_types.matches(&resource.kind) {
            for (name, value) in attributes.as_object().into_iter().flatten() {
                if !is_left_to_provider(resource, name, value) {
                    self.add_unlisted(resource, name, value, &mut roles);
                }
            }
        }
        Some(roles)
    }

    /// Returns the roles in an instance profile of `resource`'s account.
    pub(super) fn roles_of_profile(&self, resource: &Resource, name_or_arn: &Text) -> Roles<'a> {
        let mut roles = Roles::default();
        self.add_profile(resource, name_or_arn, &mut roles);
        roles
    }

    fn attributes(&self, resource: &'a Resource) -> Option<&'a Value> {
        // A deferred data source has no earlier value, but reading it changes nothing.
        if resource.is_data { resource.after.as_ref() } else { self.phase.attributes(resource) }
    }

    fn add_listed(
        &self,
        workload_type: &WorkloadType,
        resource: &Resource,
        attributes: &Value,
        roles: &mut Roles<'a>,
    ) {
        let mut names = select_strings(&workload_type.roles, resource, attributes);
        names.extend(setting_values(&workload_type.role_settings, attributes));
        roles.arns.extend(names.iter().map(|name| self.role_arn(resource, name)));

        let mut profiles = select_strings(&workload_type.instance_profiles, resource, attributes);
        profiles.extend(setting_values(&workload_type.instance_profile_settings, attributes));
        for profile in &profiles {
            self.add_profile(resource, profile, roles);
        }

        if profiles.is_empty() {
            for path in &workload_type.launch_templates {
                for reference in path.select(attributes) {
                    self.add_template(resource, &reference, roles);
                }
            }
        }
    }

    /// Adds the roles that are nested in one attribute of a type that is not in the table.
    fn add_unlisted(&self, resource: &Resource, name: &str, value: &Value, roles: &mut Roles<'a>) {
        let rules = &TABLE.other_types;
        let name = name.to_ascii_lowercase();
        if rules.ignored_attributes.matches(&name) {
            return;
        }

        for item in value.items() {
            for (nested_name, nested) in item.as_object().into_iter().flatten() {
                self.add_unlisted(resource, nested_name, nested, roles);
            }
            let Some(role) = item.text() else { continue };
            let is_role = if iam_arn::has_type(role.known_prefix(), "role") {
                // Only its own service can use a service-linked role, and AWS fills it in itself.
                rules.role_attributes.matches(&name)
                    && !iam_arn::is_service_linked_role(role.known_prefix())
            } else {
                role.known().is_none() && rules.unknown_role_attributes.matches(&name)
            };
            if is_role {
                roles.arns.insert(self.role_arn(resource, &role));
            }
        }
    }

    fn add_profile(&self, resource: &Resource, name_or_arn: &Text, roles: &mut Roles<'a>) {
        let name = text::base_name(name_or_arn);
        for profile in self.profiles.iter().filter(|other| other.account == resource.account) {
            let Some(attributes) = self.attributes(profile) else { continue };
            if text::eq_ignore_case(&string(attributes, "name"), &name) {
                let role = first_string(attributes, &["role", "role_arn"]);
                roles.arns.extend(role.map(|role| self.role_arn(resource, &role)));
                roles.through.push(profile);
                return;
            }
        }

        // An export lists the instance profiles of each role.
        let profile = ObjectId::new(Some(resource.account), ObjectKind::Resource, &name);
        let exported = self
            .state
            .references(Property::InstanceProfiles, &profile)
            .find_map(|entry| self.state.get(&entry.object, Property::Exists));
        if let Some(arn) = exported {
            roles.arns.insert(arn.clone());
        } else if name_or_arn.is_arbitrary() {
            roles.arns.insert(name_or_arn.clone());
        } else {
            roles.unresolved.insert(text::lowercase(&name));
        }
    }

    /// Adds the roles of the latest version of a launch template, or of a launch configuration.
    fn add_template(&self, resource: &Resource, reference: &Value, roles: &mut Roles<'a>) {
        let mut identifiers = Vec::from_iter(reference.text());
        identifiers.extend(TEMPLATE_IDENTIFIERS.map(|name| string(reference, name)));
        identifiers.retain(|identifier| !identifier.is_empty());
        let Some(first_identifier) = identifiers.first() else { return };

        for template in &self.templates {
            let Some(attributes) = self.attributes(template) else { continue };
            let is_match = template.account == resource.account
                && template.region == resource.region
                && ["id", "name"]
                    .iter()
                    .any(|name| identifiers.contains(&string(attributes, name)));
            if is_match && let Some(template_type) = TABLE.types.get(&template.kind) {
                self.add_listed(template_type, template, attributes, roles);
                roles.through.push(template);
                return;
            }
        }
        roles.unresolved.insert(first_identifier.clone());
    }

    /// Returns the ARN of a role as the snapshot spells it, which can differ in path and case.
    fn role_arn(&self, resource: &Resource, name_or_arn: &Text) -> Text {
        let is_arn = text::is_arn(name_or_arn);
        let account = if is_arn {
            AccountId::in_arn(name_or_arn.known_prefix())
        } else {
            Some(resource.account)
        };
        let name = text::base_name(name_or_arn);
        let role = ObjectId::new(account, ObjectKind::Role, &name);

        if let Some(arn) = self.state.get(&role, Property::Exists) {
            arn.clone()
        } else if is_arn || name_or_arn.is_arbitrary() {
            name_or_arn.clone()
        } else {
            entity_arn(resource, ObjectKind::Role, &Text::default(), name_or_arn)
        }
    }
}

/// Returns `true` for a predicted value of an optional attribute that the configuration does not
/// set. Any unknown attribute that ends in `_arn` gets one.
fn is_left_to_provider(resource: &Resource, name: &str, value: &Value) -> bool {
    let Value::String(text) = value else { return false };
    text.known().is_none() && !text.is_arbitrary() && !resource.configured.contains(name)
}

/// Returns the strings at `paths`, except empty ones.
fn select_strings(paths: &[AttributePath], resource: &Resource, attributes: &Value) -> Vec<Text> {
    let mut found = Vec::new();
    for path in paths {
        if let Some(name) = path.top_level()
            && is_left_to_provider(resource, name, attributes.get(name))
        {
            continue;
        }
        found.extend(path.select(attributes).iter().filter_map(Value::text));
    }
    found.retain(|text| !text.is_empty());
    found
}

/// Returns the values of the `setting` blocks that have, or may have, one of these names.
fn setting_values(names: &[String], attributes: &Value) -> Vec<Text> {
    let mut values = Vec::new();
    for setting in attributes.get("setting").items() {
        let actual = setting.get("name").known_str();
        if names.iter().any(|name| actual.is_none_or(|actual| actual == name)) {
            values.extend(first_string(setting, &["value"]));
        }
    }
    values
}
