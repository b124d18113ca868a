//! Human-readable formatting of policies, statements, comparisons and changes.

use core::fmt;

use crate::{PolicySource, StatementRef, document::StatementEffect, global_keys};

use super::{
    Change, ConditionName, Edit, ElementComparison, FailedElement, Hint, KeySource, NearMiss,
    PolicyChange, RequestChange, ValueList,
};

/// Maximum number of values shown per list.
const VALUES_MAX: usize = 4;

/// Returns a policy's name for use in a sentence.
pub(super) fn policy_name(source: &PolicySource) -> String {
    match source {
        PolicySource::Resource(_) => "the resource-based policy".to_owned(),
        PolicySource::Trust(role) => format!("the trust policy of role {role}"),
        PolicySource::Session(n) => format!("session policy {}", n + 1),
        PolicySource::ServiceControl(id) | PolicySource::ResourceControl(id) => id.to_string(),
        PolicySource::VpcEndpoint(id) => format!("VPC endpoint policy {id}"),
        other => other.to_string(),
    }
}

/// Describes a statement with its policy and location.
pub(super) fn describe_statement(found: &StatementRef) -> String {
    let ((line, column), _) = found.position();
    let statement = match found.sid() {
        Some(sid) => format!("`{sid}`"),
        None => format!("statement {}", found.index + 1),
    };
    format!("{statement} in {} (line {line}, column {column})", policy_name(found.policy.source()))
}

/// Formats a list of values in backticks, truncated if it is long.
fn format_values(list: &[String]) -> String {
    let shown: Vec<String> =
        list.iter().take(VALUES_MAX).map(|value| format!("`{value}`")).collect();
    match list.len().saturating_sub(VALUES_MAX) {
        0 if list.is_empty() => "(none)".to_owned(),
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

impl fmt::Display for ConditionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.operator, self.key)
    }
}

impl ElementComparison {
    /// Returns the element name as written, including any `Not` prefix.
    pub(super) fn element_name(&self) -> String {
        format!("{}{}", if self.negated { "Not" } else { "" }, self.element.name())
    }

    /// Returns the policy's values. Long action lists are filtered to the requested service.
    fn relevant_values(&self) -> Vec<String> {
        let service = self.actual.first().and_then(|actual| actual.split_once(':'));
        let many = self.element == FailedElement::Action && self.expected.len() > VALUES_MAX;
        let Some((service, _)) = service.filter(|_| many) else {
            return self.expected.clone();
        };
        let same = |listed: &&String| {
            listed.split_once(':').is_none_or(|(other, _)| other.eq_ignore_ascii_case(service))
        };
        self.expected.iter().filter(same).cloned().collect()
    }

    pub(super) fn format_sides(&self) -> (String, String) {
        let policy_name =
            self.condition.as_ref().map_or_else(|| self.element_name(), ToString::to_string);
        let resolved = self.resolved.as_ref().filter(|resolved| **resolved != self.expected);
        let resolved =
            resolved.map_or_default(|list| format!(" (resolves to {})", format_values(list)));
        let expected =
            format!("{policy_name} {}{resolved}", format_values(&self.relevant_values()));
        let actual = match (&self.condition, self.actual.is_empty()) {
            (Some(condition), true) => format!("{} is not present", condition.key),
            _ => format_values(&self.actual),
        };
        (expected, actual)
    }
}

impl fmt::Display for ElementComparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (expected, actual) = self.format_sides();
        write!(f, "{expected}; request: {actual}")
    }
}

impl fmt::Display for Hint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Case { .. } => {
                f.write_str("The values differ only in case, and the comparison is case sensitive.")
            }
            Self::MissingContents { value: expected, corrected } => {
                write!(
                    f,
                    "`{expected}` matches only the resource itself. To match its contents, use \
                     `{corrected}`."
                )
            }
            Self::MissingContainer { value: expected, corrected } => {
                write!(
                    f,
                    "`{expected}` matches only the contents. To match the resource itself, use \
                     `{corrected}`."
                )
            }
            Self::OldVersion { value: expected } => {
                write!(
                    f,
                    "`{expected}` is treated as literal text. Policy variables require Version \
                     2012-10-17."
                )
            }
            Self::Wildcard { value: expected, operator } => {
                write!(
                    f,
                    "The wildcard in `{expected}` is treated as literal text. To use wildcards, \
                     use {operator}."
                )
            }
            Self::Delimiter { delimiter } => {
                write!(
                    f,
                    "The subject contains `{delimiter}`, which also follows its variable, so it \
                     could reach what belongs to another subject. Encode that character in the ID."
                )
            }
            Self::Spelling { value: expected, corrected } => {
                write!(f, "`{expected}` might be a typo. Did you mean `{corrected}`?")
            }
        }
    }
}

impl fmt::Display for StatementRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ((line, column), _) = self.position();
        match self.sid() {
            Some(sid) => write!(f, "`{sid}`")?,
            None => write!(f, "statement {}", self.index + 1)?,
        }
        write!(f, " in {} (line {line}, column {column})", self.policy.source())
    }
}

impl fmt::Display for NearMiss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let allows = self.effect == StatementEffect::Allow;
        write!(
            f,
            "{} would {} the request",
            self.statement,
            if allows { "allow" } else { "deny" }
        )?;
        for (n, failed) in self.failures.iter().enumerate() {
            write!(f, "{}{failed}", if n == 0 { ", but does not match: " } else { "; and " })?;
        }
        Ok(())
    }
}

impl fmt::Display for ValueList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Action => f.write_str("the actions"),
            Self::Resource => f.write_str("the resources"),
            Self::Condition(_, policy_name) => write!(f, "the values of {policy_name}"),
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Policy(change) => change.fmt(f),
            Self::Request(change) => change.fmt(f),
        }
    }
}

impl fmt::Display for PolicyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = self.level.map_or_default(|level| format!(" at level {}", level + 1));
        let Some(source) = &self.source else {
            let policy_type = self.policy_type.with_article();
            return write!(f, "Attach {policy_type}{level} with the following statement");
        };
        let is_aws_managed = source.is_aws_managed();
        let source = policy_name(source);
        let statement = match (&self.sid, self.statement) {
            (Some(sid), _) => format!(", `{sid}`"),
            (None, Some(index)) => format!(", statement {}", index + 1),
            (None, None) => String::new(),
        };
        let location = self.location.map(|location| location.start);
        let location = location.map_or_default(|(l, c)| format!(" (line {l}, column {c})"));
        let place = format!("{source}{level}{statement}{location}");
        match &self.edit {
            Edit::AddStatement(_) if is_aws_managed => {
                write!(
                    f,
                    "{source} is managed by AWS. Replace it{level} with a copy that \
                     includes the following statement"
                )
            }
            Edit::AddStatement(_) => {
                write!(f, "In {source}{level}, add the following statement")
            }
            Edit::UpgradeVersion => {
                write!(
                    f,
                    "In {source}{level}, set Version to 2012-10-17 to enable policy variables"
                )
            }
            Edit::ReplaceOperator(listed, operator) => {
                write!(f, "In {place}, use {operator} to compare {listed}")
            }
            Edit::RemovePolicy => write!(f, "Detach {source}{level}"),
            Edit::RemoveStatement => {
                write!(f, "In {source}{level}{statement}, remove the statement")
            }
            Edit::AddValue(listed, value) => {
                write!(f, "In {place}, add `{value}` to {listed}")
            }
            Edit::RemoveValue(listed, value) => {
                write!(f, "In {place}, remove `{value}` from {listed}")
            }
            Edit::ReplaceValue(listed, from, to) => {
                write!(f, "In {place}, replace `{from}` with `{to}` in {listed}")
            }
            Edit::AddCondition(entry) => {
                let listed: Vec<String> = entry.values.iter().map(ToString::to_string).collect();
                let (operator, key) = (entry.operator, &entry.key);
                write!(
                    f,
                    "In {source}{level}{statement}, add the condition {operator} {key} {}",
                    format_values(&listed)
                )
            }
        }
    }
}

impl fmt::Display for RequestChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        let tag = key.split_once('/').map_or("", |(_, tag)| tag);
        let value = match &self.value {
            Some(value) => match &self.pattern {
                Some(pattern) => format!("`{value}` (or any value that matches `{pattern}`)"),
                None => format!("`{value}`"),
            },
            None => "any value".to_owned(),
        };
        match self.key_source {
            KeySource::PrincipalTag => write!(f, "Tag the principal with {tag} = {value}"),
            KeySource::ResourceTag => write!(f, "Tag the resource with {tag} = {value}"),
            KeySource::Session
                if key.eq_ignore_ascii_case(global_keys::MULTI_FACTOR_AUTH_PRESENT) =>
            {
                write!(f, "Authenticate with MFA so that the request includes {key} = {value}")
            }
            KeySource::Session => write!(f, "Make the request from a session with {key} = {value}"),
            KeySource::Request => write!(f, "Make the request with {key} = {value}"),
        }
    }
}
