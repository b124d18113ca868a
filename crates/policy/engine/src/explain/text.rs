//! Renders an explanation as text: the decision, the main reason, a suggested fix, and the result
//! for each policy type.

use core::fmt;

use tidegate_base::text::escape;

use crate::{
    Effect, PolicyType, PrincipalBlock, StatementRef, document::StatementEffect,
    operator::Comparison,
};

use super::{
    Change, Check, CheckOutcome, ConditionName, Edit, ElementComparison, Exemption, Explanation,
    NearMiss, PolicyChange, PolicyGroupResult, StatementMatch,
    display::{describe_statement, policy_name},
    suggest::is_blocking,
};

/// The style of a line, for colored output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LineStyle {
    /// An allowed request or a passing check.
    Success,
    /// A denied request or a failing check.
    Failure,
    /// A suggested fix.
    Suggestion,
    /// Normal text.
    Plain,
    /// Secondary information.
    Dim,
}

/// One line of an explanation, without a line terminator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    pub style: LineStyle,
    pub text: String,
}

/// Maximum number of statements shown per check.
const STATEMENTS_MAX: usize = 3;

impl Explanation {
    /// Renders the explanation as styled lines.
    pub fn lines(&self) -> Vec<Line> {
        let mut text = LineBuffer::default();
        self.write_decision(&mut text);
        let described =
            if self.decision.is_allowed() { None } else { self.write_reason(&mut text) };
        if !self.decision.is_allowed() && !self.has_hidden_policy() {
            self.write_suggestion(&mut text);
        }
        self.write_details(&mut text, described);
        text.lines
    }

    /// Returns `true` if the result depends on a policy that the explanation does not show. No
    /// change is suggested then.
    pub fn has_hidden_policy(&self) -> bool {
        use Exemption::{OtherAccount, Undisclosed};
        let mut outcomes = self.checks.iter().map(|check| check.outcome);
        outcomes
            .any(|outcome| matches!(outcome, CheckOutcome::NotRequired(OtherAccount | Undisclosed)))
            || self.checks.iter().any(Check::is_hidden_guardrail)
    }

    fn write_decision(&self, text: &mut LineBuffer) {
        let by: Vec<String> = self.decision.statements.iter().map(ToString::to_string).collect();
        let is_root =
            self.checks.iter().any(|c| c.outcome == CheckOutcome::NotRequired(Exemption::Root));
        match &self.message {
            Some(sentence) => text.line(LineStyle::Failure, sentence),
            None if by.is_empty() && is_root => {
                text.line(LineStyle::Success, "Allowed: the root user does not require a policy");
            }
            None if by.is_empty() => text.line(LineStyle::Success, "Allowed"),
            None => text.line(LineStyle::Success, format!("Allowed by {}", by.join(" and "))),
        }
    }

    /// Writes the main reason for the denial and lists any others. Returns the statement that was
    /// described in detail.
    fn write_reason(&self, text: &mut LineBuffer) -> Option<&StatementRef> {
        let blocking: Vec<&Check> =
            self.checks.iter().filter(|check| check.outcome.blocks()).collect();
        let decided = self.decision.policy_type?;
        let check = blocking.iter().find(|check| check.policy_type == decided)?;
        let group = check.groups.iter().find(|group| is_blocking(check, group))?;
        text.blank();
        let denial = group.matched.iter().find(|found| found.effect == StatementEffect::Deny);
        let nearest = group.near_misses.iter().find(|miss| miss.effect == StatementEffect::Allow);
        match (check.outcome, denial, nearest) {
            (CheckOutcome::ExplicitDeny, Some(found), _) => write_explicit_deny(text, found),
            (_, _, Some(miss)) => write_near_miss(text, check, group, miss),
            _ => {
                let prefix = check.level_prefix(group);
                text.plain(format!("Reason: {prefix}{}.", implicit_deny_reason(check, group)));
            }
        }
        let denying = check.groups.iter().flat_map(|group| &group.matched);
        let denying = denying.filter(|found| found.effect == StatementEffect::Deny).count();
        let same = match (check.outcome, denying) {
            (CheckOutcome::ExplicitDeny, 2) => {
                Some("1 other statement explicitly denies the request".to_owned())
            }
            (CheckOutcome::ExplicitDeny, 3..) => {
                Some(format!("{} other statements explicitly deny the request", denying - 1))
            }
            _ => None,
        };
        let others = blocking.iter().filter(|other| other.policy_type != check.policy_type);
        let others = others.map(|other| match other.outcome {
            CheckOutcome::ExplicitDeny => {
                format!("{} explicitly denies the request", other.policy_type.with_article())
            }
            _ => format!("no {} allows the request", other.policy_type),
        });
        let others: Vec<String> = same.into_iter().chain(others).collect();
        if !others.is_empty() {
            text.plain(format!("     In addition, {}.", others.join(", and ")));
        }
        if check.outcome == CheckOutcome::ExplicitDeny {
            denial.map(|found| &found.statement)
        } else {
            nearest.map(|miss| &miss.statement)
        }
    }

    fn write_suggestion(&self, text: &mut LineBuffer) {
        text.blank();
        let Some(suggestion) = &self.suggestion else {
            return text.plain("No simple change was found that would allow this request.");
        };
        let head = match suggestion.changes.as_slice() {
            [_] => "To allow this request, make the following change (verified by simulation):",
            _ => {
                "To allow this request, make all of the following changes (verified by simulation):"
            }
        };
        text.plain(head);
        for change in &suggestion.changes {
            let mut content = escape(&change.to_string()).into_owned();
            if let Change::Policy(PolicyChange { edit: Edit::AddStatement(statement), .. }) = change
            {
                content += ":\n";
                content += &statement.to_json();
            }
            for (n, line) in content.lines().enumerate() {
                text.line(
                    LineStyle::Suggestion,
                    format!("  {}{line}", if n == 0 { "- " } else { "    " }),
                );
            }
        }
        let is_public = |change: &Change| match change {
            Change::Policy(PolicyChange {
                policy_type: PolicyType::Resource,
                edit: Edit::AddStatement(statement),
                ..
            }) => matches!(&statement.principals, PrincipalBlock::Principal(list)
                if list.iter().any(|(_, value)| &**value == "*")),
            _ => false,
        };
        if suggestion.changes.iter().any(is_public) {
            text.line(
                LineStyle::Failure,
                "Warning: This change grants public access, including to anonymous users.",
            );
        }
        let edits_deny = self.decision.effect == Effect::ExplicitDeny
            && suggestion.changes.iter().any(|change| matches!(change, Change::Policy(_)));
        if edits_deny {
            text.plain(
                "Explicit denies are usually intentional. Contact the \
                 policy owner before you change one.",
            );
        }
    }

    fn write_details(&self, text: &mut LineBuffer, described: Option<&StatementRef>) {
        text.blank();
        text.plain("Results by policy type:");
        let absent = |check: &&Check| check.outcome == CheckOutcome::NotRequired(Exemption::Absent);
        for check in self.checks.iter().filter(|check| !absent(check)) {
            check.write_details(text, described);
        }
        let absent: Vec<String> =
            self.checks.iter().filter(absent).map(|check| check.policy_type.to_string()).collect();
        if !absent.is_empty() {
            text.line(LineStyle::Dim, format!("  SKIP  not present: {}", absent.join(", ")));
        }
        let keys: Vec<&str> = self
            .missing_keys
            .iter()
            .map(String::as_str)
            .filter(|key| !text.missing.iter().any(|described| described == key))
            .collect();
        if !keys.is_empty() {
            text.blank();
            let content = format!(
                "Other condition keys missing from the request context: {}",
                keys.join(", ")
            );
            text.plain(content);
        }
    }
}

fn write_explicit_deny(text: &mut LineBuffer, found: &StatementMatch) {
    let statement = describe_statement(&found.statement);
    let reason = format!(
        "Reason: {statement} explicitly denies the request. An explicit deny overrides any allow."
    );
    text.plain(reason);
    for condition in &found.conditions {
        text.pair(condition);
        if let Some(note) = note_on_deny(condition) {
            text.plain(format!("     {note}"));
        }
    }
}

/// Returns a note if a deny's condition matched only because its key is missing.
fn note_on_deny(condition: &ElementComparison) -> Option<String> {
    let ConditionName { operator, key } = condition.condition.as_ref()?;
    let missing = condition.missing_keys.first().is_some_and(|missing| missing == key);
    (missing && operator.comparison != Comparison::Null)
        .then(|| format!("{operator} evaluates to true when {key} is not in the request context."))
}

fn write_near_miss(
    text: &mut LineBuffer,
    check: &Check,
    group: &PolicyGroupResult,
    miss: &NearMiss,
) {
    let prefix = check.level_prefix(group);
    let statement = describe_statement(&miss.statement);
    let mismatch = match miss.failures.as_slice() {
        [failed] if failed.negated => {
            format!("but its {} element excludes it", failed.element_name())
        }
        [failed] => format!("but its {} element does not match", failed.element_name()),
        failed => {
            let names: Vec<String> = failed.iter().map(ElementComparison::element_name).collect();
            format!("but these elements do not match: {}", names.join(", "))
        }
    };
    text.plain(format!("Reason: {prefix}{statement} would allow the request, {mismatch}:"));
    for failed in &miss.failures {
        text.pair(failed);
        if let Some(hint) = &failed.hint {
            text.plain(format!("     {hint}"));
        }
    }
}

/// Describes an implicit deny that has no near misses.
fn implicit_deny_reason(check: &Check, group: &PolicyGroupResult) -> String {
    let policy_type = check.policy_type;
    match (group.policies.as_slice(), group.statements) {
        ([], _) if group.level.is_some() => format!("no {policy_type} is attached"),
        ([], _) => match policy_type {
            PolicyType::Identity => {
                "no identity-based policy is attached to the principal".to_owned()
            }
            PolicyType::Resource => {
                "this request requires an allow in a resource-based policy, but the resource has \
                 none"
                    .to_owned()
            }
            PolicyType::Session => {
                "a federated user session has no permissions without a session policy".to_owned()
            }
            _ => format!("no {policy_type} is attached"),
        },
        ([one], 1) => {
            format!("the only statement in {} does not apply to this action", policy_name(one))
        }
        ([one], count) => {
            format!("none of the {count} statements in {} apply to this action", policy_name(one))
        }
        (several, count) => {
            format!(
                "none of the {count} statements in {} policies apply to this action",
                several.len()
            )
        }
    }
}

impl Check {
    /// Returns the organization level as a sentence prefix.
    fn level_prefix(&self, group: &PolicyGroupResult) -> String {
        group.level.map_or_default(|level| format!("at {}, ", self.level_label(level)))
    }

    fn level_label(&self, level: usize) -> String {
        format!("level {} of {}", level + 1, self.groups.len())
    }

    fn write_details(&self, text: &mut LineBuffer, described: Option<&StatementRef>) {
        let policy_type = self.policy_type;
        let (style, mark, summary) = match self.outcome {
            CheckOutcome::Allow => (LineStyle::Success, "PASS", "allowed"),
            CheckOutcome::ExplicitDeny => (LineStyle::Failure, "FAIL", "explicit deny"),
            CheckOutcome::ImplicitDeny => (LineStyle::Failure, "FAIL", "implicit deny"),
            CheckOutcome::NotRequired(exemption @ Exemption::Undisclosed) => {
                (LineStyle::Plain, "NOTE", exemption.description())
            }
            CheckOutcome::NotRequired(exemption) => {
                (LineStyle::Dim, "SKIP", exemption.description())
            }
        };
        text.line(style, format!("  {mark}  {policy_type}: {summary}"));
        if self.is_hidden_guardrail() {
            let note = "not shown, because you are not allowed to read the organization's policies";
            text.plain(format!("        {note}"));
        }
        for group in &self.groups {
            if let Some(level) = group.level {
                let summary = match group.effect {
                    Effect::Allow => "allowed",
                    Effect::ImplicitDeny => "implicit deny",
                    Effect::ExplicitDeny => "explicit deny",
                };
                text.plain(format!("        {}: {summary}", self.level_label(level)));
            }
            group.write_details(text, self, described);
        }
    }
}

impl PolicyGroupResult {
    fn write_details(
        &self,
        text: &mut LineBuffer,
        check: &Check,
        described: Option<&StatementRef>,
    ) {
        let indent = if self.level.is_some() { "          " } else { "        " };
        let mut line = |content: String| text.plain(format!("{indent}{content}"));
        let denies = self.effect == Effect::ExplicitDeny;
        let matched: Vec<&StatementMatch> = self
            .matched
            .iter()
            .filter(|found| !denies || found.effect == StatementEffect::Deny)
            .collect();
        let is_described = |statement: &StatementRef| {
            described.is_some_and(|described| core::ptr::eq(described, statement))
        };
        for found in matched.iter().take(STATEMENTS_MAX) {
            let verb = if denies { "denies the request" } else { "allows the request" };
            line(format!("{} {verb}", describe_statement(&found.statement)));
            if denies && !is_described(&found.statement) {
                found.conditions.iter().for_each(|condition| line(format!("  {condition}")));
            }
        }
        write_overflow(&mut line, matched.len());
        // Show near misses only for allow statements, and only if nothing allowed the request.
        if !is_blocking(check, self) || denies {
            return;
        }
        let near: Vec<&NearMiss> =
            self.near_misses.iter().filter(|miss| miss.effect == StatementEffect::Allow).collect();
        for miss in near.iter().take(STATEMENTS_MAX) {
            let statement = describe_statement(&miss.statement);
            if is_described(&miss.statement) {
                line(format!("{statement} does not match (see above)"));
                continue;
            }
            line(format!("{statement} does not match:"));
            for failed in &miss.failures {
                line(format!("  {failed}"));
            }
        }
        write_overflow(&mut line, near.len());
        if near.is_empty() {
            line(implicit_deny_reason(check, self));
        }
    }
}

fn write_overflow(line: &mut impl FnMut(String), all: usize) {
    if let hidden @ 1.. = all.saturating_sub(STATEMENTS_MAX) {
        line(format!("and {hidden} more"));
    }
}

impl Exemption {
    fn description(self) -> &'static str {
        match self {
            Self::Absent => "not present",
            Self::NotApplicable => "does not apply to this principal",
            Self::Root => "not required for the root user",
            Self::NoAccount => "not applicable to this principal type",
            Self::Named => "not required because the resource-based policy names the principal",
            Self::SameAccount => "not required for same-account access",
            Self::OtherAccount => "must allow the request, but belongs to another account",
            Self::Undisclosed => {
                "not shown, because the role does not exist, is in another account, or you are not \
                 allowed iam:GetRole"
            }
        }
    }
}

#[derive(Default)]
struct LineBuffer {
    lines: Vec<Line>,
    /// Keys already reported as missing.
    missing: Vec<String>,
}

impl LineBuffer {
    fn line(&mut self, style: LineStyle, text: impl Into<String>) {
        self.lines.push(Line { style, text: escape(&text.into()).into_owned() });
    }

    fn plain(&mut self, text: impl Into<String>) {
        self.line(LineStyle::Plain, text);
    }

    fn blank(&mut self) {
        self.plain("");
    }

    /// Writes the policy's values above the request's values.
    fn pair(&mut self, compared: &ElementComparison) {
        let (expected, actual) = compared.format_sides();
        self.missing.extend_from_slice(&compared.missing_keys);
        self.plain(format!("       policy:  {expected}"));
        self.plain(format!("       request: {actual}"));
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines().iter().try_for_each(|line| writeln!(f, "{}", line.text))
    }
}
