//! The API's URLs, and the discovery document that lists them.

use serde_json::{Value, json};
use tidegate_authn::is_own_service;
use tidegate_service::{Reason, ServiceError};

use crate::{is_entity_name, quote};

const DISCOVERY_PATH: &str = "/.well-known/authzen-configuration";
const EVALUATION_PATH: &str = "/access/v1/evaluation";
const EVALUATIONS_PATH: &str = "/access/v1/evaluations";
/// The first path segments that select a consistency mode, as for every other API on the port.
const CONSISTENCY_MODES: [&str; 3] = ["eventual", "read-your-writes", "strong"];
const SERVICE_BYTES_MAX: usize = 64;

/// An endpoint of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// One decision.
    Evaluation,
    /// A batch of decisions.
    Evaluations,
    /// The metadata of a base URL.
    Discovery,
}

/// The part of the mapping that a base URL selects: `[/authzen/SERVICE[/role/ROLE]]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// The service that actions and resources belong to. `None` at the root, where a request has
    /// ARNs and prefixed actions.
    pub(crate) service: Option<String>,
    /// The role whose external subjects have the type `user`.
    pub(crate) role: Option<String>,
}

/// A parsed path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The endpoint.
    pub endpoint: Endpoint,
    /// The mapping.
    pub scope: Scope,
    /// The path of the base URL; empty for the root.
    pub base: String,
}

impl Route {
    /// Returns true if `path` belongs to this API, even if it is not a valid route.
    pub fn claims(path: &str) -> bool {
        let path = strip_consistency(path);
        ["/authzen/", "/access/v1/", DISCOVERY_PATH].iter().any(|start| path.starts_with(start))
    }

    /// Parses the path of a request.
    ///
    /// # Errors
    /// `NoSuchEntity` if it is not an endpoint.
    pub fn parse(path: &str) -> Result<Self, ServiceError> {
        let endpoints = [
            (path.strip_suffix(EVALUATION_PATH), Endpoint::Evaluation),
            (path.strip_suffix(EVALUATIONS_PATH), Endpoint::Evaluations),
            (path.strip_prefix(DISCOVERY_PATH), Endpoint::Discovery),
            // Some clients append the well-known path, as in OpenID Connect.
            (path.strip_suffix(DISCOVERY_PATH), Endpoint::Discovery),
        ];
        let route = endpoints.into_iter().find_map(|(base, endpoint)| {
            let base = base?;
            Some(Self { endpoint, scope: Scope::parse(base)?, base: base.to_owned() })
        });
        route.ok_or_else(|| {
            let message = format!(
                "{} is not an AuthZEN endpoint: use [/authzen/SERVICE[/role/ROLE]]\
                 {EVALUATION_PATH} or {EVALUATIONS_PATH}, where SERVICE is your service's \
                 lowercase prefix; search is not supported",
                quote(path)
            );
            ServiceError::new(Reason::NoSuchEntity, message)
        })
    }
}

impl Scope {
    fn parse(base: &str) -> Option<Self> {
        let segments: Vec<&str> = strip_consistency(base).split('/').collect();
        let (service, role) = match segments.as_slice() {
            [""] => return Some(Self::default()),
            ["", "authzen", service] => (*service, None),
            ["", "authzen", service, "role", role] if is_entity_name(role) => {
                (*service, Some((*role).to_owned()))
            }
            _ => return None,
        };
        let is_valid = (1..=SERVICE_BYTES_MAX).contains(&service.len())
            && service.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
            && service != "aws"
            && !is_own_service(service);
        is_valid.then(|| Self { service: Some(service.to_owned()), role })
    }
}

fn strip_consistency(path: &str) -> &str {
    let strip = |mode: &str| {
        let rest = path.strip_prefix('/')?.strip_prefix(mode)?;
        (rest.is_empty() || rest.starts_with('/')).then_some(rest)
    };
    CONSISTENCY_MODES.into_iter().find_map(strip).unwrap_or(path)
}

/// Returns the metadata of the policy decision point at `base_url`.
pub fn discovery_document(base_url: &str) -> Value {
    json!({
        "policy_decision_point": base_url,
        "access_evaluation_endpoint": format!("{base_url}{EVALUATION_PATH}"),
        "access_evaluations_endpoint": format!("{base_url}{EVALUATIONS_PATH}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_a_base_and_an_endpoint() {
        for base in ["", "/strong", "/authzen/docs", "/strong/authzen/docs/role/Customer"] {
            for (path, endpoint) in [
                (format!("{base}{EVALUATION_PATH}"), Endpoint::Evaluation),
                (format!("{base}{EVALUATIONS_PATH}"), Endpoint::Evaluations),
                (format!("{DISCOVERY_PATH}{base}"), Endpoint::Discovery),
                (format!("{base}{DISCOVERY_PATH}"), Endpoint::Discovery),
            ] {
                let route = Route::parse(&path).unwrap();
                assert!(Route::claims(&path), "{path}");
                assert_eq!((route.endpoint, route.base.as_str()), (endpoint, base));
                assert_eq!(route.scope.service.is_some(), base.contains("docs"));
                assert_eq!(route.scope.role.is_some(), base.contains("Customer"));
            }
        }
    }

    #[test]
    fn other_paths_are_rejected() {
        for service in ["", "Docs", "a:b", "aws", "iam", "tidegate", "docs/", "docs/role/a:b"] {
            let path = format!("/authzen/{service}{EVALUATION_PATH}");
            assert!(Route::claims(&path) && Route::parse(&path).is_err(), "{path}");
        }
        assert!(Route::parse("/access/v1/search/subject").is_err());
        assert!(Route::parse(&format!("{DISCOVERY_PATH}x")).is_err());
        for path in ["/", "/strong", "/access-preview", "/stronger/access/v1/evaluation"] {
            assert!(!Route::claims(path), "{path}");
        }
    }
}
