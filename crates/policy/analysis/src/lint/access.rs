//! Lints for overly permissive statements.

use super::{
    Diagnostics, Fix, LintCode, has_condition, matches_action,
    view::{StatementView, is_star},
};
use tidegate_policy::{
    ActionBlock, PolicyKind, PrincipalBlock, ResourceBlock,
    internals::{Comparison, Qualifier},
};

/// Keys that identify on whose behalf a service acts (AWS, "The confused deputy problem").
const SOURCE_KEYS: [&str; 4] =
    ["aws:sourcearn", "aws:sourceaccount", "aws:sourceorgid", "aws:sourceorgpaths"];

/// Private address keys, each with the keys that identify the address's VPC.
const PAIRED_KEYS: [(&str, &[&str]); 2] = [
    ("aws:vpcsourceip", &["aws:sourcevpc", "aws:sourcevpce", "aws:sourcevpcarn"]),
    ("aws:ec2instancesourceprivateipv4", &["aws:ec2instancesourcevpc"]),
];

/// An action that is dangerous on all roles. AWS has one code for each way of allowing it: by
/// name, by a wildcard, and by `NotAction`.
struct RoleAction {
    name: &'static str,
    /// The condition key that restricts it.
    key: &'static str,
    on_star: [LintCode; 3],
    on_not_resource: [LintCode; 3],
}

const ROLE_ACTIONS: [RoleAction; 2] = [
    RoleAction {
        name: "iam:PassRole",
        key: "iam:passedtoservice",
        on_star: [
            LintCode::PassRoleWithStarInResource,
            LintCode::PassRoleWithStarInActionAndResource,
            LintCode::PassRoleWithStarInResourceAndNotAction,
        ],
        on_not_resource: [
            LintCode::PassRoleWithNotResource,
            LintCode::PassRoleWithStarInActionAndNotResource,
            LintCode::PassRoleWithNotActionAndNotResource,
        ],
    },
    RoleAction {
        name: "iam:CreateServiceLinkedRole",
        key: "iam:awsservicename",
        on_star: [
            LintCode::CreateSlrWithStarInResource,
            LintCode::CreateSlrWithStarInActionAndResource,
            LintCode::CreateSlrWithStarInResourceAndNotAction,
        ],
        on_not_resource: [
            LintCode::CreateSlrWithNotResource,
            LintCode::CreateSlrWithStarInActionAndNotResource,
            LintCode::CreateSlrWithNotActionAndNotResource,
        ],
    },
];

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    if !view.allows() {
        check_mfa_deny(view, diagnostics);
    }
    // Organization policies only restrict access. They never grant it.
    let grants = !matches!(view.kind, PolicyKind::ServiceControl | PolicyKind::ResourceControl);
    if grants && view.allows() {
        check_negated_elements(view, diagnostics);
        check_role_actions(view, diagnostics);
        check_principals(view, diagnostics);
        check_paired_keys(view, diagnostics);
    }
}

/// A deny without MFA needs `BoolIfExists`, or it misses requests that lack the key.
fn check_mfa_deny(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for condition in &view.conditions {
        let operator = condition.entry.operator;
        let is_mfa = condition.key.text.eq_ignore_ascii_case("aws:MultiFactorAuthPresent");
        let is_false = condition.values.iter().all(|v| v.text.eq_ignore_ascii_case("false"));
        let plain = operator.comparison == Comparison::Bool && !operator.if_exists;
        if is_mfa && is_false && plain && operator.qualifier == Qualifier::None {
            let fix =
                condition.sole_operator_span.map(|span| Fix::replace_string(span, "BoolIfExists"));
            diagnostics.add_with_fix(LintCode::MfaConditionWithoutIfExists, condition.key, fix);
        }
    }
}

fn check_negated_elements(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    if matches!(view.statement.principals, PrincipalBlock::NotPrincipal(_)) {
        diagnostics.add_at(LintCode::AllowWithNotPrincipal, view.element_span("NotPrincipal"), "");
    }
    if matches!(view.statement.resources, ResourceBlock::NotResource(_)) {
        diagnostics.add_at(LintCode::AllowWithNotResource, view.element_span("NotResource"), "");
    }
    if matches!(view.statement.actions, ActionBlock::NotAction(_)) && view.has_wildcard_resource() {
        diagnostics.add_at(LintCode::AllowWithNotAction, view.element_span("NotAction"), "");
    }
}

/// Flags passing any role to any service, and creating any service-linked role.
fn check_role_actions(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let (resource, has_not_resource) = match &view.statement.resources {
        ResourceBlock::NotResource(_) => (view.element_span("NotResource"), true),
        _ => match view.resources.iter().find(|resource| is_star(resource.text)) {
            Some(resource) => (resource.span, false),
            None => return,
        },
    };
    if has_not_resource && view.resources.iter().any(|resource| is_star(resource.text)) {
        return;
    }
    for RoleAction { name, key, on_star, on_not_resource } in ROLE_ACTIONS {
        let [named, wildcard, not_action] =
            if has_not_resource { on_not_resource } else { on_star };
        let exact = view.actions.iter().find(|action| action.text.eq_ignore_ascii_case(name));
        let matching = exact.or_else(|| view.actions.iter().find(|a| matches_action(a.text, name)));
        let (code, span, subject) = match (view.positive_actions(), matching) {
            _ if requires(view, key) => continue,
            (Some(_), Some(action)) if exact.is_some() => (named, action.span, action.text),
            (Some(_), Some(action)) => (wildcard, action.span, action.text),
            (None, None) => (not_action, view.element_span("NotAction"), ""),
            _ => continue,
        };
        diagnostics.add_at(code, span, subject);
        diagnostics.relate(resource);
    }
}

/// True if the statement has a condition on `key` that `IfExists` does not make optional.
fn requires(view: &StatementView<'_>, key: &str) -> bool {
    view.conditions.iter().any(|condition| {
        condition.key.text.eq_ignore_ascii_case(key) && !condition.entry.operator.if_exists
    })
}

fn check_principals(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    if !matches!(view.statement.principals, PrincipalBlock::Principal(_)) {
        return;
    }
    for principal in &view.principals {
        match (principal.kind, principal.value.text) {
            ("*", _) | ("AWS", "*") if view.conditions.is_empty() => {
                diagnostics.add(LintCode::AnyonePrincipalWithoutCondition, principal.value);
            }
            // Skip trust policies: the service assumes the role itself, so there is no source to
            // restrict.
            ("Service", _)
                if !matches!(view.statement.resources, ResourceBlock::None)
                    && !has_condition(view.statement, &SOURCE_KEYS) =>
            {
                diagnostics.add(LintCode::RestrictAccessToServicePrincipal, principal.value);
            }
            _ => {}
        }
    }
}

fn check_paired_keys(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for condition in &view.conditions {
        let pair = PAIRED_KEYS.iter().find(|(key, _)| condition.key.text.eq_ignore_ascii_case(key));
        if let Some((_, others)) = pair
            && !has_condition(view.statement, others)
        {
            diagnostics.add(LintCode::MissingPairedConditionKeys, condition.key);
        }
    }
}
