//! Applies the resources of AWS Organizations: SCPs, RCPs, and the positions of accounts.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde_json::Value;
use tidegate_base::AccountId;
use tidegate_policy::{CompiledPolicy, Organization, PolicyKind, PolicySource};
use tidegate_policy_analysis::{
    export::OrganizationExport,
    review::{Change, Origin, Placeholders, UnplacedPolicy},
    service_control::FULL_ACCESS,
    snapshot::{Account, PolicyLevels, StoredPolicy},
};

use super::{
    attributes::{
        canonical, first, gap, is_equivalent, is_valid, short_type, sides, strings, text,
    },
    facts::{Claims, Fact, Facts, Kind, Object, Slot, Transition},
};
use crate::resource::Resource;

const SCP: &str = "SERVICE_CONTROL_POLICY";
const TYPES: [(PolicyKind, &str); 2] =
    [(PolicyKind::ServiceControl, SCP), (PolicyKind::ResourceControl, "RESOURCE_CONTROL_POLICY")];
const FULL_ACCESS_ID: &str = "p-FullAWSAccess";
/// The node that has the settings of the whole organization.
const SETTINGS: &str = "organization";
/// The longest path that is followed, which ends a cycle. AWS allows seven levels.
const MAX_DEPTH: usize = 64;

fn node(id: &str) -> Object {
    Object::new(None, Kind::Node, id)
}

fn guardrail(id: &str) -> Object {
    Object::new(None, Kind::Guardrail, id)
}

/// Adds the claims of one side of a resource. Returns `false` if its type is not modeled here.
pub(super) fn read(resource: &Resource, values: &Value, claims: &mut Claims) -> bool {
    let id = first(values, &["policy_id", "id"]).unwrap_or(&resource.address);
    match short_type(resource) {
        "organizations_policy" => {
            claims.own(&guardrail(id), Slot::Exists, "", first(values, &["type"]).unwrap_or(SCP));
            claims.own(&guardrail(id), Slot::Document, "", text(values, "content"));
        }
        _ if resource.is_data => {}
        "organizations_policy_attachment" => {
            claims.own(&node(text(values, "target_id")), Slot::Attached, id, "");
        }
        "organizations_account" | "organizations_organizational_unit" => {
            claims.own(&node(id), Slot::Parent, "", text(values, "parent_id"));
        }
        "organizations_organization" => {
            for name in strings(values, "enabled_policy_types") {
                claims.own(&node(SETTINGS), Slot::EnabledType, name, "");
            }
        }
        _ => return false,
    }
    true
}

/// Returns the type and text of an SCP or RCP.
fn policy<'a>(facts: &'a Facts, id: &str) -> Option<(PolicyKind, &'a str)> {
    let name = facts.get(&guardrail(id), Slot::Exists)?;
    Some((TYPES.iter().find(|t| t.1 == name)?.0, facts.get(&guardrail(id), Slot::Document)?))
}

/// The known part of an organization.
#[derive(Debug, Default)]
pub(super) struct Tree {
    /// The root's ID, if the whole organization was exported.
    root: Option<String>,
    /// Otherwise, the one account whose position is given, and the nodes that apply to it.
    home: Option<(AccountId, Vec<String>)>,
    /// The nodes whose SCPs are all known. Any other is assumed to have `FullAWSAccess`.
    listed: BTreeSet<String>,
    /// The compiled versions of each policy by its ID, which all accounts share.
    compiled: RefCell<BTreeMap<String, Vec<Arc<CompiledPolicy>>>>,
}

impl Tree {
    fn new(facts: &mut Facts) -> Self {
        facts.set(&guardrail(FULL_ACCESS_ID), Slot::Exists, "", SCP);
        facts.set(&guardrail(FULL_ACCESS_ID), Slot::Document, "", FULL_ACCESS);
        Self::default()
    }

    pub(super) fn of_export(export: &OrganizationExport, facts: &mut Facts) -> Self {
        let mut tree = Self { root: Some(export.root.clone()), ..Self::new(facts) };
        let accounts = export.accounts.iter().map(|(id, account)| (id.as_str(), &account.parent));
        for (id, parent) in accounts.chain(export.units.iter().map(|u| (&*u.id, &u.parent))) {
            facts.set(&node(id), Slot::Parent, "", parent);
        }
        for (kind, name) in TYPES {
            if export.enabled.contains(&kind) {
                facts.set(&node(SETTINGS), Slot::EnabledType, name, "");
            }
            for policy in export.policies.iter().filter(|policy| policy.kind == kind) {
                tree.import(&policy.id, name, &policy.compiled, &policy.targets, facts);
            }
        }
        tree
    }

    /// Policies that were listed by hand have no IDs, so they are matched to the plan's by text.
    pub(super) fn of_account(account: &Account, all: &[Resource], facts: &mut Facts) -> Self {
        let mut tree = Self::new(facts);
        let of_type = |name| all.iter().filter(move |resource| short_type(resource) == name);
        let existing = |name| of_type(name).filter_map(|resource| resource.before.as_ref());
        let mut settings = of_type("organizations_organization").flat_map(sides);
        if settings.any(|values| text(values, "master_account_id") == account.id.as_str())
            || !all.iter().any(|r| !r.is_data && r.kind.starts_with("aws_organizations_"))
        {
            return tree;
        }
        let paths = account.organization.iter().flat_map(|organization| organization.paths());
        let path = paths.flat_map(|path| path.split_terminator('/').skip(1));
        let path: Vec<_> = path.chain([account.id.as_str()]).map(str::to_owned).collect();
        let mut nodes = path.clone();
        let id_of = |policy: &Arc<CompiledPolicy>| {
            let known =
                existing("organizations_policy").map(|v| (text(v, "id"), text(v, "content")));
            let mut known = known.chain([(FULL_ACCESS_ID, FULL_ACCESS)]);
            let found = known.find(|(_, content)| is_equivalent(content, policy.text()));
            found.map(|(id, _)| id.to_owned())
        };
        let given = [&account.service_control, &account.resource_control];
        for ((_, name), levels) in TYPES.into_iter().zip(given) {
            facts.set(&node(SETTINGS), Slot::EnabledType, name, "");
            for (depth, level) in levels.iter().enumerate() {
                let ids: Vec<_> = level.iter().filter_map(id_of).collect();
                let mut targets = existing("organizations_policy_attachment")
                    .filter(|v| {
                        ids.iter().any(|id| id != FULL_ACCESS_ID && id == text(v, "policy_id"))
                    })
                    .filter_map(|values| path.iter().find(|id| *id == text(values, "target_id")));
                let target =
                    targets.next().or(path.get(depth).filter(|_| levels.len() == path.len()));
                let target = target.cloned().unwrap_or_else(|| format!("level {}", depth + 1));
                for (index, policy) in level.iter().enumerate() {
                    let id = id_of(policy).unwrap_or_else(|| format!("{name} {depth} {index}"));
                    tree.import(&id, name, policy, std::slice::from_ref(&target), facts);
                }
                if !nodes.contains(&target) {
                    nodes.push(target);
                }
            }
        }
        Self { home: Some((account.id, nodes)), ..tree }
    }

    fn import(
        &mut self,
        id: &str,
        type_name: &str,
        policy: &Arc<CompiledPolicy>,
        targets: &[String],
        facts: &mut Facts,
    ) {
        facts.set(&guardrail(id), Slot::Exists, "", type_name);
        facts.set(&guardrail(id), Slot::Document, "", policy.text());
        self.compiled.get_mut().insert(id.to_owned(), vec![Arc::clone(policy)]);
        for target in targets {
            facts.set(&node(target), Slot::Attached, id, "");
            self.listed.extend((type_name == SCP).then(|| target.clone()));
        }
    }

    /// Returns the nodes from the root down to an account, or `None` if they are not known.
    fn path(&self, facts: &Facts, id: &str) -> Option<Vec<String>> {
        if let Some((home, nodes)) = &self.home {
            return (home.as_str() == id).then(|| nodes.clone());
        }
        let upward = std::iter::successors(Some(id), |id| facts.get(&node(id), Slot::Parent));
        let mut path: Vec<_> = upward.take(MAX_DEPTH).map(str::to_owned).collect();
        path.reverse();
        (path.first() == self.root.as_ref()).then_some(path)
    }

    fn compile(&self, facts: &Facts, id: &str, kind: PolicyKind) -> Option<Arc<CompiledPolicy>> {
        let (_, text) =
            policy(facts, id).filter(|p| p.0 == kind && !Placeholders::is_arbitrary(p.1))?;
        let mut compiled = self.compiled.borrow_mut();
        let versions = compiled.entry(id.to_owned()).or_default();
        if let Some(version) = versions.iter().find(|version| version.text() == text) {
            return Some(Arc::clone(version));
        }
        let source = match (versions.first(), kind) {
            (Some(version), _) => version.source().clone(),
            (None, PolicyKind::ServiceControl) => PolicySource::ServiceControl(id.into()),
            (None, _) => PolicySource::ResourceControl(id.into()),
        };
        versions.push(Arc::clone(StoredPolicy::new(text, kind, source).compiled().ok()?));
        versions.last().cloned()
    }

    /// Sets an account's position and guardrails. Anything that `facts` leave unknown stays as in
    /// `before`, and is reported as a gap.
    pub(super) fn place(&self, account: Account, facts: &Facts, before: &Facts) -> Account {
        let mut position = account.organization.clone();
        let id = account.id.as_str();
        let Some(path) = self.path(facts, id).or_else(|| self.path(before, id)) else {
            let (scps, rcps) = (account.service_control.clone(), account.resource_control.clone());
            return account.in_organization(position, scps, rcps);
        };
        if let (Some(_), Some(old), Some((_, units))) = (&self.root, &position, path.split_last()) {
            let path = format!("{}/{}/", old.id(), units.join("/"));
            position = Some(Arc::new(Organization::new(old.id(), &path)));
        }
        let [scps, rcps] = TYPES.map(|(kind, name)| -> PolicyLevels {
            let is_enabled =
                facts.items(&node(SETTINGS), Slot::EnabledType).any(|f| f.item == name);
            let levels = path.iter().filter(|_| is_enabled && !account.is_management).map(|id| {
                let attached = facts.items(&node(id), Slot::Attached).map(|fact| &*fact.item);
                let is_listed = self.listed.contains(id)
                    || before.items(&node(id), Slot::Attached).any(|f| f.item == FULL_ACCESS_ID);
                let ids: BTreeSet<_> =
                    attached.chain((!is_listed).then_some(FULL_ACCESS_ID)).collect();
                let compile = |id| [facts, before].iter().find_map(|f| self.compile(f, id, kind));
                ids.into_iter().filter_map(compile).collect::<Vec<_>>()
            });
            // AWS refuses to detach the last SCP, so an empty level never denies everything.
            levels.filter(|level| !level.is_empty()).collect()
        });
        account.in_organization(position, scps, rcps)
    }

    /// Adds the origins, gaps and unplaced policies for the changes to the organization.
    pub(super) fn report(&self, plan: &Transition<'_>, change: &mut Change) {
        let both = [&plan.before, &plan.after];
        let mut below = BTreeMap::<String, BTreeSet<AccountId>>::new();
        for id in change.after.accounts.keys() {
            let path = both.iter().filter_map(|facts| self.path(facts, id.as_str())).flatten();
            for target in path.chain([SETTINGS.to_owned()]) {
                below.entry(target).or_default().insert(*id);
            }
        }
        let mut seen = BTreeSet::new();
        for edit in &plan.edits {
            let address = &edit.resource.address;
            for fact in plan.changes(edit).filter(|fact| fact.object.account.is_none()) {
                if let Some((reason, content)) = self.problem(plan, fact) {
                    change.unexamined.push(gap(edit.resource, reason, content));
                }
                let Fact { object, item, .. } = fact;
                let (id, mut targets) = if object.kind == Kind::Guardrail {
                    let links = both.iter().flat_map(|f| f.references(Slot::Attached, object));
                    (&object.name, links.map(|link| Some(&link.object)).collect())
                } else {
                    (item, vec![Some(object)])
                };
                if targets.is_empty() && self.root.is_none() && both.iter().all(|f| f.has(object)) {
                    targets.push(None);
                }
                for target in targets {
                    let accounts = target.and_then(|target| below.get(&target.name));
                    change.origins.extend(accounts.into_iter().flatten().map(|id| Origin {
                        address: address.clone(),
                        subject: id.to_string(),
                        part: None,
                    }));
                    // The assumed `FullAWSAccess` would hide a change to what a level allows.
                    let is_assumed = self.root.is_none()
                        && target.is_some_and(|t| !self.listed.contains(&t.name));
                    let unplaced = unplaced(plan, address, id, target).filter(|policy| {
                        let mut texts = policy.versions.iter().flatten();
                        accounts.is_none()
                            || (is_assumed && texts.any(|t| canonical(t).contains("\"Allow\"")))
                    });
                    change.unplaced.extend(unplaced.filter(|_| seen.insert((id, target))));
                }
            }
        }
        if self.home.is_some() {
            change.assumptions.push(
                "the account is not the management account, and each level of the organization \
                 that --scp does not list has FullAWSAccess"
                    .into(),
            );
        }
    }

    /// Returns the reason why a changed fact cannot be applied, and the content of the gap.
    fn problem(
        &self,
        plan: &Transition<'_>,
        fact: &Fact,
    ) -> Option<(&'static str, Option<String>)> {
        let Fact { object, slot, item, value } = fact;
        let (old, new) = (plan.before.current(fact), plan.after.current(fact));
        let id = if object.kind == Kind::Guardrail { &object.name } else { item };
        let both = [&plan.before, &plan.after];
        let is_listed = both.iter().any(|facts| facts.has(&guardrail(id)));
        let versions: Vec<_> = both.iter().filter_map(|facts| policy(facts, id)).collect();
        let is_other_type = is_listed && versions.is_empty() && *slot != Slot::Exists;
        let is_unseen = match slot {
            _ if is_other_type => return None,
            // A new account or unit has no principals yet, and only an empty unit can be deleted.
            Slot::Parent if old.is_none() || (new.is_none() && object.name.starts_with("ou-")) => {
                return None;
            }
            Slot::Parent => self.root.is_none() || self.path(&plan.after, &object.name).is_none(),
            Slot::Attached => !is_listed,
            Slot::EnabledType => {
                self.root.is_none() && new.is_none() && TYPES.iter().any(|t| t.1 == item)
            }
            _ => false,
        };
        if [&object.name, item, value].iter().any(|text| Placeholders::is_arbitrary(text)) {
            return Some(("its policy or target is not known until apply", None));
        }
        if versions.iter().any(|v| !Placeholders::is_arbitrary(v.1) && !is_valid(v.1, v.0)) {
            return Some(("its policy is not a valid SCP or RCP", None));
        }
        let reason = "the SCPs or RCPs that it adds or removes are not in the input; pass a \
                      current export of the organization with --account";
        is_unseen.then(|| (reason, Some(format!("{} {item} {old:?} {new:?}", object.name))))
    }
}

/// Returns the change that one policy makes at `target`, if there is one and it can be read.
fn unplaced(
    plan: &Transition<'_>,
    address: &str,
    id: &str,
    target: Option<&Object>,
) -> Option<UnplacedPolicy> {
    let attached = |facts| -> BTreeMap<_, _> {
        let ids =
            target.iter().flat_map(|t| Facts::items(facts, t, Slot::Attached)).map(|f| &*f.item);
        let ids = ids.chain(target.is_none().then_some(id));
        ids.filter_map(|id| Some((id, policy(facts, id)?))).collect()
    };
    let (before, after) = (attached(&plan.before), attached(&plan.after));
    let (old, new) = (before.get(id), after.get(id));
    let is_unchanged = [(old, &after), (new, &before)].iter().all(|(version, others)| {
        version.is_none_or(|v| others.values().any(|other| is_equivalent(other.1, v.1)))
    });
    let mut versions = old.into_iter().chain(new);
    if is_unchanged || versions.any(|v| Placeholders::is_arbitrary(v.1) || !is_valid(v.1, v.0)) {
        return None;
    }
    Some(UnplacedPolicy {
        address: address.to_owned(),
        kind: new.or(old)?.0,
        target: target.map_or("the accounts that it is attached to", |t| &t.name).to_owned(),
        versions: [old, new].map(|version| version.map(|(_, text)| (*text).to_owned())),
    })
}
