//! Finds the roles of a resource, following its instance profiles, launch templates and task
//! definitions.

use std::collections::{BTreeMap, BTreeSet};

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
    value::{Segment, Text, Value},
};

pub(super) const INSTANCE_PROFILE: &str = "aws_iam_instance_profile";
const TASK_DEFINITION: &str = "aws_ecs_task_definition";
const LAUNCH_TEMPLATES: [&str; 2] = ["aws_launch_template", "aws_launch_configuration"];

/// The attributes by which a block refers to a launch template.
const TEMPLATE_IDENTIFIERS: [&str; 4] =
    ["id", "name", "launch_template_id", "launch_template_name"];

/// The roles of one resource, before or after the plan.
#[derive(Default)]
pub(super) struct Roles<'a> {
    /// The ARN of each role, with keys for the attributes that pass it.
    pub(super) arns: BTreeMap<Text, BTreeSet<String>>,
    /// The identifiers of the instance profiles, launch template versions and task definitions
    /// that are not in the input. Each stands for an unknown role.
    pub(super) unresolved: BTreeSet<Text>,
    /// The other resources in the plan that lead to the roles.
    pub(super) through: Vec<&'a Resource>,
}

impl Roles<'_> {
    fn add(&mut self, attribute: &str, arns: impl IntoIterator<Item = Text>) {
        for arn in arns {
            self.arns.entry(arn).or_default().insert(attribute.to_owned());
        }
    }

    /// Removes the roles that `new` passes in another attribute, so that they count as new links.
    /// For example, a task's code can use its task role, but not its execution role.
    pub(super) fn remove_moved(&mut self, new: &Self) {
        self.arns.retain(|arn, old| new.arns.get(arn).is_none_or(|new| new.is_subset(old)));
    }
}

/// The roles, and the resources that lead to them, that exist before or after the plan.
pub(super) struct RoleFinder<'a> {
    phase: Phase,
    state: &'a State,
    profiles: Vec<&'a Resource>,
    templates: Vec<&'a Resource>,
    definitions: Vec<&'a Resource>,
}

impl<'a> RoleFinder<'a> {
    pub(super) fn new(phase: Phase, state: &'a State, resources: &'a [Resource]) -> Self {
        let of_types = |kinds: &[&str]| {
            resources.iter().filter(|resource| kinds.contains(&resource.kind.as_str())).collect()
        };
        let profiles = of_types(&[INSTANCE_PROFILE]);
        let templates = of_types(&LAUNCH_TEMPLATES);
        let definitions = of_types(&[TASK_DEFINITION]);
        Self { phase, state, profiles, templates, definitions }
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
                    self.add_unlisted(resource, &[name], value, &mut roles);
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
        let to_arn = |name: Text| self.role_arn(resource, &name);
        for (index, path) in workload_type.roles.iter().enumerate() {
            let names = select_strings(std::slice::from_ref(path), resource, attributes);
            roles.add(&format!("{} {index}", resource.kind), names.into_iter().map(to_arn));
        }
        let names = setting_values(&workload_type.role_settings, attributes);
        roles.add("setting", names.into_iter().map(to_arn));

        for reference in select_strings(&workload_type.task_definitions, resource, attributes) {
            self.add_definition(resource, &reference, roles);
        }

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
    /// `path` has the names of the enclosing blocks and of the attribute.
    fn add_unlisted(
        &self,
        resource: &Resource,
        path: &[&str],
        value: &Value,
        roles: &mut Roles<'a>,
    ) {
        let rules = &TABLE.other_types;
        let name = path.last().copied().unwrap_or_default().to_ascii_lowercase();
        if rules.ignored_attributes.matches(&name) {
            return;
        }

        for item in value.items() {
            for (nested_name, nested) in item.as_object().into_iter().flatten() {
                self.add_unlisted(
                    resource,
                    &[path, &[nested_name.as_str()]].concat(),
                    nested,
                    roles,
                );
            }
            let reference = item.text().or_else(|| first_string(item, &["arn", "name"]));
            if let Some(reference) = reference.filter(|reference| !reference.is_empty()) {
                if rules.instance_profile_attributes.matches(&name) {
                    self.add_profile(resource, &reference, roles);
                } else if rules.task_definition_attributes.matches(&name) {
                    self.add_definition(resource, &reference, roles);
                }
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
                roles.add(&path.join("."), [self.role_arn(resource, &role)]);
            }
        }
    }

    fn add_profile(&self, resource: &Resource, name_or_arn: &Text, roles: &mut Roles<'a>) {
        let name = text::base_name(name_or_arn);
        for profile in self.profiles.iter().filter(|other| other.account == resource.account) {
            let Some(attributes) = self.attributes(profile) else { continue };
            if text::eq_ignore_case(&string(attributes, "name"), &name) {
                let role = first_string(attributes, &["role", "role_arn"]);
                roles.add(INSTANCE_PROFILE, role.map(|role| self.role_arn(resource, &role)));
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
            roles.add(INSTANCE_PROFILE, [arn.clone()]);
        } else if name_or_arn.is_arbitrary() {
            roles.add(INSTANCE_PROFILE, [name_or_arn.clone()]);
        } else {
            roles.unresolved.insert(text::lowercase(&name));
        }
    }

    /// Adds the roles of one version of a launch template, or of a launch configuration.
    fn add_template(&self, resource: &Resource, reference: &Value, roles: &mut Roles<'a>) {
        let mut identifiers = Vec::from_iter(reference.text());
        identifiers.extend(TEMPLATE_IDENTIFIERS.map(|name| string(reference, name)));
        identifiers.retain(|identifier| !identifier.is_empty());
        let Some(first_identifier) = identifiers.first() else { return };
        let mut version = version_text(reference, "version").unwrap_or_else(|| "$Default".into());

        for template in &self.templates {
            let Some(attributes) = self.attributes(template) else { continue };
            let is_match = template.account == resource.account
                && template.region == resource.region
                && ["id", "name"]
                    .iter()
                    .any(|name| identifiers.contains(&string(attributes, name)));
            if !is_match {
                continue;
            }
            if version.known() == Some("$Default") {
                version =
                    version_text(attributes, "default_version").unwrap_or_else(|| "$Latest".into());
            }
            if let Some(attributes) = template_version(template, attributes, &version) {
                self.add_through(template, attributes, roles);
                return;
            }
        }
        roles.unresolved.insert(text::join(&[first_identifier, &version], ":"));
    }

    /// Adds the roles of the task definition with this ARN, family, or `family:revision`.
    fn add_definition(&self, resource: &Resource, reference: &Text, roles: &mut Roles<'a>) {
        let name = text::base_name(reference);
        let mut is_found = false;
        for definition in &self.definitions {
            if definition.account != resource.account || definition.region != resource.region {
                continue;
            }
            let current = self.attributes(definition).filter(|attributes| {
                let own_name = definition_name(attributes);
                name == own_name
                    || name == family(&own_name)
                    || is_attribute_of(&revision(&name), definition, "revision")
            });
            // A workload can stay on the revision that the plan replaces.
            let replaced = definition.before.as_ref().filter(|old| name == definition_name(old));
            if let Some(attributes) = current.or(replaced) {
                self.add_through(definition, attributes, roles);
                is_found = true;
            }
        }
        if !is_found {
            roles.unresolved.insert(name);
        }
    }

    /// Adds the roles of a launch template or task definition that a workload uses.
    fn add_through(&self, used: &'a Resource, attributes: &Value, roles: &mut Roles<'a>) {
        if let Some(workload_type) = TABLE.types.get(&used.kind) {
            self.add_listed(workload_type, used, attributes, roles);
            roles.through.push(used);
        }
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

/// Returns an attribute with a version, which can be a number or a string.
fn version_text(attributes: &Value, name: &str) -> Option<Text> {
    match attributes.get(name) {
        Value::Number(number) => Some(number.to_string().as_str().into()),
        _ => first_string(attributes, &[name]),
    }
}

/// Returns the attributes of one version of a launch template. A plan shows only the latest one,
/// which is `current`, and the one that it updates.
fn template_version<'a>(
    template: &'a Resource,
    current: &'a Value,
    version: &Text,
) -> Option<&'a Value> {
    // The default version is unknown only if the plan makes the new one the default.
    let is_new = ["latest_version", "default_version"]
        .iter()
        .any(|attribute| is_attribute_of(version, template, attribute));
    if is_new || version.known() == Some("$Latest") {
        return Some(current);
    }
    let mut shown = [current].into_iter().chain(&template.before);
    shown.find(|attributes| version_text(attributes, "latest_version").as_ref() == Some(version))
}

/// Returns the `family:revision` of a task definition.
fn definition_name(attributes: &Value) -> Text {
    text::base_name(&string(attributes, "arn"))
}

fn family(name: &Text) -> Text {
    name.split(':').into_iter().next().unwrap_or_default()
}

/// Returns the end of `family:revision`. A link to a revision omits the family.
fn revision(name: &Text) -> Text {
    name.split(':').pop().unwrap_or_default()
}

/// Returns `true` if `text` is exactly this unknown attribute of `resource`.
fn is_attribute_of(text: &Text, resource: &Resource, attribute: &str) -> bool {
    let label = format!("{}.{attribute}", resource.address);
    matches!(text.segments(), [Segment::Unknown(unknown)] if unknown.label == label)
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
