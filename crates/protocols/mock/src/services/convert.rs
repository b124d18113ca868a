//! The conversions that a template can apply to a member, such as `{KeyId|key}`.
//!
//! Some conversions need a look-up in the upstream. The [`Evaluator`] then returns
//! [`Stop::Lookup`], and the evaluation starts again once the response is known.

use std::cell::RefCell;

use serde::Deserialize;
use tidegate_gateway_protocol::{Error, Scope};

use super::{
    invalid,
    lookup::{Found, MAIN_ENTRY, Stop, Subject, key_error},
    names, quote,
    request::{Encoding, Request},
    stack_services, unmapped,
    value::{Map, Value},
};

/// A conversion. Its name in a template is that of the variant in lowercase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Conversion {
    /// The name of a KMS alias, without `alias/`.
    Alias,
    /// An ARN whose name can contain any printable character.
    Arn,
    /// The value itself, which must be a Boolean.
    Bool,
    /// An event bus's name and a slash, or nothing for the default bus.
    Bus,
    /// The ARN of the key that decrypts a ciphertext.
    Ciphertext,
    /// The EC2 resources that an ID, name, address or association stands for.
    Ec2,
    /// A function's ARN, including the request's qualifier.
    Function,
    /// `alias/NAME` if a KMS key is given by an alias, and otherwise no value.
    IfAlias,
    /// The ARN of a KMS key that is given by its ID, its ARN or an alias.
    Key,
    /// The ARN of a KMS key that is given by its ID or ARN.
    KeyId,
    /// The name of a log group that is given by its name or ARN.
    LogGroup,
    /// The name in a state machine's ARN.
    Machine,
    /// The value itself, which must not be an ARN.
    Name,
    /// The name of an SSM parameter as in its ARN.
    Parameter,
    /// A hierarchy of SSM parameters as in its ARN.
    Path,
    /// The ARN of an instance profile.
    Profile,
    /// The version or alias in a state machine's ARN, if it has one.
    Qualifier,
    /// The name in a queue URL.
    Queue,
    /// The complete ARN of a secret.
    Secret,
    /// An SSM resource type as in an ARN.
    SsmType,
    /// The percent-encoded ARN of an API Gateway resource.
    Tagged,
    /// A name that can contain any printable character.
    Text,
    /// The topic in a subscription's ARN.
    Topic,
}

impl Conversion {
    /// Returns whether the result is a complete, checked resource, which replaces the template.
    pub(super) fn returns_resource(self) -> bool {
        matches!(self, Self::Ciphertext | Self::Key | Self::KeyId | Self::Profile | Self::Secret)
    }

    pub(super) fn parse(name: &str) -> Result<Self, Error> {
        serde_json::from_value(name.into())
            .map_err(|_| unmapped(format!("the conversion `{name}` is not supported")))
    }
}

/// The state of one attempt to evaluate a request's templates.
pub(super) struct Evaluator<'a> {
    pub request: &'a Request,
    /// The scope that the request runs in.
    pub scope: Scope<'a>,
    /// The caller's account.
    pub caller: &'a str,
    /// The results of the look-ups that have been made so far.
    pub found: &'a [(Subject, Result<Found, Error>)],
    /// The first error that depends on a look-up. Only an authorized caller may see it.
    pub failure: RefCell<Option<Error>>,
    /// Members to replace with the ARN that a look-up returned, so that a name that is reassigned
    /// after the decision cannot redirect the request.
    pub pinned: RefCell<Map>,
}

impl<'a> Evaluator<'a> {
    pub(super) fn is_cross_account(&self) -> bool {
        self.caller != self.scope.account
    }

    /// Returns one entry of a look-up's result. The outer error asks for the look-up, and the inner
    /// one is the reason why the upstream has no such value.
    pub(super) fn look_up(
        &self,
        subject: Subject,
        key: &str,
    ) -> Result<Result<&'a str, Error>, Stop> {
        let no_index = || invalid(format!("The table does not have the specified index: {key}"));
        match self.found.iter().find(|(known, _)| *known == subject) {
            Some((_, Ok(found))) => Ok(found.get(key).map(String::as_str).ok_or_else(no_index)),
            Some((_, Err(error))) => Ok(Err(error.clone())),
            None => Err(Stop::Lookup(subject)),
        }
    }

    /// Returns the whole result of a look-up. If there is none, the request fails.
    pub(super) fn look_up_all(&self, subject: Subject) -> Result<Option<&'a Found>, Stop> {
        match self.found.iter().find(|(known, _)| *known == subject) {
            Some((_, Ok(found))) => Ok(Some(found)),
            Some((_, Err(error))) => Ok(self.fail(error.clone(), None)),
            None => Err(Stop::Lookup(subject)),
        }
    }

    /// Prevents the request from being forwarded, and continues with a substitute value.
    pub(super) fn fail<T>(&self, error: Error, substitute: T) -> T {
        self.failure.borrow_mut().get_or_insert(error);
        substitute
    }

    /// Converts the value of `member` to a checked name or ARN. Returns `None` if it has none.
    pub(super) fn convert(
        &self,
        conversion: Conversion,
        member: &str,
        value: &Value,
    ) -> Result<Option<String>, Stop> {
        // Only a profile can be given by a structure.
        let text = if conversion == Conversion::Profile { "" } else { value.scalar()? };
        let scope = self.scope;
        let converted = match conversion {
            Conversion::Bool => self.boolean(member, value)?.to_owned(),
            Conversion::Name if text.contains(':') => return Err(names::ambiguous(text).into()),
            Conversion::Ec2 | Conversion::Name => text.to_owned(),
            Conversion::Alias => {
                let name = text.strip_prefix("alias/").ok_or_else(|| names::ambiguous(text))?;
                names::check(name, "-_/")?.to_owned()
            }
            Conversion::IfAlias => return Ok(self.alias(text)?.map(str::to_owned)),
            Conversion::KeyId => self.key_arn(text)?,
            // The operation acts on the alias itself, which therefore must stay in the request.
            Conversion::Key if member == "AliasName" => self.key(text)?,
            Conversion::Key => self.pin(member, self.key(text)?),
            Conversion::Ciphertext => self.ciphertext_key(value)?,
            Conversion::Secret => self.pin(member, self.secret(text)?),
            Conversion::Function => self.function(text)?,
            Conversion::Profile => self.instance_profile(value)?,
            Conversion::Queue => names::queue(scope, text)?.to_owned(),
            Conversion::Topic => {
                let (topic, id) = text.rsplit_once(':').ok_or_else(|| names::ambiguous(text))?;
                names::check(id, "-")?;
                topic.to_owned()
            }
            Conversion::Parameter => names::parameter(scope, text)?.to_owned(),
            Conversion::Path => parameter_path(scope, text)?,
            Conversion::SsmType => ssm_resource_type(text)?.to_owned(),
            Conversion::Bus => event_bus_prefix(scope, text)?,
            Conversion::Arn => stack_services::free_arn(text)?.to_owned(),
            Conversion::Text => stack_services::free_name(text)?.to_owned(),
            Conversion::LogGroup => stack_services::log_group(scope, text)?.to_owned(),
            Conversion::Machine => stack_services::state_machine(scope, text)?.0.to_owned(),
            Conversion::Qualifier => {
                return Ok(stack_services::state_machine(scope, text)?.1.map(str::to_owned));
            }
            Conversion::Tagged => stack_services::tagged(scope, self.request.service(), text)?,
        };
        Ok(Some(converted))
    }

    /// Returns the text of a Boolean. Only a form may have it as a string, because the JSON string
    /// "false" is true in a dynamically typed upstream.
    fn boolean<'v>(&self, member: &str, value: &'v Value) -> Result<&'v str, Error> {
        let is_form = matches!(self.request.encoding, Encoding::Form(_));
        match (value, value.scalar()?) {
            (Value::Bool(_), text) => Ok(text),
            (_, text @ ("true" | "false")) if is_form => Ok(text),
            _ => Err(invalid(format!("{member} must be true or false"))),
        }
    }

    /// Returns the ARN of a function, with the request's qualifier if the operation takes one.
    fn function(&self, name: &str) -> Result<String, Error> {
        if !self.request.operation.locations.contains_key("Qualifier") {
            return names::function(self.scope, name, None);
        }

        let arn = names::function(self.scope, name, self.request.text("Qualifier")?)?;
        // moto would delete the function itself, or the version that an alias refers to.
        if self.request.operation() == "DeleteFunction"
            && let Some(qualifier) = names::parse_arn(&arn)?.resource.split(':').nth(2)
            && qualifier.parse::<u64>().is_err()
        {
            return Err(invalid("The qualifier must be a version number"));
        }
        Ok(arn)
    }

    /// Records that the forwarded request must have `arn` in `member`, and returns that ARN.
    fn pin(&self, member: &str, arn: String) -> String {
        let mut pinned = self.pinned.borrow_mut();
        let value = Value::String(arn.clone());
        if let Some(list) = member.strip_suffix("[]") {
            let list = pinned.entry(list.to_owned()).or_insert_with(|| Value::List(Vec::new()));
            if let Value::List(items) = list {
                items.push(value);
            }
        } else {
            pinned.insert(member.to_owned(), value);
        }
        arn
    }

    /// Returns `alias/NAME` if a key is given by an alias or an alias's ARN.
    fn alias<'t>(&self, key: &'t str) -> Result<Option<&'t str>, Error> {
        let name = names::strip_arn(key, &names::arn(self.scope, "kms", ""))?;
        if name.starts_with("alias/") { Ok(Some(names::check(name, "-_/")?)) } else { Ok(None) }
    }

    /// Returns the ARN of a key that is given by its ID or ARN.
    fn key_arn(&self, key: &str) -> Result<String, Error> {
        let prefix = names::arn(self.scope, "kms", "key/");
        let id = names::check(names::strip_arn(key, &prefix)?, "-")?;
        if id.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Err(names::ambiguous(key));
        }
        Ok(format!("{prefix}{id}"))
    }

    /// Returns the ARN of a key, or that of its alias if there is no such key.
    fn key(&self, key: &str) -> Result<String, Stop> {
        let Some(alias) = self.alias(key)? else { return Ok(self.key_arn(key)?) };
        // The caller's audit log would show whether the alias exists, and its key.
        if self.is_cross_account() {
            return Err(unmapped("a key of another account must be given by its key ARN").into());
        }
        match self.look_up(Subject::Alias(alias.to_owned()), MAIN_ENTRY)? {
            Ok(key) => Ok(self.key_arn(key)?),
            Err(error) => Ok(self.fail(error, names::arn(self.scope, "kms", alias))),
        }
    }

    /// Returns the ARN of a secret. That of a missing secret has a placeholder as its suffix.
    fn secret(&self, id: &str) -> Result<String, Stop> {
        let prefix = names::arn(self.scope, "secretsmanager", "secret:");
        let name = names::check(names::strip_arn(id, &prefix)?, names::punctuation(&prefix))?;
        let subject = Subject::Secret(id.to_owned());
        // A complete ARN ends with a hyphen and six random characters.
        let is_arn = name != id;
        let has_suffix =
            is_arn && name.rsplit_once('-').is_some_and(|(_, suffix)| suffix.len() == 6);

        match self.look_up(subject.clone(), MAIN_ENTRY)? {
            // Completing an ARN would reveal that another account has the secret.
            Ok(arn) if self.is_cross_account() && arn != id => {
                Ok(self.fail(subject.not_found(), id.to_owned()))
            }
            Ok(arn) => {
                let name = arn.strip_prefix(&prefix).ok_or_else(|| names::out_of_scope(arn))?;
                names::check(name, names::punctuation(&prefix))?;
                Ok(arn.to_owned())
            }
            Err(error) if has_suffix || self.is_cross_account() => Ok(self.fail(error, id.into())),
            Err(error) => Ok(self.fail(error, format!("{prefix}{name}-??????"))),
        }
    }

    /// Returns the key that decrypts a ciphertext. This needs a look-up even if the request names
    /// a key, because an upstream may ignore that parameter.
    fn ciphertext_key(&self, ciphertext: &Value) -> Result<String, Stop> {
        let prefix = if self.request.operation() == "ReEncrypt" { "Source" } else { "" };
        let key_member = format!("{prefix}KeyId");
        let named_key = self.request.text(&key_member)?.map(|key| self.key(key)).transpose()?;

        let mut decrypt = Map::from([("CiphertextBlob".to_owned(), ciphertext.clone())]);
        if let Some(key) = &named_key {
            decrypt.insert("KeyId".to_owned(), Value::String(key.clone()));
        }
        for name in ["EncryptionAlgorithm", "EncryptionContext"] {
            if let Some(value) = self.request.member(&format!("{prefix}{name}"))? {
                decrypt.insert(name.to_owned(), value.clone());
            }
        }
        if self.request.binds_encryption_contexts() {
            bind_encryption_contexts(&mut decrypt);
        }
        if named_key.is_none() && self.is_cross_account() {
            return Err(unmapped(format!("{key_member} is required across accounts")).into());
        }

        let actual_key = self.look_up(Subject::Ciphertext(Value::Map(decrypt)), MAIN_ENTRY)?;
        Ok(match (actual_key.and_then(|key| self.key_arn(key)), named_key) {
            (Ok(actual), Some(named)) if actual != named => {
                self.fail(key_error("IncorrectKeyException"), named)
            }
            (Ok(actual), _) => self.pin(&key_member, actual),
            (Err(error), named) => self.fail(error, named.unwrap_or_else(|| "*".to_owned())),
        })
    }
}

/// Returns a hierarchy of SSM parameters as in its ARN: without the leading slash.
fn parameter_path(scope: Scope<'_>, path: &str) -> Result<String, Error> {
    if path == "/" {
        return Ok(String::new());
    }
    if !path.starts_with('/') || path.contains(':') {
        return Err(names::ambiguous(path));
    }
    Ok(match path.strip_suffix('/') {
        Some(name) => format!("{}/", names::parameter(scope, name)?),
        None => names::parameter(scope, path)?.to_owned(),
    })
}

/// Returns the text that precedes a rule's name in its ARN, given the name or ARN of its bus.
fn event_bus_prefix(scope: Scope<'_>, bus: &str) -> Result<String, Error> {
    Ok(match names::strip_arn(bus, &names::arn(scope, "events", "event-bus/"))? {
        "default" => String::new(),
        name => format!("{}/", names::check(name, "-_.")?),
    })
}

/// Adds its own JSON to each encryption context. moto concatenates the keys and values, so
/// `{"ab": "c"}` would otherwise decrypt the data of `{"a": "bc"}` and evade a condition on `a`.
pub(super) fn bind_encryption_contexts(members: &mut Map) {
    for name in ["EncryptionContext", "SourceEncryptionContext", "DestinationEncryptionContext"] {
        let Some(context) = members.get_mut(name) else { continue };
        let json = context.to_json();
        if let Value::Map(entries) = context
            && !entries.is_empty()
        {
            entries.insert("tidegate:context".to_owned(), Value::String(json));
        }
    }
}

/// Returns the resource type in the ARN of an SSM resource that can be tagged.
fn ssm_resource_type(name: &str) -> Result<&'static str, Error> {
    Ok(match name {
        "Association" => "association",
        "Automation" => "automation-execution",
        "Document" => "document",
        "MaintenanceWindow" => "maintenancewindow",
        "ManagedInstance" => "managed-instance",
        "OpsItem" => "opsitem",
        "OpsMetadata" => "opsmetadata",
        "Parameter" => "parameter",
        "PatchBaseline" => "patchbaseline",
        _ => return Err(unmapped(format!("the resource type {} is not known", quote(name)))),
    })
}
