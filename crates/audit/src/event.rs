//! One call, as the trail keeps it.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use tidegate_authn::merkle;

/// Events in one block. The index of an event in its block fits in a byte.
pub(crate) const EVENTS_PER_BLOCK: usize = 256;
/// Resources of one event, and permissions that it names.
pub(crate) const RESOURCES_MAX: usize = 8;
/// Bytes of an ARN, a user agent or an error message. `CloudTrail` cuts the last two there.
const TEXT_BYTES_MAX: usize = 1_024;

crate::messages! {
    /// The caller.
    Identity {
        /// `Root`, `IAMUser`, `AssumedRole` and the other types of `userIdentity`.
        kind: String = (string, tag = "1");
        /// The value of `aws:userid`.
        principal_id: String = (string, tag = "2");
        /// The caller's own ARN.
        arn: String = (string, tag = "3");
        /// The caller's account; 0: none.
        account: u64 = (uint64, tag = "4");
        /// The id of the key that signed.
        access_key: String = (string, tag = "5");
        /// The name of the user or of the session.
        name: String = (string, tag = "6");
        /// The role or user behind a session.
        issuer_arn: String = (string, tag = "7");
        /// Its unique id.
        issuer_id: String = (string, tag = "8");
        /// The session's start, in milliseconds since the Unix epoch; 0: no session.
        issued: u64 = (uint64, tag = "9");
        /// True if the session began with a second factor.
        has_mfa: bool = (bool, tag = "10");
        /// The session's source identity.
        source_identity: String = (string, tag = "11");
        /// The identity provider, or the service that calls.
        provider: String = (string, tag = "12");
    }
    /// One permission that the call needed, and the decision about it.
    Check {
        /// The action.
        action: String = (string, tag = "1");
        /// The ARN of the entity that was found, or `*`.
        resource: String = (string, tag = "2");
        /// `Allow`, `ExplicitDeny` or `ImplicitDeny`.
        effect: String = (string, tag = "3");
        /// The type of policy that denied.
        policy_type: String = (string, tag = "4");
        /// The statements that decided, each with its policy.
        statements: Vec<String> = (string, repeated, tag = "5");
    }
    /// A call, or something that a node reports.
    Event {
        /// 16 bytes.
        id: Bytes = (bytes = "bytes", tag = "1");
        /// Its arrival at the first node, in milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "2");
        /// The account whose trail it belongs to.
        account: u64 = (uint64, tag = "3");
        /// `iam`, `sts`, `cloudtrail` or `tidegate`.
        service: String = (string, tag = "4");
        /// The operation.
        name: String = (string, tag = "5");
        /// The region that the client called.
        region: String = (string, tag = "6");
        /// The caller.
        identity: Identity = (message, required, tag = "7");
        /// The client's IP address.
        address: String = (string, tag = "8");
        /// The client's own name.
        user_agent: String = (string, tag = "9");
        /// The harmless members of the request, as JSON; empty: none.
        request: String = (string, tag = "10");
        /// The same of the answer.
        response: String = (string, tag = "11");
        /// AWS's code; empty: the call succeeded.
        error_code: String = (string, tag = "12");
        /// The cleaned message.
        error_message: String = (string, tag = "13");
        /// The ARNs that the call was about.
        resources: Vec<String> = (string, repeated, tag = "14");
        /// The permissions that it needed.
        checks: Vec<Check> = (message, repeated, tag = "15");
        /// Tidegate's own facts.
        facts: BTreeMap<String, String> = (btree_map = "string, string", tag = "16");
        /// The id that the answer carried.
        request_id: String = (string, tag = "17");
        /// True where AWS calls the operation a read.
        read_only: bool = (bool, tag = "18");
        /// True for a decision that a service asked for.
        is_data: bool = (bool, tag = "19");
        /// True if a node reports it, and nobody called.
        is_report: bool = (bool, tag = "20");
        /// The other account of a call across accounts; 0: none.
        shared_with: u64 = (uint64, tag = "21");
        /// The id that the records of both accounts share.
        shared_id: Bytes = (bytes = "bytes", tag = "22");
        /// The TLS version and the cipher suite, with a space between.
        tls: String = (string, tag = "23");
        /// The host that the client named.
        host: String = (string, tag = "24");
        /// How the operation changes permissions. The alarm rules use it; records omit it.
        permission_change: i32 = (enumeration = "PermissionChange", tag = "25");
    }
}

impl Identity {
    /// Returns the id under which budgets and alarms count the caller. All sessions of a role
    /// share one.
    pub fn principal(&self) -> &str {
        if self.issuer_id.is_empty() { &self.principal_id } else { &self.issuer_id }
    }
}

/// Truncates client-supplied text to the length that an event stores.
pub fn cut(text: &str) -> String {
    text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or_default().to_owned()
}

/// Formats 16 bytes as a UUID.
pub fn uuid(id: &[u8]) -> String {
    let mut text = hex::encode(id.get(..16).unwrap_or(id));
    for dash in [8, 13, 18, 23] {
        if dash < text.len() {
            text.insert(dash, '-');
        }
    }
    text
}

/// The type of a resource, as `CloudTrail` names it.
pub fn resource_type(arn: &str) -> &'static str {
    // Bytes are split several times as fast as a text is.
    let resource = arn.as_bytes().splitn(6, |byte| *byte == b':').nth(5).unwrap_or_default();
    match resource.split(|byte| *byte == b'/').next().unwrap_or_default() {
        b"user" => "AWS::IAM::User",
        b"group" => "AWS::IAM::Group",
        b"role" => "AWS::IAM::Role",
        b"policy" => "AWS::IAM::Policy",
        b"instance-profile" => "AWS::IAM::InstanceProfile",
        b"oidc-provider" => "AWS::IAM::OpenIDConnectProvider",
        b"saml-provider" => "AWS::IAM::SamlProvider",
        b"server-certificate" => "AWS::IAM::ServerCertificate",
        b"mfa" => "AWS::IAM::MfaDevice",
        b"root" => "AWS::IAM::Account",
        b"assumed-role" => "AWS::STS::AssumedRole",
        b"federated-user" => "AWS::STS::FederatedUser",
        b"instance" => "AWS::EC2::Instance",
        b"trail" => "AWS::CloudTrail::Trail",
        _ => "Tidegate::Resource",
    }
}

/// The name at the end of an ARN.
pub(crate) fn short_name(arn: &str) -> &str {
    let start = arn.bytes().rposition(|byte| byte == b'/').map_or(0, |slash| slash + 1);
    arn.get(start..).unwrap_or_default()
}

/// How an operation changes the permissions of principals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum PermissionChange {
    /// Not at all.
    None = 0,
    /// It changes which policies apply to a user, group or role.
    IdentityPolicies = 1,
    /// It changes the document of a managed policy.
    PolicyDocument = 2,
}

impl Event {
    /// The error code of a call that policies or a quarantine refused.
    pub(crate) const DENIED: &str = "AccessDenied";

    /// Another id that follows from this event's, the same at every node.
    pub fn derived_id(&self, purpose: &[u8]) -> Bytes {
        merkle::leaf([&self.id[..], purpose]).into_iter().take(16).collect()
    }

    /// Adds an ARN, unless the event has it or has enough.
    pub fn add_resource(&mut self, arn: &str) {
        let is_new = arn.starts_with("arn:") && self.resources.iter().all(|known| known != arn);
        if is_new && self.resources.len() < RESOURCES_MAX {
            self.resources.push(cut(arn));
        }
    }

    /// Adds a permission with its resource. A later decision replaces an earlier one.
    pub fn add_check(&mut self, check: Check) {
        self.add_resource(&check.resource);
        self.checks.retain(|c| (&c.action, &c.resource) != (&check.action, &check.resource));
        // The last one may be the denial.
        self.checks.truncate(RESOURCES_MAX - 1);
        self.checks.push(check);
    }

    /// Sets one of Tidegate's own facts.
    pub fn note(&mut self, name: &str, value: impl Into<String>) {
        self.facts.insert(name.to_owned(), value.into());
    }

    /// Marks the call as failed. AWS keeps no parameters of a denied call.
    pub fn fail(&mut self, code: &str, message: &str) {
        (self.error_code, self.error_message) = (code.to_owned(), cut(message));
        self.response.clear();
        if self.is_denied() && !self.is_data {
            self.request.clear();
            let named =
                message.split_once(" on resource: ").and_then(|(_, rest)| rest.split(' ').next());
            self.add_resource(named.unwrap_or_default());
        }
    }

    /// True if policies or a quarantine refused the call.
    pub fn is_denied(&self) -> bool {
        self.error_code == Self::DENIED
    }

    /// Encodes the event in at most `bytes_max`, without its long parts if need be.
    pub fn fitted(&self, bytes_max: usize) -> Option<Bytes> {
        let whole = self.encode_to_vec();
        if whole.len() <= bytes_max {
            return Some(whole.into());
        }
        let short = Self { request: String::new(), checks: Vec::new(), ..self.clone() };
        (short.encoded_len() <= bytes_max).then(|| short.encode_to_vec().into())
    }

    /// Gives a call across accounts its shared id, and makes the other account's event. That one
    /// names the caller by ids alone, and has none of Tidegate's facts.
    pub fn share(&mut self) -> Option<Self> {
        let account = core::mem::take(&mut self.shared_with);
        // Anybody can send a malformed request with any account's number in it.
        let is_malformed =
            self.service == "sts" && !self.error_code.is_empty() && !self.is_denied();
        if account == 0 || account == self.account || is_malformed {
            return None;
        }
        self.shared_id = self.derived_id(b"shared");
        let identity = Identity {
            kind: "AWSAccount".to_owned(),
            principal_id: self.identity.principal_id.clone(),
            account: self.identity.account,
            ..Identity::default()
        };
        let mut copy = Self { id: self.derived_id(b"copy"), account, identity, ..self.clone() };
        copy.facts.clear();
        copy.checks.clear();
        // Messages, and the answers of other services, name the caller.
        copy.error_message.clear();
        if !self.error_code.is_empty() {
            copy.request.clear();
        }
        if self.service != "sts" {
            copy.response.clear();
        }
        let theirs = format!(":{account:012}:");
        copy.resources.retain(|arn| arn.contains(&theirs));
        if let Ok(serde_json::Value::Object(mut request)) = serde_json::from_str(&copy.request) {
            request.remove("serialNumber");
            copy.request = serde_json::Value::Object(request).to_string();
        }
        Some(copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuid_has_the_standard_format() {
        let id: Vec<u8> = (0xf0..=0xff).collect();
        assert_eq!(uuid(&id), "f0f1f2f3-f4f5-f6f7-f8f9-fafbfcfdfeff");
    }

    #[test]
    fn checks_and_resources_are_bounded_and_keep_the_last_decision() {
        let check = |n: usize, effect: &str| Check {
            resource: format!("arn:{n}"),
            effect: effect.into(),
            ..Check::default()
        };
        let mut event = Event::default();
        (0..20).for_each(|n| event.add_check(check(n, "Allow")));
        event.add_check(check(3, "ExplicitDeny"));
        assert_eq!((event.checks.len(), event.resources.len()), (RESOURCES_MAX, RESOURCES_MAX));
        assert!(!event.checks.contains(&check(3, "Allow")));
        assert_eq!(event.checks.last(), Some(&check(3, "ExplicitDeny")));
        assert_eq!(cut(&format!("x{}", "é".repeat(600))).len(), TEXT_BYTES_MAX - 1);
    }
}
