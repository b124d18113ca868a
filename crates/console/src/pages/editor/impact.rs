//! Finds who gains and who loses by a draft, with all the other policies that each principal has.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_model::{AccountState, EntityKind, Resolved};
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource};
use tidegate_policy_analysis::reachability::{
    Change, Comparison, Difference, Scope, Verdict, alone, compare_while,
};

use super::{comparison, target::Target, usage::Usage};
use crate::{
    node::Refusal,
    visit::Visit,
    words::{count, several, short},
};

/// No further comparison begins after so many milliseconds.
const COMPARING_MILLIS_MAX: u64 = 10_000;
/// Losses whose uses are counted in the trail.
const COUNTED_LOSSES_MAX: usize = 40;
/// Gains that are shown, and losses.
const EFFECTS_MAX: usize = 20;
/// A policy that holds one of these may treat two holders differently.
const PERSONAL: [&str; 4] = ["${", "aws:principal", "aws:user", "\\u"];

#[derive(Default)]
pub(super) struct Impact {
    pub(super) gains: Vec<Line>,
    pub(super) losses: Vec<Line>,
    /// True if an empty list means "nobody".
    pub(super) is_complete: bool,
    pub(super) notes: BTreeSet<String>,
}

pub(super) struct Line {
    pub(super) sentence: String,
    pub(super) example: String,
    /// The audit trail's word on a loss.
    pub(super) usage: String,
    pub(super) uses: usize,
}

/// Principals for whom one comparison holds.
struct Class {
    sample: Arc<Resolved>,
    arns: Vec<Arc<str>>,
}

impl Impact {
    pub(super) fn unknown(why: &str) -> Self {
        Self { notes: [why.to_owned()].into(), ..Self::default() }
    }

    pub(super) fn nobody(why: &str) -> Self {
        Self { is_complete: true, ..Self::unknown(why) }
    }

    pub(super) async fn of(
        visit: &Visit<'_>,
        target: &Target,
        draft: &str,
    ) -> Result<Self, Refusal> {
        let Some(source) = &target.source else {
            return Ok(Self::nobody("A new policy counts once it is attached."));
        };
        let draft = compile(source, draft, target.kind())?;
        let mut impact = Self { is_complete: true, ..Self::default() };
        if target.kind() == PolicyKind::Trust {
            impact.add_trust(visit, target, &draft).await?;
        } else {
            impact.add_holders(visit, &draft).await?;
        }
        impact.losses.sort_by_key(|line| core::cmp::Reverse(line.uses));
        for (lines, name) in [(&mut impact.gains, "gains"), (&mut impact.losses, "losses")] {
            if lines.len() > EFFECTS_MAX {
                impact.notes.insert(format!("{EFFECTS_MAX} of {} {name} are shown.", lines.len()));
                lines.truncate(EFFECTS_MAX);
            }
        }
        Ok(impact)
    }

    async fn add_trust(
        &mut self,
        visit: &Visit<'_>,
        target: &Target,
        draft: &Arc<CompiledPolicy>,
    ) -> Result<(), Refusal> {
        self.notes.insert("This assumes that each caller’s own policies allow it.".to_owned());
        let after = alone(draft, PolicyKind::Trust);
        let before = match target.arn {
            Some(_) => {
                alone(&compile(draft.source(), &target.text, PolicyKind::Trust)?, PolicyKind::Trust)
            }
            None => PolicySet::default(),
        };
        let (account, role) =
            (visit.viewer.account, target.arn.clone().unwrap_or_else(|| visit.arn("role/new")));
        let comparison = comparison::in_time(visit, move |goes_on| {
            let scope = Scope {
                resource: Some(role),
                service: Some("sts"),
                ..Scope::everybody(&before, &after, Some(account))
            };
            compare_while(&before, &after, &scope, goes_on)
        });
        for difference in self.differences(comparison.await?) {
            let callers: Vec<_> =
                difference.callers.iter().map(|caller| trusted(caller, account.as_str())).collect();
            let line = line(&several(&callers), &difference);
            match difference.change {
                Change::Widened => self.gains.push(line),
                Change::Narrowed if target.arn.is_some() => self.losses.push(line),
                Change::Narrowed => {}
            }
        }
        Ok(())
    }

    async fn add_holders(
        &mut self,
        visit: &Visit<'_>,
        draft: &Arc<CompiledPolicy>,
    ) -> Result<(), Refusal> {
        visit.require("iam:GetAccountAuthorizationDetails", "*")?;
        let account = visit.node.snapshot("GetAccountAuthorizationDetails", None).await?.account;
        let policy = Arc::clone(draft);
        let classes = visit.compute(move || classes(&account, &policy)).await?;
        let all: usize = classes.iter().map(|class| class.arns.len()).sum();
        let (start, mut compared, mut usage) = (visit.node.machine_time().0, 0, Usage::default());
        for Class { sample, arns } in classes {
            let after = with_draft(&sample.policies, draft);
            let (holder, policies) = (Arc::clone(&sample), after.clone());
            let comparison = comparison::in_time(visit, move |goes_on| {
                comparison::of(&holder, policies, goes_on)
            })
            .await?;
            let names = several(&arns.iter().map(|arn| short(arn)).collect::<Vec<_>>());
            for mut difference in self.differences(comparison) {
                comparison::shorten_example(&mut difference, [&sample.policies, &after]);
                let mut line = line(&names, &difference);
                if difference.change == Change::Widened {
                    self.gains.push(line);
                } else {
                    (line.uses, line.usage) = if self.losses.len() < COUNTED_LOSSES_MAX {
                        usage.of(visit, &arns, &difference, [&sample.policies, &after]).await
                    } else {
                        (0, "The trail was not read for this.".to_owned())
                    };
                    self.losses.push(line);
                }
            }
            compared += arns.len();
            if visit.node.machine_time().0.abs_diff(start) > COMPARING_MILLIS_MAX {
                break;
            }
        }
        self.is_complete &= compared == all;
        self.notes.insert(match all {
            0 => "No user or role has this policy.".to_owned(),
            _ if compared == all => {
                format!("Compared for {}, with all their other policies.", count(all, "principal"))
            }
            _ => format!(
                "Compared for only {compared} of {}: the rest would take too long.",
                count(all, "principal")
            ),
        });
        Ok(())
    }

    /// Notes the limits of a comparison, and gives its differences.
    fn differences(&mut self, comparison: Comparison) -> Vec<Difference> {
        self.is_complete &= comparison.limits.is_empty();
        self.notes.extend(
            comparison.limits.iter().map(|limit| format!("There may be more: {}.", limit.words())),
        );
        comparison.differences
    }
}

fn compile(
    source: &PolicySource,
    text: &str,
    kind: PolicyKind,
) -> Result<Arc<CompiledPolicy>, Refusal> {
    let document = PolicyDocument::parse(text, kind)
        .map_err(|error| Refusal::invalid(format!("The text is no policy yet: {error}")))?;
    Ok(Arc::new(CompiledPolicy::compile(source.clone(), &document)))
}

/// Names a caller of a role. The comparison makes up two who stand for all that no policy names.
fn trusted<'a>(caller: &'a str, account: &str) -> &'a str {
    match caller.split_once(&format!("::{account}:")).map_or(caller, |(_, name)| name) {
        "user/somebody" => "any other user",
        "assumed-role/some-role/*" => "any other role",
        "*" => "anybody of any account",
        name => name,
    }
}

fn line(names: &str, difference: &Difference) -> Line {
    let witness = &difference.witness;
    // Of a wildcard the comparison lists only the actions that fit its example.
    let actions = match difference.actions.split_at_checked(3) {
        Some((first, rest @ [_, ..])) => {
            format!("{} and at least {}", first.join(", "), count(rest.len(), "more action"))
        }
        _ => several(&difference.actions),
    };
    let sentence = match (difference.change, &difference.after) {
        (Change::Widened, when @ Verdict::When(_)) => format!("{names} may do {actions} {when}"),
        (Change::Widened, _) => format!("{names} may do {actions}"),
        (Change::Narrowed, when @ Verdict::When(_)) => {
            format!("{names} may do {actions} only {when}")
        }
        (Change::Narrowed, _) => format!("{names} can no longer do {actions}"),
    };
    Line {
        sentence: sentence.replace('`', ""),
        example: format!("For example {} on {}.", witness.action, witness.resource),
        usage: String::new(),
        uses: 0,
    }
}

/// The users and roles that a policy counts for, by their names in lower case.
fn holders(account: &AccountState, source: &PolicySource) -> BTreeSet<(EntityKind, String)> {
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

/// Groups the holders that have the same policies, unless one of those looks at who is asking.
fn classes(account: &AccountState, draft: &Arc<CompiledPolicy>) -> Vec<Class> {
    let is_personal = |policy: &CompiledPolicy| {
        let text = policy.text().to_ascii_lowercase();
        PERSONAL.iter().any(|sign| text.contains(sign))
    };
    let (mut classes, mut personal, is_draft_personal) =
        (BTreeMap::new(), BTreeMap::new(), is_personal(draft));
    for (kind, name) in holders(account, draft.source()) {
        let found = match kind {
            EntityKind::Role => account
                .role(&name)
                .and_then(|role| account.role_resolved(&role.value.id, "decision")),
            _ => account.user_resolved(&name),
        };
        let Some(sample) = found else { continue };
        let (set, arn) = (&sample.policies, Arc::clone(&sample.principal.principal_arn));
        let mut policies = set.identity.iter().chain(&set.boundary);
        let sources: Vec<_> = policies.clone().map(|policy| policy.source().clone()).collect();
        let is_alone = is_draft_personal
            || policies
                .any(|p| *personal.entry(p.source().clone()).or_insert_with(|| is_personal(p)));
        let key = (kind, sources, set.boundary.is_some(), is_alone.then_some(name));
        classes.entry(key).or_insert(Class { sample, arns: Vec::new() }).arns.push(arn);
    }
    let mut classes: Vec<Class> = classes.into_values().collect();
    classes.sort_by_key(|class| core::cmp::Reverse(class.arns.len()));
    classes
}

/// Puts the draft in each place of its policy, or adds it if it is new.
fn with_draft(policies: &PolicySet, draft: &Arc<CompiledPolicy>) -> PolicySet {
    let (mut after, name, mut is_new) = (policies.clone(), draft.source().to_string(), true);
    for policy in after.identity.iter_mut().chain(&mut after.boundary) {
        if policy.source().to_string().eq_ignore_ascii_case(&name) {
            (*policy, is_new) = (Arc::clone(draft), false);
        }
    }
    after.identity.extend(is_new.then(|| Arc::clone(draft)));
    after
}
