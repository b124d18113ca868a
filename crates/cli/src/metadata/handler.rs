//! The metadata service's request handler. It performs no I/O.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use serde_json::{Value, json};
use tidegate_base::UnixMillis;

use super::{
    source::{CredentialState, Workload},
    tokens::{MAX_TTL_SECONDS, SessionTokens},
};
use crate::http::{HttpRequest, HttpResponse};

const TOKEN_HEADER: &str = "x-aws-ec2-metadata-token";
const TOKEN_TTL_HEADER: &str = "x-aws-ec2-metadata-token-ttl-seconds";
const META_DATA_PATH: &str = "/latest/meta-data";
const CREDENTIALS_PREFIX: &str = "iam/security-credentials/";
const IDENTITY_DOCUMENT_PATH: &str = "/latest/dynamic/instance-identity/document";
/// Host names for this machine, including the one that containers use.
const LOCAL_HOST_NAMES: [&str; 2] = ["localhost", "host.docker.internal"];
/// Path of the container credentials endpoint.
pub(crate) const CONTAINER_CREDENTIALS_PATH: &str = "/v2/credentials";

/// The machine attributes that the service reports.
#[derive(Clone, Debug, Default)]
pub struct MachineInfo {
    /// If empty, the region's first zone is reported.
    pub availability_zone: String,
    /// Accepted host names in addition to IP addresses and `localhost`.
    pub names: Vec<String>,
    /// Empty if unknown.
    pub hostname: String,
    /// MAC address of the first interface, such as `02:42:ac:11:00:02`. Empty if unknown.
    pub mac: String,
    pub instance_type: String,
}

/// Serves the `IMDSv2` and container credentials endpoints for one workload.
pub struct MetadataHandler {
    tokens: SessionTokens,
    machine: MachineInfo,
    /// The token that containers must present. `None` disables their endpoint.
    container_token: Option<String>,
}

impl core::fmt::Debug for MetadataHandler {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("MetadataHandler").finish_non_exhaustive()
    }
}

fn not_found() -> HttpResponse {
    HttpResponse::text(404, "Not Found\n")
}

/// Returns `true` if the request is addressed to this machine and has no `Origin`. This defeats DNS
/// rebinding, because a browser sends the page's host name.
fn is_local_request(request: &HttpRequest, names: &[String]) -> bool {
    let (Some(host), None) = (request.header("host"), request.header("origin")) else {
        return false;
    };
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let name = host.split_once(':').map_or(host, |(name, _port)| name);
    let mut allowed = names.iter().map(String::as_str).chain(LOCAL_HOST_NAMES);
    host.parse::<SocketAddr>().is_ok()
        || bare.parse::<IpAddr>().is_ok()
        || allowed.any(|allowed| allowed.eq_ignore_ascii_case(name))
}

/// Compares two strings without leaking the position of the first difference.
fn constant_time_eq(a: &str, b: &str) -> bool {
    let differ = a.bytes().zip(b.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
    a.len() == b.len() && differ == 0
}

/// Formats credentials for the instance metadata endpoint.
fn imds_credentials(w: &Workload) -> Value {
    json!({
        "Code": "Success",
        "LastUpdated": UnixMillis(w.issued).to_string(),
        "Type": "AWS-HMAC",
        "AccessKeyId": w.access_key_id,
        "SecretAccessKey": w.secret_access_key,
        "Token": w.session_token,
        "Expiration": UnixMillis(w.expires).to_string(),
    })
}

/// Formats credentials for the container endpoint.
fn container_credentials(w: &Workload) -> Value {
    json!({
        "RoleArn": w.role_arn,
        "AccessKeyId": w.access_key_id,
        "SecretAccessKey": w.secret_access_key,
        "Token": w.session_token,
        "Expiration": UnixMillis(w.expires).to_string(),
    })
}

impl MetadataHandler {
    /// Creates a handler with no session tokens.
    pub fn new(machine: MachineInfo, container_token: Option<String>) -> Self {
        Self { tokens: SessionTokens::default(), machine, container_token }
    }

    /// Handles a request. `now` is monotonic time, and `new_token` generates a random token.
    pub fn handle(
        &mut self,
        request: &HttpRequest,
        state: &CredentialState,
        now: Duration,
        new_token: &mut dyn FnMut() -> String,
    ) -> HttpResponse {
        if !is_local_request(request, &self.machine.names) {
            return HttpResponse::text(403, "Forbidden\n");
        }
        if request.path == CONTAINER_CREDENTIALS_PATH {
            return self.handle_container(request, state);
        }
        match (request.method.as_str(), request.path.as_str()) {
            ("PUT", "/latest/api/token") => self.issue_token(request, now, new_token),
            ("GET" | "HEAD", path) => match request.header(TOKEN_HEADER) {
                Some(token) if self.tokens.is_valid(token, now) => self.get(path, state),
                // Reject `IMDSv1` requests, which have no token and are open to SSRF.
                _ => HttpResponse::text(401, "Unauthorized\n"),
            },
            _ => HttpResponse::text(405, "Method Not Allowed\n"),
        }
    }

    fn issue_token(
        &mut self,
        request: &HttpRequest,
        now: Duration,
        new_token: &mut dyn FnMut() -> String,
    ) -> HttpResponse {
        // Reject requests relayed by a proxy, which may come from another machine.
        if request.header("x-forwarded-for").is_some() {
            return HttpResponse::text(403, "Forbidden\n");
        }
        let seconds = request.header(TOKEN_TTL_HEADER).and_then(|s| s.parse::<u32>().ok());
        let Some(seconds) = seconds.filter(|s| (1..=MAX_TTL_SECONDS).contains(s)) else {
            return HttpResponse::text(400, "Bad Request\n");
        };
        let token = new_token();
        self.tokens.issue(token.clone(), seconds, now);
        let mut response = HttpResponse::text(200, token);
        response.headers.push((TOKEN_TTL_HEADER, seconds.to_string()));
        response
    }

    fn handle_container(&self, request: &HttpRequest, state: &CredentialState) -> HttpResponse {
        let Some(expected) = &self.container_token else { return not_found() };
        if request.method != "GET" {
            return HttpResponse::text(405, "Method Not Allowed\n");
        }
        let error_response = |status, code: &str, message: &str| {
            HttpResponse::json(status, &json!({ "code": code, "message": message }))
        };
        if !request
            .header("authorization")
            .is_some_and(|presented| constant_time_eq(presented, expected))
        {
            return error_response(401, "Unauthorized", "invalid authorization token");
        }
        match state {
            CredentialState::Available(w) => HttpResponse::json(200, &container_credentials(w)),
            CredentialState::Denied(message) => error_response(403, "AccessDenied", message),
            CredentialState::Waiting(message) => error_response(503, "ServiceUnavailable", message),
        }
    }

    fn get(&self, path: &str, state: &CredentialState) -> HttpResponse {
        let workload = match state {
            CredentialState::Available(workload) => workload,
            // Behave like an instance without a role.
            CredentialState::Denied(_) => return not_found(),
            CredentialState::Waiting(_) => return HttpResponse::text(503, "Service Unavailable\n"),
        };
        // Accept a trailing slash on any path.
        let path = path.strip_suffix('/').unwrap_or(path);
        match path {
            IDENTITY_DOCUMENT_PATH => {
                return HttpResponse::json(200, &self.identity_document(workload));
            }
            "/latest" => return HttpResponse::text(200, "dynamic\nmeta-data"),
            "/latest/dynamic" => return HttpResponse::text(200, "instance-identity/"),
            "/latest/dynamic/instance-identity" => return HttpResponse::text(200, "document"),
            META_DATA_PATH => return HttpResponse::text(200, self.entries()),
            _ => {}
        }
        let Some(entry) = path.strip_prefix(META_DATA_PATH).and_then(|rest| rest.strip_prefix('/'))
        else {
            return not_found();
        };
        let text_or_not_found =
            |text: &str| if text.is_empty() { not_found() } else { HttpResponse::text(200, text) };
        let has_profile = !workload.instance_profile_arn.is_empty();
        match entry {
            "hostname" | "local-hostname" => text_or_not_found(&self.machine.hostname),
            "instance-type" => text_or_not_found(&self.machine.instance_type),
            "mac" => text_or_not_found(&self.machine.mac),
            "iam" if has_profile => HttpResponse::text(200, "info\nsecurity-credentials/"),
            "iam" => HttpResponse::text(200, "security-credentials/"),
            "iam/info" if has_profile => HttpResponse::json(
                200,
                &json!({
                    "Code": "Success",
                    "LastUpdated": UnixMillis(workload.issued).to_string(),
                    "InstanceProfileArn": workload.instance_profile_arn,
                    "InstanceProfileId": workload.instance_profile_id,
                }),
            ),
            "iam/security-credentials" => HttpResponse::text(200, workload.role_name.as_str()),
            "instance-id" => HttpResponse::text(200, workload.instance_id.as_str()),
            "placement" => HttpResponse::text(200, "availability-zone\nregion"),
            "placement/region" => HttpResponse::text(200, workload.region.as_str()),
            "placement/availability-zone" => HttpResponse::text(200, self.zone(workload)),
            "services" => HttpResponse::text(200, "partition"),
            "services/partition" => HttpResponse::text(200, workload.partition.as_str()),
            entry => match entry.strip_prefix(CREDENTIALS_PREFIX) {
                Some(role) if role == workload.role_name => {
                    HttpResponse::json(200, &imds_credentials(workload))
                }
                _ => not_found(),
            },
        }
    }

    /// Lists the available top-level entries, sorted.
    fn entries(&self) -> String {
        let MachineInfo { hostname, mac, instance_type, .. } = &self.machine;
        let entries = [
            ("hostname", hostname.is_empty()),
            ("iam/", false),
            ("instance-id", false),
            ("instance-type", instance_type.is_empty()),
            ("local-hostname", hostname.is_empty()),
            ("mac", mac.is_empty()),
            ("placement/", false),
            ("services/", false),
        ];
        let available: Vec<&str> =
            entries.into_iter().filter(|(_, unknown)| !unknown).map(|(name, _)| name).collect();
        available.join("\n")
    }

    fn zone(&self, workload: &Workload) -> String {
        match self.machine.availability_zone.as_str() {
            "" => format!("{}a", workload.region),
            zone => zone.to_owned(),
        }
    }

    fn identity_document(&self, workload: &Workload) -> Value {
        json!({
            "accountId": workload.account_id,
            "architecture": std::env::consts::ARCH,
            "availabilityZone": self.zone(workload),
            "instanceId": workload.instance_id,
            "instanceType": self.machine.instance_type,
            "region": workload.region,
            "version": "2017-09-30",
        })
    }
}

#[cfg(test)]
mod tests;
