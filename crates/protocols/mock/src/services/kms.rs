//! The KMS permissions that another service uses on its caller's behalf.
//!
//! Once a request is authorized, a [`KeySearch`] finds its [`KeyUse`]s. Each names a key, which the
//! caller resolves with the requests of a [`KeyName`] before it has the permissions decided.

mod search;

use bytes::Bytes;
use http::{Request, Response};
use serde_json::{Value as Json, json};
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{
    Error, ErrorKind, Permission, Scope,
    s3::kms::{DECRYPT, lookup_failed},
};

pub use self::search::KeySearch;
use super::{
    accounts::is_account_id, lookup::error_code, names, request::json_call, value::add_token,
};

/// The actions that write a message or a secret. The service verifies each new data key.
pub const SEND_ACTIONS: &[&str] = &["kms:GenerateDataKey", "kms:Decrypt"];

/// The prefix of the aliases of AWS managed keys.
pub(super) const AWS_ALIAS: &str = "alias/aws/";

/// A service's use of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUse<'a> {
    /// The service that calls KMS, such as `sqs`.
    pub service: &'static str,
    /// The region of the encrypted resource, and the account of a key that is not given by an ARN.
    pub scope: Scope<'a>,
    /// The key's ID, alias or ARN.
    pub key: String,
    /// The KMS actions, in the order in which the service calls them.
    pub actions: &'static [&'static str],
    /// The encryption context.
    pub context: Vec<(&'static str, String)>,
}

impl KeyUse<'_> {
    /// Returns the key's name, or `None` if no key in the resource's region can have it.
    pub fn name(&self) -> Option<KeyName<'_>> {
        let name = self.parse_name()?;
        let is_valid = match name.resource.split_once('/')? {
            ("alias", alias) => names::check(alias, "-_/").is_ok(),
            ("key", id) => names::check(id, "-").is_ok(),
            _ => false,
        };
        let is_local =
            name.scope.partition == self.scope.partition && name.scope.region == self.scope.region;
        (is_valid && is_local).then_some(name)
    }

    /// Splits the key's ID, alias or ARN into a scope and a resource, without checking them.
    fn parse_name(&self) -> Option<KeyName<'_>> {
        if self.key.contains(':') {
            let ArnRef { partition, service, region, account, resource } =
                ArnRef::parse(&self.key)?;
            if service != "kms" || !is_account_id(account) {
                return None;
            }
            let scope = Scope { partition, region, account };
            return Some(KeyName { scope, resource: resource.to_owned() });
        }

        let is_alias = self.key.starts_with("alias/");
        let resource = if is_alias { self.key.clone() } else { format!("key/{}", self.key) };
        Some(KeyName { scope: self.scope, resource })
    }

    /// Returns the permission for one of the actions on the key with this ARN.
    pub fn permission(&self, action: &str, arn: &str) -> Permission {
        let mut permission = Permission::new(action, arn);
        let context = &mut permission.context;
        let via = format!("{}.{}.amazonaws.com", self.service, self.scope.region);
        context.insert("kms:ViaService".to_owned(), vec![via]);

        if action != "kms:DescribeKey" {
            let names = self.context.iter().map(|(name, _)| (*name).to_owned()).collect();
            context.insert("kms:EncryptionContextKeys".to_owned(), names);
            for (name, value) in &self.context {
                context.insert(format!("kms:EncryptionContext:{name}"), vec![value.clone()]);
            }
        }
        if action == "kms:CreateGrant" {
            context.insert("kms:GrantIsForAWSResource".to_owned(), vec!["true".to_owned()]);
        }
        if let Some(name) = self.name().filter(KeyName::is_alias) {
            context.insert("kms:RequestAlias".to_owned(), vec![name.resource]);
        }
        permission
    }

    /// Returns the service's error for a denied permission.
    pub fn denial(&self, message: &str) -> Error {
        match self.service {
            "dynamodb" => Error::new(
                ErrorKind::AccessDenied,
                format!("KMS key access denied error: {message}"),
            ),
            "secretsmanager" => Error::new(
                ErrorKind::AccessDenied,
                format!("Access to KMS is not allowed. {message}"),
            ),
            "sns" => Error::service(400, "KMSAccessDenied", message),
            "sqs" => Error::service(400, "KMS.AccessDeniedException", message),
            "states" if self.actions == DECRYPT => {
                Error::service(400, "KmsAccessDeniedException", message)
            }
            _ => Error::new(ErrorKind::AccessDenied, message),
        }
    }

    /// Returns the service's error for a key that cannot be used.
    pub fn failure(&self, problem: KeyProblem, arn: &str) -> Error {
        use KeyProblem::{Disabled, InvalidState, InvalidUsage, Missing};
        let code = match (self.service, problem) {
            ("secretsmanager", _) if self.actions == DECRYPT => "DecryptionFailure",
            ("secretsmanager", _) => "EncryptionFailure",
            ("dynamodb", _) => "ValidationException",
            ("lambda", _) => "InvalidParameterValueException",
            ("states", _) if self.actions == DECRYPT => "KmsInvalidStateException",
            ("states", _) => "InvalidEncryptionConfiguration",
            ("ssm", _) => "InvalidKeyId",
            ("sns", Disabled) => "KMSDisabled",
            ("sns", InvalidState | InvalidUsage) => "KMSInvalidState",
            ("sns", Missing) => "KMSNotFound",
            (_, Disabled) => "KMS.DisabledException",
            (_, InvalidState) => "KMS.KMSInvalidStateException",
            (_, InvalidUsage) => "KMS.InvalidKeyUsageException",
            (_, Missing) => "KMS.NotFoundException",
        };
        Error::service(400, code, problem.message(arn))
    }
}

/// Returns the name that SQS's JSON protocol has for the code of a KMS error.
pub(super) fn sqs_error_type(code: &str) -> Option<&'static str> {
    Some(match code {
        "KMS.AccessDeniedException" => "KmsAccessDenied",
        "KMS.DisabledException" => "KmsDisabled",
        "KMS.KMSInvalidStateException" => "KmsInvalidState",
        "KMS.InvalidKeyUsageException" => "KmsInvalidKeyUsage",
        "KMS.NotFoundException" => "KmsNotFound",
        _ => return None,
    })
}

/// The reason why nobody can use a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyProblem {
    /// The key or alias does not exist in the resource's region.
    Missing,
    /// The key is disabled.
    Disabled,
    /// The key is pending deletion, or in another state than enabled or disabled.
    InvalidState,
    /// The key is not a symmetric encryption key.
    InvalidUsage,
}

impl KeyProblem {
    /// Describes the problem of the key with this ARN.
    pub fn message(self, arn: &str) -> String {
        match self {
            Self::Missing => format!("Key '{arn:.300}' does not exist in the resource's region"),
            Self::Disabled => format!("{arn} is disabled."),
            Self::InvalidState => format!("{arn} is pending deletion or otherwise unavailable."),
            Self::InvalidUsage => format!("{arn} is not a symmetric encryption key."),
        }
    }
}

/// A well-formed name of a key.
#[derive(Clone, Debug)]
pub struct KeyName<'a> {
    /// The account and region to send the requests to.
    pub scope: Scope<'a>,
    /// `key/ID` or `alias/NAME`.
    resource: String,
}

impl KeyName<'_> {
    /// Returns the ARN of the key or alias.
    pub fn arn(&self) -> String {
        names::arn(self.scope, "kms", &self.resource)
    }

    /// Returns whether the name is an alias.
    pub fn is_alias(&self) -> bool {
        self.resource.starts_with("alias/")
    }

    /// Returns whether the name is the alias of an AWS managed key.
    pub fn is_aws_managed(&self) -> bool {
        self.resource.starts_with(AWS_ALIAS)
    }

    /// Returns the request for a page of the account's aliases.
    pub fn aliases_request(marker: Option<&str>) -> Result<Request<Bytes>, Error> {
        let mut body = json!({ "Limit": 100 });
        add_token(&mut body, "Marker", marker);
        json_call("kms", "ListAliases", &body)
    }

    /// Reads a page of aliases, and returns the marker of the next one. An alias is replaced with
    /// its key, and an AWS managed key with its alias: moto marks such a key in no other way.
    pub fn read_aliases(&mut self, response: &Response<Bytes>) -> Result<Option<String>, Error> {
        let page = read_json(response)?.ok_or_else(lookup_failed)?;
        for alias in items(&page, "/Aliases") {
            let Some(name) = field(alias, "/AliasName") else { continue };
            let Some(id) = field(alias, "/TargetKeyId") else { continue };
            let key = format!("key/{}", id.rsplit('/').next().unwrap_or(id));
            if self.resource == name {
                self.resource = key;
                return Ok(None);
            }
            if self.resource == key && name.starts_with(AWS_ALIAS) {
                name.clone_into(&mut self.resource);
                return Ok(None);
            }
        }
        Ok(field(&page, "/NextMarker").map(str::to_owned))
    }

    /// Returns the request for [`Self::read_problem`].
    pub fn describe_request(&self) -> Result<Request<Bytes>, Error> {
        json_call("kms", "DescribeKey", &json!({ "KeyId": self.arn() }))
    }

    /// Returns the reason why the described key cannot be used, if there is one.
    pub fn read_problem(response: &Response<Bytes>) -> Result<Option<KeyProblem>, Error> {
        // moto applies any `Deny` in the policy of a stack's key to the gateway itself.
        if error_code(response.body()).is_some_and(|code| code == "AccessDeniedException") {
            return Ok(None);
        }
        let Some(key) = read_json(response)? else { return Ok(Some(KeyProblem::Missing)) };
        let is_symmetric =
            field(&key, "/KeyMetadata/KeySpec").is_none_or(|spec| spec == "SYMMETRIC_DEFAULT");
        let is_disabled = key.pointer("/KeyMetadata/Enabled") == Some(&Json::Bool(false));
        Ok(match field(&key, "/KeyMetadata/KeyState").ok_or_else(lookup_failed)? {
            "Enabled" if is_disabled => Some(KeyProblem::Disabled),
            "Enabled" if is_symmetric => None,
            "Enabled" => Some(KeyProblem::InvalidUsage),
            "Disabled" => Some(KeyProblem::Disabled),
            _ => Some(KeyProblem::InvalidState),
        })
    }
}

/// Returns false if the upstream rejected a look-up, as it does for a missing resource.
fn is_found(response: &Response<Bytes>) -> Result<bool, Error> {
    // These errors do not show whether the resource exists.
    let is_inconclusive = |code: String| code.contains("Throttl") || code.contains("AccessDenied");
    match response.status().as_u16() {
        200 => Ok(true),
        400 | 404 if !error_code(response.body()).is_some_and(is_inconclusive) => Ok(false),
        _ => Err(lookup_failed()),
    }
}

/// Returns the body of a look-up's response, or `None` if the resource does not exist.
fn read_json(response: &Response<Bytes>) -> Result<Option<Json>, Error> {
    if !is_found(response)? {
        return Ok(None);
    }
    serde_json::from_slice(response.body()).map(Some).map_err(|_| lookup_failed())
}

/// Returns the string at a JSON pointer, unless it is empty.
fn field<'a>(json: &'a Json, pointer: &str) -> Option<&'a str> {
    json.pointer(pointer)?.as_str().filter(|text| !text.is_empty())
}

/// Returns the elements of the array at a JSON pointer. Any other value has none.
fn items<'a>(json: &'a Json, pointer: &str) -> &'a [Json] {
    json.pointer(pointer).and_then(Json::as_array).map_or(&[], Vec::as_slice)
}
