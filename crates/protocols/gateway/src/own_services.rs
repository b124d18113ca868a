//! Recognizes requests for the AWS APIs that nodes serve themselves.
//!
//! A gateway relays these to a node and never to its upstream, so a request that is mistaken for
//! one of them gains nothing. The node decides which operation it is.

use http::{Method, header::CONTENT_TYPE, request::Parts};

use crate::{Error, ErrorKind};

/// The STS operations whose requests have no signature.
const UNSIGNED_ACTIONS: [&str; 2] = ["AssumeRoleWithSAML", "AssumeRoleWithWebIdentity"];
/// The paths of a node's AWS endpoint, without slashes. Each selects a consistency mode.
const ENDPOINT_PATHS: [&str; 4] = ["", "eventual", "read-your-writes", "strong"];
/// The paths of the operations of IAM Access Analyzer that nodes support. A node's AWS port also
/// serves paths that are not for a gateway's clients, and the credential scope is not verified yet.
const ANALYZER_PATHS: [&str; 4] = [
    "/policy/check-access-not-granted",
    "/policy/check-no-new-access",
    "/policy/check-no-public-access",
    "/policy/validation",
];
/// The prefix of the headers in which gateways and nodes describe a client.
const RESERVED_HEADER_PREFIX: &str = "x-tidegate-relay";
/// Maximum length of an operation's name in the access log.
const NAME_BYTES: usize = 64;

fn is_endpoint_path(path: &str) -> bool {
    ENDPOINT_PATHS.contains(&path.trim_matches('/'))
}

fn is_analyzer_path(path: &str) -> bool {
    ANALYZER_PATHS.iter().filter_map(|known| path.strip_suffix(known)).any(is_endpoint_path)
}

fn action(form: &[u8]) -> Option<&[u8]> {
    form.split(|byte| *byte == b'&').find_map(|pair| pair.strip_prefix(b"Action="))
}

/// Returns whether a request without a signature is for STS. No S3 request has these forms, even
/// for a bucket named `strong`: it has no `Action` parameter, and its `POST` has a query or a
/// multipart body.
pub fn is_unsigned_sts(head: &Parts) -> bool {
    let is_sts = if let Some(query) = head.uri.query().filter(|query| !query.is_empty()) {
        let is_unsigned = |name: &[u8]| UNSIGNED_ACTIONS.iter().any(|a| a.as_bytes() == name);
        action(query.as_bytes()).is_some_and(is_unsigned)
    } else {
        let content_type = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let media_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
        head.method == Method::POST
            && media_type.trim().eq_ignore_ascii_case("application/x-www-form-urlencoded")
    };
    is_sts && is_endpoint_path(head.uri.path())
}

/// Checks that a request for `service`, one of Tidegate's own, may be relayed.
///
/// # Errors
/// `NotImplemented` if the service is not an AWS API; `InvalidRequest` for a method or path that
/// the service does not have, or a header that only a gateway may send.
pub fn check(head: &Parts, service: &str) -> Result<(), Error> {
    let invalid = |message: String| Err(Error::new(ErrorKind::InvalidRequest, message));
    match service {
        "iam" | "sts" | "cloudtrail" | "organizations" => {
            if !is_endpoint_path(head.uri.path()) {
                let paths = "`/`, `/eventual`, `/read-your-writes` or `/strong`";
                return invalid(format!("The path of a request for {service} must be {paths}."));
            }
        }
        "access-analyzer" => {
            if !is_analyzer_path(head.uri.path()) {
                let operations = "ValidatePolicy, CheckNoNewAccess, CheckAccessNotGranted and \
                                  CheckNoPublicAccess";
                return invalid(format!("Of {service}, Tidegate supports only {operations}."));
            }
        }
        _ => {
            let message = format!("The service {service} is not available through the gateway.");
            return Err(Error::new(ErrorKind::NotImplemented, message));
        }
    }
    if head.method != Method::GET && head.method != Method::POST {
        return invalid(format!("The method of a request for {service} must be GET or POST."));
    }
    match head.headers.keys().find(|name| name.as_str().starts_with(RESERVED_HEADER_PREFIX)) {
        Some(name) => invalid(format!("The header {name} is reserved for the gateway.")),
        None => Ok(()),
    }
}

/// Returns the operation that a request names in `Action` or `X-Amz-Target`, for the access log.
pub fn operation(head: &Parts, body: &[u8]) -> Option<String> {
    let target = || head.headers.get("x-amz-target")?.as_bytes().rsplit(|b| *b == b'.').next();
    let in_query = || action(head.uri.query()?.as_bytes());
    let name = target().or_else(in_query).or_else(|| action(body))?;
    let is_name = name.len() <= NAME_BYTES && name.iter().all(u8::is_ascii_alphanumeric);
    is_name.then(|| String::from_utf8_lossy(name).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded; charset=utf-8");
    const NONE: (&str, &str) = ("accept", "*/*");

    fn head(line: &str, (name, value): (&str, &str)) -> Parts {
        let (method, uri) = line.split_once(' ').unwrap();
        let request = http::Request::builder().method(method).uri(uri).header(name, value);
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn unsigned_sts_requests_differ_from_anonymous_s3_requests() {
        for (line, header, expected) in [
            ("POST /", FORM, true),
            ("POST /strong/", FORM, true),
            ("GET /?Version=2011-06-15&Action=AssumeRoleWithSAML", NONE, true),
            ("GET /?Action=GetCallerIdentity", NONE, false),
            ("GET /photos?Action=AssumeRoleWithSAML", NONE, false),
            ("GET /strong", FORM, false),
            ("PUT /strong", FORM, false),
            ("POST /strong?delete", FORM, false),
            ("POST /strong/key", FORM, false),
            ("POST /photos", FORM, false),
            ("POST /", ("content-type", "multipart/form-data; boundary=x"), false),
        ] {
            assert_eq!(is_unsigned_sts(&head(line, header)), expected, "{line}");
        }
    }

    #[test]
    fn only_the_aws_apis_are_relayed() {
        let invalid = Err(ErrorKind::InvalidRequest);
        for (service, line, header, expected) in [
            ("iam", "POST /read-your-writes", FORM, Ok(())),
            ("access-analyzer", "POST /strong/policy/validation", NONE, Ok(())),
            ("organizations", "POST /", NONE, Ok(())),
            ("access-analyzer", "POST /policy/check-no-new-access", NONE, Ok(())),
            ("access-analyzer", "POST /kubernetes/1/a", NONE, invalid),
            ("access-analyzer", "POST /kubernetes/1/policy/validation", NONE, invalid),
            ("access-analyzer", "POST /policy/../access/v1/evaluation", NONE, invalid),
            ("iam", "GET /signin", NONE, invalid),
            ("sts", "OPTIONS /", NONE, invalid),
            ("sts", "POST /", ("X-Tidegate-Relay", "10.0.0.1"), invalid),
            ("sts", "POST /", ("x-tidegate-relayed", "tls"), invalid),
            ("tidegate", "POST /", NONE, Err(ErrorKind::NotImplemented)),
            ("signin", "POST /", NONE, Err(ErrorKind::NotImplemented)),
        ] {
            let result = check(&head(line, header), service).map_err(|error| error.kind);
            assert_eq!(result, expected, "{service} {line}");
        }
    }

    #[test]
    fn only_a_plain_name_is_logged() {
        let name = |header, body: &str| operation(&head("POST /", header), body.as_bytes());
        assert_eq!(name(FORM, "Version=1&Action=GetUser").as_deref(), Some("GetUser"));
        assert_eq!(name(("x-amz-target", "a.b.LookupEvents"), "").as_deref(), Some("LookupEvents"));
        assert_eq!(name(FORM, "Action=a\nb"), None);
    }
}
