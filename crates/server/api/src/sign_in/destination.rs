//! Maps the `Destination` of a sign-in link to a page of this console.

use url::{Position, Url};

use super::{input::is_local_path, reply::with_query};

/// The domains of the AWS console in each partition.
const AWS_DOMAINS: [&str; 4] =
    ["aws.amazon.com", "amazonaws.cn", "amazonaws-us-gov.com", "amazonaws-eusc.eu"];

/// Returns a local path, which is the home page if `destination` has no counterpart here.
pub(super) fn resolve(destination: &str, is_own_origin: impl Fn(&str) -> bool) -> String {
    let path = match Url::parse(destination) {
        Ok(url) if is_own_origin(&url.origin().ascii_serialization()) => {
            Some(url[Position::BeforePath..].to_owned())
        }
        Ok(url) => from_aws(&url),
        Err(_) => Some(destination.to_owned()),
    };
    path.filter(|path| is_local_path(path)).unwrap_or_else(|| "/".to_owned())
}

fn from_aws(url: &Url) -> Option<String> {
    let host = url.host_str()?;
    let is_below = |domain: &&str| host.strip_suffix(domain).is_some_and(|sub| sub.ends_with('.'));
    AWS_DOMAINS.into_iter().find(is_below)?;
    match url.path_segments()?.next()? {
        "iam" | "iamv2" => iam_page(url.fragment()?),
        "cloudtrail" | "cloudtrailv2" => Some("/audit".to_owned()),
        "switchrole" => Some(format!("/switchrole?{}", url.query().unwrap_or_default())),
        _ => None,
    }
}

/// Maps the fragment of an IAM console URL, such as `/roles/details/NAME?section=permissions`.
fn iam_page(fragment: &str) -> Option<String> {
    let route = fragment.split('?').next()?.trim_start_matches('/');
    let (section, rest) = route.split_once('/').unwrap_or((route, ""));
    let (list, detail) = match section {
        "users" => ("/users", "/user"),
        "groups" => ("/groups", "/group"),
        "roles" => ("/roles", "/role"),
        "policies" => ("/policies", "/policy"),
        "identity_providers" | "providers" => return Some("/providers".to_owned()),
        "account_settings" => return Some("/password-policy".to_owned()),
        _ => return None,
    };
    let name = rest.strip_prefix("details/").and_then(|rest| rest.split('/').next());
    Some(match name.and_then(tidegate_base::percent_decode) {
        Some(name) => with_query(detail, &[("name", &name)]),
        None => list.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_to_a_local_path() {
        for (destination, expected) in [
            ("", "/"),
            ("/users?search=a", "/users?search=a"),
            ("https://iam.example.com", "/"),
            ("https://iam.example.com/role?name=a", "/role?name=a"),
            ("https://console.aws.amazon.com/", "/"),
            ("https://eu-west-1.console.aws.amazon.com/s3/home?region=eu-west-1", "/"),
            ("https://console.aws.amazon.com/iam/home#/roles", "/roles"),
            ("https://console.amazonaws.cn/iamv2/home#/users/details/a%2Bb?x", "/user?name=a%2Bb"),
            ("https://console.aws.amazon.com/cloudtrail/home", "/audit"),
            ("https://signin.aws.amazon.com/switchrole?account=1", "/switchrole?account=1"),
            ("https://notaws.amazon.com/cloudtrail", "/"),
            ("https://iam.example.com@evil.example/users", "/"),
            ("https://iam.example.com//evil.example", "/"),
            ("//evil.example", "/"),
            ("/\\evil.example", "/"),
            ("/\t/evil.example", "/"),
            ("javascript:alert(1)", "/"),
        ] {
            let path = resolve(destination, |origin| origin == "https://iam.example.com");
            assert_eq!(path, expected, "{destination}");
        }
    }
}
