//! Cedar, with exact actions in the scope, `like` for wildcards, and `contains` and `isInRange` for
//! conditions.

use std::{error::Error, fmt::Write, str::FromStr};

use cedar_policy::{
    Authorizer, Context, Decision, Entities, EntityId, EntityTypeName, EntityUid, PolicySet,
    Request, RestrictedExpression,
};

use super::Engine;
use crate::{
    policy::{Effect, Policy, Statement},
    workload::TestRequest,
};

/// A Cedar authorizer without entities, since the workloads have no hierarchies.
pub(super) struct Cedar {
    authorizer: Authorizer,
    policies: PolicySet,
    entities: Entities,
    caller: EntityUid,
    action: EntityTypeName,
    resource: EntityTypeName,
}

/// Formats strings as a Cedar set.
fn list<'a>(values: impl Iterator<Item = &'a String>, prefix: &str) -> String {
    let quoted: Vec<String> = values.map(|value| format!("{prefix}{value:?}")).collect();
    format!("[{}]", quoted.join(", "))
}

/// Builds an expression that matches any of the patterns: one set lookup for the exact ones and one
/// `like` per wildcard.
fn any_like(attribute: &str, patterns: &[String]) -> String {
    let (wild, exact): (Vec<_>, Vec<_>) = patterns.iter().partition(|p| p.contains('*'));
    let mut alternatives: Vec<String> = Vec::new();
    if !exact.is_empty() {
        alternatives.push(format!("{}.contains({attribute})", list(exact.into_iter(), "")));
    }
    alternatives.extend(wild.iter().map(|pattern| format!("{attribute} like {pattern:?}")));
    format!("({})", alternatives.join(" || "))
}

fn translate_statement(translate_statement: &Statement) -> String {
    let effect = if translate_statement.effect == Effect::Deny { "forbid" } else { "permit" };
    let exact = translate_statement.action.iter().all(|action| !action.contains('*'));
    let scope = if exact {
        format!("action in {}", list(translate_statement.action.iter(), "Action::"))
    } else {
        "action".to_owned()
    };
    let mut conditions = Vec::new();
    if let Some(mfa) = translate_statement.condition.mfa() {
        conditions.push(if mfa { "context.mfa" } else { "!context.mfa" }.to_owned());
    }
    if !exact {
        conditions.push(any_like("context.action", &translate_statement.action));
    }
    conditions.push(any_like("context.resource", &translate_statement.resource));
    if let Some(regions) = translate_statement.condition.regions() {
        conditions.push(format!("{}.contains(context.region)", list(regions.iter(), "")));
    }
    if let Some(networks) = translate_statement.condition.networks() {
        let alternatives: Vec<String> =
            networks.iter().map(|n| format!("context.address.isInRange(ip({n:?}))")).collect();
        conditions.push(format!("({})", alternatives.join(" || ")));
    }
    format!("{effect}(principal, {scope}, resource) when {{ {} }};\n", conditions.join(" && "))
}

impl Engine for Cedar {
    const NAME: &'static str = "cedar-policy 4.14";
    type Source = String;
    type Request = Request;

    fn translate(policies: &[Policy]) -> String {
        policies.iter().flat_map(|policy| &policy.statement).fold(
            String::new(),
            |mut text, item| {
                _ = write!(text, "{}", translate_statement(item));
                text
            },
        )
    }

    fn load(source: &String) -> Result<Self, Box<dyn Error>> {
        Ok(Self {
            authorizer: Authorizer::new(),
            policies: PolicySet::from_str(source)?,
            entities: Entities::empty(),
            caller: EntityUid::from_str(r#"User::"ada""#)?,
            action: EntityTypeName::from_str("Action")?,
            resource: EntityTypeName::from_str("Resource")?,
        })
    }

    fn request(&self, input: &TestRequest) -> Request {
        let text = |value: &str| RestrictedExpression::new_string(value.to_owned());
        let context = Context::from_pairs([
            ("action".to_owned(), text(input.action)),
            ("resource".to_owned(), text(&input.resource)),
            ("region".to_owned(), text(input.region)),
            ("address".to_owned(), RestrictedExpression::new_ip(&input.address)),
            ("mfa".to_owned(), RestrictedExpression::new_bool(input.mfa)),
        ]);
        let entity = |kind: &EntityTypeName, name: &str| {
            EntityUid::from_type_name_and_id(kind.clone(), EntityId::new(name))
        };
        Request::new(
            self.caller.clone(),
            entity(&self.action, input.action),
            entity(&self.resource, &input.resource),
            context.expect("keys are distinct and the address is valid"),
            None,
        )
        .expect("validation cannot fail without a schema")
    }

    fn decide(&mut self, request: &Request) -> bool {
        let response = self.authorizer.is_authorized(request, &self.policies, &self.entities);
        response.decision() == Decision::Allow
    }
}
