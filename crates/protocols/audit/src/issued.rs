//! The credentials and sessions that a request issued or changed, which `LookupEvents` lists as
//! resources.

use serde_json::Value;

use crate::Event;

const ACCESS_KEY: &str = "AWS::IAM::AccessKey";
const ASSUMED_ROLE: &str = "AWS::STS::AssumedRole";
const FEDERATED_USER: &str = "AWS::STS::FederatedUser";
const SESSION_KEY: &str = "/credentials/accessKeyId";

/// JSON pointers into the response elements of both protocols, each with its resource type.
const MEMBERS: [(&str, &str); 9] = [
    (SESSION_KEY, ACCESS_KEY),
    ("/accessKey/accessKeyId", ACCESS_KEY),
    ("/rootAccessKey/accessKeyId", ACCESS_KEY),
    ("/assumedRoleUser/arn", ASSUMED_ROLE),
    ("/assumedRoleUser/assumedRoleId", ASSUMED_ROLE),
    ("/assumedRoleArn", ASSUMED_ROLE),
    ("/assumedRoleId", ASSUMED_ROLE),
    ("/federatedUser/arn", FEDERATED_USER),
    ("/federatedUser/federatedUserId", FEDERATED_USER),
];

/// The request members that name a credential. Permissions are checked on its user instead.
const REQUEST_MEMBERS: [(&str, &str); 2] =
    [("accessKeyId", ACCESS_KEY), ("serialNumber", "AWS::IAM::MfaDevice")];

impl Event {
    /// Parses the response, if it contains credentials.
    fn issuing_response(&self) -> Option<Value> {
        self.response
            .contains("\"accessKeyId\"")
            .then(|| serde_json::from_str(&self.response))?
            .ok()
    }

    /// Returns the access key id of the session that the request issued.
    pub(crate) fn issued_session_key(&self) -> Option<String> {
        Some(self.issuing_response()?.pointer(SESSION_KEY)?.as_str()?.to_owned())
    }

    /// Returns the type and name of the credential that an IAM request or an import changed.
    fn changed_credential(&self) -> Option<(&'static str, String)> {
        let is_import = self.service == "tidegate" && self.name == "ImportAccessKey";
        if !is_import && (self.service != "iam" || self.read_only) {
            return None;
        }
        REQUEST_MEMBERS.into_iter().find_map(|(member, kind)| {
            let request: Value =
                self.request.contains(member).then(|| serde_json::from_str(&self.request))?.ok()?;
            let name = request.get(member)?.as_str()?;
            self.resources.iter().all(|arn| arn != name).then(|| (kind, name.to_owned()))
        })
    }

    /// Returns the type and name of each credential and session that the request issued or changed,
    /// unless it is already among the event's resources.
    pub(crate) fn credential_resources(&self) -> Vec<(&'static str, String)> {
        let Some(response) = self.issuing_response() else {
            return self.changed_credential().into_iter().collect();
        };
        let mut issued = Vec::new();
        for (pointer, kind) in MEMBERS {
            let Some(name) = response.pointer(pointer).and_then(Value::as_str) else { continue };
            if self.resources.iter().all(|arn| arn != name) {
                issued.push((kind, name.to_owned()));
            }
            if kind == ASSUMED_ROLE && name.starts_with("arn:") {
                issued.push((kind, crate::event::short_name(name).to_owned()));
            }
        }
        issued
    }
}
