//! Reduces the policies for a caller and an action to formulas, which many events share.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::json;
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    CompiledPolicy, PolicySet, Principal, ResourceFacts, internals::Key, wildcard_matches,
};

use super::{
    callers::{LoggedCaller, session_name},
    event::Event,
    permissions::Permission,
    report::Reason,
};
use crate::{
    glob::Glob,
    reachability::{
        Formula, SymbolicRequest, Unknowns,
        compare::{literal_glob, resource_policy},
        documents::{DocumentCache, policies},
        symbolic::evaluate_symbolic_with,
        who_can::allow_all_policy,
    },
    review::Placeholders,
    snapshot::{ANY_SESSION, Account, Member, Snapshot, StoredPolicy},
    used_keys::keys,
};

/// Maximum number of cached pairs of formulas.
const CACHE_MAX: usize = 50_000;

/// The condition under which one snapshot allows an action, for any resource and context.
#[derive(Debug)]
pub(super) struct Side {
    pub(super) allowed: Formula,
    pub(super) principal: Principal,
    /// The attributes of the principal that the snapshot does not determine.
    pub(super) open: Unknowns,
    pub(super) has_known_tags: bool,
    /// The resource's account, unless it is only assumed.
    pub(super) owner: Option<AccountId>,
    pub(super) facts: ResourceFacts,
    /// The policies that test `aws:ResourceAccount`, if the owner is only assumed.
    owner_tests: Vec<Arc<CompiledPolicy>>,
}

/// The parts of a call that select its policies.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Scope<'a> {
    caller: Arc<str>,
    action: String,
    owner: AccountId,
    is_owner_assumed: bool,
    /// The ARN of the resource whose policy applies, if either snapshot has one.
    holder: Option<&'a str>,
    /// The session's name, if the resource's policy may name it.
    session: Option<String>,
}

#[derive(Debug)]
pub(super) struct PolicyCache<'a> {
    evaluator: Evaluator<'a>,
    /// The owners of the resources that have a policy.
    holders: BTreeMap<&'a str, AccountId>,
    /// The resources whose policy differs between the snapshots.
    changed: Vec<&'a str>,
    cache: BTreeMap<Scope<'a>, Result<[Side; 2], Reason>>,
}

fn stored<'a>(side: &'a Snapshot, owner: AccountId, arn: &str) -> Option<&'a StoredPolicy> {
    side.accounts.get(&owner)?.resource_policies.get(arn)
}

impl<'a> PolicyCache<'a> {
    pub(super) fn new(snapshots: [&'a Snapshot; 2]) -> Self {
        let accounts = snapshots.into_iter().flat_map(|side| side.accounts.values());
        let holders: BTreeMap<_, _> =
            accounts.flat_map(|a| a.resource_policies.keys().map(|arn| (&**arn, a.id))).collect();
        let changed = holders.iter().filter_map(|(arn, owner)| {
            let [old, new] = snapshots.map(|s| stored(s, *owner, arn).map(StoredPolicy::text));
            (old != new).then_some(*arn)
        });
        let grant = json!({"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"});
        let evaluator = Evaluator {
            snapshots,
            documents: DocumentCache::default(),
            any_identity: allow_all_policy().into_iter().collect(),
            any_resource: resource_policy(&grant),
        };
        Self { evaluator, changed: changed.collect(), holders, cache: BTreeMap::new() }
    }

    /// Returns the old and the new side for one permission of a call.
    pub(super) fn get(
        &mut self,
        event: Event<'_>,
        caller: &LoggedCaller<'_>,
        permission: &Permission,
    ) -> Result<&[Side; 2], Reason> {
        let scope = self.scope(event, caller, permission)?;
        if self.cache.len() >= CACHE_MAX {
            self.cache.clear();
        }
        let entry = self.cache.entry(scope);
        let sides = entry.or_insert_with_key(|scope| self.evaluator.sides(scope, caller));
        sides.as_ref().map_err(|reason| *reason)
    }

    fn scope(
        &self,
        event: Event<'_>,
        caller: &LoggedCaller<'_>,
        Permission { action, resource, .. }: &Permission,
    ) -> Result<Scope<'a>, Reason> {
        let (arn, service) = (&*resource.text, action.split(':').next().unwrap_or_default());
        // A role's policy governs only STS actions.
        let governs = |arn: &str| {
            let own = ArnRef::parse(arn).map(|arn| arn.service);
            own.map(|own| if own == "iam" { "sts" } else { own }) == Some(service)
        };
        // The policy of a bucket or table also governs its objects or indexes.
        let parents = arn.rmatch_indices('/').filter(|_| matches!(service, "dynamodb" | "s3"));
        let names = || [arn].into_iter().chain(parents.clone().filter_map(|(at, _)| arn.get(..at)));
        let holder = names().find_map(|name| self.holders.get_key_value(name));
        let holder = holder.filter(|_| governs(arn)).map(|(arn, owner)| (*arn, *owner));
        let may_apply = |arn: &&str| governs(arn) && names().any(|n| wildcard_matches(n, arn));
        if holder.is_none() && !resource.is_exact && self.changed.iter().any(may_apply) {
            return Err(Reason::MissingDetail);
        }
        let logged = event.items(&["resources"]).find_map(|listed| {
            names().find(|name| listed.text(&["ARN"]) == Some(name))?;
            listed.text(&["accountId"])?.parse().ok()
        });
        let known = holder.map(|(_, owner)| owner).or(AccountId::in_arn(arn)).or(logged);
        let owner = known.or(event.account()).ok_or(Reason::MissingDetail)?;
        let texts = self.evaluator.snapshots.map(|side| stored(side, owner, holder?.0)?.text());
        let is_named = |name: &&str| texts.iter().flatten().any(|text| text.contains(name));
        Ok(Scope {
            caller: Arc::clone(&caller.name),
            action: action.to_ascii_lowercase(),
            owner,
            is_owner_assumed: known.is_none() && !(resource.is_exact && arn == "*"),
            holder: holder.map(|(arn, _)| arn),
            session: session_name(event).filter(is_named).map(str::to_owned),
        })
    }
}

#[derive(Debug)]
struct Evaluator<'a> {
    snapshots: [&'a Snapshot; 2],
    documents: DocumentCache,
    /// Stand-ins for the policies outside the snapshots, which must have allowed the call.
    any_identity: Vec<Arc<CompiledPolicy>>,
    any_resource: Option<Arc<CompiledPolicy>>,
}

impl Evaluator<'_> {
    fn sides(&mut self, scope: &Scope<'_>, caller: &LoggedCaller<'_>) -> Result<[Side; 2], Reason> {
        let ([old, new], [before, after]) = (self.snapshots, caller.members);
        let is_missing = |id: AccountId| {
            let omitted = |side: &Snapshot| side.accounts.get(&id).map(|a| a.omitted.clone());
            omitted(old) != omitted(new) || [old, new].iter().any(|s| s.unread.contains_key(&id))
        };
        let is_deleted = before.is_some() && after.is_none();
        let [had_owner, has_owner] = [old, new].map(|s| s.accounts.contains_key(&scope.owner));
        if before.is_none() && !had_owner
            || is_deleted && caller.principal.account.is_some_and(is_missing)
        {
            return Err(Reason::UnknownPrincipal);
        }
        if had_owner != has_owner || scope.action.starts_with("sts:") && is_missing(scope.owner) {
            return Err(Reason::UnknownPolicy);
        }
        let old = self.side(old, scope, caller, before)?;
        let mut new = self.side(new, scope, caller, after)?;
        let [tested, tests] = [&old, &new].map(|side| side.owner_tests.iter().map(|p| p.text()));
        if !is_deleted && tested.ne(tests) {
            return Err(Reason::MissingDetail);
        }
        if is_deleted {
            new.allowed = Formula::False;
        }
        Ok([old, new])
    }

    fn side(
        &mut self,
        snapshot: &Snapshot,
        scope: &Scope<'_>,
        caller: &LoggedCaller<'_>,
        member: Option<&Member>,
    ) -> Result<Side, Reason> {
        let principal = member.map_or(&caller.principal, |member| &member.principal);
        let session = scope.session.as_deref().unwrap_or(ANY_SESSION);
        let principal = Member::new("", principal.clone()).with_session_name(session).principal;
        let home = principal.account.and_then(|id| snapshot.accounts.get(&id)).zip(member);
        let owner = snapshot.accounts.get(&scope.owner);
        let mut set = match home {
            Some((home, member)) => home.policy_set(member, None).or(Err(Reason::UnknownPolicy))?,
            None => PolicySet { identity: self.any_identity.clone(), ..PolicySet::default() },
        };
        let holder = scope.holder.unwrap_or_default();
        set.resource_control = owner.map_or_default(|a| a.resource_control_for(holder));
        if let Some(policy) = stored(snapshot, scope.owner, holder) {
            let policy = policy.compiled().or(Err(Reason::UnknownPolicy))?;
            // The caller may or may not be a user or role that the policy names.
            let account = format!("::{}:", caller.name);
            let mut named = policy.text().split(&account).skip(1);
            if caller.is_opaque && named.any(|rest| !rest.starts_with("root")) {
                return Err(Reason::UnknownPrincipal);
            }
            set.resource = Some(Arc::clone(policy));
        } else if scope.holder.is_none() && principal.account != Some(scope.owner) {
            set.resource.clone_from(&self.any_resource);
        }
        if policies(&set).any(|policy| Placeholders::is_arbitrary(policy.text())) {
            return Err(Reason::UnknownPolicy);
        }
        let open = match home {
            Some((home, _)) if !home.is_organization_unknown => Unknowns::Entity,
            _ if caller.is_opaque => Unknowns::Identity,
            _ => Unknowns::Attributes,
        };
        let must_allow = ["kms:", "sts:"].iter().any(|prefix| scope.action.starts_with(prefix));
        let query = SymbolicRequest {
            resource_account: Some(scope.owner),
            policy_must_allow: must_allow && scope.holder.is_some(),
            open,
            ..SymbolicRequest::new(&principal, &scope.action, "*")
        };
        self.documents.load(&set);
        let patterns = (&literal_glob(&scope.action), &Glob::new("*"));
        let is_known = !scope.is_owner_assumed;
        let tests =
            policies(&set).filter(|p| !is_known && keys(p).any(|k| *k == Key::ResourceAccount));
        Ok(Side {
            allowed: evaluate_symbolic_with(&self.documents, &set, &query, patterns).formula(),
            principal,
            open,
            has_known_tags: home.is_some_and(|(home, member)| has_known_tags(home, member)),
            owner: is_known.then_some(scope.owner),
            facts: owner.filter(|_| is_known).map_or_default(Account::resource_facts),
            owner_tests: tests.cloned().collect(),
        })
    }
}

/// Returns `true` if the input has a member's tags, and no session tag can override them.
fn has_known_tags(home: &Account, member: &Member) -> bool {
    let can_tag = |trust: &Arc<CompiledPolicy>| {
        trust.statements().iter().map(|statement| &statement.actions).any(|list| {
            list.negated || list.patterns.iter().any(|p| wildcard_matches(p, "sts:tagsession"))
        })
    };
    (!member.has_unknown_id() || !member.principal.tags.is_empty())
        && (!member.is_any_session() || home.trust(&member.arn).is_ok_and(|t| !can_tag(t)))
}
