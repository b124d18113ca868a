//! The conversions that a template can apply to a member, such as `{KeyId|key}`.

use std::cell::RefCell;

use serde::Deserialize;
use tidegate_gateway_protocol::{Error, Scope};

use super::{
    invalid,
    lookup::{Found, Stop, Subject, key_error},
    names, quote,
    request::{Encoding, Request},
    stack_services, unmapped,
    value::{Map, Value},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Conversion {
    Alias,
    Arn,
    Bool,
    Bus,
    Ciphertext,
    Ec2,
    Function,
    IfAlias,
    Key,
    KeyId,
    LogGroup,
    Machine,
    Name,
    Parameter,
    Path,
    Profile,
    Qualifier,
    Queue,
    Secret,
    SsmType,
    Tagged,
    Text,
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

    /// Returns a value from a look-up, or the reason why the upstream has none.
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
        let text = if conversion == Conversion::Profile { "" } else { value.scalar()? };
        let scope = self.scope;
        let converted = match conversion {
            Conversion::Bool => {
                // The JSON string "false" is true in a dynamically typed upstream.
                let is_form = matches!(self.request.encoding, Encoding::Form(_));
                if !(matches!(value, Value::Bool(_)) || is_form && matches!(text, "true" | "false"))
                {
                    return Err(invalid(format!("{member} must be true or false")).into());
                }
                text.to_owned()
            }
            Conversion::Name if text.contains(':') => return Err(names::ambiguous(text).into()),
            Conversion::Ec2 | Conversion::Name => text.to_owned(),
            Conversion::Alias => {
                let name = text.strip_prefix("alias/").ok_or_else(|| names::ambiguous(text))?;
                names::check(name, "-_/")?.to_owned()
            }
            Conversion::IfAlias => return Ok(self.alias(text)?.map(str::to_owned)),
            Conversion::KeyId => self.key_arn(text)?,
            Conversion::Key if member == "AliasName" => self.key(text)?,
            Conversion::Key => self.pin(member, self.key(text)?),
            Conversion::Ciphertext => self.ciphertext_key(value)?,
            Conversion::Secret => self.pin(member, self.secret(text)?),
            Conversion::Function if self.request.operation.locations.contains_key("Qualifier") => {
                let arn = names::function(scope, text, self.request.text("Qualifier")?)?;
                let is_version = |qualifier: &str| qualifier.parse::<u64>().is_ok();
                // moto would delete the function itself, or the version that an alias refers to.
                if self.request.operation() == "DeleteFunction"
                    && !names::parse_arn(&arn)?.resource.split(':').nth(2).is_none_or(is_version)
                {
                    return Err(invalid("The qualifier must be a version number").into());
                }
                arn
            }
            Conversion::Function => names::function(scope, text, None)?,
            Conversion::Profile => self.instance_profile(value)?,
            Conversion::Queue => names::queue(scope, text)?.to_owned(),
            Conversion::Topic => {
                let (topic, id) = text.rsplit_once(':').ok_or_else(|| names::ambiguous(text))?;
                names::check(id, "-")?;
                topic.to_owned()
            }
            Conversion::Parameter => names::parameter(scope, text)?.to_owned(),
            Conversion::Path if text == "/" => String::new(),
            Conversion::Path if !text.starts_with('/') || text.contains(':') => {
                return Err(names::ambiguous(text).into());
            }
            Conversion::Path => match text.strip_suffix('/') {
                Some(path) => format!("{}/", names::parameter(scope, path)?),
                None => names::parameter(scope, text)?.to_owned(),
            },
            Conversion::SsmType => ssm_resource_type(text)?.to_owned(),
            Conversion::Bus => {
                match names::strip_arn(text, &names::arn(scope, "events", "event-bus/"))? {
                    "default" => String::new(),
                    name => format!("{}/", names::check(name, "-_.")?),
                }
            }
            Conversion::Arn => stack_services::text(text, true)?.to_owned(),
            Conversion::Text => stack_services::text(text, false)?.to_owned(),
            Conversion::LogGroup => stack_services::log_group(scope, text)?.to_owned(),
            Conversion::Machine => stack_services::state_machine(scope, text)?.0.to_owned(),
            Conversion::Qualifier => {
                return Ok(stack_services::state_machine(scope, text)?.1.map(str::to_owned));
            }
            Conversion::Tagged => stack_services::tagged(scope, self.request.service(), text)?,
        };
        Ok(Some(converted))
    }

    fn pin(&self, member: &str, arn: String) -> String {
        let (mut pinned, value) = (self.pinned.borrow_mut(), Value::String(arn.clone()));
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
        name.starts_with("alias/").then(|| names::check(name, "-_/")).transpose()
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
        match self.look_up(Subject::Alias(alias.to_owned()), "")? {
            Ok(key) => Ok(self.key_arn(key)?),
            Err(error) => Ok(self.fail(error, names::arn(self.scope, "kms", alias))),
        }
    }

    /// Returns the ARN of a secret. That of a missing secret has a placeholder as its suffix.
    fn secret(&self, id: &str) -> Result<String, Stop> {
        let prefix = names::arn(self.scope, "secretsmanager", "secret:");
        let name = names::check(names::strip_arn(id, &prefix)?, names::punctuation(&prefix))?;
        let subject = Subject::Secret(id.to_owned());
        let has_suffix = name != id && name.rsplit_once('-').is_some_and(|(_, s)| s.len() == 6);
        match self.look_up(subject.clone(), "")? {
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
        let side = if self.request.operation() == "ReEncrypt" { "Source" } else { "" };
        let key_member = format!("{side}KeyId");
        let named = self.request.text(&key_member)?.map(|key| self.key(key)).transpose()?;
        let mut body = Map::from([("CiphertextBlob".to_owned(), ciphertext.clone())]);
        body.extend(named.clone().map(|key| ("KeyId".to_owned(), Value::String(key))));
        for name in ["EncryptionAlgorithm", "EncryptionContext"] {
            let value = self.request.member(&format!("{side}{name}"))?;
            body.extend(value.map(|value| (name.to_owned(), value.clone())));
        }
        if self.request.binds_encryption_contexts() {
            bind_encryption_contexts(&mut body);
        }
        if named.is_none() && self.is_cross_account() {
            return Err(unmapped(format!("{key_member} is required across accounts")).into());
        }
        let found = self.look_up(Subject::Ciphertext(Value::Map(body)), "")?;
        Ok(match (found.and_then(|key| self.key_arn(key)), named) {
            (Ok(key), Some(named)) if key != named => {
                self.fail(key_error("IncorrectKeyException"), named)
            }
            (Ok(key), _) => self.pin(&key_member, key),
            (Err(error), named) => self.fail(error, named.unwrap_or_else(|| "*".to_owned())),
        })
    }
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
