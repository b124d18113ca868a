//! Lints for overly permissive statements.

use super::{
    Diagnostics, Fix, LintCode, matches_action,
    view::{SpannedStr, StatementView, is_star},
};
use tidegate_policy::{
    ActionBlock, PolicyKind, PrincipalBlock, ResourceBlock, Span,
    global_keys::{self, Source},
    internals::{Comparison, Qualifier},
};

/// An action that is dangerous on all roles.
struct RoleAction {
    name: &'static str,
    /// The condition key that restricts it.
    key: &'static str,
    /// The codes for `"Resource": "*"`.
    on_star: RoleActionCodes,
    on_not_resource: RoleActionCodes,
}

/// AWS's codes for a statement that allows such an action, by how it matches the action.
struct RoleActionCodes {
    named: LintCode,
    wildcard: LintCode,
    not_action: LintCode,
}

const ROLE_ACTIONS: [RoleAction; 2] = [
    RoleAction {
        name: "iam:PassRole",
        key: "iam:passedtoservice",
        on_star: RoleActionCodes {
            named: LintCode::PassRoleWithStarInResource,
            wildcard: LintCode::PassRoleWithStarInActionAndResource,
            not_action: LintCode::PassRoleWithStarInResourceAndNotAction,
        },
        on_not_resource: RoleActionCodes {
            named: LintCode::PassRoleWithNotResource,
            wildcard: LintCode::PassRoleWithStarInActionAndNotResource,
            not_action: LintCode::PassRoleWithNotActionAndNotResource,
        },
    },
    RoleAction {
        name: "iam:CreateServiceLinkedRole",
        key: "iam:awsservicename",
        on_star: RoleActionCodes {
            named: LintCode::CreateSlrWithStarInResource,
            wildcard: LintCode::CreateSlrWithStarInActionAndResource,
            not_action: LintCode::CreateSlrWithStarInResourceAndNotAction,
        },
        on_not_resource: RoleActionCodes {
            named: LintCode::CreateSlrWithNotResource,
            wildcard: LintCode::CreateSlrWithStarInActionAndNotResource,
            not_action: LintCode::CreateSlrWithNotActionAndNotResource,
        },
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
        let is_mfa =
            condition.key.text.eq_ignore_ascii_case(global_keys::MULTI_FACTOR_AUTH_PRESENT);
        let is_false =
            condition.values.iter().all(|value| value.text.eq_ignore_ascii_case("false"));
        let is_plain_bool = operator.comparison == Comparison::Bool
            && !operator.if_exists
            && operator.qualifier == Qualifier::None;
        if is_mfa && is_false && is_plain_bool {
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
    let has_not_resource = matches!(view.statement.resources, ResourceBlock::NotResource(_));
    let star = view.resources.iter().find(|resource| is_star(resource.text));
    let resource_span = match (has_not_resource, star) {
        (false, Some(star)) => star.span,
        (true, None) => view.element_span("NotResource"),
        // The statement lists its resources, or excludes all of them.
        (false, None) | (true, Some(_)) => return,
    };

    for action in &ROLE_ACTIONS {
        if !requires(view, action.key) {
            let codes = if has_not_resource { &action.on_not_resource } else { &action.on_star };
            report_role_action(view, action.name, codes, resource_span, diagnostics);
        }
    }
}

/// Reports the part of the statement that allows the action `name`, if any.
fn report_role_action(
    view: &StatementView<'_>,
    name: &str,
    codes: &RoleActionCodes,
    resource_span: Span,
    diagnostics: &mut Diagnostics,
) {
    let mut matching = view.actions.iter().filter(|action| matches_action(action.text, name));
    let exact = view.actions.iter().find(|action| action.text.eq_ignore_ascii_case(name));

    if view.positive_actions().is_none() {
        if matching.next().is_some() {
            return;
        }
        let element = SpannedStr { text: "", span: view.element_span("NotAction") };
        diagnostics.add(codes.not_action, element);
    } else if let Some(action) = exact {
        diagnostics.add(codes.named, *action);
    } else if let Some(pattern) = matching.next() {
        diagnostics.add(codes.wildcard, *pattern);
    } else {
        return;
    }
    diagnostics.relate(resource_span);
}

/// Returns `true` if the statement has a condition on `key` that `IfExists` does not make optional.
fn requires(view: &StatementView<'_>, key: &str) -> bool {
    view.conditions.iter().any(|condition| {
        condition.key.text.eq_ignore_ascii_case(key) && !condition.entry.operator.if_exists
    })
}

/// Flags unconditional access for everyone, and for a service on behalf of anyone.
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
                    && !view.statement.condition_keys().any(names_source) =>
            {
                diagnostics.add(LintCode::RestrictAccessToServicePrincipal, principal.value);
            }
            _ => {}
        }
    }
}

/// Returns `true` if AWS recommends `key` to restrict whom a service acts for.
fn names_source(key: &str) -> bool {
    global_keys::lookup(key)
        .is_some_and(|global| global.source == Source::ServiceSource && !global.is_deprecated)
}

/// Flags a condition on a private address without one on its VPC. Any VPC can have that address.
fn check_paired_keys(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for condition in &view.conditions {
        let vpc_keys: &[&str] = match global_keys::canonical_name(condition.key.text) {
            Some(global_keys::VPC_SOURCE_IP) => {
                &[global_keys::SOURCE_VPC, global_keys::SOURCE_VPCE, global_keys::SOURCE_VPC_ARN]
            }
            Some(global_keys::EC2_INSTANCE_SOURCE_PRIVATE_IPV4) => {
                &[global_keys::EC2_INSTANCE_SOURCE_VPC]
            }
            _ => continue,
        };
        let mut tested = view.statement.condition_keys().filter_map(global_keys::canonical_name);
        if !tested.any(|key| vpc_keys.contains(&key)) {
            diagnostics.add(LintCode::MissingPairedConditionKeys, condition.key);
        }
    }
}
