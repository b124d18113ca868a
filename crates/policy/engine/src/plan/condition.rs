//! Reduces a condition to a term over the resource's tags.
//!
//! Wherever the possible values fall into a few classes, such as an absent tag or the values of
//! `Bool`, the evaluator itself supplies the result for each class.

use super::{
    filter::{Attribute, Test},
    order::{self, Bound},
    pattern::{self, Token},
    term::{Builder, Term},
};
use crate::{
    Exhausted,
    condition::{Condition, PolicyValues},
    key::{Key, Values, tag_key},
    operator::{Comparison, Qualifier},
    rules::Rules,
    template::{Template, TemplatePart},
    truth::Truth,
};

pub(super) const AMBIGUOUS_KEY: &str = "it refers to a condition key that the request has in \
                                        several spellings, or to a key without a single value";
const EMPTY_KEY: &str = "it refers to a resource tag with an empty key";
const TYPED_OPERATOR: &str =
    "it compares a resource tag as an address or a binary value; use a string operator";
const INFINITE_NUMBER: &str = "it compares a resource tag with a number that is too large";
const TWO_TAGS: &str = "it compares a resource tag with another resource tag";
const TAG_VARIABLE: &str = "a variable that refers to a resource tag must be the whole value of a \
                            string operator";
const ARN_WILDCARD: &str = "it compares a resource tag with an ARN that is incomplete or has a \
                            wildcard in its first five fields; use StringLike";

/// Returns the term under which the result of `condition` is at least `required`.
pub(super) fn passes(
    builder: &mut Builder<'_>,
    condition: &Condition,
    required: Truth,
) -> Result<Term, Exhausted> {
    let request = builder.request;
    builder.spend(16 + condition.referenced_keys().count())?;
    if condition.has_unknown_value(request) {
        return Ok(Term::Constant(Truth::Unknown >= required));
    }
    if let Some(term) = builder.undeclared(condition.referenced_keys())? {
        return Ok(term);
    }
    if !condition.referenced_keys().any(|key| matches!(key, Key::ResourceTag(_))) {
        return Ok(Term::Constant(condition.evaluate(request) >= required));
    }
    if condition.templates().iter().any(|template| template.is_ambiguous(request))
        || condition.key.tag_variants(request).next().is_some()
    {
        return builder.opaque(AMBIGUOUS_KEY);
    }
    let term = Reduction { builder, condition, required, rules: Rules::Aws }.run()?;
    if required == Truth::True || !condition.depends_on_rules() {
        return Ok(term);
    }
    // A deny also applies if the strict rules match.
    Ok(Term::any([term, Reduction { builder, condition, required, rules: Rules::Strict }.run()?]))
}

/// The symbolic counterpart of `Condition::evaluate_with`.
struct Reduction<'b, 'a> {
    builder: &'b mut Builder<'a>,
    condition: &'b Condition,
    required: Truth,
    rules: Rules,
}

impl Reduction<'_, '_> {
    fn run(&mut self) -> Result<Term, Exhausted> {
        match &self.condition.key {
            Key::ResourceTag(name) => match tag(name) {
                Some(tag) => self.on_tag(&tag),
                None => self.builder.opaque(EMPTY_KEY),
            },
            _ => self.on_known_key(),
        }
    }

    /// Runs the evaluator on a resource without tags, with `value` in place of the key's value.
    fn passes_for(&self, value: Option<&str>) -> bool {
        self.condition.evaluate_with(self.builder.request, value, self.rules) >= self.required
    }

    /// Returns whether `template` counts as a match because of a delimiter in the subject.
    fn assume_match(&self, template: &Template) -> Option<bool> {
        let Condition { delimiters, operator, .. } = self.condition;
        let is_deny = self.required == Truth::Unknown;
        delimiters.assume_match(template, is_deny, operator.negated, self.builder.request)
    }

    /// Reduces a condition whose key is a resource tag.
    fn on_tag(&mut self, tag: &Attribute) -> Result<Term, Exhausted> {
        let if_absent = self.passes_for(None);
        let mut term = self.on_tag_value(tag)?;
        let operator = self.condition.operator;
        // Adds a special case, unless the term already has the right result for it.
        let except = |term: Term, result: Option<bool>, case: Term| match if_absent {
            _ if result == Some(if_absent) => term,
            true => Term::any([case, term]),
            false => Term::all([!case, term]),
        };
        // Set operators treat an empty value as absent.
        if operator.qualifier != Qualifier::None && operator.comparison != Comparison::Null {
            let is_empty = self.builder.compare(tag, Test::Equals(String::new()))?;
            let if_empty = term.evaluate(&|test| match test {
                Test::Exists => true,
                Test::Equals(value) | Test::EqualsIgnoreAsciiCase(value) => value.is_empty(),
                // A lone `*` is `Exists`. Other patterns, numbers and dates need a character.
                _ => false,
            });
            term = except(term, if_empty, is_empty);
        }
        let without_tag = term.evaluate(&|_| false);
        Ok(except(term, without_tag, !self.builder.compare(tag, Test::Exists)?))
    }

    /// Returns a term that is correct for a resource that has the tag.
    fn on_tag_value(&mut self, tag: &Attribute) -> Result<Term, Exhausted> {
        let (condition, request) = (self.condition, self.builder.request);
        let (operator, templates) = (condition.operator, condition.templates_under(self.rules));
        match operator.comparison {
            Comparison::Null => return Ok(Term::Constant(self.passes_for(Some("present")))),
            Comparison::Bool => return self.on_boolean(tag),
            Comparison::Numeric(_)
            | Comparison::Date(_)
            | Comparison::BinaryEquals
            | Comparison::IpAddress => return self.on_typed_value(tag),
            _ if templates.iter().any(pattern::uses_resource_tag) => {
                return self.builder.opaque(TWO_TAGS);
            }
            _ => {}
        }
        let mut matches = Vec::new();
        for template in templates {
            self.builder.spend(16)?;
            if let Some(is_match) = self.assume_match(template) {
                matches.push(Term::Constant(is_match));
                continue;
            }
            matches.extend(match operator.comparison {
                Comparison::StringLike | Comparison::ArnLike => {
                    let tokens = pattern::tokens(self.builder, template)?;
                    tokens.map(|tokens| self.like(tag, &tokens)).transpose()?
                }
                _ => {
                    template.substitute(request).map(|text| self.equals(tag, &text)).transpose()?
                }
            });
        }
        // Comparing a value that is not an ARN is indeterminate. That counts as a match wherever a
        // match takes access away.
        let can_be_unknown = operator.comparison == Comparison::ArnLike
            && (!matches.is_empty() || operator.negated && self.rules == Rules::Aws);
        if can_be_unknown && (self.required == Truth::Unknown) != operator.negated {
            matches.push(!self.builder.compare(tag, Test::Like("*:*:*:*:*:*".to_owned()))?);
        }
        Ok(Term::any(matches).not_if(operator.negated))
    }

    fn on_typed_value(&mut self, tag: &Attribute) -> Result<Term, Exhausted> {
        let negated = self.condition.operator.negated;
        // A negation is certain only if a match is impossible, and possible unless one is certain.
        let is_possible_enough = (self.required == Truth::Unknown) != negated;
        let required = if is_possible_enough { Truth::Unknown } else { Truth::True };
        let matches = match &self.condition.expected {
            PolicyValues::Number(_, list) if list.values.iter().any(|n| n.is_infinite()) => {
                self.builder.opaque(INFINITE_NUMBER)
            }
            PolicyValues::Number(order, list) => {
                order::matches(self.builder, tag, (*order, list), Bound::number, required)
            }
            PolicyValues::Date(order, list) => {
                order::matches(self.builder, tag, (*order, list), Bound::date, required)
            }
            _ => self.builder.opaque(TYPED_OPERATOR),
        };
        Ok(matches?.not_if(negated))
    }

    fn on_boolean(&self, tag: &Attribute) -> Result<Term, Exhausted> {
        let if_invalid = self.passes_for(Some("invalid"));
        let mut exceptions = Vec::new();
        for value in ["true", "false"] {
            if self.passes_for(Some(value)) != if_invalid {
                let test = Test::EqualsIgnoreAsciiCase(value.to_owned());
                exceptions.push(self.builder.compare(tag, test)?);
            }
        }
        Ok(Term::any(exceptions).not_if(if_invalid))
    }

    fn like(&mut self, tag: &Attribute, tokens: &[Token]) -> Result<Term, Exhausted> {
        // ARN operators match field by field, which makes no difference after the fifth colon.
        let literal = tokens.iter().take_while(|token| !token.is_wildcard());
        if self.condition.operator.comparison == Comparison::ArnLike
            && literal.filter(|token| **token == Token::Char(':')).count() < 5
        {
            return self.builder.opaque(ARN_WILDCARD);
        }
        pattern::like(self.builder, tag, tokens, self.rules)
    }

    fn equals(&mut self, tag: &Attribute, value: &str) -> Result<Term, Exhausted> {
        if self.condition.operator.comparison == Comparison::StringEqualsIgnoreCase {
            pattern::equals_ignoring_case(self.builder, tag, value)
        } else {
            self.builder.compare(tag, Test::Equals(value.to_owned()))
        }
    }

    /// Reduces a condition such as `"aws:PrincipalTag/team": "${aws:ResourceTag/team}"`.
    fn on_known_key(&mut self) -> Result<Term, Exhausted> {
        let (condition, request) = (self.condition, self.builder.request);
        let operator = condition.operator;
        self.builder.spend(request.context.lookup_cost())?;
        let all = condition.key.values(request);
        self.builder.spend(all.map_or(0, |values| values.iter().count()))?;
        let values: Vec<&str> = match (operator.qualifier, all) {
            (Qualifier::None, Some(Values::One(value))) => vec![value],
            // Only a deny applies to one value of a supplied list.
            (Qualifier::None, Some(values @ Values::Many(_)))
                if request.is_supplied(&condition.key) && self.required == Truth::Unknown =>
            {
                values.iter().collect()
            }
            (Qualifier::None, _) | (_, None) => Vec::new(),
            (_, Some(values)) => values.iter().filter(|value| !value.is_empty()).collect(),
        };
        if values.is_empty() {
            // The result does not depend on the policy's values.
            return Ok(Term::Constant(self.passes_for(None)));
        }
        if operator.comparison == Comparison::ArnLike || condition.compares_iam_tag_keys(request) {
            return self.builder.opaque(TAG_VARIABLE);
        }
        let mut results = Vec::new();
        for value in values {
            let templates = condition.templates_under(self.rules).iter();
            let matches = templates.map(|template| self.matches_known(template, value));
            let matches = matches.collect::<Result<Vec<_>, _>>()?;
            results.push(Term::any(matches).not_if(operator.negated));
        }
        let is_all = operator.qualifier == Qualifier::ForAllValues;
        Ok(if is_all { Term::all(results) } else { Term::any(results) })
    }

    /// Returns the term under which `value` matches `template`.
    fn matches_known(&mut self, template: &Template, value: &str) -> Result<Term, Exhausted> {
        let request = self.builder.request;
        self.builder.spend(16 + value.len() + template.variable_keys().count())?;
        if let Some(is_match) = self.assume_match(template) {
            return Ok(Term::Constant(is_match));
        }
        let if_untagged = Term::Constant(match self.condition.operator.comparison {
            Comparison::StringEquals => template.equals(value, request),
            Comparison::StringEqualsIgnoreCase => template.equals_ignoring_case(value, request),
            _ => template.like(value, request, self.rules),
        });
        if !pattern::uses_resource_tag(template) {
            return Ok(if_untagged);
        }
        let Some(tag) = sole_tag(template) else { return self.builder.opaque(TAG_VARIABLE) };
        // A variable's value has no wildcards, so `StringLike` tests for equality too.
        let by_default = Term::all([if_untagged, !self.builder.compare(&tag, Test::Exists)?]);
        Ok(Term::any([self.equals(&tag, value)?, by_default]))
    }
}

/// Returns the tag that the condition key `name` refers to, unless its key is empty.
fn tag(name: &str) -> Option<Attribute> {
    Some(tag_key(name)).filter(|key| !key.is_empty()).map(|key| Attribute::Tag(key.to_owned()))
}

/// Returns the resource tag that `template` consists of.
fn sole_tag(template: &Template) -> Option<Attribute> {
    let Template::Parts(parts) = template else { return None };
    match &***parts {
        [TemplatePart::Variable { key: Some(Key::ResourceTag(name)), .. }] => tag(name),
        _ => None,
    }
}
