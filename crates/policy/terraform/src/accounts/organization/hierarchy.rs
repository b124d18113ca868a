//! Finds the position of each account in its organization, and the guardrails that apply there.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_policy::{CompiledPolicy, Organization, PolicyKind, PolicySource};
use tidegate_policy_analysis::{
    export::OrganizationExport,
    service_control::FULL_ACCESS,
    snapshot::{Account, PolicyLevels, StoredPolicy},
};

use super::{
    FULL_ACCESS_ID, Guardrail, GuardrailType, RCP, SCP, node, policy_object, settings_node,
};
use crate::{
    accounts::{
        attributes::{json, string, versions},
        state::{Entry, Property, State},
    },
    resource::Resource,
    value::{Text, Value},
};

/// The longest path that is followed, which ends a cycle. AWS allows seven levels.
const DEPTH_MAX: usize = 64;

/// The known part of an organization.
#[derive(Debug, Default)]
pub(crate) struct Hierarchy {
    pub(super) extent: Extent,
    /// The nodes whose SCPs are all in the input. Any other is assumed to have `FullAWSAccess`.
    pub(super) complete_nodes: BTreeSet<Text>,
    /// The compiled versions of each policy by its ID, which all accounts share.
    compiled: RefCell<BTreeMap<Text, Vec<Arc<CompiledPolicy>>>>,
}

/// How much of an organization the input shows.
#[derive(Debug, Default)]
pub(super) enum Extent {
    /// No account has a position that the plan can affect.
    #[default]
    Nothing,
    /// One account, and the nodes whose policies apply to it.
    Account { id: AccountId, nodes: Vec<Text> },
    /// The whole organization. The state has the parent of each node.
    Organization { root: Text },
}

impl Hierarchy {
    fn new(state: &mut State) -> Self {
        let full_access = policy_object(&FULL_ACCESS_ID.into());
        state.set(&full_access, Property::Exists, SCP.name);
        state.set(&full_access, Property::Document, FULL_ACCESS);
        Self::default()
    }

    /// Adds the nodes and guardrails of an export to `state`.
    pub(crate) fn of_export(export: &OrganizationExport, state: &mut State) -> Self {
        let mut hierarchy = Self::new(state);
        hierarchy.extent = Extent::Organization { root: export.root.as_str().into() };

        for (id, account) in &export.accounts {
            state.set(&node(&id.as_str().into()), Property::Parent, account.parent.as_str());
        }
        for unit in &export.units {
            state.set(&node(&unit.id.as_str().into()), Property::Parent, unit.parent.as_str());
        }

        for policy_type in [SCP, RCP] {
            if export.enabled.contains(&policy_type.kind) {
                enable(policy_type, state);
            }
            for policy in export.policies.iter().filter(|policy| policy.kind == policy_type.kind) {
                let id = Text::from(policy.id.as_str());
                hierarchy.add_policy(&id, policy_type, &policy.compiled, state);
                for target in &policy.targets {
                    hierarchy.attach(&id, policy_type, &target.as_str().into(), state);
                }
            }
        }
        hierarchy
    }

    /// Adds the guardrails that were listed for one account to `state`.
    ///
    /// They have neither IDs nor targets, so they are matched to the plan's policies by content.
    pub(crate) fn of_account(account: &Account, resources: &[Resource], state: &mut State) -> Self {
        let mut hierarchy = Self::new(state);
        if !can_be_affected(account, resources) {
            return hierarchy;
        }

        // An organization path starts with the organization's ID, which is not a node.
        let paths = account.organization.iter().flat_map(|organization| organization.paths());
        let ancestors = paths.flat_map(|path| path.split_terminator('/').skip(1));
        let path: Vec<_> = ancestors.chain([account.id.as_str()]).map(Text::from).collect();

        let mut nodes = path.clone();
        for policy_type in [SCP, RCP] {
            enable(policy_type, state);
            let levels = if policy_type == SCP {
                &account.service_control
            } else {
                &account.resource_control
            };
            for (depth, level) in levels.iter().enumerate() {
                let ids: Vec<_> = level.iter().map(|policy| find_id(policy, resources)).collect();
                let by_depth = if levels.len() == path.len() { path.get(depth) } else { None };
                let target = match find_target(&ids, &path, resources).or(by_depth) {
                    Some(target) => target.clone(),
                    None => format!("level {}", depth + 1).as_str().into(),
                };

                for (index, (policy, id)) in level.iter().zip(ids).enumerate() {
                    let made_up_id = format!("{} {depth} {index}", policy_type.name);
                    let id = id.unwrap_or_else(|| made_up_id.as_str().into());
                    hierarchy.add_policy(&id, policy_type, policy, state);
                    hierarchy.attach(&id, policy_type, &target, state);
                }
                if !nodes.contains(&target) {
                    nodes.push(target);
                }
            }
        }
        hierarchy.extent = Extent::Account { id: account.id, nodes };
        hierarchy
    }

    fn add_policy(
        &mut self,
        id: &Text,
        policy_type: GuardrailType,
        policy: &Arc<CompiledPolicy>,
        state: &mut State,
    ) {
        state.set(&policy_object(id), Property::Exists, policy_type.name);
        state.set(&policy_object(id), Property::Document, policy.text());
        self.compiled.get_mut().insert(id.clone(), vec![Arc::clone(policy)]);
    }

    fn attach(&mut self, id: &Text, policy_type: GuardrailType, target: &Text, state: &mut State) {
        state.insert(Entry::link(&node(target), Property::AttachedPolicies, id.clone()));
        if policy_type == SCP {
            self.complete_nodes.insert(target.clone());
        }
    }

    /// Returns `true` if the input has the whole organization.
    pub(super) fn is_complete(&self) -> bool {
        matches!(self.extent, Extent::Organization { .. })
    }

    /// Returns the nodes from the root down to the node `id`, or `None` if they are not known.
    pub(super) fn path(&self, state: &State, id: &Text) -> Option<Vec<Text>> {
        match &self.extent {
            Extent::Nothing => None,
            Extent::Account { id: account, nodes } => {
                (id.known() == Some(account.as_str())).then(|| nodes.clone())
            }
            Extent::Organization { root } => {
                let upward =
                    std::iter::successors(Some(id), |id| state.get(&node(id), Property::Parent));
                let mut path: Vec<_> = upward.take(DEPTH_MAX).cloned().collect();
                path.reverse();
                (path.first() == Some(root)).then_some(path)
            }
        }
    }

    /// Sets an account's position and guardrails. Anything that `state` leaves unknown stays as in
    /// `before`, and [`report`](super::report()) lists it as unexamined.
    pub(crate) fn place(&self, account: Account, state: &State, before: &State) -> Account {
        let mut position = account.organization.clone();
        let id = Text::from(account.id.as_str());
        let Some(path) = self.path(state, &id).or_else(|| self.path(before, &id)) else {
            let scps = account.service_control.clone();
            let rcps = account.resource_control.clone();
            return account.in_organization(position, scps, rcps);
        };

        if self.is_complete()
            && let Some(old) = &position
            && let Some((_account, ancestors)) = path.split_last()
        {
            let ancestors: Vec<_> = ancestors.iter().map(Text::render).collect();
            let path = format!("{}/{}/", old.id(), ancestors.join("/"));
            position = Some(Arc::new(Organization::new(old.id(), &path)));
        }

        // Guardrails do not apply to the management account.
        let path: &[Text] = if account.is_management { &[] } else { &path };
        let scps = self.levels(SCP, path, state, before);
        let rcps = self.levels(RCP, path, state, before);
        account.in_organization(position, scps, rcps)
    }

    /// Returns the policies of one type at each node of `path`.
    fn levels(
        &self,
        policy_type: GuardrailType,
        path: &[Text],
        state: &State,
        before: &State,
    ) -> PolicyLevels {
        let mut enabled = state.items(&settings_node(), Property::EnabledPolicyTypes);
        let is_enabled = enabled.any(|entry| entry.item.known() == Some(policy_type.name));
        let path = if is_enabled { path } else { &[] };

        let compile = |id: &Text| {
            self.compile(state, id, policy_type.kind)
                .or_else(|| self.compile(before, id, policy_type.kind))
        };
        let levels = path.iter().map(|node_id| {
            self.attached_ids(node_id, state, before).iter().filter_map(compile).collect::<Vec<_>>()
        });
        // AWS refuses to detach the last SCP, so an empty level never denies everything.
        levels.filter(|level| !level.is_empty()).collect()
    }

    /// Returns the IDs of a node's policies, including an assumed `FullAWSAccess`.
    fn attached_ids(&self, node_id: &Text, state: &State, before: &State) -> BTreeSet<Text> {
        let attached = |state: &State| -> BTreeSet<Text> {
            let attachments = state.items(&node(node_id), Property::AttachedPolicies);
            attachments.map(|entry| entry.item.clone()).collect()
        };
        let full_access = Text::from(FULL_ACCESS_ID);

        let mut ids = attached(state);
        if !self.complete_nodes.contains(node_id) && !attached(before).contains(&full_access) {
            ids.insert(full_access);
        }
        ids
    }

    /// Returns the policy `id`, unless it is of another kind, unknown or invalid.
    fn compile(&self, state: &State, id: &Text, kind: PolicyKind) -> Option<Arc<CompiledPolicy>> {
        let guardrail = Guardrail::find(state, id)?;
        if guardrail.kind != kind || guardrail.document.is_arbitrary() {
            return None;
        }
        let text = guardrail.document.render();

        let mut compiled = self.compiled.borrow_mut();
        let versions = compiled.entry(id.clone()).or_default();
        if let Some(version) = versions.iter().find(|version| version.text() == text) {
            return Some(Arc::clone(version));
        }
        let source = match (versions.first(), kind) {
            (Some(version), _) => version.source().clone(),
            (None, PolicyKind::ServiceControl) => {
                PolicySource::ServiceControl(id.render().as_str().into())
            }
            (None, _) => PolicySource::ResourceControl(id.render().as_str().into()),
        };
        let version = Arc::clone(StoredPolicy::new(&text, kind, source).compiled().ok()?);
        versions.push(Arc::clone(&version));
        Some(version)
    }
}

fn enable(policy_type: GuardrailType, state: &mut State) {
    let name = policy_type.name.into();
    state.insert(Entry::link(&settings_node(), Property::EnabledPolicyTypes, name));
}

/// Returns `true` if the plan manages an organization of which `account` may be a member account.
fn can_be_affected(account: &Account, resources: &[Resource]) -> bool {
    let manages_organization = resources
        .iter()
        .any(|resource| !resource.is_data && resource.kind.starts_with("aws_organizations_"));
    let is_management = resources
        .iter()
        .filter(|resource| resource.kind == "aws_organizations_organization")
        .flat_map(versions)
        .any(|settings| settings.get("master_account_id").known_str() == Some(account.id.as_str()));
    manages_organization && !is_management
}

/// Iterates over the attributes that the resources of one type have before the plan.
fn existing<'a>(resources: &'a [Resource], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    let of_type = resources.iter().filter(move |resource| resource.kind == kind);
    of_type.filter_map(|resource| resource.before.as_ref())
}

/// Returns the ID of the existing policy that has the same content as `policy`.
fn find_id(policy: &CompiledPolicy, resources: &[Resource]) -> Option<Text> {
    let document = Text::from(policy.text());
    for candidate in existing(resources, "aws_organizations_policy") {
        if json::is_equivalent(&string(candidate, "content"), &document) {
            return Some(string(candidate, "id"));
        }
    }
    json::is_equivalent(&FULL_ACCESS.into(), &document).then(|| FULL_ACCESS_ID.into())
}

/// Returns the node of `path` to which an existing attachment attaches one of the policies `ids`.
fn find_target<'a>(
    ids: &[Option<Text>],
    path: &'a [Text],
    resources: &[Resource],
) -> Option<&'a Text> {
    for attachment in existing(resources, "aws_organizations_policy_attachment") {
        let id = string(attachment, "policy_id");
        // Every node can have `FullAWSAccess`, so it does not identify one.
        if id.known() == Some(FULL_ACCESS_ID) || !ids.contains(&Some(id)) {
            continue;
        }
        let target = string(attachment, "target_id");
        if let Some(found) = path.iter().find(|node_id| **node_id == target) {
            return Some(found);
        }
    }
    None
}
