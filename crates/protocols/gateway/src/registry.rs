//! Checks that a client's signed request asks for a change to the resource registry (ADR 30).
//!
//! A node does not trust a gateway's description of a request. It parses the request with the
//! gateway's own code, verifies [`SignedRequest::signature`] and [`SignedRequest::chunks`], and
//! decides the permissions that [`SignedRequest::justify`] returns.

use bytes::{Bytes, BytesMut};
use http::request::Parts;
use tidegate_authn::sigv4::{SKEW_MAX_MILLIS, SignatureKind};
use tidegate_base::{ArnRef, UnixMillis};

use crate::{
    Error, ErrorKind, Permission, Scope, SignedString,
    payload::{self, Decoder},
    s3::{
        self, Head, Operation, Outcome, Profile,
        local::{self, Action, Bucket, PublicAccessBlock},
    },
    signature::{self, Authentication, Parsed, Signature},
};

/// The partition of all ARNs behind a gateway.
pub const PARTITION: &str = "aws";

/// A change to a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Makes or renews a claim.
    Claim,
    /// Confirms or activates a claim.
    Advance,
    /// Removes a claim if it is pending.
    ReleasePending,
    /// Replaces the registration with one that only reserves the name.
    MarkDeleted,
    /// Keeps the name of a deleted bucket reserved for longer.
    ExtendReservation,
    /// Removes the registration, whatever its state.
    Release,
    /// Replaces or removes the policy.
    Policy(Option<&'a str>),
    /// Replaces or removes the Block Public Access settings.
    PublicAccessBlock(Option<PublicAccessBlock>),
    /// Replaces or removes the CORS configuration.
    Cors(Option<&'a str>),
}

impl Change<'_> {
    /// Returns whether this changes a policy or a setting. A release removes both.
    pub fn is_configuration(self) -> bool {
        matches!(self, Self::Release | Self::Policy(_) | Self::PublicAccessBlock(_) | Self::Cors(_))
    }
}

/// A write to the registry, with the current state of its resource.
#[derive(Clone, Copy, Debug)]
pub struct Write<'a> {
    /// The resource's ARN.
    pub arn: &'a str,
    /// The owner's account ID.
    pub owner: &'a str,
    /// True if the resource is registered and active.
    pub is_active: bool,
    /// The registered policy.
    pub policy: Option<&'a str>,
    /// The requested change.
    pub change: Change<'a>,
}

/// A request for a service other than S3. It never justifies a change to a bucket.
pub trait ServiceRequest: Sized {
    /// Parses a normalized request that is signed for `service`.
    fn parse(service: &str, head: &Parts, body: &Bytes) -> Result<Self, Error>;

    /// Returns the operation's name.
    fn name(&self) -> &'static str;

    /// Returns the permissions that a signer in `scope` needs for `write`, or `None` if the request
    /// does not ask for that change.
    fn justify(self, write: &Write<'_>, scope: Scope<'_>)
    -> Result<Option<Vec<Permission>>, Error>;
}

/// A client's request, whose signatures have not been verified yet.
#[derive(Debug)]
pub struct SignedRequest<S> {
    /// The request's signature.
    pub signature: Signature,
    /// The signatures of a chunked body.
    pub chunks: Vec<SignedString>,
    request: Request<S>,
}

#[derive(Debug)]
enum Request<S> {
    S3(Box<s3::Request>),
    Service(Box<S>),
}

/// Returns the resource of the action `tidegate:ServeDomain` for a host name.
pub fn domain_arn(domain: &str) -> String {
    format!("arn:{PARTITION}:tidegate:::domain/{}", domain.to_ascii_lowercase())
}

/// Fails unless a request has a signature that is recent enough to change the registry. A presigned
/// URL could otherwise be replayed for a week.
pub fn check_signature(signature: Option<&Signature>, now: UnixMillis) -> Result<(), Error> {
    match signature {
        None => Err(denied("An anonymous request cannot make this change")),
        Some(found) if found.credential.kind != SignatureKind::Request => {
            Err(denied("A request for this change must have Signature Version 4"))
        }
        Some(found) if now.0 > found.credential.signed_at.0 + SKEW_MAX_MILLIS => {
            Err(denied("A request for this change is valid for only 15 minutes after it is signed"))
        }
        Some(_) => Ok(()),
    }
}

fn denied(message: &str) -> Error {
    Error::new(ErrorKind::AccessDenied, message)
}

fn mismatch() -> Error {
    denied("The request does not ask for this change to this resource")
}

impl<S: ServiceRequest> SignedRequest<S> {
    /// Parses a request as it was received. `domains` are the gateway's host names.
    ///
    /// # Errors
    /// The request is malformed, anonymous or too old, or its body does not match its headers.
    pub fn parse(
        raw: &Parts,
        body: &Bytes,
        domains: &[String],
        now: UnixMillis,
    ) -> Result<Self, Error> {
        let Parsed { authentication, head } = signature::parse(raw, now)?;
        let (signature, chunks, request) = match authentication {
            Authentication::Anonymous => return Err(denied("The request is not signed")),
            Authentication::S3(signature) => {
                let (document, chunks) = decode(&head, &signature, body.clone())?;
                // Each of these stores accepts the bucket names that the other reserves.
                let parse = |profile| Head::parse(&head, domains, profile);
                let head = parse(Profile::Moto).or_else(|_| parse(Profile::Minio))?;
                let request = head.into_request(&document, PARTITION, now)?;
                (signature, chunks, Request::S3(Box::new(request)))
            }
            Authentication::NeedsBody(pending) => {
                let signature = pending.with_body(body);
                let service = &signature.credential.service;
                let request = S::parse(service, &head, body)?;
                (signature, Vec::new(), Request::Service(Box::new(request)))
            }
        };
        check_signature(Some(&signature), now)?;
        Ok(Self { signature, chunks, request })
    }

    /// Returns whether this is an S3 request, whose meaning depends on its host.
    pub fn is_for_s3(&self) -> bool {
        matches!(self.request, Request::S3(_))
    }

    /// Returns the operation's name, such as `DeleteBucket`.
    pub fn operation(&self) -> &'static str {
        match &self.request {
            Request::S3(request) => request.head().operation().name(),
            Request::Service(request) => request.name(),
        }
    }

    /// Returns the permissions that a signer in `account` needs for `write`. There is at least one.
    ///
    /// # Errors
    /// `AccessDenied` unless the request asks for this change to this resource.
    pub fn justify(self, write: &Write<'_>, account: &str) -> Result<Vec<Permission>, Error> {
        let is_for_service = ArnRef::parse(write.arn).is_some_and(|arn| arn.service != "s3");
        match self.request {
            Request::S3(request) => justify_for_bucket(*request, write, account),
            // No policy can be changed from another account.
            Request::Service(_) if account != write.owner || !is_for_service => Err(mismatch()),
            Request::Service(request) => {
                let region = &self.signature.credential.region;
                let scope = Scope { partition: PARTITION, region, account };
                S::justify(*request, write, scope)?.ok_or_else(mismatch)
            }
        }
    }
}

/// Returns the body of an S3 request, and the chunk signatures that must be valid for it.
fn decode(
    head: &Parts,
    signature: &Signature,
    mut input: Bytes,
) -> Result<(Bytes, Vec<SignedString>), Error> {
    let mut decoder = Decoder::new(head, Some(&signature.signed))?;
    let (mut document, mut chunks) = (BytesMut::new(), Vec::new());
    loop {
        match decoder.step(&mut input, true)? {
            payload::Step::Verify(batch) => {
                chunks.extend(batch.signatures());
                decoder.confirm(batch);
            }
            payload::Step::Data(data) => document.extend_from_slice(&data),
            payload::Step::Done(_) => return Ok((document.freeze(), chunks)),
            payload::Step::NeedInput | payload::Step::Start(_) => {}
        }
    }
}

fn justify_for_bucket(
    request: s3::Request,
    write: &Write<'_>,
    account: &str,
) -> Result<Vec<Permission>, Error> {
    let mut permissions: Vec<_> = request.permissions().cloned().collect();
    let (head, is_owner) = (request.head(), account == write.owner);
    let is_addressed = permissions.first().is_some_and(|first| first.resource == write.arn)
        && head.buckets().all(|bucket| bucket.expected_owner.is_none_or(|id| id == write.owner));
    let is_asked_for = match (head.operation(), write.change) {
        (Operation::CreateBucket, Change::Claim | Change::Advance | Change::ReleasePending) => {
            is_owner
        }
        (Operation::DeleteBucket, Change::MarkDeleted) if write.is_active => true,
        (Operation::DeleteBucket, Change::MarkDeleted | Change::ReleasePending) => {
            // Canceling a creation needs the permission to create.
            for permission in &mut permissions {
                "s3:CreateBucket".clone_into(&mut permission.action);
            }
            is_owner
        }
        (_, change) => {
            let Outcome::Local { head, body } = request.authorize(|_| true) else {
                return Err(mismatch());
            };
            let bucket = Bucket {
                owner: write.owner,
                region: "",
                policy: None,
                is_public: false,
                public_access_block: None,
                cors: None,
            };
            match local::execute(&head, &body, &bucket, Some(account)) {
                Ok(Action::SetPolicy(policy)) => change == Change::Policy(policy.as_deref()),
                Ok(Action::SetPublicAccessBlock(new)) => change == Change::PublicAccessBlock(new),
                Ok(Action::SetCors(new)) => change == Change::Cors(new.as_deref()),
                _ => false,
            }
        }
    };
    if is_addressed && is_asked_for { Ok(permissions) } else { Err(mismatch()) }
}
