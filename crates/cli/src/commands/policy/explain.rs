//! `tidegate policy explain`: evaluates one request against policy files, explains the decision and
//! suggests what would change it.

use std::{
    io::{IsTerminal, stdout},
    path::PathBuf,
    process::ExitCode,
};

use serde_json::{Value, json};
use tidegate_policy::{
    Explanation, Request, StatementEffect, StatementRef,
    catalog::ServiceDefinitions,
    explain,
    explain::{
        Change, Check, CheckOutcome, Edit, ElementComparison, Exemption, Hint, KeySource,
        LineStyle, PolicyChange, PolicyGroupResult, RequestChange, SourceRange,
    },
};

use super::{
    decision::{decision_json, effect_name, statement_json},
    files,
    organization::Gaps,
    scenario::ScenarioArgs,
};
use crate::commands::{
    BoxError,
    output::{OutputFormat, merge, print, print_structured, print_styled},
    report::decision_exit_code,
};

mod export;

/// Arguments of `tidegate policy explain`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExplainArgs {
    /// Action, such as `s3:GetObject`
    action: String,
    /// Resource ARN
    #[arg(default_value = "*")]
    resource: String,
    /// Organization export that supplies the principal and the policies
    ///
    /// The principal can then also be a role, or a name. See docs/guides/organization-export.md.
    #[arg(long, value_name = "DIR")]
    #[arg(conflicts_with_all = ["scp", "rcp", "principal_org", "principal_id"])]
    export: Option<PathBuf>,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

/// Evaluates the request and prints the explanation.
pub(crate) fn run(
    args: &ExplainArgs,
    services: &ServiceDefinitions,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    let (situation, gaps) = if let Some(path) = &args.export {
        export::resolve(args, path)?
    } else {
        let (actions, resources) = ([args.action.clone()], [args.resource.clone()]);
        let scenario = args.scenario.to_scenario(&actions, &resources)?;
        (scenario.resolve(&files::load_named)?, Gaps::default())
    };
    let request = situation.requests().next().ok_or("no request to evaluate")?;
    let request = Request { services: Some(services), ..request };
    let explanation = explain(&situation.policies, &request);
    if !print_structured(format, &gaps.add_to(explanation_json(&explanation, &request)))? {
        let use_color = stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        for (index, line) in explanation.lines().iter().enumerate() {
            print_styled(&line.text, if use_color { color(line.style, index) } else { "" })?;
        }
        print(&gaps.to_text())?;
    }
    Ok(decision_exit_code(explanation.decision.is_allowed()))
}

/// Returns the ANSI color of a line. The first line is the decision, so it is bold.
fn color(style: LineStyle, index: usize) -> &'static str {
    match (style, index) {
        (LineStyle::Success, 0) => "1;32",
        (LineStyle::Failure, 0) => "1;31",
        (LineStyle::Success, _) => "32",
        (LineStyle::Failure, _) => "31",
        (LineStyle::Suggestion, _) => "36",
        (LineStyle::Dim, _) => "2",
        (LineStyle::Plain, _) => "",
    }
}

fn explanation_json(explanation: &Explanation, request: &Request<'_>) -> Value {
    let changes = |all: &[Change]| all.iter().map(change_json).collect::<Vec<_>>();
    let suggestion =
        explanation.suggestion.as_ref().map(|found| json!({ "changes": changes(&found.changes) }));
    merge(
        decision_json(&explanation.decision, request),
        json!({
            "summary": explanation.message,
            "checks": explanation.checks.iter().map(check_json).collect::<Vec<_>>(),
            "missing_keys": explanation.missing_keys,
            "suggestion": suggestion,
        }),
    )
}

fn check_json(check: &Check) -> Value {
    let (outcome, reason) = match check.outcome {
        CheckOutcome::Allow => ("allows", None),
        CheckOutcome::ExplicitDeny => ("denies", None),
        CheckOutcome::ImplicitDeny => ("does_not_allow", None),
        CheckOutcome::NotRequired(spared) => ("not_needed", Some(spared)),
    };
    let reason = reason.map(|spared| match spared {
        Exemption::Absent => "absent",
        Exemption::NotApplicable => "unbound",
        Exemption::Root => "root_user",
        Exemption::NoAccount => "caller_without_account",
        Exemption::Named => "named_by_resource",
        Exemption::SameAccount => "same_account",
        Exemption::Undisclosed | Exemption::OtherAccount => "undisclosed",
    });
    json!({
        "type": check.policy_type.aws_name(),
        "policy_type": check.policy_type.to_string(),
        "outcome": outcome,
        "reason": reason,
        "parts": check.groups.iter().map(part_json).collect::<Vec<_>>(),
    })
}

fn part_json(part: &PolicyGroupResult) -> Value {
    let compare = |all: &[ElementComparison]| all.iter().map(comparison_json).collect::<Vec<_>>();
    let statement_entry = |statement: &StatementRef, effect: StatementEffect| {
        let effect = if effect == StatementEffect::Allow { "allow" } else { "deny" };
        merge(statement_json(statement), json!({ "effect": effect }))
    };
    let matched = part.matched.iter().map(|matched| {
        let conditions = json!({ "conditions": compare(&matched.conditions) });
        merge(statement_entry(&matched.statement, matched.effect), conditions)
    });
    let near = part.near_misses.iter().map(|miss| {
        let failures = json!({ "failures": compare(&miss.failures) });
        merge(statement_entry(&miss.statement, miss.effect), failures)
    });
    json!({
        "level": part.level.map(|level| level + 1),
        "decision": effect_name(part.effect),
        "policies": part.policies.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "statements": part.statements,
        "matched": matched.collect::<Vec<_>>(),
        "near_misses": near.collect::<Vec<_>>(),
    })
}

fn comparison_json(comparison: &ElementComparison) -> Value {
    let hint = comparison.hint.as_ref().map(|hint| {
        let kind = match hint {
            Hint::Case { .. } => "case",
            Hint::MissingContents { .. } => "inside",
            Hint::MissingContainer { .. } => "itself",
            Hint::OldVersion { .. } => "old_version",
            Hint::Wildcard { .. } => "wildcard",
            Hint::Delimiter { .. } => "delimiter",
            Hint::Spelling { .. } => "spelling",
        };
        json!({ "kind": kind, "text": hint.to_string() })
    });
    json!({
        "element": comparison.element.name(),
        "negated": comparison.negated,
        "condition": comparison.condition.as_ref().map(ToString::to_string),
        "expected": comparison.expected,
        "resolved": comparison.resolved,
        "actual": comparison.actual,
        "missing_keys": comparison.missing_keys,
        "hint": hint,
        "span": span_json(comparison.location),
    })
}

fn span_json(span: SourceRange) -> Value {
    let position = |(line, column): (usize, usize)| json!({ "line": line, "column": column });
    json!({ "start": position(span.start), "end": position(span.end) })
}

fn change_json(change: &Change) -> Value {
    let extra = match change {
        Change::Policy(change) => policy_change_json(change),
        Change::Request(change) => request_change_json(change),
    };
    merge(json!({ "text": change.to_string() }), extra)
}

fn policy_change_json(change: &PolicyChange) -> Value {
    let edit = match change.edit {
        Edit::AddStatement(_) => "add_statement",
        Edit::RemoveStatement => "remove_statement",
        Edit::RemovePolicy => "remove_policy",
        Edit::AddValue(..) => "add_value",
        Edit::RemoveValue(..) => "remove_value",
        Edit::ReplaceValue(..) => "replace_value",
        Edit::AddCondition(_) => "add_condition",
        Edit::ReplaceOperator(..) => "replace_operator",
        Edit::UpgradeVersion => "new_version",
    };
    json!({
        "changes": "policy",
        "edit": edit,
        "policy_type": change.policy_type.to_string(),
        "level": change.level.map(|level| level + 1),
        "policy": change.source.as_ref().map(ToString::to_string),
        "index": change.statement,
        "sid": change.sid,
        "span": change.location.map(span_json),
        "new_policy": change.document,
    })
}

fn request_change_json(change: &RequestChange) -> Value {
    let source = match change.key_source {
        KeySource::Request => "request",
        KeySource::Session => "session",
        KeySource::PrincipalTag => "principal_tag",
        KeySource::ResourceTag => "resource_tag",
    };
    json!({
        "changes": "request",
        "source": source,
        "key": change.key,
        "value": change.value,
        "pattern": change.pattern,
    })
}
