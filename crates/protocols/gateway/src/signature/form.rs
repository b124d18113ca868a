//! The signature of a browser upload, which covers only the form's policy.

use std::collections::BTreeMap;

use tidegate_authn::{
    RequestSignature, UNSIGNED_PAYLOAD,
    sigv4::{Malformed, PRESIGNED_MILLIS_MAX, PostPolicy, SignatureKind},
};
use tidegate_base::UnixMillis;

use super::{
    DATE, S3, SECURITY_TOKEN, Signature, check_time, incomplete,
    params::{self, VERSION_2, malformed},
    version_2,
};
use crate::{Error, ErrorKind, SignedString};

const VERSION_4_FIELDS: [&str; 3] = ["x-amz-algorithm", "x-amz-credential", "x-amz-signature"];
const VERSION_2_FIELDS: [&str; 2] = ["awsaccesskeyid", "signature"];

fn missing(name: &str) -> Error {
    let message = format!("Bucket POST must contain a field named '{name}' before the file");
    Error::service(400, "InvalidArgument", message)
}

/// Parses the signature and the policy in `fields`, and checks their times. Returns `None` if the
/// form is anonymous. `version_2_region` is the gateway's S3 region if it accepts Version 2.
pub(crate) fn parse_form(
    fields: &BTreeMap<String, String>,
    version_2_region: Option<&str>,
    now: UnixMillis,
) -> Result<Option<(Signature, PostPolicy)>, Error> {
    let field = |name: &str| fields.get(name).map(String::as_str);
    let required = |name: &str| field(name).ok_or_else(|| missing(name));
    let has_any = |names: &[&str]| names.iter().any(|name| fields.contains_key(*name));
    let (is_version_4, is_version_2) = (has_any(&VERSION_4_FIELDS), has_any(&VERSION_2_FIELDS));
    if !is_version_4 && !is_version_2 && !has_any(&["policy", DATE, SECURITY_TOKEN]) {
        return Ok(None);
    }
    if is_version_4 && is_version_2 {
        return Err(incomplete("the form has more than one signature"));
    }
    let text = required("policy")?;
    let policy = PostPolicy::decode(text).map_err(|reason| {
        Error::service(400, "InvalidPolicyDocument", format!("Invalid Policy: {reason}"))
    })?;
    if now > policy.expires_at {
        let message = "Invalid according to Policy: Policy expired.";
        return Err(Error::new(ErrorKind::RequestExpired, message));
    }
    let (mut credential, signature) = if is_version_2 {
        let region = version_2_region.ok_or_else(|| incomplete(VERSION_2))?;
        let (signer, kind) =
            ((required("awsaccesskeyid")?, field(SECURITY_TOKEN)), SignatureKind::FormV2);
        let credential = version_2::credential(kind, signer, region, policy.expires_at, now)?;
        (credential, version_2::decode(required("signature")?)?)
    } else {
        let parsed = RequestSignature::from_form(field).map_err(|error| match error {
            Malformed::Missing(name) => missing(name),
            error => malformed(error),
        })?;
        let mut credential = params::validate(parsed)?;
        if credential.service != S3 {
            return Err(incomplete("the service in `x-amz-credential` must be s3"));
        }
        let limit = UnixMillis(credential.signed_at.0 + PRESIGNED_MILLIS_MAX);
        credential.expires_at = Some(policy.expires_at.min(limit));
        check_time(&credential, now)?;
        let signature = credential.signature.to_vec();
        (credential, signature)
    };
    UNSIGNED_PAYLOAD.clone_into(&mut credential.content_sha256);
    let signed = SignedString { string_to_sign: text.to_owned(), signature };
    Ok(Some((Signature { credential, signed, canonical: None }, policy)))
}
