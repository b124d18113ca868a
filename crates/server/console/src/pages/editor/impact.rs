//! Computes who gains and loses access from a draft, taking each principal's other policies into
//! account.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_model::{AccountState, EntityKind, ResolvedCaller};
use tidegate_policy::{
    CompiledPolicy, Effect, PolicyDocument, PolicyKind, PolicySet, PolicySource, PrincipalKind,
    authorize, global_keys::Source, iam_arn,
};
use tidegate_policy_analysis::{
    reachability::{
        AccessChange, CompareScope, Comparison, Difference, SearchLimit, Verdict, compare_policies,
        isolate_policy, may_allow_action,
    },
    snapshot::PolicyLevels,
};

use super::{comparison, target::Target, usage::Usage};
use crate::{
    conditions,
    context::PageContext,
    humanize::{count, join_names, short_name},
    node::{ConsoleError, Snapshot},
};

/// No new comparison starts after this many milliseconds.
const TIME_BUDGET_MS: u64 = 10_000;
/// Maximum number of losses for which the audit log is searched for recent use.
const COUNTED_LOSSES_MAX: usize = 40;
/// Maximum number of gains, and of losses, shown.
const EFFECTS_MAX: usize = 20;

#[derive(Default)]
pub(super) struct Impact {
    pub(super) gains: Vec<ImpactRow>,
    pub(super) losses: Vec<ImpactRow>,
    /// True if an empty list is proved: no principal is affected in that way.
    pub(super) is_complete: bool,
    pub(super) notes: BTreeSet<String>,
}

pub(super) struct ImpactRow {
    pub(super) summary: String,
    pub(super) example: String,
    /// For a loss, a summary of recent use from the audit log.
    pub(super) usage: String,
    pub(super) uses: usize,
}

/// Principals with equivalent policies, which can share one comparison.
struct PrincipalClass {
    sample: Arc<ResolvedCaller>,
    arns: Vec<Arc<str>>,
}

/// The principals that a draft applies to.
struct Affected {
    /// The classes, largest first. Their policy sets have no guardrails.
    classes: Vec<PrincipalClass>,
    total: usize,
    /// The account's SCPs. Its RCPs rule nothing out, since they govern only its own resources.
    scps: PolicyLevels,
    /// The names of the principals whose policies are unknown.
    unknown: Vec<String>,
}

impl Impact {
    pub(super) fn unknown(note: &str) -> Self {
        Self { notes: [note.to_owned()].into(), ..Self::default() }
    }

    pub(super) fn none(note: &str) -> Self {
        Self { is_complete: true, ..Self::unknown(note) }
    }

    pub(super) async fn compute(
        ctx: &PageContext<'_>,
        target: &Target,
        draft: &str,
    ) -> Result<Self, ConsoleError> {
        let Some(source) = &target.source else {
            return Ok(Self::none("A new policy has no effect until it is attached."));
        };
        let draft = compile(source, draft, target.kind())?;
        let mut impact = Self { is_complete: true, ..Self::default() };
        impact.notes.extend(ctx.viewer.guardrail_caveat());
        if target.kind() == PolicyKind::Trust {
            impact.add_trust(ctx, target, &draft).await?;
        } else {
            impact.add_principals(ctx, &draft).await?;
        }
        impact.notes.insert(
            "This result assumes that all other policies, and all tags, stay as they are. It does \
             not follow the roles that a principal can assume."
                .to_owned(),
        );
        impact.losses.sort_by_key(|change| core::cmp::Reverse(change.uses));
        for (lines, name) in [(&mut impact.gains, "gains"), (&mut impact.losses, "losses")] {
            if lines.len() > EFFECTS_MAX {
                impact.notes.insert(format!("Showing {EFFECTS_MAX} of {} {name}.", lines.len()));
                lines.truncate(EFFECTS_MAX);
            }
        }
        Ok(impact)
    }

    async fn add_trust(
        &mut self,
        ctx: &PageContext<'_>,
        target: &Target,
        draft: &Arc<CompiledPolicy>,
    ) -> Result<(), ConsoleError> {
        self.notes.insert(
            "Unless a line says otherwise, it assumes that the caller’s own policies allow \
             assuming the role."
                .to_owned(),
        );
        let after = isolate_policy(draft, PolicyKind::Trust);
        let before = match target.arn {
            Some(_) => isolate_policy(
                &compile(draft.source(), &target.text, PolicyKind::Trust)?,
                PolicyKind::Trust,
            ),
            None => PolicySet::default(),
        };
        let (account, role) =
            (ctx.viewer.account, target.arn.clone().unwrap_or_else(|| ctx.arn("role/new")));
        let comparison = comparison::run_with_timeout(ctx, move |should_continue| {
            let scope = CompareScope {
                resource: Some(role),
                service: Some("sts"),
                ..CompareScope::all_callers(&before, &after, Some(account))
            };
            compare_policies([&before, &after], PolicyKind::Trust, &scope, should_continue)
        });
        for difference in self.differences(comparison.await?) {
            let callers: Vec<_> = difference
                .callers
                .iter()
                .map(|caller| describe_caller(caller, account.as_str()))
                .collect();
            let mut change = access_change(&join_names(&callers), &difference);
            if is_denied_by_rcps(ctx, &difference) {
                change.summary += ", but a resource control policy may deny it";
            }
            match difference.change {
                AccessChange::Widened => self.gains.push(change),
                AccessChange::Narrowed if target.arn.is_some() => self.losses.push(change),
                AccessChange::Narrowed => {}
            }
        }
        Ok(())
    }

    async fn add_principals(
        &mut self,
        ctx: &PageContext<'_>,
        draft: &Arc<CompiledPolicy>,
    ) -> Result<(), ConsoleError> {
        ctx.require("iam:GetAccountAuthorizationDetails", "*")?;
        let snapshot = ctx.node.snapshot("GetAccountAuthorizationDetails", None).await?;
        let policy = Arc::clone(draft);
        let classified = ctx.compute_within(comparison::COMPARISON_TIME_MAX, move |more| {
            classify(&snapshot, &policy, more)
        });
        let Affected { classes, total, scps: levels, unknown } = classified.await??;
        let is_uniform = !levels.iter().flatten().any(|policy| is_principal_specific(policy));
        if !unknown.is_empty() {
            self.notes.insert(format!(
                "The effect on {} is unknown: a policy is missing or invalid.",
                join_names(&unknown)
            ));
        }
        let (start, mut compared, mut usage) = (ctx.node.system_time().0, 0, Usage::default());
        for PrincipalClass { sample, arns } in classes {
            let after = with_draft(&sample.policies, draft);
            let (principal, policies) = (Arc::clone(&sample), after.clone());
            let (services, scps) = (ctx.viewer.services.clone(), levels.clone());
            let is_representative = is_uniform || arns.len() == 1;
            let comparison = comparison::run_with_timeout(ctx, move |should_continue| {
                let principal = (&*principal, is_representative);
                comparison::compare_within(&scps, principal, &policies, services, should_continue)
            })
            .await?;
            let names = join_names(&arns.iter().map(|arn| short_name(arn)).collect::<Vec<_>>());
            for mut difference in self.differences(comparison) {
                comparison::shorten_example(&mut difference, [&sample.policies, &after]);
                let mut change = access_change(&names, &difference);
                let example = difference.witness.action.as_str();
                if !sample.principal.service_linked && !may_allow_action(&levels, example) {
                    change.example.clear();
                }
                if difference.change == AccessChange::Widened {
                    self.gains.push(change);
                } else {
                    (change.uses, change.usage) = if self.losses.len() < COUNTED_LOSSES_MAX {
                        usage.summarize(ctx, &arns, &difference, [&sample.policies, &after]).await
                    } else {
                        (0, "Recent use was not checked.".to_owned())
                    };
                    self.losses.push(change);
                }
            }
            compared += arns.len();
            if ctx.node.system_time().0.abs_diff(start) > TIME_BUDGET_MS {
                break;
            }
        }
        self.is_complete &= compared == total;
        self.notes.insert(match total {
            0 => "This policy does not apply to any user or role.".to_owned(),
            _ if compared + unknown.len() == total => {
                format!(
                    "Analyzed {}, including their other policies.",
                    count(compared, "principal")
                )
            }
            _ => format!(
                "Analyzed only {compared} of {} within the time limit.",
                count(total, "principal")
            ),
        });
        Ok(())
    }

    /// Records what the comparison left open and returns its differences.
    fn differences(&mut self, comparison: Comparison) -> Vec<Difference> {
        for (change, verb) in [(AccessChange::Widened, "gains"), (AccessChange::Narrowed, "loses")]
        {
            if let Some(reason) = comparison.unknown_reason(change).map(SearchLimit::description) {
                self.is_complete = false;
                self.notes.insert(format!("It is unknown who {verb} access: {reason}."));
            }
        }
        let limits = comparison.limits.iter().filter(|_| !comparison.differences.is_empty());
        self.notes.extend(
            limits.map(|limit| format!("There may be more examples: {}.", limit.description())),
        );
        comparison.differences
    }
}

fn compile(
    source: &PolicySource,
    text: &str,
    kind: PolicyKind,
) -> Result<Arc<CompiledPolicy>, ConsoleError> {
    let document = PolicyDocument::parse(text, kind)
        .map_err(|error| ConsoleError::invalid(format!("The policy is not valid: {error}")))?;
    Ok(Arc::new(CompiledPolicy::compile(source.clone(), &document)))
}

/// Returns `true` if the account's RCPs deny the example of a gain on one of its roles.
fn is_denied_by_rcps(ctx: &PageContext<'_>, difference: &Difference) -> bool {
    let Some(member) = &ctx.viewer.membership else { return false };
    let mut witness = difference.witness.clone();
    if witness.principal.account == Some(ctx.viewer.account) {
        witness.principal.organization = Some(Arc::clone(&member.organization));
    }
    let set =
        PolicySet { resource_control: member.resource_control.clone(), ..PolicySet::default() };
    difference.change == AccessChange::Widened
        && authorize(&set, &witness.request()).effect == Effect::ExplicitDeny
}

/// Returns a display name for a caller of a role. The analysis uses two placeholder ARNs to
/// represent all principals that no policy names.
fn describe_caller<'a>(caller: &'a str, account: &str) -> &'a str {
    match caller.split_once(&format!("::{account}:")).map_or(caller, |(_, name)| name) {
        "user/some-user" => "any other user",
        "assumed-role/some-role/*" => "any other role",
        "*" => "any principal in any account",
        name => name,
    }
}

fn access_change(names: &str, difference: &Difference) -> ImpactRow {
    let witness = &difference.witness;
    // For a wildcard, the comparison lists only the actions that match its example.
    let actions = match difference.actions.split_at_checked(3) {
        Some((first, rest @ [_, ..])) => {
            format!("{} and at least {}", first.join(", "), count(rest.len(), "more action"))
        }
        _ => join_names(&difference.actions),
    };
    let sentence = match (difference.change, &difference.after) {
        (AccessChange::Widened, Verdict::When(formula)) => {
            format!("{names} can perform {actions} {}", conditions::describe(formula))
        }
        (AccessChange::Widened, _) => format!("{names} can perform {actions}"),
        (AccessChange::Narrowed, Verdict::When(formula)) => {
            format!("{names} can perform {actions} only {}", conditions::describe(formula))
        }
        (AccessChange::Narrowed, _) => format!("{names} can no longer perform {actions}"),
    };
    let assumption = difference.assumption.map_or_default(|text| format!(", {text}"));
    ImpactRow {
        summary: sentence + &assumption,
        example: format!("Example: {} on {}.", witness.action, witness.resource),
        usage: String::new(),
        uses: 0,
    }
}

/// Returns the lowercase names of the users and roles that a policy applies to.
fn affected_principals(
    account: &AccountState,
    source: &PolicySource,
) -> BTreeSet<(EntityKind, String)> {
    let direct: Vec<(EntityKind, &str)> = match source {
        PolicySource::Managed(arn) => {
            let arn = arn.as_str();
            let users = account
                .users()
                .filter(|u| u.value.boundary == arn)
                .map(|u| (EntityKind::User, &*u.value.name));
            let roles = account
                .roles()
                .filter(|r| r.value.boundary == arn)
                .map(|r| (EntityKind::Role, &*r.value.name));
            account
                .entities_for(arn)
                .map(|(kind, name)| (kind, &**name))
                .chain(users)
                .chain(roles)
                .collect()
        }
        PolicySource::UserInline { user, .. } => vec![(EntityKind::User, user)],
        PolicySource::GroupInline { group, .. } => vec![(EntityKind::Group, group)],
        PolicySource::RoleInline { role, .. } => vec![(EntityKind::Role, role)],
        _ => Vec::new(),
    };
    let mut all = BTreeSet::new();
    for (kind, name) in direct {
        if kind == EntityKind::Group {
            all.extend(account.members_of(name).map(|user| (EntityKind::User, user.to_string())));
        } else {
            all.insert((kind, name.to_ascii_lowercase()));
        }
    }
    all
}

/// Groups principals that have the same policies, unless one of those policies depends on the
/// principal.
fn classify(
    snapshot: &Snapshot,
    draft: &Arc<CompiledPolicy>,
    should_continue: &dyn Fn() -> bool,
) -> Result<Affected, ConsoleError> {
    let affected = affected_principals(&snapshot.account, draft.source());
    let account = snapshot.for_analysis(Some(&affected))?;
    let (mut classes, mut cache, mut unknown) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    let is_draft_specific = is_principal_specific(draft);
    let members = account.members.iter().filter(|member| !iam_arn::is_root(&member.arn));
    for member in members.take_while(|_| should_continue()) {
        let is_role = member.principal.kind == PrincipalKind::AssumedRole;
        let kind = if is_role { EntityKind::Role } else { EntityKind::User };
        let (name, arn) =
            (iam_arn::name(&member.arn).to_ascii_lowercase(), Arc::clone(&member.arn));
        let Ok(mut set) = account.policy_set(member, None) else {
            unknown.push(short_name(&arn).to_owned());
            continue;
        };
        (set.service_control, set.resource_control) = (Vec::new(), Vec::new());
        let mut policies = set.identity.iter().chain(&set.boundary);
        let sources: Vec<_> = policies.clone().map(|policy| policy.source().clone()).collect();
        let needs_own_class = is_draft_specific
            || member.principal.service_linked
            || policies.any(|p| {
                *cache.entry(p.source().clone()).or_insert_with(|| is_principal_specific(p))
            });
        let key = (kind, sources, set.boundary.is_some(), needs_own_class.then_some(name));
        let sample =
            Arc::new(ResolvedCaller::new(member.with_session_name("decision").principal, set));
        classes.entry(key).or_insert(PrincipalClass { sample, arns: Vec::new() }).arns.push(arn);
    }
    let mut classes: Vec<PrincipalClass> = classes.into_values().collect();
    classes.sort_by_key(|class| core::cmp::Reverse(class.arns.len()));
    Ok(Affected { classes, total: affected.len(), scps: account.service_control, unknown })
}

/// Returns `true` if a policy may evaluate differently for different principals.
fn is_principal_specific(policy: &CompiledPolicy) -> bool {
    policy
        .referenced_keys()
        .any(|key| key.global().is_some_and(|row| row.source == Source::Principal))
}

/// Replaces every occurrence of the edited policy with the draft, or adds the draft if it is new.
fn with_draft(policies: &PolicySet, draft: &Arc<CompiledPolicy>) -> PolicySet {
    let (mut after, mut is_new) = (policies.clone(), true);
    for policy in after.identity.iter_mut().chain(&mut after.boundary) {
        if policy.source().is_same_policy(draft.source()) {
            (*policy, is_new) = (Arc::clone(draft), false);
        }
    }
    after.identity.extend(is_new.then(|| Arc::clone(draft)));
    after
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_is_not_reported_as_no_one() {
        let mut impact = Impact::none("");
        impact.differences(Comparison::default());
        assert!(impact.is_complete);
        impact.differences(Comparison::unknown(SearchLimit::Budget));
        assert!(!impact.is_complete);
        assert!(impact.notes.iter().any(|note| note.starts_with("It is unknown who gains access")));
    }
}
