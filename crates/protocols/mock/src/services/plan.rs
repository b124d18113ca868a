//! Resolves a request into a plan, one look-up at a time.
//!
//! The permissions of some requests depend on the upstream's state, such as the key behind a KMS
//! alias. The evaluation then stops and asks for a look-up. It starts again from the beginning with
//! each result, so the results are the only state that is kept in between.

use std::cell::RefCell;

use bytes::Bytes;
use http::StatusCode;
use tidegate_gateway_protocol::{Error, Permission, Scope};

use super::{
    attributes, aws_owned,
    convert::{Evaluator, bind_encryption_contexts},
    launch,
    lookup::{Found, Stop, Subject},
    missing_secrets::MissingSecrets,
    policy::{self, PolicyOperation},
    redaction,
    request::{Encoding, Request},
    restrictions, unmapped,
    value::{Map, Value},
};

/// The most look-ups for one request. `BatchGetSecretValue` takes up to 20 secrets.
const LOOKUPS_MAX: usize = 25;
/// The length of the random text after the last hyphen of a secret's ARN.
const SECRET_SUFFIX_CHARS: usize = 6;

/// The result of each look-up so far.
type LookupResults = Vec<(Subject, Result<Found, Error>)>;

/// The result of resolving a request as far as possible.
#[derive(Debug)]
pub enum Step<'a> {
    /// The permissions depend on information from the upstream.
    Lookup(Box<Lookup<'a>>),
    /// The permissions are known.
    Ready(Box<Plan>),
    /// The request cannot succeed, and must not be forwarded.
    Failed(Box<Failure>),
}

/// An error that reveals something about a resource, such as that it does not exist.
#[derive(Debug)]
pub struct Failure {
    /// The permissions that the caller needs to see the error. Condition keys can be missing.
    pub permissions: Vec<Permission>,
    /// The error for an authorized caller.
    pub error: Error,
}

/// The permissions that a request needs, and the request to forward if all are allowed.
pub struct Plan {
    /// The required permissions. There is at least one.
    pub permissions: Vec<Permission>,
    /// The effects on resource policies.
    pub policy_operations: Vec<PolicyOperation>,
    /// The rebuilt request, without a host or signature.
    pub request: http::Request<Bytes>,
    /// Secrets that do not exist. If set, it decides whether `request` is forwarded.
    pub missing_secrets: Option<MissingSecrets>,
    /// The parameters for the audit log, as JSON. Empty unless the request changes a resource's
    /// configuration.
    pub parameters: String,
    /// The client's request.
    pub parsed: Request,
    /// The results of the look-ups.
    pub(super) found: LookupResults,
}

/// A request that is waiting for information from the upstream.
///
/// A look-up runs with the upstream's credentials, and its outcome shows whether a resource
/// exists. Verify the client's signature first.
pub struct Lookup<'a> {
    request: Request,
    scope: Scope<'a>,
    found: LookupResults,
    subject: Subject,
}

// Request bodies can contain secrets.
impl std::fmt::Debug for Plan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Plan").field("permissions", &self.permissions).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Lookup<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lookup").field("request", &self.request).finish_non_exhaustive()
    }
}

impl Request {
    /// Determines the permissions for a caller in `scope`. The upstream must run the request and
    /// its look-ups in the scope's region and in [`Self::account`].
    pub fn resolve(mut self, scope: Scope<'_>) -> Result<Step<'_>, Error> {
        scope.check_region()?;
        aws_owned::replace_arns(&mut self, scope);
        attributes::check(&self)?;
        restrictions::check(&self)?;
        step(self, scope, Vec::new())
    }
}

impl<'a> Lookup<'a> {
    /// Returns the request to send, for the same service and region as the client's request.
    pub fn request(&self) -> Result<http::Request<Bytes>, Error> {
        self.subject.request()
    }

    /// Continues with the upstream's response.
    ///
    /// Do not log the response: the key of a ciphertext is found by decrypting it.
    pub fn resume(mut self, status: StatusCode, body: &[u8]) -> Result<Step<'a>, Error> {
        let found = self.subject.read(status, body);
        self.found.push((self.subject, found));
        step(self.request, self.scope, self.found)
    }

    /// Continues without an upstream, as if the secret in the request had the ARN `arn`.
    ///
    /// # Errors
    /// The look-up is not for a secret, or the request's name or partial ARN does not fit `arn`.
    pub(crate) fn assume_secret(mut self, arn: &str) -> Result<Step<'a>, Error> {
        if !matches!(&self.subject, Subject::Secret(id) if names_secret(id, arn)) {
            return Err(unmapped("the request names another resource"));
        }
        self.found.push((self.subject, Ok([(String::new(), arn.to_owned())].into())));
        step(self.request, self.scope, self.found)
    }
}

/// Returns whether `id` is the ARN of a secret or the name in it, with or without the suffix.
fn names_secret(id: &str, arn: &str) -> bool {
    let partial_arn = match arn.rsplit_once('-') {
        Some((start, suffix)) if suffix.len() == SECRET_SUFFIX_CHARS => start,
        _ => arn,
    };
    [arn, partial_arn].into_iter().any(|spelling| {
        spelling == id || spelling.split_once(":secret:").is_some_and(|(_, name)| name == id)
    })
}

/// Evaluates a request with the look-ups that have been made so far.
fn step(mut request: Request, scope: Scope<'_>, found: LookupResults) -> Result<Step<'_>, Error> {
    let account = request.account(scope.account)?;
    let evaluator = Evaluator {
        request: &request,
        scope: Scope { account: &account, ..scope },
        caller: scope.account,
        found: &found,
        failure: RefCell::default(),
        pinned: RefCell::default(),
    };
    let result = evaluate(&evaluator);
    let mut pinned = evaluator.pinned.into_inner();
    let failure = evaluator.failure.into_inner();
    let (permissions, policy_operations) = match result {
        Ok(evaluated) => evaluated,
        Err(Stop::Lookup(_)) if found.len() == LOOKUPS_MAX => {
            return Err(unmapped(format!("the request needs more than {LOOKUPS_MAX} look-ups")));
        }
        Err(Stop::Lookup(subject)) => {
            return Ok(Step::Lookup(Box::new(Lookup { request, scope, found, subject })));
        }
        Err(Stop::Error(error)) => return Err(error),
    };

    // A batch reports its missing secrets one by one, instead of failing as a whole.
    let missing_secrets = MissingSecrets::extract(&request, &found, &mut pinned);
    if let Some(error) = failure
        && missing_secrets.is_none()
    {
        return Ok(Step::Failed(Box::new(Failure { permissions, error })));
    }

    // The audit log gets the client's parameters, so they are copied before any is replaced.
    let parameters = redaction::parameters(&request, &permissions)?;
    prepare_for_upstream(&mut request, pinned);
    Ok(Step::Ready(Box::new(Plan {
        permissions,
        policy_operations,
        request: request.rebuild_with(&request.body)?,
        missing_secrets,
        parameters,
        parsed: request,
        found,
    })))
}

fn is_launch(request: &Request) -> bool {
    request.service() == "ec2" && request.operation() == "RunInstances"
}

/// Returns the permissions that a request needs, and its effects on resource policies.
fn evaluate(evaluator: &Evaluator<'_>) -> Result<(Vec<Permission>, Vec<PolicyOperation>), Stop> {
    let permissions = if is_launch(evaluator.request) {
        launch::permissions(evaluator)?
    } else {
        evaluator.permissions()?
    };
    let permissions = evaluator.complete_ec2(permissions)?;
    let policy_operations = policy::classify(evaluator, &permissions)?;
    Ok((permissions, policy_operations))
}

/// Turns the client's parameters into those for the upstream. `pinned` has the members that the
/// evaluation has replaced with the values that it authorized.
fn prepare_for_upstream(request: &mut Request, pinned: Map) {
    // All parameters of a launch are pinned.
    if is_launch(request) {
        request.body = Value::Map(pinned);
        request.encoding = Encoding::Form(launch::flatten("", &request.body));
        return;
    }

    let binds_contexts = request.binds_encryption_contexts();
    let policy_member = request.operation.policy.as_ref().and_then(|rule| rule.member.as_deref());
    let Value::Map(members) = &mut request.body else { return };
    members.extend(pinned);
    if binds_contexts {
        bind_encryption_contexts(members);
    }
    // An upstream would apply a key's or table's policy to the gateway's own requests.
    if let Some(member @ ("Policy" | "ResourcePolicy")) = policy_member {
        members.remove(member);
    }
}
