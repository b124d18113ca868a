//! Adds workloads to both snapshots. A *workload* is a resource that runs as a role, such as a
//! Lambda function, and a *link* connects it to one of its roles.
//!
//! A workload is identified by its ARN. One that has no ARN, such as an `EventBridge` target, is
//! identified by its Terraform address.

use std::collections::BTreeSet;

use tidegate_policy::wildcard_matches;
use tidegate_policy_analysis::{
    review::{Change, Origin},
    snapshot::Workload,
};

use self::{
    roles::{INSTANCE_PROFILE, RoleFinder, Roles},
    table::TABLE,
};
use super::{
    attributes::{Phase, first_string, string, text, versions},
    transition::Transition,
};
use crate::{
    resource::Resource,
    value::{Segment, Text, Unknown},
};

mod roles;
mod table;

/// One workload before and after the plan.
struct WorkloadChange<'a> {
    resource: &'a Resource,
    service: String,
    /// `None` if it is new.
    before: Option<Roles<'a>>,
    /// `None` if it is destroyed.
    after: Option<Roles<'a>>,
}

/// Adds the workloads to the snapshots of `change`, and an origin for each changed link.
pub(super) fn fill(transition: &Transition<'_>, resources: &[Resource], change: &mut Change) {
    let before = RoleFinder::new(Phase::Before, &transition.before, resources);
    let after = RoleFinder::new(Phase::After, &transition.after, resources);
    let managed = resources.iter().filter(|resource| !resource.is_data);

    let mut used_profiles = BTreeSet::new();
    for resource in managed.clone() {
        let Some(workload) = WorkloadChange::of_resource(resource, &before, &after) else {
            continue;
        };
        if let Some(roles) = &workload.after {
            used_profiles.extend(roles.through.iter().map(|profile| &profile.address));
        }
        workload.record(change);
    }

    for profile in managed.filter(|resource| resource.kind == INSTANCE_PROFILE) {
        if !used_profiles.contains(&profile.address)
            && let Some(workload) = WorkloadChange::of_profile(profile, &before, &after)
        {
            workload.record(change);
        }
    }
}

impl<'a> WorkloadChange<'a> {
    fn of_resource(
        resource: &'a Resource,
        before: &RoleFinder<'a>,
        after: &RoleFinder<'a>,
    ) -> Option<Self> {
        let mut before = before.roles(resource);
        let after = after.roles(resource);
        if let (Some(before), Some(after)) = (&mut before, &after) {
            before.remove_moved(after);
        }
        let workload_type = TABLE.types.get(&resource.kind);

        let mut all_roles = before.iter().chain(&after);
        let has_role =
            all_roles.any(|roles| !roles.arns.is_empty() || !roles.unresolved.is_empty());
        // That a function or instance has no role is worth knowing too.
        let is_listed = workload_type.is_some_and(|listed| listed.arn_attribute.is_some());
        if !has_role && !is_listed {
            return None;
        }

        let service = match workload_type {
            Some(workload_type) => workload_type.service.clone(),
            None => guess_service(resource),
        };
        Some(Self { resource, service, before, after })
    }

    /// Returns an existing instance profile whose role changes. It stands for the instances outside
    /// the plan that use it, since they get the new role without being changed themselves.
    fn of_profile(
        resource: &'a Resource,
        before: &RoleFinder<'a>,
        after: &RoleFinder<'a>,
    ) -> Option<Self> {
        let name = first_string(resource.after.as_ref()?, &["name"])?;
        let before = before.roles_of_profile(resource, &name);
        let after = after.roles_of_profile(resource, &name);
        let is_new = !before.unresolved.is_empty() || name.is_arbitrary();
        if is_new || before.arns == after.arns {
            return None;
        }
        let service = "ec2.amazonaws.com".to_owned();
        Some(Self { resource, service, before: Some(before), after: Some(after) })
    }

    fn record(&self, change: &mut Change) {
        let old_id = self.id(Phase::Before).render();
        let new_id = self.id(Phase::After).render();
        let old_roles = self.render_roles(self.before.as_ref(), change);
        let new_roles = self.render_roles(self.after.as_ref(), change);

        if old_id != new_id || old_roles != new_roles {
            if !old_roles.is_empty() {
                self.add_origins(&old_id, change);
            }
            if !new_roles.is_empty() {
                self.add_origins(&new_id, change);
            }
        }
        if self.before.is_some() {
            self.insert(Phase::Before, old_id, old_roles, change);
        }
        if self.after.is_some() {
            self.insert(Phase::After, new_id, new_roles, change);
        }
    }

    fn insert(&self, phase: Phase, id: String, roles: BTreeSet<String>, change: &mut Change) {
        let snapshot = match phase {
            Phase::Before => &mut change.before,
            Phase::After => &mut change.after,
        };
        if let Some(account) = snapshot.accounts.get_mut(&self.resource.account) {
            let empty = Workload { service: self.service.clone(), roles: BTreeSet::new() };
            account.workloads.entry(id).or_insert(empty).roles.extend(roles);
        }
    }

    /// Returns the workload's key in one snapshot.
    fn id(&self, phase: Phase) -> Text {
        let old = own_arn(self.resource, Phase::Before);
        let new = own_arn(self.resource, Phase::After);
        match (old, new) {
            // A replacement that differs only in a generated part, such as the revision of a task
            // definition, is the same workload. Otherwise, each deployment would add a link.
            (Some(old), Some(new)) if phase == Phase::Before && !could_equal(&new, &old) => old,
            (_, Some(arn)) | (Some(arn), None) => arn,
            (None, None) => self.resource.address.as_str().into(),
        }
    }

    /// Renders the ARNs of `roles`, with a placeholder for each role that is not in the input.
    fn render_roles(&self, roles: Option<&Roles<'_>>, change: &mut Change) -> BTreeSet<String> {
        let Some(roles) = roles else { return BTreeSet::new() };
        let mut rendered: BTreeSet<_> = roles.arns.keys().map(Text::render).collect();

        // The same instance profile gets the same placeholder in both snapshots. The label has a
        // number instead of the profile's name, which can be sensitive.
        let both = self.before.iter().chain(&self.after);
        let unresolved: BTreeSet<_> = both.flat_map(|roles| &roles.unresolved).collect();
        for (number, identifier) in (1..).zip(unresolved) {
            if roles.unresolved.contains(identifier) {
                let role = Unknown::any(format!("role {number} of {}", self.resource.address));
                rendered.insert(role.register(&mut change.placeholders));
            }
        }
        rendered
    }

    /// Attributes a changed link to the workload, or to the changed resources that it goes through.
    fn add_origins(&self, subject: &str, change: &mut Change) {
        let through = self.before.iter().chain(&self.after).flat_map(|roles| &roles.through);
        let mut causes: Vec<_> = through.copied().chain([self.resource]).collect();
        causes.retain(|resource| !resource.is_data && resource.before != resource.after);
        if causes.is_empty() {
            causes.push(self.resource);
        }
        for cause in causes {
            let address = cause.address.clone();
            change.origins.push(Origin { address, subject: subject.to_owned(), part: None });
        }
    }
}

/// Returns the ARN of a resource, which for a new one is predicted from its name.
fn own_arn(resource: &Resource, phase: Phase) -> Option<Text> {
    let attribute = match TABLE.types.get(&resource.kind) {
        Some(workload_type) => workload_type.arn_attribute.as_deref()?,
        // An `arn` that the configuration sets is that of another resource.
        None if resource.configured.contains("arn") => return None,
        None => "arn",
    };
    Some(string(phase.attributes(resource)?, attribute)).filter(text::is_arn)
}

/// Returns `true` if the unknown segments of `predicted` can be such that it equals `known`.
fn could_equal(predicted: &Text, known: &Text) -> bool {
    let pattern = predicted.segments().iter().map(|segment| match segment {
        Segment::Known(text) => text.as_str(),
        Segment::Unknown(_) => "*",
    });
    known.known().is_some_and(|known| wildcard_matches(&pattern.collect::<String>(), known))
}

/// Derives a service principal from the resource's ARN, or else from its type.
fn guess_service(resource: &Resource) -> String {
    let arns: Vec<_> = versions(resource).map(|attributes| string(attributes, "arn")).collect();
    let from_type = resource.kind.split('_').nth(1).unwrap_or_default();
    let service = arns.iter().find_map(text::arn_service).unwrap_or(from_type);
    format!("{service}.amazonaws.com")
}
