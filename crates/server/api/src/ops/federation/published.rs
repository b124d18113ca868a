//! The public `OpenID` Connect discovery document and key set of an account that issues tokens.

use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode, header};
use http_body_util::Full;
use serde_json::{Value, json};
use tidegate_authn::{JwsAlgorithm, SIGNING_ALGORITHMS};
use tidegate_base::AccountId;
use tidegate_model::federation::Outbound;

use crate::state::Api;

/// The path segment that precedes the account in an issuer URL.
const PATH_PREFIX: &str = "oidc";

/// Returns an account's issuer URL.
pub(crate) fn issuer(base: &str, account: AccountId) -> String {
    format!("{base}/{PATH_PREFIX}/{account}")
}

/// Returns the account and the document name in a path. Any prefix that a proxy added is ignored.
fn parse_path(path: &str) -> Option<(AccountId, &str)> {
    let mut parts = path.rsplit('/');
    let document = parts.next()?;
    let well_known = parts.next()? == ".well-known";
    let account = parts.next()?.parse().ok()?;
    (well_known && parts.next()? == PATH_PREFIX).then_some((account, document))
}

fn discovery(outbound: &Outbound) -> Value {
    json!({
        "issuer": outbound.issuer,
        "jwks_uri": format!("{}/.well-known/jwks.json", outbound.issuer),
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": SIGNING_ALGORITHMS.map(JwsAlgorithm::name),
        "claims_supported": [
            "iss", "sub", "aud", "iat", "exp", "jti", "https://sts.amazonaws.com/",
        ],
    })
}

fn keys(outbound: &Outbound) -> Value {
    let keys = outbound.keys.iter().filter_map(|k| serde_json::from_str::<Value>(&k.jwk).ok());
    json!({ "keys": keys.collect::<Vec<_>>() })
}

/// Serves a public document, or returns `None` if the request is for something else.
pub fn serve_document(api: &Api, method: &Method, path: &str) -> Option<Response<Full<Bytes>>> {
    if method != Method::GET {
        return None;
    }
    let (account, document) = parse_path(path)?;
    let view = api.cluster.views.load();
    // Keys stay published after the feature is disabled, so that issued tokens can be verified.
    let outbound = view.account(account).ok().and_then(|state| state.outbound());
    let is_available = view.check_replayed(view.groups_of(account)).is_ok()
        && view.check_supported(account).is_ok();
    let (status, body) = match (outbound, document) {
        _ if !is_available => (StatusCode::SERVICE_UNAVAILABLE, json!({ "error": "unavailable" })),
        (Some(outbound), "openid-configuration") => (StatusCode::OK, discovery(outbound)),
        (Some(outbound), "jwks.json") => (StatusCode::OK, keys(outbound)),
        _ => (StatusCode::NOT_FOUND, json!({ "error": "not_found" })),
    };
    let mut response = Response::new(Full::new(Bytes::from(body.to_string())));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let caching = if is_available { "public, max-age=60" } else { "no-store" };
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(caching));
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_an_account_and_a_document() {
        let account: AccountId = "000000000007".parse().unwrap();
        let url = issuer("https://iam.example.com/x", account);
        assert_eq!(url, "https://iam.example.com/x/oidc/000000000007");
        for path in
            ["", "/x", "/a/b"].map(|p| format!("{p}/oidc/000000000007/.well-known/jwks.json"))
        {
            assert_eq!(parse_path(&path), Some((account, "jwks.json")), "{path}");
        }
        for path in [
            "/",
            "/strong",
            "/.well-known/jwks.json",
            "/oidc/7/.well-known/jwks.json",
            "/oidc/000000000007/jwks.json",
            "/other/000000000007/.well-known/jwks.json",
        ] {
            assert_eq!(parse_path(path), None, "{path}");
        }
    }
}
