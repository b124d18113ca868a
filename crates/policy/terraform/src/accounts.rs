//! Applies a plan's resources to an export, which results in the two snapshots of a review.
//!
//! 1. `base` and `details` load the export into a [`State`], which has entries such as "this role
//!    has this inline policy".
//! 2. `iam`, `organization` and `resource_policies` translate each resource into the entries that
//!    it declares. An entry has no Terraform address, so a moved resource changes nothing.
//! 3. `transition` computes the states before and after the plan.
//! 4. `partial_input`, `readdressed` and `unexamined` report what those states do not express.
//! 5. Each state becomes a [`Snapshot`], in which unknown values are rendered as placeholders.
//! 6. `workloads` adds the roles that resources run as, and `public_access` lists the Block Public
//!    Access settings that are switched off.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy_analysis::{
    review::Change,
    snapshot::{Account, Snapshot},
};

pub use self::base::{ApplyError, Base};
use self::{
    base::{LoadedBase, is_in_account, is_unknown_account},
    organization::Hierarchy,
    state::State,
    transition::{Declarations, ResourceChange, Transition},
};
use crate::{
    resource::{Resource, Resources},
    value::Value,
};

mod attributes;
mod base;
mod details;
mod iam;
mod organization;
mod partial_input;
mod public_access;
mod readdressed;
mod resource_policies;
mod state;
mod transition;
mod unexamined;
mod workloads;

/// Returns the accounts before and after the plan.
///
/// # Errors
///
/// Fails if the export is invalid, or has none of the plan's accounts.
pub fn apply(resources: Resources, base: Base) -> Result<Change, ApplyError> {
    let Resources { mut instances, placeholders, sensitive, assumptions, unexamined } = resources;
    instances.retain(|resource| {
        resource.kind.starts_with("aws_") || resource.kind.starts_with("awscc_")
    });
    let LoadedBase { mut snapshot, state, hierarchy, exported, imported } =
        base.load(&mut instances)?;
    let mut change =
        Change { exported, placeholders, sensitive, assumptions, unexamined, ..Change::default() };

    for resource in &instances {
        change.fingerprints.insert(resource.address.clone(), resource.fingerprint.clone());
    }

    let resources = instances.iter().map(|resource| translate(resource, &instances)).collect();
    let mut transition = Transition::new(state, resources, &mut change);
    partial_input::complete(&mut transition, &mut change);
    unexamined::report(&transition, &mut change);
    readdressed::report(&transition, &mut change);
    change.origins.extend(transition.origins());

    let mut planned = imported.clone();
    for resource in instances.iter().filter(|resource| is_in_account(resource)) {
        planned.insert(resource.account);
        snapshot.unread.remove(&resource.account);
        snapshot.accounts.entry(resource.account).or_insert_with(|| Account {
            is_organization_unknown: true,
            ..Account::empty(resource.account, &resource.partition)
        });
    }
    let builder = SnapshotBuilder {
        base: &snapshot,
        planned: &planned,
        resources: &instances,
        hierarchy: &hierarchy,
        before: &transition.before,
    };
    change.before = builder.build(&transition.before, &mut change);
    change.after = builder.build(&transition.after, &mut change);

    workloads::fill(&transition, &instances, &mut change);
    change.disabled_public_access_blocks = public_access::disabled_blocks(&instances);
    organization::report(&hierarchy, &transition, &mut change);
    add_assumptions(&planned, &imported, &mut change.assumptions);
    change.origins.sort();
    change.origins.dedup();
    change.unexamined.sort();
    change.unexamined.dedup();
    change.possible_losses.sort();
    change.possible_losses.dedup();
    Ok(change)
}

/// Translates the attributes that a resource has before and after the plan.
fn translate<'a>(resource: &'a Resource, all: &[Resource]) -> ResourceChange<'a> {
    let mut is_modeled = false;
    let mut declare = |attributes: Option<&Value>| {
        let mut declarations = Declarations::default();
        if let Some(attributes) = attributes {
            resource_policies::declare(resource, attributes, all, &mut declarations);
            is_modeled = iam::declare(resource, attributes, all, &mut declarations)
                || organization::declare(resource, attributes, &mut declarations);
        }
        declarations
    };
    let before = declare(resource.before.as_ref());
    let after = declare(resource.after.as_ref());
    ResourceChange { resource, before, after, is_modeled }
}

/// The inputs that both snapshots share.
struct SnapshotBuilder<'a> {
    base: &'a Snapshot,
    /// The accounts whose contents come from the state. The others stay as in `base`.
    planned: &'a BTreeSet<AccountId>,
    resources: &'a [Resource],
    hierarchy: &'a Hierarchy,
    /// The state before the plan.
    before: &'a State,
}

impl SnapshotBuilder<'_> {
    fn build(&self, state: &State, change: &mut Change) -> Snapshot {
        let mut snapshot = self.base.clone();
        for account in snapshot.accounts.values_mut() {
            if self.planned.contains(&account.id) {
                details::fill_account(state, account);
                resource_policies::fill_account(state, self.resources, account, change);
            }
            *account = self.hierarchy.place(account.clone(), state, self.before);
        }
        snapshot
    }
}

fn add_assumptions(
    planned: &BTreeSet<AccountId>,
    imported: &BTreeSet<AccountId>,
    assumptions: &mut Vec<String>,
) {
    for id in planned.difference(imported) {
        let name =
            if is_unknown_account(*id) { "the account".into() } else { format!("account {id}") };
        assumptions.push(format!(
            "there is no export of {name}, so users, roles and policies outside the plan, and \
             paths through them, are not seen; pass --account"
        ));
    }
    if planned.iter().copied().any(is_unknown_account) {
        assumptions.push(
            "the account is unknown, so any account ID counts as another account; pass --account-id"
                .into(),
        );
    }
    assumptions.push(
        "resource policies, workloads and Block Public Access settings outside the plan are not \
         examined, nor are network rules, the code that runs as a role, and permissions within \
         databases and clusters"
            .into(),
    );
}

#[cfg(test)]
mod tests;
