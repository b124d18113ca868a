//! The coverage of `tidegate dev run`: which requests were checked, denied or rejected.
//!
//! Records are counted as they are written, so neither a reset nor the size limit of the access log
//! loses any. The lists are bounded, but the result does not depend on them.

mod summary;

use std::{
    collections::{BTreeMap, BTreeSet},
    str::FromStr,
};

use tidegate_base::ArnRef;
use tidegate_gateway_protocol::access_log::{Effect, Outcome, Record, S3_CONTROL_TAGS, Statement};
use tidegate_mock_protocol::failure::MOCK_ERROR;
use tidegate_policy::wildcard_matches;

use crate::cluster::{denials, gateway::is_gateway, suite::AUDIT_POLICY_NAME};

/// Maximum number of entries in each list.
const ENTRIES_MAX: usize = 1_000;
/// Maximum number of denials and rejections that are printed while the command runs.
const NOTICES_MAX: usize = 100;
/// Maximum length of a message, in characters.
const MESSAGE_CHARS_MAX: usize = 4_096;
/// The name under which requests without a signature are counted.
const ANONYMOUS: &str = "anonymous";

/// A denial or rejection that a test causes on purpose, as `ACTION[=RESOURCE]` with wildcards.
#[derive(Clone, Debug)]
pub(super) struct Expectation {
    text: String,
    has_occurred: bool,
}

impl FromStr for Expectation {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expectation = Self { text: text.to_owned(), has_occurred: false };
        let (action, resource) = expectation.patterns();
        let is_action = action.split_once(':').is_some_and(|(service, name)| {
            !service.is_empty() && !name.is_empty() && !name.contains(':')
        });
        if !is_action || resource.is_empty() {
            return Err("expected ACTION or ACTION=RESOURCE, as in s3:Put*=arn:aws:s3:::photos/*");
        }
        Ok(expectation)
    }
}

impl Expectation {
    fn patterns(&self) -> (&str, &str) {
        self.text.split_once('=').unwrap_or((&self.text, "*"))
    }

    fn matches(&self, action: &str, resource: Option<&str>) -> bool {
        let (actions, resources) = self.patterns();
        wildcard_matches(&actions.to_ascii_lowercase(), &action.to_ascii_lowercase())
            && wildcard_matches(resources, resource.unwrap_or_default())
    }
}

/// The requests of one operation that failed with the same error code.
#[derive(Debug)]
struct Rejection {
    count: u64,
    /// The message of the first one.
    message: String,
}

/// The requests of one run.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    expectations: Vec<Expectation>,
    /// The number of requests, by [`identity`].
    requests: BTreeMap<String, u64>,
    /// The number of requests that [exercised a policy](exercises_policy).
    exercised: u64,
    /// The messages of the distinct denials.
    denials: BTreeSet<String>,
    unexpected_denials: u64,
    /// True if a request was unexpectedly denied only because no policy allows it.
    lacks_permission: bool,
    rejections: BTreeMap<String, Rejection>,
    /// The number of unexpected requests that were rejected before their permissions were decided.
    unchecked: u64,
    /// The roles that requests have created, which may be gone when the run ends.
    created_roles: BTreeSet<String>,
    /// The operations that were checked by action only.
    action_only: BTreeSet<String>,
    notices: usize,
    /// True if a list lacks an entry because it is full.
    is_truncated: bool,
}

impl Coverage {
    pub(super) fn new(expectations: Vec<Expectation>) -> Self {
        Self { expectations, ..Self::default() }
    }

    /// Counts a request. Returns the lines to print now, which are not escaped.
    pub(super) fn add(&mut self, record: &Record) -> Vec<String> {
        if record.principal.as_deref().is_some_and(is_gateway) {
            return Vec::new();
        }
        self.add_request(record);
        let is_failure = matches!(record.outcome, Outcome::Rejected | Outcome::Failed)
            || record.error_code.as_deref() == Some(MOCK_ERROR);
        let mut notices = Vec::new();
        if is_failure && record.status >= 400 {
            notices.extend(self.add_rejection(record));
        }
        notices.extend(self.add_denials(record));
        notices.truncate(NOTICES_MAX - self.notices);
        self.notices += notices.len();
        if self.notices == NOTICES_MAX && !notices.is_empty() {
            notices.push("further denials and rejections are listed at the end".to_owned());
        }
        notices
    }

    fn add_request(&mut self, record: &Record) {
        if is_made_by_lambda(record) {
            return;
        }
        let caller = match &record.principal {
            Some(arn) => identity(arn),
            None if record.permissions.is_empty() => return,
            None => ANONYMOUS.to_owned(),
        };
        if self.requests.contains_key(&caller) || self.has_room(self.requests.len()) {
            *self.requests.entry(caller).or_default() += 1;
        }
        self.exercised += u64::from(exercises_policy(record));
        if !matches!(record.outcome, Outcome::Forwarded | Outcome::AuditOnly) {
            return;
        }
        if record.action_only && self.has_room(self.action_only.len()) {
            self.action_only.insert(denials::operation(record));
        }
        let creation = record.permissions.iter().find(|found| found.action == "iam:CreateRole");
        if let Some(creation) = creation
            && record.error.is_none()
            && self.has_room(self.created_roles.len())
        {
            self.created_roles.insert(identity(&creation.resource));
        }
    }

    fn add_denials(&mut self, record: &Record) -> Vec<String> {
        let is_denied = matches!(record.outcome, Outcome::Denied | Outcome::AuditOnly);
        let mut notices = Vec::new();
        for denial in denials::of(record) {
            // Such a request is listed as rejected.
            let is_rejected = denials::is_unsupported(record) || is_unchecked(record);
            if denial.resource.is_none() && !is_denied && is_rejected {
                continue;
            }
            let mut message = shorten(&denial.message);
            let is_expected = self.expect(&denial.action, denial.resource);
            if is_expected {
                message += " (expected)";
            } else {
                self.unexpected_denials += 1;
                self.lacks_permission |= record.outcome == Outcome::Denied
                    && denial.resource.is_some()
                    && denial.effect == Effect::ImplicitDeny;
            }
            if !self.denials.contains(&message) && self.has_room(self.denials.len()) {
                if !is_expected {
                    notices.push(format!("denied: {message}"));
                }
                self.denials.insert(message);
            }
        }
        notices
    }

    fn add_rejection(&mut self, record: &Record) -> Option<String> {
        let operation = denials::operation(record);
        let is_unchecked = is_unchecked(record);
        let is_expected = is_unchecked && self.expect(&operation, None);
        let is_gap = is_unchecked && !is_expected;
        self.unchecked += u64::from(is_gap);
        let code = record.error_code.clone().unwrap_or_else(|| record.status.to_string());
        let remark = match (is_expected, is_gap) {
            (true, _) => ", expected",
            (_, true) => ", not checked",
            _ => "",
        };
        let title = shorten(&format!("{operation} ({code}{remark})"));
        if let Some(rejection) = self.rejections.get_mut(&title) {
            rejection.count += 1;
            return None;
        }
        if !self.has_room(self.rejections.len()) {
            return None;
        }
        let reason = [record.error.as_deref(), record.hint.as_deref(), advice(&code)];
        let message = shorten(&reason.into_iter().flatten().collect::<Vec<_>>().join(" "));
        let is_printed = is_gap || code == MOCK_ERROR;
        let notice = is_printed.then(|| format!("rejected: {title}: {message}"));
        self.rejections.insert(title, Rejection { count: 1, message });
        notice
    }

    /// Returns true if a denial is expected, and notes that it occurred.
    fn expect(&mut self, action: &str, resource: Option<&str>) -> bool {
        let mut is_expected = false;
        for expectation in &mut self.expectations {
            if expectation.matches(action, resource) {
                expectation.has_occurred = true;
                is_expected = true;
            }
        }
        is_expected
    }

    /// Returns `record` without the permissions that the tests expect to be denied. A generated
    /// policy must not allow them.
    pub(super) fn without_expected_denials(&self, record: &Record) -> Record {
        let mut record = record.clone();
        record.permissions.retain(|permission| {
            let is_expected = |expectation: &Expectation| {
                expectation.matches(&permission.action, Some(&permission.resource))
            };
            !self.expectations.iter().any(is_expected)
        });
        record
    }

    /// Returns true if a list of this length can grow, and otherwise notes that it cannot.
    fn has_room(&mut self, length: usize) -> bool {
        self.is_truncated |= length >= ENTRIES_MAX;
        length < ENTRIES_MAX
    }

    /// Returns true if a generated policy could have prevented an unexpected denial.
    pub(super) fn lacks_permission(&self) -> bool {
        self.lacks_permission
    }

    /// Returns true if an operation was checked by action only.
    pub(super) fn has_weak_checks(&self) -> bool {
        !self.action_only.is_empty()
    }

    /// Returns the reasons why the run is wrong.
    pub(super) fn failures(&self) -> Vec<&'static str> {
        let mut reasons = Vec::new();
        if self.unexpected_denials > 0 {
            reasons.push("a request was unexpectedly denied");
        }
        if self.expectations.iter().any(|expectation| !expectation.has_occurred) {
            reasons.push("an expected denial did not occur");
        }
        reasons
    }

    /// Returns the reasons why the run does not show that the policies work.
    pub(super) fn gaps(&self) -> Vec<&'static str> {
        let mut reasons = Vec::new();
        if self.exercised == 0 {
            reasons.push("no policy was exercised");
        }
        if self.unchecked > 0 {
            reasons.push("a request was rejected before it was checked");
        }
        reasons
    }
}

/// Returns the ARN that all requests of a caller share: without a path or a session's name.
pub(super) fn identity(arn: &str) -> String {
    let Some(ArnRef { partition, account, resource, .. }) = ArnRef::parse(arn) else {
        return arn.to_owned();
    };
    match *resource.split('/').collect::<Vec<_>>() {
        ["assumed-role", name, _] | ["role", .., name] => {
            format!("arn:{partition}:iam::{account}:role/{name}")
        }
        ["user", .., name] => format!("arn:{partition}:iam::{account}:user/{name}"),
        _ => arn.to_owned(),
    }
}

/// Returns true if a policy's statement allowed or denied the request of a user or role.
///
/// Nothing else shows that a policy works: the root user needs none, some operations need no
/// permission, and an implicit deny also results from having no policy at all.
fn exercises_policy(record: &Record) -> bool {
    let is_users = |statement: &Statement| !statement.policy.ends_with(AUDIT_POLICY_NAME);
    record.principal.as_deref().is_some_and(|arn| !is_root(arn))
        && matches!(record.outcome, Outcome::Forwarded | Outcome::Denied | Outcome::AuditOnly)
        && record.permissions.iter().any(|permission| {
            permission.needed
                && matches!(permission.effect, Effect::Allow | Effect::ExplicitDeny)
                && permission.statements.iter().any(is_users)
        })
}

fn is_root(arn: &str) -> bool {
    ArnRef::parse(arn).is_some_and(|arn| arn.resource == "root")
}

/// Returns true for the gateway's check of a function's role, which no client signed. The record of
/// a decision has no access key either, but it also has no request ID.
fn is_made_by_lambda(record: &Record) -> bool {
    record.service == "lambda"
        && record.principal.is_some()
        && record.access_key_id.is_none()
        && !record.request_id.is_empty()
}

/// Returns true if a policy might deny a failed request on AWS. That is not so if its permissions
/// were decided, its resource does not exist, or the root user made it.
fn is_unchecked(record: &Record) -> bool {
    let has_fallback = record.service == "s3" && record.operation == S3_CONTROL_TAGS;
    if has_fallback || record.principal.as_deref().is_some_and(is_root) {
        return false;
    }
    denials::is_unsupported(record)
        || !record.permissions.iter().any(|permission| permission.needed)
        || record.permissions.iter().any(|permission| permission.effect == Effect::Error)
}

/// Returns the usual remedy for an error code.
fn advice(code: &str) -> Option<&'static str> {
    match code {
        "InvalidAccessKeyId"
        | "InvalidClientTokenId"
        | "UnrecognizedClientException"
        | "AuthFailure" => {
            Some("For a dummy key, add --as PRINCIPAL, and --dummy-key ID:SECRET if it is unusual.")
        }
        _ => None,
    }
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(MESSAGE_CHARS_MAX) {
        Some((end, _)) => format!("{}...", text.split_at(end).0),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests;
