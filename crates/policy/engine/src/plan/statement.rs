//! Reduces a statement to the condition under which it applies.

use super::{
    condition, pattern,
    term::{Builder, Term},
};
use crate::{
    Exhausted, StatementEffect, rules::Rules, statement::CompiledStatement, template::Template,
    truth::Truth,
};

const TAG_VARIABLE: &str = "a resource pattern has a variable that refers to a resource tag";

/// Returns the condition under which the resource and the conditions of `statement` match.
pub(super) fn applies(
    builder: &mut Builder<'_>,
    statement: &CompiledStatement,
) -> Result<Term, Exhausted> {
    let mut resource = covers_resource(builder, statement, Rules::Aws)?;
    let mut required = Truth::True;
    if statement.effect == StatementEffect::Deny {
        resource = Term::any([resource, covers_resource(builder, statement, Rules::Strict)?]);
        required = Truth::Unknown;
    }
    let mut terms = vec![resource];
    for condition in &statement.conditions {
        if terms.last() == Some(&Term::Constant(false)) {
            break;
        }
        terms.push(condition::passes(builder, condition, required)?);
    }
    Ok(Term::all(terms))
}

/// The symbolic counterpart of `CompiledStatement::covers_by`.
fn covers_resource(
    builder: &mut Builder<'_>,
    statement: &CompiledStatement,
    rules: Rules,
) -> Result<Term, Exhausted> {
    let Some(element) = &statement.resources else { return Ok(Term::Constant(true)) };
    // An unresolved variable in `NotResource` prevents an allow, whatever the resource is.
    let must_resolve = element.negated && statement.effect == StatementEffect::Allow;
    let is_deny = statement.effect == StatementEffect::Deny;
    let mut listed = Vec::new();
    for template in statement.patterns(rules) {
        builder.spend(16 + template.head().len())?;
        let assumed =
            statement.delimiters.assume_match(template, is_deny, element.negated, builder.request);
        listed.push(if let Some(is_listed) = assumed {
            Term::Constant(is_listed)
        } else if template.is_ambiguous(builder.request) {
            builder.opaque(condition::AMBIGUOUS_KEY)?
        } else if !must_resolve && !can_match(template, builder.request.resource) {
            Term::Constant(false)
        } else if let Some(term) = builder.undeclared(template.variable_keys())? {
            term
        } else if pattern::uses_resource_tag(template) {
            builder.opaque(TAG_VARIABLE)?
        } else {
            match pattern::tokens(builder, template)? {
                Some(tokens) => pattern::name_like(builder, &tokens, rules)?,
                None => Term::Constant(must_resolve),
            }
        });
    }
    Ok(Term::any(listed).not_if(element.negated))
}

/// Returns `false` if the literal start of `template` rules out every resource with `prefix`.
fn can_match(template: &Template, prefix: &str) -> bool {
    let head = template.head();
    prefix.starts_with(head) || head.starts_with(prefix)
}
