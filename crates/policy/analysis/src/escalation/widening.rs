//! Finds the escalation paths that are new or wider than before (ADR 48).
//!
//! Two attack surfaces are compared identity by identity. An identity that only the new one has is
//! a new path. For the others, the prover must show that no step has become allowed.

use std::collections::BTreeSet;

use serde::Serialize;
use tidegate_base::AccountId;
use tidegate_policy::iam_arn;

use super::{
    Goal,
    surface::{AttackSurface, PathStatus, PrivilegedIdentity, Rule, Rules, UNLISTED_ACTION},
};

mod proof;
mod scope;

use proof::{Comparison, Policies};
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
    let reachable = scope::reachable(new, principals);
    let mut arns: Vec<_> = new.identities.keys().map(String::as_str).collect();
    if !principals.is_empty() {
        arns.retain(|arn| reachable.contains(arn));
    }
    let mut comparer = Comparer {
        old,
        new,
        goal,
        // An attribute that only one version tests has any value in the proofs.
        attributes: &old.tested_attributes() & &new.tested_attributes(),
        opened: BTreeSet::new(),
        new_links: new_links(old, new),
        should_continue,
    };

    // Trust policies come first, because comparing a caller depends on which of them are wider.
    let mut trust_changes = Vec::new();
    for arn in arns.into_iter().take_while(|_| should_continue()) {
        let change = comparer.trust(arn);
        if change.is_some() {
            comparer.opened.insert(arn);
        }
        trust_changes.push((arn, change));
    }

    let mut all = Vec::new();
    for (arn, trust) in trust_changes.into_iter().take_while(|_| should_continue()) {
        let Some(found) = worst(trust.into_iter().chain(comparer.identity(arn))) else { continue };
        let before = describe(old, arn);
        let after = describe(new, arn);
        all.push(Widening {
            subject: arn.to_owned(),
            removed: before.difference(&after).cloned().collect(),
            added: after.difference(&before).cloned().collect(),
            ..found
        });
    }

    for (id, before) in &old.guardrails {
        if before.hidden.is_some() && new.guardrails.get(id) != Some(before) {
            let found = Widening::unknown("its hidden SCPs or RCPs have changed");
            all.push(Widening { subject: format!("account {id}"), ..found });
        }
    }
    let stopped = (!should_continue()).then_some("the comparison was stopped before it finished");
    if let Some(reason) = new.incomplete.as_deref().or(stopped) {
        all.push(Widening { subject: "other identities".into(), ..Widening::unknown(reason) });
    }
    all
}

/// Returns the first confirmed change, or else the first unknown one.
fn worst(changes: impl IntoIterator<Item = Widening>) -> Option<Widening> {
    super::steps::most_certain(changes, |change| !change.is_unknown)
}

/// Returns one line for each statement and attribute that applies to an identity.
fn describe(surface: &AttackSurface, arn: &str) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let mut add = |label: &str, rules: &Rules| {
        lines.extend(rules.iter().map(|rule| format!("{label}: {rule}")));
    };
    let guardrails = surface.guardrails_of(arn);
    add("RCP", &guardrails.rcps);
    for level in &guardrails.scps {
        add("SCP", level);
    }

    if let Some(identity) = surface.identities.get(arn) {
        add("trust", &identity.trust);
        add("policy", &identity.permissions);
        if let Some(boundary) = &identity.boundary {
            add("boundary", boundary);
        }
        lines.extend(identity.attributes.iter().map(|(name, value)| format!("{name}: {value}")));
        lines.extend(identity.exceptions.iter().map(|action| format!("exception: {action}")));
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

/// The two versions of an identity that both surfaces have.
struct Versions<'a> {
    arn: &'a str,
    old: &'a PrivilegedIdentity,
    new: &'a PrivilegedIdentity,
    /// Its permissions, boundary and SCPs in each version.
    before: Policies<'a>,
    after: Policies<'a>,
}

impl<'a> Versions<'a> {
    /// Returns a comparison of two sets of policies for this identity's requests.
    fn comparing<'p>(&self, old: Policies<'p>, new: Policies<'p>) -> Comparison<'p>
    where
        'a: 'p,
    {
        Comparison { old, new, caller: Some(self.arn), role: None }
    }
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
    fn prove(&self, comparison: Comparison<'_>, requests: &[Requests]) -> Option<Widening> {
        comparison.find_new_request(requests, self.should_continue)
    }

    /// Compares who can assume a role, if the caller's own policies allow it.
    fn trust(&self, arn: &str) -> Option<Widening> {
        if !iam_arn::has_type(arn, "role") {
            return None;
        }
        let comparison = Comparison {
            old: Policies::of_role(self.old, arn)?,
            new: Policies::of_role(self.new, arn)?,
            caller: None,
            role: Some(arn),
        };
        let found = self.prove(comparison, &[Requests::new(SESSION_ACTIONS, [arn])])?;
        Some(if found.is_unknown { found } else { Widening::found("it admits more callers") })
    }

    /// Compares everything about an identity other than its trust policy.
    fn identity(&self, arn: &str) -> Option<Widening> {
        let new = self.new.identities.get(arn)?;
        let old = self.old.identities.get(arn);
        if new.has_goal() && !old.is_some_and(PrivilegedIdentity::has_goal) {
            return Some(Widening::found("it now has the access"));
        }
        if let Some(old) = old {
            let before = Policies::of_caller(self.old, arn, old);
            let after = Policies::of_caller(self.new, arn, new);
            return self.known_identity(&Versions { arn, old, new, before, after });
        }
        match new.access {
            // The search reports this result itself.
            PathStatus::Unknown => None,
            PathStatus::Indirect => {
                let user = new.used_by.as_deref().unwrap_or("a principal");
                Some(Widening::found(format!("{user} can now use it as part of a path")))
            }
            PathStatus::Unexamined => {
                Some(Widening::unknown("it may now reach an account that was not read"))
            }
            PathStatus::Possible | PathStatus::Conditional | PathStatus::Certain => {
                Some(Widening::found("it can now get the access"))
            }
        }
    }

    fn known_identity(&self, versions: &Versions<'_>) -> Option<Widening> {
        let Versions { arn, old, new, .. } = *versions;
        let mut found = Vec::from_iter(self.permissions(versions));
        found.extend(self.linked_workloads(versions));

        let has_path = new.access > PathStatus::Unknown;
        if has_path && new.access > old.access {
            found.push(Widening::found("its path needs less than before"));
        }
        if has_path && old.limited && !new.limited
            || new.already && new.exceptions.is_empty() && !old.exceptions.is_empty()
        {
            found.push(Widening::found("its access no longer has exceptions"));
        }
        if new.instance_profile && !old.instance_profile {
            found.push(Widening::found("it is now in an instance profile"));
        }
        if self.attributes.iter().any(|name| old.attributes.get(name) != new.attributes.get(name)) {
            found.push(Widening::found("an attribute that a policy tests has changed"));
        }
        // A missing policy can turn any change into a wider path.
        if old != new || self.old.guardrails_of(arn) != self.new.guardrails_of(arn) {
            found.extend(new.unreadable.iter().map(Widening::unknown));
        }
        worst(found)
    }

    /// Returns `true` if an identity has nothing to gain in its own account.
    fn is_full_administrator(&self, identity: &PrivilegedIdentity) -> bool {
        *self.goal == Goal::Administrator && identity.has_goal() && identity.exceptions.is_empty()
    }

    /// Checks whether an identity can enter a workload that was given a privileged role.
    fn linked_workloads(&self, versions: &Versions<'_>) -> Option<Widening> {
        if self.is_full_administrator(versions.old) {
            return None;
        }
        // The link is new, so every allowed request is.
        let no_rules = Rules::new();
        let nothing = Policies { permissions: Some(&no_rules), ..Policies::default() };
        let comparison = versions.comparing(nothing, versions.after);

        let account = AccountId::in_arn(versions.arn);
        worst(self.new_links.iter().filter_map(|&NewLink { workload, role }| {
            if role == versions.arn || AccountId::in_arn(role) != account {
                return None;
            }
            let found = self.prove(comparison, &[scope::entering(versions.new, workload)?])?;
            let reason = format!("it can run code in {workload}, which now has the role {role}");
            Some(if found.is_unknown { found } else { Widening::found(reason) })
        }))
    }

    /// Compares the steps that an identity can take, and its access to the goal itself.
    fn permissions(&self, versions: &Versions<'_>) -> Option<Widening> {
        let Versions { arn, old, before, after, .. } = *versions;
        let mut found = Vec::new();
        if !self.is_full_administrator(old) && before != after {
            found.extend(self.steps(versions));
            found.extend(self.exceptions(versions));
        }

        if let Goal::Access { action, resource } = self.goal {
            let requests = [Requests::new([action], [resource])];
            // The resource can belong to an account that the RCPs do not govern.
            found.extend(self.prove(versions.comparing(before, after), &requests));
            let before = Policies { rcps: Some(&self.old.guardrails_of(arn).rcps), ..before };
            let after = Policies { rcps: Some(&self.new.guardrails_of(arn).rcps), ..after };
            found.extend(self.prove(versions.comparing(before, after), &requests));
        }

        let account = AccountId::digits_in_arn(arn)?;
        let roles = self.new.identities.iter().filter(|(_, role)| role.may_trust(account));
        let assumed = roles.filter_map(|(arn, role)| self.assumption(versions, arn, &role.trust));
        worst(found.into_iter().chain(assumed))
    }

    /// Compares the calls that may be steps, apart from assuming a privileged role.
    fn steps(&self, versions: &Versions<'_>) -> Option<Widening> {
        let Versions { arn, old, new, before, after } = *versions;
        let mut requests = scope::steps(self.new, arn, new);
        let rules = before.caller_rules().chain(after.caller_rules()).collect();
        requests.push(scope::other_calls(self.new, arn, new, &rules));
        requests.extend(scope::beyond_path(new));
        if *self.goal == Goal::Administrator {
            let action = if old.exceptions.is_empty() { UNLISTED_ACTION } else { "*" };
            requests.push(Requests::new([action], ["*"]));
        }
        self.prove(versions.comparing(before, after), &requests)
    }

    /// Compares whether an identity can assume `role`, whose trust policy is now `trust`.
    fn assumption(&self, versions: &Versions<'_>, role: &str, trust: &Rules) -> Option<Widening> {
        let Versions { arn, old, before, after, .. } = *versions;
        let old_trust = match self.old.identities.get(role) {
            Some(earlier) if !self.opened.contains(role) => &earlier.trust,
            _ => trust,
        };
        let is_local = AccountId::digits_in_arn(role) == AccountId::digits_in_arn(arn);
        if is_local && self.is_full_administrator(old) {
            return None;
        }
        let comparison = Comparison {
            old: Policies { trust: Some(old_trust), ..before },
            new: Policies { trust: Some(trust), ..after },
            caller: Some(arn),
            role: Some(role),
        };
        if comparison.old == comparison.new {
            return None;
        }
        let actions = ["sts:AssumeRole", "sts:SetSourceIdentity", "sts:TagSession"];
        self.prove(comparison, &[Requests::new(actions, [role])])
    }

    /// Compares, on all actions, the policies that can make an administrator with exceptions or
    /// conditions.
    fn exceptions(&self, versions: &Versions<'_>) -> Option<Widening> {
        let Versions { old, before, after, .. } = *versions;
        if *self.goal != Goal::Administrator || !old.boundary.iter().all(is_open_ended) {
            return None;
        }
        // An SCP is not an exception.
        let before = Policies { scps: after.scps, ..before };
        let everything = [Requests::new(["*"], ["*"])];

        let mut found = Vec::new();
        if old.exceptions.is_empty() && (old.already || is_open_ended(&old.permissions)) {
            found.extend(self.prove(versions.comparing(before, after), &everything));
        }

        // A path can add any allow, which leaves the denies and the boundary as its exceptions.
        let may_end_a_path = old.access < PathStatus::Possible
            && self.old.identities.values().any(PrivilegedIdentity::has_limited_path);
        if old.has_limited_path() || may_end_a_path {
            let old_rules = with_every_allow(&old.permissions);
            let new_rules = with_every_allow(&versions.new.permissions);
            let before = Policies { permissions: Some(&old_rules), ..before };
            let after = Policies { permissions: Some(&new_rules), ..after };
            found.extend(self.prove(versions.comparing(before, after), &everything));
        }
        worst(found)
    }
}

/// Returns `true` if `rules` may allow actions and resources that they do not name.
fn is_open_ended(rules: &Rules) -> bool {
    let open = rules.iter().filter(|rule| rule.is_allow() && rule.covers(UNLISTED_ACTION));
    open.flat_map(Rule::resource_bounds).any(|pattern| pattern == "*")
}

/// Replaces the allows of `rules` with one for everything.
fn with_every_allow(rules: &Rules) -> Rules {
    let denies = rules.iter().filter(|rule| !rule.is_allow());
    denies.cloned().chain([Rule::allow_all()]).collect()
}
