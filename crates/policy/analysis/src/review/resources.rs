//! Finds who gains and loses access through resource policies and trust policies.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy::{ConditionEntry, Operator, PolicyKind, PolicySet, PrincipalKind, Statement};

use super::{
    draft::{Draft, Kind},
    placeholders::Placeholders,
    statements::{self, Edit, Entry, candidates, edited, may_allow_more, prove},
};
use crate::{
    reachability::{
        Caller, Outcome, TrustZone,
        compare::compiled,
        documents::DocumentCache,
        external::{internal_conditions, restricting_conditions},
        foreign_set,
        prove::{CallerClass, Query, all_classes},
        simplify::has_deny,
    },
    snapshot::Account,
};

const UNDECIDED: &str = "access from outside the account was neither found nor ruled out";
/// The service that returns data to any of its customers, unless a condition names the source.
const CLOUDFRONT: &str = "cloudfront.amazonaws.com";
/// The service that gives sessions to the holders of certificates, who are federated identities.
const ROLES_ANYWHERE: &str = "rolesanywhere.amazonaws.com";

/// Compares each resource policy of an account. `buckets` are those that the account owns.
pub(super) fn examine(accounts: [&Account; 2], buckets: &BTreeSet<String>) -> Vec<Draft> {
    let arns: BTreeSet<_> = accounts.iter().flat_map(|a| a.resource_policies.keys()).collect();
    arns.into_iter().flat_map(|arn| compare(accounts, arn, buckets)).collect()
}

/// Returns the outsiders that may be able to assume a role.
pub(super) fn outsiders(account: &Account, role: &str) -> Vec<Draft> {
    let empty = Account::empty(account.id, &account.partition);
    let mut drafts = compare([&empty, account], role, &BTreeSet::new());
    drafts.retain(|draft| draft.kind <= Kind::Unknown);
    drafts
}

fn compare(accounts: [&Account; 2], arn: &str, buckets: &BTreeSet<String>) -> Vec<Draft> {
    let [before, after] = &accounts.map(|account| {
        let policy = account.resource_policies.get(arn).and_then(|policy| policy.compiled().ok());
        foreign_set(policy, account, account.id, arn)
    });
    if before.all().map(|policy| policy.text()).eq(after.all().map(|policy| policy.text())) {
        return Vec::new();
    }
    let marked = statements::mark(accounts.map(|account| {
        let rcps = statements::of_guardrails(account, PolicyKind::ResourceControl);
        [statements::of_resource(account, arn), rcps].concat()
    }));
    let limits: Vec<Entry> = edited(&marked).filter(|entry| !entry.is_grant()).collect();
    let ([old, new], [_, account]) = (&marked, accounts);
    let documents = DocumentCache::new(&[before, after]);
    let callers = Callers::new(&documents, account.id, buckets);
    // The acceptance of a trust policy holds only for the permissions that the role has now.
    let permissions = statements::of_member(account.member(arn).as_ref());
    let mut drafts = Vec::new();
    for (least, own, other, allowing, denying) in
        [(Kind::Access, new, old, after, before), (Kind::Lost, old, new, before, after)]
    {
        let is_lifted = !limits.is_empty() && may_allow_more(allowing, denying);
        let lifted = || if is_lifted { limits.clone() } else { Vec::new() };
        let mut found = BTreeMap::new();
        for entry in candidates(own, other, is_lifted) {
            for (name, kind) in callers.gaining([allowing, denying], &entry, other, least) {
                found.entry((kind, name)).or_insert_with(lifted).push(entry.clone());
            }
        }
        // A resource policy's Deny also limits what identity policies allow.
        let is_own_limit = limits.iter().any(|entry| entry.slot.kind == PolicyKind::Resource);
        let existed = least == Kind::Access || before.resource.is_some();
        if found.is_empty() && is_lifted && is_own_limit && existed {
            found.insert((least, format!("account {}", account.id)), lifted());
        }
        drafts.extend(found.into_iter().map(|((kind, name), entries)| {
            let bounds = own.iter().filter(|e| !e.is_grant()).chain(&permissions);
            draft(kind, &name, arn, entries).bounded_by(bounds)
        }));
    }
    drafts
}

fn draft(kind: Kind, name: &str, arn: &str, entries: Vec<Entry>) -> Draft {
    let is_arbitrary = |e: &Entry| e.rule.conditions().any(|c| Placeholders::is_arbitrary(&c));
    let is_undecided = matches!(name, "*" | CLOUDFRONT)
        && entries.iter().filter(|e| e.is_grant()).all(is_arbitrary);
    let sources = entries.iter().map(|entry| entry.rule.clone()).collect();
    let draft =
        Draft { resource: Some(arn.to_owned()), sources, ..Draft::new(kind, name, entries) };
    match kind {
        Kind::Public | Kind::External if is_undecided => draft.undecided(),
        Kind::Unknown => draft.with_detail(UNDECIDED),
        _ => draft,
    }
}

/// Returns `true` if `entry` replaces a grant to `service` that tested the source, and does not.
fn drops_source(entry: &Entry, earlier: &[Entry], service: &str) -> bool {
    const KEYS: [&str; 3] = ["aws:sourceaccount", "aws:sourcearn", "aws:sourceowner"];
    let has_source = |e: &Entry| e.has_key(|key| KEYS.contains(&key));
    let mut removed = earlier.iter().filter(|e| e.edit == Edit::Removed && e.is_grant());
    !has_source(entry)
        && removed.any(|e| has_source(e) && e.rule.principals().any(|name| name == service))
}

/// All callers of one resource, and the conditions that tell outsiders apart.
struct Callers<'a> {
    documents: &'a DocumentCache,
    owner: AccountId,
    /// `None` if there are too many.
    classes: Option<Vec<CallerClass>>,
    /// Conditions that no request from outside the account meets.
    internal: Vec<ConditionEntry>,
    /// Conditions that no public request meets.
    not_public: Vec<ConditionEntry>,
}

impl<'a> Callers<'a> {
    fn new(documents: &'a DocumentCache, owner: AccountId, buckets: &BTreeSet<String>) -> Self {
        let zone = TrustZone { accounts: [owner].into(), ..TrustZone::default() };
        let mut internal = internal_conditions(&zone, true);
        let operator = Operator::parse("ForAnyValue:ArnLike").filter(|_| !buckets.is_empty());
        internal.extend(operator.map(|operator| ConditionEntry {
            operator,
            key: "aws:SourceArn".into(),
            values: buckets.iter().map(|arn| arn.replace(":::", ":*:*:").into()).collect(),
        }));
        let all = documents.all();
        let not_public = [internal.clone(), restricting_conditions(&all)].concat();
        Self { documents, owner, classes: all_classes(&all, &[owner], &[]), internal, not_public }
    }

    /// Returns the principals to which `entry` gives a request that only the first set allows.
    /// `least` is the kind for those in the account. Lost access has no other kind.
    fn gaining(
        &self,
        [allowing, denying]: [&PolicySet; 2],
        entry: &Entry,
        earlier: &[Entry],
        least: Kind,
    ) -> BTreeMap<String, Kind> {
        let source = self.documents.statement(&entry.reference);
        let (Some(classes), Some((statement, _)), Some(matcher)) =
            (&self.classes, source, compiled(&entry.reference))
        else {
            return [("*".to_owned(), Kind::Unknown)].into();
        };
        let query = Query {
            denied_by: Some(denying),
            statement: Some(&entry.reference),
            owner: Some(self.owner),
            policy_must_allow: true,
            ..Query::new(self.documents, allowing)
        };
        let has_rcps = allowing.resource_control.iter().flatten().any(|policy| has_deny(policy));
        let mut found = BTreeMap::new();
        for class in classes {
            let principal = &class.caller.principal;
            if matcher.match_principal(principal, true).is_none() {
                continue;
            }
            let name = self.name(entry, statement, class);
            // Only services can use the service-linked roles that RCPs do not restrict.
            let is_outside = match principal.kind {
                _ if least == Kind::Lost || has_rcps && principal.service_linked => false,
                PrincipalKind::Service => {
                    matches!(name.as_str(), CLOUDFRONT | ROLES_ANYWHERE)
                        || drops_source(entry, earlier, &name)
                        || self.names_foreign_source(statement)
                }
                _ => principal.account != Some(self.owner),
            };
            let internal: &[_] = if name == ROLES_ANYWHERE { &[] } else { &self.internal };
            for (kind, applies, excluded) in [
                (Kind::Public, is_outside && class.is_public(), self.not_public.as_slice()),
                (Kind::External, is_outside, internal),
                (least, true, &[]),
            ] {
                if !applies || found.get(&name).is_some_and(|known| *known <= kind) {
                    continue;
                }
                let kind = match prove(&Query { excluded, ..query }, class) {
                    Outcome::Proved => continue,
                    Outcome::Unknown => kind.max(Kind::Unknown),
                    Outcome::Refuted => kind,
                };
                let known = found.entry(name.clone()).or_insert(kind);
                *known = kind.min(*known);
            }
        }
        found
    }

    /// Returns `true` if a statement lets a service act for a specific other account.
    fn names_foreign_source(&self, statement: &Statement) -> bool {
        let is_foreign = |text: &str| text.parse().is_ok_and(|id: AccountId| id != self.owner);
        statement.conditions.iter().any(|entry| {
            let key = entry.key.to_ascii_lowercase();
            let mut fields = entry.values.iter().flat_map(|value| value.split(':').take(5));
            key.starts_with("aws:sourceorg")
                || key.starts_with("aws:source") && fields.any(is_foreign)
        })
    }

    /// Returns the name by which a statement admits a class.
    fn name(&self, entry: &Entry, statement: &Statement, class: &CallerClass) -> String {
        if entry.rule.principals().any(|name| name == "*") {
            return "*".to_owned();
        }
        let listed = statement.principals.listed().iter();
        let mut named = listed.flat_map(|pair| Caller::from_principal_entry(pair, self.owner));
        let caller = named.find(|caller| caller.represents(class));
        caller.unwrap_or_else(|| class.caller.generalized()).name.to_string()
    }
}
