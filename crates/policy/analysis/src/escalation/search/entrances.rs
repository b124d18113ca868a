//! Lists the trust statements that admit federated and outside principals. Each is an *entrance*
//! to its role.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, ConditionEntry, Operator, PolicySet, PrincipalKind, StatementRef,
};

use crate::{
    escalation::{
        Entrance,
        engine::Engine,
        surface::Rule,
        world::{Account, Entity},
    },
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

/// The result of asking whether some callers can assume a role.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Admission {
    /// The result for the claim that none of them can.
    outcome: Outcome,
    /// Whether anyone on the internet can be such a caller.
    is_public: bool,
}

impl Admission {
    const UNKNOWN: Self = Self { outcome: Outcome::Unknown, is_public: false };
}

/// A federated or outside principal that a trust statement names.
struct Outsider<'a> {
    name: &'a str,
    account: Option<AccountId>,
    is_provider: bool,
}

impl<'a> Outsider<'a> {
    /// Returns `None` if `name` is in the input, or is a provider that `home` cannot use.
    fn new(engine: &Engine<'_>, home: &Account, name: &'a str) -> Option<Self> {
        let account = AccountId::in_arn(name).or_else(|| name.parse().ok());
        let is_provider = name != "*" && engine.accounts.providers.contains(name);
        let is_usable = if is_provider {
            let exists = !home.is_live || home.entities.contains_key(name);
            account.is_none_or(|id| id == home.id && exists)
        } else {
            name == "*" || account.is_some_and(|id| engine.account(id).is_none())
        };
        is_usable.then_some(Self { name, account, is_provider })
    }

    /// Returns the name in the form of [`Entrance::principals`].
    fn display_name(&self, home: &Account) -> String {
        match self.name.parse::<AccountId>() {
            Ok(id) => format!("arn:{}:iam::{id}:root", home.partition),
            Err(_) => self.name.to_owned(),
        }
    }

    fn includes(&self, engine: &Engine<'_>, class: &CallerClass) -> bool {
        let principal = &class.caller.principal;
        if principal.kind == PrincipalKind::Federated {
            self.name == "*" || *principal.arn == *self.name
        } else if self.name == "*" {
            principal.account.is_some_and(|id| engine.account(id).is_none())
        } else {
            !self.is_provider && principal.account == self.account
        }
    }
}

/// Returns the entrances of `role`, whatever its permissions are.
pub(super) fn of_role(engine: &Engine<'_>, role: &Entity) -> Vec<Entrance> {
    let mut found = Vec::new();
    let Some(trust) = role.trust.as_ref().filter(|trust| trust.problem.is_none()) else {
        return found;
    };
    let (Some(document), Some(compiled)) = (&trust.document, &trust.compiled) else { return found };
    let Some(home) = engine.account(role.account) else { return found };

    let rules = Rule::all_of(document);
    let denies = || rules.iter().filter(|rule| !rule.is_allow()).map(ToString::to_string).collect();
    let set = PolicySet {
        identity: engine.allow_all.compiled.iter().cloned().collect(),
        resource: Some(Arc::clone(compiled)),
        resource_control: home.resource_control.clone(),
        ..PolicySet::default()
    };
    let should_continue = || engine.meter.tick(1_024);
    let budget = Budget::new(&should_continue);
    // Most roles trust no outsider, so the prover is created on first use.
    let mut prover = None;

    for (index, (statement, rule)) in trust.statements().zip(&rules).enumerate() {
        if !statement.is_allow() || super::external::is_internal(engine, role, statement) {
            continue;
        }
        let statement = StatementRef { policy: Arc::clone(compiled), index };
        let mut groups = BTreeMap::<Admission, Vec<String>>::new();
        for outsider in rule.principals().filter_map(|name| Outsider::new(engine, home, name)) {
            let name = outsider.display_name(home);
            if !engine.options.includes(&name) {
                continue;
            }
            let admission = if engine.meter.poll() {
                let prover = prover.get_or_insert_with(|| TrustProver::new(&role.arn, &set));
                prover.admits(Some(&statement), |class| outsider.includes(engine, class), &budget)
            } else {
                Admission::UNKNOWN
            };
            if admission.outcome != Outcome::Proved {
                groups.entry(admission).or_default().push(name);
            }
        }
        found.extend(groups.into_iter().map(|(admission, principals)| Entrance {
            role: role.arn.to_string(),
            principals,
            conditions: rule.conditions().collect(),
            denies: denies(),
            is_public: admission.is_public,
            is_unknown: admission.outcome == Outcome::Unknown,
        }));
    }
    found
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
    TrustProver::new(role, &set).admits(None, is_member, &Budget::new(should_continue)).is_public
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

    /// Asks whether the callers that `is_member` selects can assume the role through `statement`.
    fn admits(
        &self,
        statement: Option<&StatementRef>,
        is_member: impl Fn(&CallerClass) -> bool,
        budget: &Budget<'_>,
    ) -> Admission {
        let Some(classes) = &self.classes else { return Admission::UNKNOWN };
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
        Admission { outcome, is_public }
    }
}

/// Returns the conditions that a Cognito guest cannot meet. The ID of a pool is not a secret.
fn for_guests(mut restrictions: Vec<ConditionEntry>) -> Vec<ConditionEntry> {
    restrictions.retain(|entry| !entry.key.eq_ignore_ascii_case(&format!("{COGNITO}:aud")));
    for name in ["ForAnyValue:StringNotEquals", "ForAllValues:StringNotEquals"] {
        if let Some(operator) = Operator::parse(name) {
            let key = format!("{COGNITO}:amr").into();
            let values = vec!["unauthenticated".into()];
            restrictions.push(ConditionEntry { operator, key, values });
        }
    }
    restrictions
}
