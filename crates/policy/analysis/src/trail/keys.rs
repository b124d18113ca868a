//! Derives condition keys from an event. A key that the event does not determine is unknown.

use std::net::IpAddr;

use tidegate_base::UnixMillis;
use tidegate_policy::Context;

use super::event::Event;

/// The keys that are copied from a field.
const FIELDS: [(&str, &[&str]); 6] = [
    ("aws:CurrentTime", &["eventTime"]),
    ("aws:RequestedRegion", &["awsRegion"]),
    (MFA, &["userIdentity", "sessionContext", "attributes", "mfaAuthenticated"]),
    ("aws:TokenIssueTime", &["userIdentity", "sessionContext", "attributes", "creationDate"]),
    ("aws:SourceIdentity", &["userIdentity", "sessionContext", "sourceIdentity"]),
    ("ec2:RoleDelivery", &["userIdentity", "sessionContext", "ec2RoleDelivery"]),
];

/// Actions by prefix, each with a key that is named after its request parameter.
const PARAMETERS: [(&str, &str); 9] = [
    ("iam:Attach", "iam:PolicyARN"),
    ("iam:Create", "iam:PermissionsBoundary"),
    ("iam:Detach", "iam:PolicyARN"),
    ("s3:ListBucket", "s3:prefix"),
    ("s3:Put", "s3:x-amz-acl"),
    ("s3:PutObject", "s3:x-amz-server-side-encryption"),
    ("sts:", "sts:ExternalId"),
    ("sts:", "sts:RoleSessionName"),
    ("sts:", "sts:SourceIdentity"),
];

const MFA: &str = "aws:MultiFactorAuthPresent";

/// The keys that a request is known to have had or lacked.
#[derive(Default)]
pub(super) struct Keys {
    pub(super) context: Context,
    absent: Vec<&'static str>,
}

impl Keys {
    pub(super) fn new(event: Event<'_>, action: &str) -> Self {
        let mut keys = Self::default();
        for (key, path) in FIELDS {
            keys.set(key, event.text(path));
        }
        for (_, key) in PARAMETERS.iter().filter(|(prefix, _)| action.starts_with(prefix)) {
            keys.set(key, key.split_once(':').and_then(|(_, name)| event.parameter(name)));
        }
        if let Some(time) = event.text(&["eventTime"]).and_then(UnixMillis::parse) {
            keys.context.insert("aws:EpochTime", (time.0 / 1_000).to_string());
        }
        if let Some(version) = event.text(&["tlsDetails", "tlsVersion"]) {
            keys.context.insert("aws:SecureTransport", true);
            let number = version.strip_prefix("TLSv").filter(|_| action.starts_with("s3:"));
            keys.set("s3:TlsVersion", number);
        }
        let is_long_term = event.identity("accessKeyId").is_some_and(|id| id.starts_with("AKIA"));
        if is_long_term {
            keys.absent.extend([MFA, "aws:MultiFactorAuthAge", "aws:TokenIssueTime"]);
        }
        if let (Some("WebIdentityUser"), Some(provider)) =
            (event.identity("type"), event.identity("identityProvider"))
        {
            let host = provider.split_once(":oidc-provider/").map_or(provider, |(_, host)| host);
            keys.set(&format!("{host}:sub"), event.identity("userName"));
        }
        keys.set_origin(event);
        keys
    }

    fn set_origin(&mut self, event: Event<'_>) {
        if let Some(service) = event.identity("invokedBy") {
            // For a role, the service may instead have assumed the role and called directly.
            if event.identity("type") == Some("IAMUser") && service.contains('.') {
                self.context.insert("aws:ViaAWSService", true);
                self.context.insert("aws:CalledViaLast", service);
            }
            return;
        }
        let (address, endpoint) =
            (event.text(&["sourceIPAddress"]), event.text(&["vpcEndpointId"]));
        let Some(parsed) = address.and_then(|text| text.parse::<IpAddr>().ok()) else { return };
        self.context.insert("aws:ViaAWSService", false);
        self.absent.extend(["aws:CalledVia", "aws:CalledViaFirst", "aws:CalledViaLast"]);
        let is_public = matches!(parsed, IpAddr::V4(ip) if !ip.is_private());
        match (endpoint, is_public) {
            (None, _) => self.set("aws:SourceIp", address),
            (Some(_), false) => {
                self.set("aws:SourceVpce", endpoint);
                self.set("aws:VpcSourceIp", address);
                self.absent.push("aws:SourceIp");
            }
            // The console's calls have the user's address and one of AWS's own endpoints.
            (Some(_), true) => return,
        }
        // Not every service logs the endpoint, so only a public address rules one out.
        if is_public {
            self.absent.extend(["aws:SourceVpc", "aws:SourceVpce", "aws:VpcSourceIp"]);
        }
    }

    pub(super) fn set(&mut self, key: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.context.insert(key, value);
        }
    }

    pub(super) fn is_known(&self, key: &str) -> bool {
        self.context.get(key).is_some() || self.absent.iter().any(|a| a.eq_ignore_ascii_case(key))
    }
}
