//! Tests of the metadata endpoints with requests from SDKs, proxies and browsers.

use std::sync::Arc;

use super::*;

fn workload() -> Workload {
    Workload {
        account_id: "000000000042".into(),
        instance_id: "i-0123456789abcdef0".into(),
        region: "eu-central-1".into(),
        partition: "aws".into(),
        role_name: "web".into(),
        role_arn: "arn:aws:iam::000000000042:role/web".into(),
        instance_profile_arn: "arn:aws:iam::000000000042:instance-profile/web".into(),
        instance_profile_id: "AIPAX".into(),
        access_key_id: "ASIAX".into(),
        secret_access_key: "s".into(),
        session_token: "t".into(),
        issued: 0,
        expires: 3_600_000,
    }
}

struct Machine {
    handler: MetadataHandler,
    state: CredentialState,
    now: Duration,
}

impl Machine {
    fn new() -> Self {
        let info = MachineInfo {
            hostname: "web-1".into(),
            mac: "02:42:ac:11:00:02".into(),
            instance_type: "rack".into(),
            ..MachineInfo::default()
        };
        let handler = MetadataHandler::new(info, Some("container".into()));
        Self {
            handler,
            state: CredentialState::Available(Arc::new(workload())),
            now: Duration::ZERO,
        }
    }

    fn request(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&'static str, &str)],
    ) -> HttpResponse {
        let mut new_token = || "generated".to_owned();
        let request = HttpRequest::new(method, path, headers);
        self.handler.handle(&request, &self.state, self.now, &mut new_token)
    }

    /// Returns the status and body of a GET request with a session token.
    fn get(&mut self, path: &str) -> (u16, String) {
        let response = self.request("GET", path, &[(TOKEN_HEADER, "generated")]);
        (response.status, response.body)
    }
}

#[test]
fn requires_unexpired_session_token() {
    let mut machine = Machine::new();
    let path = "/latest/meta-data/instance-id";
    assert_eq!(machine.request("GET", path, &[]).status, 401, "version 1");
    assert_eq!(machine.get(path).0, 401, "before it was issued");
    for ttl in ["", "0", "21601", "x", "-1"] {
        assert_eq!(
            machine.request("PUT", "/latest/api/token", &[(TOKEN_TTL_HEADER, ttl)]).status,
            400
        );
    }
    assert_eq!(machine.request("PUT", "/latest/api/token", &[]).status, 400);
    let forwarded = [(TOKEN_TTL_HEADER, "60"), ("x-forwarded-for", "203.0.113.7")];
    assert_eq!(machine.request("PUT", "/latest/api/token", &forwarded).status, 403);
    assert_eq!(
        machine.request("POST", "/latest/api/token", &[(TOKEN_TTL_HEADER, "60")]).status,
        405
    );
    let issued = machine.request("PUT", "/latest/api/token", &[(TOKEN_TTL_HEADER, "60")]);
    assert_eq!((issued.status, issued.body.as_str()), (200, "generated"));
    assert!(issued.headers.contains(&(TOKEN_TTL_HEADER, "60".to_owned())));
    assert_eq!(machine.get(path), (200, "i-0123456789abcdef0".to_owned()));
    assert_eq!(machine.request("GET", path, &[(TOKEN_HEADER, "other")]).status, 401);
    machine.now = Duration::from_secs(60);
    assert_eq!(machine.get(path).0, 401, "expired");
}

#[test]
fn serves_imds_paths() {
    let mut machine = Machine::new();
    machine.request("PUT", "/latest/api/token", &[(TOKEN_TTL_HEADER, "60")]);
    let meta = |path: &str| format!("/latest/meta-data/{path}");
    for (path, body) in [
        ("iam/security-credentials/", "web"),
        ("iam/security-credentials", "web"),
        ("instance-id/", "i-0123456789abcdef0"),
        ("hostname", "web-1"),
        ("local-hostname", "web-1"),
        ("mac", "02:42:ac:11:00:02"),
        ("instance-type", "rack"),
        (
            "",
            "hostname\niam/\ninstance-id\ninstance-type\nlocal-hostname\nmac\nplacement/\n\
             services/",
        ),
        ("placement/", "availability-zone\nregion"),
        ("placement/region", "eu-central-1"),
        ("placement/availability-zone", "eu-central-1a"),
        ("services/partition", "aws"),
    ] {
        assert_eq!(machine.get(&meta(path)), (200, body.to_owned()), "{path}");
    }
    let json = |text: String| serde_json::from_str::<Value>(&text).unwrap();
    let (_, credentials) = machine.get(&meta("iam/security-credentials/web"));
    assert_eq!(machine.get(&meta("iam/security-credentials/web/")).1, credentials);
    let credentials = json(credentials);
    for (name, value) in [
        ("Code", "Success"),
        ("AccessKeyId", "ASIAX"),
        ("Token", "t"),
        ("Expiration", "1970-01-01T01:00:00Z"),
    ] {
        assert_eq!(credentials[name], value, "{name}");
    }
    let info = json(machine.get(&meta("iam/info")).1);
    assert_eq!(info["InstanceProfileId"], "AIPAX");
    let document = json(machine.get(IDENTITY_DOCUMENT_PATH).1);
    assert_eq!(document["instanceType"], "rack");
    assert_eq!(machine.get("/latest/dynamic/instance-identity/").1, "document");
    assert_eq!(document["accountId"], "000000000042");
    for path in ["iam/security-credentials/other", "public-keys/", "../x"] {
        assert_eq!(machine.get(&meta(path)).0, 404, "{path}");
    }
    assert_eq!(machine.get("/latest/user-data").0, 404);
    machine.state = CredentialState::Denied("quarantined".into());
    assert_eq!(machine.get(&meta("iam/security-credentials/")).0, 404);
    machine.state = CredentialState::Waiting("no node is reachable".into());
    assert_eq!(machine.get(&meta("iam/security-credentials/")).0, 503);
}

#[test]
fn container_endpoint_requires_token() {
    let mut machine = Machine::new();
    let with = |token: &'static str| [("authorization", token)];
    assert_eq!(machine.request("GET", CONTAINER_CREDENTIALS_PATH, &[]).status, 401);
    assert_eq!(machine.request("GET", CONTAINER_CREDENTIALS_PATH, &with("containeR")).status, 401);
    assert_eq!(machine.request("PUT", CONTAINER_CREDENTIALS_PATH, &with("container")).status, 405);
    let response = machine.request("GET", CONTAINER_CREDENTIALS_PATH, &with("container"));
    let body: Value = serde_json::from_str(&response.body).unwrap();
    assert_eq!((response.status, &body["RoleArn"]), (200, &json!(workload().role_arn)));
    machine.state = CredentialState::Denied("quarantined".into());
    assert_eq!(machine.request("GET", CONTAINER_CREDENTIALS_PATH, &with("container")).status, 403);
    let mut disabled = MetadataHandler::new(MachineInfo::default(), None);
    let request = HttpRequest::new("GET", CONTAINER_CREDENTIALS_PATH, &with("container"));
    let response = disabled.handle(&request, &machine.state, Duration::ZERO, &mut String::new);
    assert_eq!(response.status, 404);
}

#[test]
fn rejects_dns_rebinding_and_browser_requests() {
    let names = ["imds.corp.example".to_owned()];
    let is_accepted = |host: &str, more: &[(&'static str, &str)]| {
        let headers = [&[("host", host)][..], more].concat();
        is_local_request(&HttpRequest::new("GET", "/", &headers), &names)
    };
    for host in ["169.254.169.254", "127.0.0.1:1338", "[fd00:ec2::254]", "[::1]:80", "localhost"] {
        assert!(is_accepted(host, &[]), "{host}");
        assert!(!is_accepted(host, &[("origin", "http://evil.example")]), "{host}");
    }
    assert!(
        is_accepted("IMDS.corp.example:80", &[]) && is_accepted("host.docker.internal:1338", &[])
    );
    for host in ["evil.example", "evil.example:80", "", "127.0.0.1.evil.example", "localhost.evil"]
    {
        assert!(!is_accepted(host, &[]), "{host}");
    }
}
