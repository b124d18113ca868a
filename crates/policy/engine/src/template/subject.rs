//! Keeps one subject's part of a name apart from another's.
//!
//! Under `order/${tidegate:Subject}/*`, the subject `ada/17` would get a part of what belongs to
//! `ada`. If a subject contains a delimiter that follows its variable, the patterns with that
//! variable therefore satisfy no allow and lift no deny.

use std::collections::BTreeSet;

use super::{Template, TemplatePart};
use crate::{Request, global_keys, key::Key};

/// The delimiters that follow `${tidegate:Subject}` in the patterns of one element or condition.
///
/// Each of them counts for all of those patterns, because `order/${tidegate:Subject}` is often
/// listed next to `order/${tidegate:Subject}/*`.
#[derive(Clone, Debug)]
pub(crate) struct SubjectDelimiters(Box<str>);

impl SubjectDelimiters {
    pub(crate) fn new<'t>(templates: impl Iterator<Item = &'t Template>) -> Self {
        let mut delimiters = BTreeSet::new();
        for template in templates {
            let Template::Parts(parts) = template else { continue };
            let mut parts = parts.iter();
            while let Some(part) = parts.next() {
                if matches!(part, TemplatePart::Variable { key: Some(key), .. } if is_subject(key))
                {
                    delimiters.extend(leading_delimiter(parts.as_slice()));
                }
            }
        }
        Self(delimiters.into_iter().collect::<String>().into())
    }

    /// Returns a delimiter that the request's subject contains, if one of `templates` refers to the
    /// subject.
    #[inline]
    pub(crate) fn find(&self, templates: &[Template], request: &Request<'_>) -> Option<char> {
        if self.0.is_empty() {
            return None;
        }
        let key = templates.iter().flat_map(Template::variable_keys).find(|key| is_subject(key))?;
        let subject = key.single(request)?;
        request.budget.spend(subject.len() * (1 + self.0.len() / 8));
        subject.chars().find(|c| self.0.contains(*c))
    }

    /// Returns whether `template` counts as a match, or `None` if it is matched as usual.
    /// `is_negated` is true for `NotResource` and for negated operators.
    #[inline]
    pub(crate) fn assume_match(
        &self,
        template: &Template,
        is_deny: bool,
        is_negated: bool,
        request: &Request<'_>,
    ) -> Option<bool> {
        self.find(core::slice::from_ref(template), request)?;
        match (is_deny, is_negated) {
            (false, _) => Some(is_negated),
            (true, true) => Some(false),
            (true, false) => None,
        }
    }
}

pub(crate) fn is_subject(key: &Key) -> bool {
    matches!(key, Key::Session(name) if global_keys::is(name, global_keys::TIDEGATE_SUBJECT))
}

/// Returns the first character that is neither a letter nor a digit, unless a wildcard or a
/// variable precedes it.
fn leading_delimiter(parts: &[TemplatePart]) -> Option<char> {
    for part in parts {
        match part {
            TemplatePart::Pattern(text) => {
                if let Some(c) = text.chars().find(|c| !c.is_alphanumeric()) {
                    return (!matches!(c, '*' | '?')).then_some(c);
                }
            }
            TemplatePart::Escape(text) => return text.chars().next(),
            TemplatePart::Variable { .. } => return None,
        }
    }
    None
}
