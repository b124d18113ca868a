//! Lists the trust statements that admit federated and outside principals.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, ConditionEntry, Operator, PolicySet, PrincipalKind, StatementRef,
};

use crate::{
    escalation::{Entrance, engine::Engine, surface::Rule, world::Entity},
    glob::Glob,
    reachability::{
        Outcome,
        compare::literal_glob,
        documents::DocumentCache,
        external::restricting_conditions,
        prove::{Budget, CallerClass, Query, all_classes},
    },
};

const COGNITO: &str = "cognito-identity.amazonaws.com";

/// Returns the entrances of `role`, whatever its permissions are.
pub(super) fn of_role(engine: &Engine<'_>, role: &Entity) -> Option<Vec<Entrance>> {
    let trust = role.trust.as_ref().filter(|trust| trust.problem.is_none())?;
    let (document, home) = (trust.document.as_ref()?, engine.account(role.account)?);
    let rules: Vec<_> =
        document.statements().iter().map(|s| Rule::new(s, document.version())).collect();
    let set = PolicySet {
        identity: engine.allow_all.compiled.iter().cloned().collect(),
        resource: trust.compiled.clone(),
        resource_control: home.resource_control.clone(),
        ..PolicySet::default()
    };
    let is_outside = |id: AccountId| engine.account(id).is_none();
    let (mut prover, mut found) = (None, Vec::new());
    let should_continue = || engine.meter.tick(1_024);
    let budget = Budget::new(&should_continue);
    for (index, (statement, rule)) in trust.statements().zip(&rules).enumerate() {
        if !statement.is_allow() || super::is_internal(engine, role, statement) {
            continue;
        }
        let statement = StatementRef { policy: trust.compiled.clone()?, index };
        let mut groups = BTreeMap::<_, Vec<String>>::new();
        for name in rule.principals() {
            let account = AccountId::in_arn(name).or_else(|| name.parse().ok());
            let is_provider = name != "*" && engine.accounts.providers.contains(name);
            let is_usable = if is_provider {
                let exists = !home.is_live || home.entities.contains_key(name);
                account.is_none_or(|id| id == home.id && exists)
            } else {
                name == "*" || account.is_some_and(is_outside)
            };
            let root = name
                .parse::<AccountId>()
                .map(|id| format!("arn:{}:iam::{id}:root", home.partition));
            let shown = root.unwrap_or_else(|_| name.to_owned());
            if !is_usable || !engine.options.includes(&shown) {
                continue;
            }
            let is_member = |class: &CallerClass| match &class.caller.principal {
                own if own.kind == PrincipalKind::Federated => name == "*" || *own.arn == *name,
                own if name == "*" => own.account.is_some_and(is_outside),
                own => !is_provider && own.account == account,
            };
            let result = engine.meter.poll().then(|| {
                let prover = prover.get_or_insert_with(|| TrustProver::new(&role.arn, &set));
                prover.admits(Some(&statement), is_member, &budget)
            });
            groups.entry(result.unwrap_or((Outcome::Unknown, false))).or_default().push(shown);
        }
        groups.retain(|(outcome, _), _| *outcome != Outcome::Proved);
        found.extend(groups.into_iter().map(|((outcome, is_public), principals)| Entrance {
            role: role.arn.to_string(),
            principals,
            conditions: rule.conditions().collect(),
            denies: rules.iter().filter(|r| !r.is_allow()).map(ToString::to_string).collect(),
            is_public,
            is_unknown: outcome == Outcome::Unknown,
        }));
    }
    Some(found)
}

/// Returns `true` if anyone can get a token from `provider` that a role's trust policy accepts.
pub fn admits_anyone(
    role: &str,
    trust: Arc<CompiledPolicy>,
    provider: &str,
    should_continue: &dyn Fn() -> bool,
) -> bool {
    let set = PolicySet { resource: Some(trust), ..PolicySet::default() };
    let is_member = |class: &CallerClass| *class.caller.principal.arn == *provider;
    TrustProver::new(role, &set).admits(None, is_member, &Budget::new(should_continue)).1
}

/// Proofs about assuming one role.
struct TrustProver<'a> {
    role: &'a str,
    set: &'a PolicySet,
    documents: DocumentCache,
    classes: Option<Vec<CallerClass>>,
}

impl<'a> TrustProver<'a> {
    fn new(role: &'a str, set: &'a PolicySet) -> Self {
        let documents = DocumentCache::new(&[set]);
        let classes = all_classes(&documents.all(), AccountId::in_arn(role).as_slice(), &[]);
        Self { role, set, documents, classes }
    }

    /// Returns the result for the claim that no member can assume the role, and whether anyone can.
    fn admits(
        &self,
        statement: Option<&StatementRef>,
        is_member: impl Fn(&CallerClass) -> bool,
        budget: &Budget<'_>,
    ) -> (Outcome, bool) {
        let Some(classes) = &self.classes else { return (Outcome::Unknown, false) };
        let prove = |class: &CallerClass, excluded: &[ConditionEntry]| {
            let is_federated = class.caller.principal.kind == PrincipalKind::Federated;
            let actions: &[&str] = if is_federated {
                &["sts:assumerolewithsaml", "sts:assumerolewithwebidentity"]
            } else {
                &["sts:assumerole"]
            };
            let query = Query {
                statement,
                actions: &actions.iter().copied().map(Glob::new).collect::<Vec<_>>(),
                resources: &[literal_glob(self.role)],
                excluded,
                owner: AccountId::in_arn(self.role),
                policy_must_allow: true,
                ..Query::new(&self.documents, self.set)
            };
            query.prove([class], budget).outcome()
        };
        let members = || classes.iter().filter(|class| is_member(class));
        let outcome = members().map(|class| prove(class, &[])).max().unwrap_or_default();
        let restrictions = restricting_conditions(&self.documents.all());
        let is_public = members().filter(|class| class.is_public()).any(|class| {
            prove(class, &restrictions) == Outcome::Refuted
                || *class.caller.principal.arn == *COGNITO
                    && prove(class, &for_guests(restrictions.clone())) == Outcome::Refuted
        });
        (outcome, is_public)
    }
}

/// Returns the conditions that a Cognito guest cannot meet. The ID of a pool is not a secret.
fn for_guests(mut restrictions: Vec<ConditionEntry>) -> Vec<ConditionEntry> {
    restrictions.retain(|entry| !entry.key.eq_ignore_ascii_case(&format!("{COGNITO}:aud")));
    for name in ["ForAnyValue:StringNotEquals", "ForAllValues:StringNotEquals"] {
        let (key, values) = (format!("{COGNITO}:amr").into(), vec!["unauthenticated".into()]);
        restrictions.extend(Operator::parse(name).map(|operator| ConditionEntry {
            operator,
            key,
            values,
        }));
    }
    restrictions
}
