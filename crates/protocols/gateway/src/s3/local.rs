//! The operations that are answered from the resource registry instead of the upstream.

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header::CONTENT_TYPE};
use tidegate_base::shell;

use super::{
    bucket::{self, DEFAULT_REGION},
    error::{bad_request, malformed_xml, no_such_key, not_implemented},
    forward::unexpected_response,
    head::Head,
    operation::Operation as Op,
    xml::Element,
};
use crate::{Error, ErrorKind};

const BLOCK_ROOT: &str = "PublicAccessBlockConfiguration";
const BLOCK_FIELDS: [&str; 4] =
    ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];

/// The settings `BlockPublicAcls`, `IgnorePublicAcls`, `BlockPublicPolicy` and
/// `RestrictPublicBuckets`, in that order.
pub type PublicAccessBlock = [bool; 4];

/// The registered state of a bucket.
#[derive(Clone, Copy, Debug)]
pub struct Bucket<'a> {
    /// The owner's account ID.
    pub owner: &'a str,
    /// The region that is reported to the client.
    pub region: &'a str,
    /// The bucket policy.
    pub policy: Option<&'a str>,
    /// True if the policy is public.
    pub is_public: bool,
    /// The Block Public Access settings.
    pub public_access_block: Option<PublicAccessBlock>,
    /// The CORS configuration.
    pub cors: Option<&'a str>,
}

/// The effect of an operation.
#[derive(Debug)]
pub enum Action {
    /// Send this response.
    Respond(Response<Bytes>),
    /// Send this request to the upstream, and pass its status to [`object_acl`].
    FindObject(Request<Bytes>),
    /// Replace or remove the policy.
    SetPolicy(Option<String>),
    /// Replace or remove the Block Public Access settings.
    SetPublicAccessBlock(Option<PublicAccessBlock>),
    /// Replace or remove the CORS configuration.
    SetCors(Option<String>),
}

/// Returns the effect of an [authorized request](super::Outcome::Local). `account` is the caller's,
/// or `None` if the caller is anonymous.
pub fn execute(
    head: &Head,
    body: &[u8],
    bucket: &Bucket<'_>,
    account: Option<&str>,
) -> Result<Action, Error> {
    let xml = |root: Element| Action::Respond(root.to_response());
    Ok(match head.operation {
        Op::GetBucketPolicy | Op::PutBucketPolicy | Op::DeleteBucketPolicy
            if account != Some(bucket.owner) =>
        {
            let message = "The specified method is not allowed against this resource.";
            return Err(Error::service(405, "MethodNotAllowed", message));
        }
        Op::GetBucketPolicy => {
            let mut response = Response::new(Bytes::from(policy(bucket)?.to_owned()));
            let json = HeaderValue::from_static("application/json");
            response.headers_mut().insert(CONTENT_TYPE, json);
            Action::Respond(response)
        }
        Op::PutBucketPolicy => {
            let text = str::from_utf8(body).ok().filter(|text| text.trim_start().starts_with('{'));
            let message = "Policies must be valid JSON and the first byte must be '{'";
            Action::SetPolicy(Some(text.ok_or_else(|| malformed_policy(message))?.to_owned()))
        }
        Op::DeleteBucketPolicy => Action::SetPolicy(None),
        Op::GetBucketPolicyStatus => {
            policy(bucket)?;
            xml(Element::with_fields("PolicyStatus", [("IsPublic", boolean(bucket.is_public))]))
        }
        Op::GetPublicAccessBlock => {
            let message = "The public access block configuration was not found";
            let missing = || not_found("NoSuchPublicAccessBlockConfiguration", message);
            let values = bucket.public_access_block.ok_or_else(missing)?.map(boolean);
            xml(Element::with_fields(BLOCK_ROOT, BLOCK_FIELDS.into_iter().zip(values)))
        }
        Op::PutPublicAccessBlock => {
            Action::SetPublicAccessBlock(Some(parse_block(body).ok_or_else(malformed_xml)?))
        }
        Op::DeletePublicAccessBlock => Action::SetPublicAccessBlock(None),
        Op::GetBucketCors => {
            let missing =
                || not_found("NoSuchCORSConfiguration", "The CORS configuration does not exist");
            let document = bucket.cors.ok_or_else(missing)?;
            Action::Respond(super::xml::response(document.to_owned().into()))
        }
        Op::PutBucketCors => Action::SetCors(Some(String::from_utf8_lossy(body).into_owned())),
        Op::DeleteBucketCors => Action::SetCors(None),
        Op::GetBucketOwnershipControls => {
            let rule = Element::with_fields("Rule", [("ObjectOwnership", "BucketOwnerEnforced")]);
            xml(Element::with_children("OwnershipControls", [rule]))
        }
        // Every bucket has the same ownership controls and ACL.
        Op::PutBucketOwnershipControls | Op::PutBucketAcl => Action::Respond(Response::default()),
        // Success would mean that ACLs are now enabled, and Terraform would wait for that.
        Op::DeleteBucketOwnershipControls => {
            let message = "There are no ownership controls to delete: ACLs are always disabled";
            return Err(not_found("OwnershipControlsNotFoundError", message));
        }
        // The gateway has no Requester Pays buckets.
        Op::GetBucketRequestPayment => {
            xml(Element::with_fields("RequestPaymentConfiguration", [("Payer", "BucketOwner")]))
        }
        Op::GetBucketLocation => {
            let constraint = if bucket.region == DEFAULT_REGION { "" } else { bucket.region };
            xml(Element::new("LocationConstraint", constraint))
        }
        Op::GetBucketAcl => Action::Respond(acl(bucket.owner)),
        Op::GetObjectAcl | Op::PutObjectAcl => {
            let version = head.value("versionId").map(|version| ("versionId", version));
            let request =
                bucket::request(Method::HEAD, head.bucket(), head.key(), version.as_slice());
            Action::FindObject(request?)
        }
        other => return Err(not_implemented(format!("{} is not a local operation", other.name()))),
    })
}

/// Returns the response to `GetObjectAcl` or `PutObjectAcl`, given the status of the upstream's
/// `HeadObject`.
pub fn object_acl(head: &Head, status: StatusCode, owner: &str) -> Result<Response<Bytes>, Error> {
    match status.as_u16() {
        // An object with a customer-provided key cannot be read without that key.
        200 | 400 => Ok(if head.operation.is_read() { acl(owner) } else { Response::default() }),
        // A delete marker has status 405.
        404 | 405 => Err(no_such_key()),
        _ => Err(unexpected_response()),
    }
}

/// Returns S3's error for an invalid bucket policy.
pub fn malformed_policy(message: &str) -> Error {
    const INVALID_PRINCIPAL: &str = "Invalid principal in policy";
    if message.starts_with(INVALID_PRINCIPAL) {
        return bad_request("MalformedPolicy", INVALID_PRINCIPAL).with_hint(message);
    }
    bad_request("MalformedPolicy", message)
}

/// Returns S3's error for a policy that the `BlockPublicPolicy` setting rejects.
///
/// The remedy follows S3's text instead of being a hint, which the AWS CLI would not show.
pub fn public_policy_blocked(principal: &str, bucket_arn: &str) -> Error {
    let bucket = bucket_arn.rsplit(':').next().unwrap_or_default();
    let remedy =
        shell::Command::new("aws s3api delete-public-access-block").option("--bucket", bucket);
    let message = format!(
        "User: {principal} is not authorized to perform: s3:PutBucketPolicy on resource: \
        \"{bucket_arn}\" because public policies are blocked by the BlockPublicPolicy block public \
        access setting. To allow them, run: {remedy}"
    );
    Error::new(ErrorKind::AccessDenied, message)
}

fn policy<'a>(bucket: &Bucket<'a>) -> Result<&'a str, Error> {
    bucket.policy.ok_or_else(|| not_found("NoSuchBucketPolicy", "The bucket policy does not exist"))
}

fn not_found(code: &'static str, message: &str) -> Error {
    Error::service(404, code, message)
}

fn boolean(value: bool) -> &'static str {
    if value { "true" } else { "false" }
}

/// Parses the settings. As in AWS, an omitted one is off.
fn parse_block(body: &[u8]) -> Option<PublicAccessBlock> {
    let root = Element::parse(body, BLOCK_ROOT)?;
    if root.children.is_empty() || !root.has_only_fields(&BLOCK_FIELDS) {
        return None;
    }
    let mut block = PublicAccessBlock::default();
    for (name, value) in BLOCK_FIELDS.into_iter().zip(&mut block) {
        *value = root.field(name).unwrap_or("false").to_ascii_lowercase().parse().ok()?;
    }
    Some(block)
}

/// Returns the only ACL under `BucketOwnerEnforced`. The account ID serves as the canonical user
/// ID. The document is a template because [`Element`] has no attributes.
fn acl(owner: &str) -> Response<Bytes> {
    let body = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
        <AccessControlPolicy xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
        <Owner><ID>{owner}</ID></Owner><AccessControlList><Grant>\
        <Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" \
        xsi:type=\"CanonicalUser\"><ID>{owner}</ID></Grantee>\
        <Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>"
    );
    super::xml::response(body.into())
}
