//! Lints for empty arrays and objects. Parsing discards them, so these checks read the JSON.

use super::{
    Diagnostics, LintCode,
    view::{member, members},
};
use tidegate_policy::internals::json::{Json, Located};

pub(super) fn check(statement: Located<'_, '_>, diagnostics: &mut Diagnostics) {
    for member in members(statement) {
        match member.key() {
            "Action" | "NotAction" => {
                check_empty_array(member, LintCode::EmptyArrayAction, diagnostics);
            }
            "Resource" | "NotResource" => {
                check_empty_array(member, LintCode::EmptyArrayResource, diagnostics);
                check_short_arns(member, diagnostics);
            }
            "Principal" | "NotPrincipal" => {
                check_empty_object(member, LintCode::EmptyObjectPrincipal, diagnostics);
                for kind in members(member) {
                    check_empty_array(kind, LintCode::EmptyArrayPrincipal, diagnostics);
                }
            }
            "Condition" => check_conditions(member, diagnostics),
            _ => {}
        }
    }
    if let Some(sid) = member(statement, "Sid")
        && matches!(sid.value(), Json::String(text) if text.is_empty())
    {
        diagnostics.add_at(LintCode::EmptySidValue, sid.span(), "");
    }
}

/// Flags ARNs with missing fields and no trailing wildcard, which the parser may have padded.
fn check_short_arns(resources: Located<'_, '_>, diagnostics: &mut Diagnostics) {
    for resource in resources.one_or_many() {
        if let Json::String(text) = resource.value()
            && text.starts_with("arn:")
            && text.matches(':').count() < 5
            && !text.ends_with('*')
        {
            diagnostics.add_at(LintCode::MissingArnField, resource.span(), text);
        }
    }
}

fn check_conditions(condition: Located<'_, '_>, diagnostics: &mut Diagnostics) {
    check_empty_object(condition, LintCode::EmptyObjectCondition, diagnostics);
    for operator in members(condition) {
        check_empty_object(operator, LintCode::EmptyObjectCondition, diagnostics);
        for key in members(operator) {
            check_empty_array(key, LintCode::EmptyArrayCondition, diagnostics);
        }
    }
}

fn check_empty_array(member: Located<'_, '_>, code: LintCode, diagnostics: &mut Diagnostics) {
    if matches!(member.value(), Json::Array) && member.children().next().is_none() {
        diagnostics.add_at(code, member.span(), member.key());
    }
}

fn check_empty_object(member: Located<'_, '_>, code: LintCode, diagnostics: &mut Diagnostics) {
    if matches!(member.value(), Json::Object) && member.children().next().is_none() {
        diagnostics.add_at(code, member.span(), member.key());
    }
}
