//! Finds the escalation paths that are new or wider than before (ADR 48).

use std::{collections::BTreeSet, sync::Arc};

use serde::Serialize;
use serde_json::json;
use tidegate_base::AccountId;
use tidegate_policy::{PolicyKind, PolicySet, iam_arn, with_rcp_full_access};

use super::{
    ALLOW_ALL, Goal,
    surface::{AttackSurface, Guardrails, Privileged, Rule, Rules, Standing, UNLISTED_ACTION},
    world::Policy,
};
use crate::{
    glob::Glob,
    reachability::{
        Caller, CallerKind, SearchLimit,
        documents::DocumentCache,
        prove::{Budget, Proof, Query, all_classes},
    },
};

mod scope;

use scope::{Requests, SESSION_ACTIONS};

/// A change that was not proved to leave the paths to the goal as narrow as they were.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Widening {
    /// The ARN of the identity that changed, or a phrase for several identities.
    pub subject: String,
    /// A clause that describes the change.
    pub reason: String,
    /// Whether the change could be neither confirmed nor ruled out.
    pub is_unknown: bool,
    /// The statements and attributes that only the old version has.
    pub removed: Vec<String>,
    /// Those that only the new version has.
    pub added: Vec<String>,
}

impl Widening {
    fn found(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..Self::default() }
    }

    fn unknown(reason: impl Into<String>) -> Self {
        Self { is_unknown: true, ..Self::found(reason) }
    }
}

/// Compares the paths to `goal` in two versions of some accounts. Unless `principals` is empty,
/// only the identities that they may be able to use are compared. Once `should_continue` returns
/// `false`, the rest is unknown.
pub fn widenings(
    old: &AttackSurface,
    new: &AttackSurface,
    goal: &Goal,
    principals: &[String],
    should_continue: &dyn Fn() -> bool,
) -> Vec<Widening> {
    // An attribute that only one version tests has any value in the proofs.
    let attributes = &old.tested_attributes() & &new.tested_attributes();
    let mut comparer = Comparer {
        old,
        new,
        goal,
        attributes,
        opened: BTreeSet::new(),
        new_links: new_links(old, new),
        should_continue,
    };
    let reachable = scope::reachable(new, principals);
    let arns = new.identities.keys().map(String::as_str);
    let arns = arns.filter(|arn| principals.is_empty() || reachable.contains(arn));
    let trusts: Vec<_> =
        arns.take_while(|_| should_continue()).map(|arn| (arn, comparer.trust(arn))).collect();
    comparer.opened = trusts.iter().filter(|(_, found)| found.is_some()).map(|t| t.0).collect();
    let mut all = Vec::new();
    for (arn, trust) in trusts.into_iter().take_while(|_| should_continue()) {
        let Some(found) = worst(trust.into_iter().chain(comparer.identity(arn))) else { continue };
        let [before, after] = [old, new].map(|surface| describe(surface, arn));
        let (removed, added) = (Vec::from_iter(&before - &after), Vec::from_iter(&after - &before));
        all.push(Widening { subject: arn.to_owned(), removed, added, ..found });
    }
    for (id, before) in old.guardrails.iter().filter(|(_, before)| before.hidden.is_some()) {
        if new.guardrails.get(id) != Some(before) {
            let found = Widening::unknown("its hidden SCPs or RCPs have changed");
            all.push(Widening { subject: format!("account {id}"), ..found });
        }
    }
    let stopped = (!should_continue()).then_some("the comparison was stopped before it finished");
    let incomplete = new.incomplete.as_deref().or(stopped).map(Widening::unknown);
    all.extend(incomplete.map(|found| Widening { subject: "other identities".into(), ..found }));
    all
}

/// Returns the first confirmed change, or else the first unknown one.
fn worst(mut changes: impl Iterator<Item = Widening>) -> Option<Widening> {
    let first = changes.next()?;
    if first.is_unknown {
        changes.find(|next| !next.is_unknown).or(Some(first))
    } else {
        Some(first)
    }
}

fn guardrails<'a>(surface: &'a AttackSurface, arn: &str) -> &'a Guardrails {
    static NONE: Guardrails =
        Guardrails { scps: BTreeSet::new(), rcps: Rules::new(), hidden: None };
    AccountId::digits_in_arn(arn).and_then(|id| surface.guardrails.get(id)).unwrap_or(&NONE)
}

/// Returns one line for each statement and attribute that applies to an identity.
fn describe(surface: &AttackSurface, arn: &str) -> BTreeSet<String> {
    let (shared, mut lines) = (guardrails(surface, arn), BTreeSet::new());
    let mut lists = vec![("RCP", &shared.rcps)];
    lists.extend(shared.scps.iter().map(|level| ("SCP", level)));
    if let Some(one) = surface.identities.get(arn) {
        lists.extend([("trust", &one.trust), ("policy", &one.permissions)]);
        lists.extend(one.boundary.iter().map(|rules| ("boundary", rules)));
        lines.extend(one.attributes.iter().map(|(name, value)| format!("{name}: {value}")));
        lines.extend(one.exceptions.iter().map(|action| format!("exception: {action}")));
    }
    for (label, rules) in lists {
        lines.extend(rules.iter().map(|rule| format!("{label}: {rule}")));
    }
    lines
}

/// A link from a workload to a privileged role that only the new version has.
struct NewLink<'a> {
    workload: &'a str,
    role: &'a str,
}

fn new_links<'a>(old: &AttackSurface, new: &'a AttackSurface) -> Vec<NewLink<'a>> {
    let mut links = Vec::new();
    for (role, identity) in &new.identities {
        let earlier = old.identities.get(role);
        for workload in &identity.workloads {
            if earlier.is_none_or(|earlier| !earlier.workloads.contains(workload)) {
                links.push(NewLink { workload, role });
            }
        }
    }
    links
}

struct Comparer<'a> {
    old: &'a AttackSurface,
    new: &'a AttackSurface,
    goal: &'a Goal,
    /// The attributes that both versions test.
    attributes: BTreeSet<String>,
    /// The roles that are reported for their trust, which is not repeated for each caller.
    opened: BTreeSet<&'a str>,
    new_links: Vec<NewLink<'a>>,
    should_continue: &'a dyn Fn() -> bool,
}

impl Comparer<'_> {
    /// Compares who can assume a role, if the caller's own policies allow it.
    fn trust(&self, arn: &str) -> Option<Widening> {
        let [old, new] = [self.old, self.new].map(|surface| {
            let trust = Some(&surface.identities.get(arn)?.trust);
            Some(Policies {
                trust,
                rcps: Some(&guardrails(surface, arn).rcps),
                ..Policies::default()
            })
        });
        let sides = [old?, new.filter(|_| iam_arn::has_type(arn, "role"))?];
        let found =
            self.compare(sides, None, Some(arn), &[Requests::new(SESSION_ACTIONS, [arn])])?;
        Some(if found.is_unknown { found } else { Widening::found("it admits more callers") })
    }

    fn identity(&self, arn: &str) -> Option<Widening> {
        let new = self.new.identities.get(arn)?;
        let old = self.old.identities.get(arn);
        let reason = match (old, new.access) {
            _ if new.has_goal() && !old.is_some_and(Privileged::has_goal) => {
                "it now has the access"
            }
            // The search reports this result itself.
            (None, Standing::Unknown) => return None,
            (None, Standing::Indirect) => {
                let user = new.used_by.as_deref().unwrap_or("a principal");
                return Some(Widening::found(format!("{user} can now use it as part of a path")));
            }
            (None, Standing::Unexamined) => {
                return Some(Widening::unknown("it may now reach an account that was not read"));
            }
            (None, _) => "it can now get the access",
            (Some(old), _) => return self.known_identity(arn, old, new),
        };
        Some(Widening::found(reason))
    }

    fn known_identity(&self, arn: &str, old: &Privileged, new: &Privileged) -> Option<Widening> {
        let has_path = new.access > Standing::Unknown;
        let differs = |name: &String| old.attributes.get(name) != new.attributes.get(name);
        let changes = [
            (has_path && new.access > old.access, "its path needs less than before"),
            (
                has_path && old.limited && !new.limited
                    || new.already && new.exceptions.is_empty() && !old.exceptions.is_empty(),
                "its access no longer has exceptions",
            ),
            (new.instance_profile && !old.instance_profile, "it is now in an instance profile"),
            (self.attributes.iter().any(differs), "an attribute that a policy tests has changed"),
        ];
        let changes = changes.into_iter().filter(|c| c.0).map(|c| Widening::found(c.1));
        // A missing policy can turn any change into a wider path.
        let is_changed = old != new || guardrails(self.old, arn) != guardrails(self.new, arn);
        let unreadable = new.unreadable.iter().filter(|_| is_changed).map(Widening::unknown);
        let allowed = self.permissions(arn, old, new).into_iter();
        let linked = self.linked_workloads(arn, old, new);
        worst(allowed.chain(linked).chain(changes).chain(unreadable))
    }

    /// Checks whether an identity can enter a workload that was given a privileged role.
    fn linked_workloads(&self, arn: &str, old: &Privileged, new: &Privileged) -> Option<Widening> {
        if *self.goal == Goal::Administrator && old.has_goal() && old.exceptions.is_empty() {
            return None;
        }
        let nothing = Rules::new();
        let before = Policies { permissions: Some(&nothing), ..Policies::default() };
        let after = Policies {
            permissions: Some(&new.permissions),
            boundary: new.boundary.as_ref(),
            scps: Some(&guardrails(self.new, arn).scps),
            ..Policies::default()
        };
        let account = AccountId::in_arn(arn);
        let links = self.new_links.iter();
        let links =
            links.filter(|link| link.role != arn && AccountId::in_arn(link.role) == account);
        worst(links.filter_map(|NewLink { workload, role }| {
            let requests = scope::entering(new, workload)?;
            let found = self.compare([before, after], Some(arn), None, &[requests])?;
            let reason = format!("it can run code in {workload}, which now has the role {role}");
            Some(if found.is_unknown { found } else { Widening::found(reason) })
        }))
    }

    /// Compares the steps that an identity can take, and its access to the goal itself.
    fn permissions(&self, arn: &str, old: &Privileged, new: &Privileged) -> Option<Widening> {
        let [before, after] = [(self.old, old), (self.new, new)].map(|(surface, one)| Policies {
            permissions: Some(&one.permissions),
            boundary: one.boundary.as_ref(),
            scps: Some(&guardrails(surface, arn).scps),
            ..Policies::default()
        });
        // A full administrator has nothing to gain in its own account.
        let is_full =
            *self.goal == Goal::Administrator && old.has_goal() && old.exceptions.is_empty();
        let mut found = Vec::new();
        if !is_full && before != after {
            let mut requests = scope::steps(self.new, arn, new);
            let lists = [before, after].into_iter().flat_map(|side| {
                side.scps.into_iter().flatten().chain(side.permissions).chain(side.boundary)
            });
            requests.push(scope::other_calls(self.new, arn, new, &lists.flatten().collect()));
            if *self.goal == Goal::Administrator {
                let has_exceptions = !old.exceptions.is_empty();
                requests.push(Requests::new(
                    [if has_exceptions { "*" } else { UNLISTED_ACTION }],
                    ["*"],
                ));
            }
            found.extend(self.compare([before, after], Some(arn), None, &requests));
            found.extend(self.exceptions(arn, old, [before, after]));
        }
        if let Goal::Access { action, resource } = self.goal {
            let guarded = [(self.old, before), (self.new, after)].map(|(surface, side)| Policies {
                rcps: Some(&guardrails(surface, arn).rcps),
                ..side
            });
            // The resource can belong to an account that the RCPs do not govern.
            for sides in [[before, after], guarded] {
                found.extend(self.compare(
                    sides,
                    Some(arn),
                    None,
                    &[Requests::new([action], [resource])],
                ));
            }
        }
        let (account, is_same) = (AccountId::digits_in_arn(arn)?, before == after);
        let assumed = self.new.identities.iter().filter_map(|(role, target)| {
            target.trusted().find(|n| *n == "*" || n.contains(account) || n.starts_with('A'))?;
            let earlier = self.old.identities.get(role).filter(|_| !self.opened.contains(&**role));
            let trust = &earlier.unwrap_or(target).trust;
            let is_local = AccountId::digits_in_arn(role) == Some(account);
            if is_full && is_local || is_same && *trust == target.trust {
                return None;
            }
            let sides = [(before, trust), (after, &target.trust)]
                .map(|(side, trust)| Policies { trust: Some(trust), ..side });
            let actions = SESSION_ACTIONS.iter().filter(|action| !action.contains("With"));
            self.compare(sides, Some(arn), Some(role), &[Requests::new(actions, [role])])
        });
        worst(found.into_iter().chain(assumed))
    }

    /// Compares, on all actions, the policies that can make an administrator with exceptions or
    /// conditions.
    fn exceptions(
        &self,
        arn: &str,
        old: &Privileged,
        [before, after]: [Policies<'_>; 2],
    ) -> Option<Widening> {
        let is_open = |rules: &Rules| {
            let open = rules.iter().filter(|rule| rule.is_allow() && rule.covers(UNLISTED_ACTION));
            open.flat_map(Rule::resource_bounds).any(|pattern| pattern == "*")
        };
        if *self.goal != Goal::Administrator || !old.boundary.iter().all(is_open) {
            return None;
        }
        // An SCP is not an exception.
        let before = Policies { scps: after.scps, ..before };
        let everything = [Requests::new(["*"], ["*"])];
        let mut found = Vec::new();
        if old.exceptions.is_empty() && (old.already || is_open(&old.permissions)) {
            found.extend(self.compare([before, after], Some(arn), None, &everything));
        }
        // A path can add any allow, which leaves the denies and the boundary as its exceptions.
        let is_used = old.access < Standing::Possible
            && self.old.identities.values().any(|one| one.limited && !one.already);
        if old.limited && !old.already || is_used {
            let [earlier, later] = [before, after].map(|side| -> Rules {
                let denies = side.permissions.into_iter().flatten().filter(|r| !r.is_allow());
                denies.cloned().chain([Rule::allow_all()]).collect()
            });
            let sides = [(before, &earlier), (after, &later)]
                .map(|(side, rules)| Policies { permissions: Some(rules), ..side });
            found.extend(self.compare(sides, Some(arn), None, &everything));
        }
        worst(found.into_iter())
    }

    /// Searches `requests` for one that only the second side allows. Without a `caller`, anyone can
    /// make it. `role` is the owner of the trust policies.
    fn compare(
        &self,
        [old, new]: [Policies<'_>; 2],
        caller: Option<&str>,
        role: Option<&str>,
        requests: &[Requests],
    ) -> Option<Widening> {
        if old == new {
            return None;
        }
        let Some((old, new)) = old.compile().zip(new.compile()) else {
            return Some(Widening::unknown("a recorded statement is invalid"));
        };
        let (documents, owner) =
            (DocumentCache::new(&[&old, &new]), role.and_then(AccountId::in_arn));
        let classes = match caller {
            Some(arn) => user_of(arn).map(|caller| vec![caller.into()]),
            None => all_classes(&documents.all(), owner.as_slice(), &[]),
        };
        let Some(classes) = classes else {
            return Some(Widening::unknown(SearchLimit::Budget.description()));
        };
        let globs = |all: &BTreeSet<String>| all.iter().map(|p| Glob::new(p)).collect::<Vec<_>>();
        let requests = requests.iter().filter(|r| !r.actions.is_empty() && !r.resources.is_empty());
        worst(requests.filter_map(|Requests { actions, resources }| {
            let query = Query {
                denied_by: Some(&old),
                actions: &globs(actions),
                resources: &globs(resources),
                owner,
                policy_must_allow: role.is_some(),
                ..Query::new(&documents, &new)
            };
            match query.prove(&classes, &Budget::new(self.should_continue)) {
                Proof::Proved => None,
                Proof::Unknown(limit) => Some(Widening::unknown(limit.description())),
                Proof::Refuted(witness) => Some(Widening::found(format!(
                    "it is allowed more, such as {} on {}",
                    witness.action, witness.resource
                ))),
            }
        }))
    }
}

/// One side of a proof.
#[derive(Clone, Copy, Default, PartialEq)]
struct Policies<'a> {
    /// `None` allows everything.
    permissions: Option<&'a Rules>,
    boundary: Option<&'a Rules>,
    trust: Option<&'a Rules>,
    scps: Option<&'a BTreeSet<Rules>>,
    rcps: Option<&'a Rules>,
}

impl Policies<'_> {
    /// Returns `None` if a statement is invalid.
    fn compile(self) -> Option<PolicySet> {
        const ALLOW_NONE: &str =
            r#"{"Statement":{"Effect":"Allow","NotAction":"*","Resource":"*"}}"#;
        let parse = |text: &str, kind| Policy::parse(text, kind).compiled;
        let compile = |rules: &Rules, kind| {
            if rules.is_empty() {
                return parse(ALLOW_NONE, PolicyKind::Identity);
            }
            let text = json!({"Version": "2012-10-17", "Statement": rules}).to_string();
            // An RCP must use this spelling.
            parse(&text.replace(r#""Principal":{"AWS":["*"]}"#, r#""Principal":"*""#), kind)
        };
        let all = |rules: Option<&Rules>, kind| -> Option<Vec<Arc<_>>> {
            rules.into_iter().map(|rules| compile(rules, kind)).collect()
        };
        let identity = match self.permissions {
            Some(rules) => compile(rules, PolicyKind::Identity),
            None => parse(ALLOW_ALL, PolicyKind::Identity),
        };
        let scps = self
            .scps
            .into_iter()
            .flatten()
            .map(|level| all(Some(level), PolicyKind::ServiceControl));
        let rcps = all(self.rcps.filter(|rules| !rules.is_empty()), PolicyKind::ResourceControl)?;
        Some(PolicySet {
            identity: vec![identity?],
            boundary: all(self.boundary, PolicyKind::Identity)?.pop(),
            resource: all(self.trust, PolicyKind::Trust)?.pop(),
            service_control: scps.collect::<Option<_>>()?,
            resource_control: with_rcp_full_access(rcps.into_iter().map(|p| vec![p]).collect()),
            ..PolicySet::default()
        })
    }
}

/// Returns the caller that has the permissions of a user, role, group or policy.
fn user_of(arn: &str) -> Option<Caller> {
    if iam_arn::has_type(arn, "user") || iam_arn::has_type(arn, "role") {
        return Caller::from_arn(arn);
    }
    Some(Caller::any_in_account(CallerKind::Account, arn, AccountId::in_arn(arn)?))
}
