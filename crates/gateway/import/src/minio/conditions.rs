//! Translates the conditions and policy variables that mean the same in MinIO and at a gateway.

use serde_json::Value;

/// The tag with the name of the MinIO user, which can differ from its name in IAM.
pub(super) const USER_TAG: &str = "minio-user";

const STRING_OPERATORS: [&str; 6] = [
    "StringEquals",
    "StringEqualsIgnoreCase",
    "StringLike",
    "StringNotEquals",
    "StringNotEqualsIgnoreCase",
    "StringNotLike",
];

/// `NumericNotEquals` is missing, because in MinIO it is false for an absent key.
const NUMERIC_OPERATORS: [&str; 6] = [
    "NumericEquals",
    "NumericGreaterThan",
    "NumericGreaterThanEquals",
    "NumericGreaterThanIfExists",
    "NumericLessThan",
    "NumericLessThanEquals",
];

/// The actions for which MinIO reads an object's tags.
const TAGGED_READS: [&str; 4] =
    ["s3:GetObject", "s3:GetObjectTagging", "s3:GetObjectVersion", "s3:GetObjectVersionTagging"];

/// Translates the policy variables in `text`. Returns `None` if one has no equivalent. In a bucket
/// policy none has, because MinIO compares it literally for an anonymous request.
pub(super) fn variables(text: &str, is_bucket_policy: bool) -> Option<String> {
    if is_bucket_policy && text.contains("${") {
        return None;
    }
    let tag = format!("${{aws:PrincipalTag/{USER_TAG}}}");
    let text = text.replace("${aws:userid}", "${aws:username}");
    let is_known = !text.replace("${aws:username}", "").contains("${");
    is_known.then(|| text.replace("${aws:username}", &tag))
}

/// Returns the key and values of the equivalent condition, if there is one for these `actions`.
/// It may deny more requests than the original, but never allows more.
pub(super) fn translate(
    operator: &str,
    key: &str,
    values: &[Value],
    actions: &[String],
    is_deny: bool,
    is_bucket_policy: bool,
) -> Option<(String, Vec<String>)> {
    let text = |value: &Value| {
        variables(&value.as_str().map_or(value.to_string(), str::to_owned), is_bucket_policy)
    };
    let values: Vec<String> = values.iter().map(text).collect::<Option<_>>()?;
    // In MinIO, `?` matches one byte instead of one character, and case follows other rules.
    let is_portable = |value: &String| {
        (!operator.ends_with("Like") || !value.contains('?'))
            && (!operator.ends_with("IgnoreCase") || value.is_ascii())
    };
    let is_string = STRING_OPERATORS.contains(&operator) && values.iter().all(is_portable);
    let is_numeric = NUMERIC_OPERATORS.contains(&operator);
    // MinIO sets some absent keys to an empty string, which these values cannot match.
    let is_nonempty = is_string && values.iter().all(|value| !value.trim_matches('*').is_empty());
    let is_read = actions.iter().all(|action| TAGGED_READS.contains(&action.as_str()));
    let is_equivalent = match key {
        "aws:username" | "aws:userid" if is_nonempty => {
            return Some((format!("aws:PrincipalTag/{USER_TAG}"), values));
        }
        "aws:SourceIp" => matches!(operator, "IpAddress" | "NotIpAddress"),
        "aws:SecureTransport" => operator == "Bool",
        "aws:CurrentTime" => operator.starts_with("Date"),
        "aws:EpochTime" | "s3:max-keys" => is_numeric,
        // MinIO authorizes an upload before it sets this key.
        "s3:signatureAge" => {
            let is_older = matches!(operator, "NumericGreaterThan" | "NumericGreaterThanEquals");
            is_numeric && (is_read || is_deny && is_older)
        }
        "aws:Referer"
        | "aws:UserAgent"
        | "s3:authType"
        | "s3:signatureversion"
        | "s3:versionid" => is_nonempty,
        "s3:prefix"
        | "s3:delimiter"
        | "s3:x-amz-metadata-directive"
        | "s3:x-amz-server-side-encryption"
        | "s3:x-amz-server-side-encryption-aws-kms-key-id"
        | "s3:x-amz-server-side-encryption-customer-algorithm"
        | "s3:x-amz-storage-class" => is_string || operator == "Null",
        _ if key.starts_with("s3:ExistingObjectTag/") => {
            // IAM also matches the tag's key in another case, so a match must take access away.
            is_string && is_read && is_deny != operator.starts_with("StringNot")
        }
        _ => false,
    };
    (is_equivalent && !values.is_empty()).then(|| (key.to_owned(), values))
}
