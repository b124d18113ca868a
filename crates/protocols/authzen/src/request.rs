//! Maps the body of a request to principals, actions, ARNs and condition keys.

use serde_json::Value;
use tidegate_base::{AccountId, Arn};
use tidegate_model::{AccountState, EntityKind};
use tidegate_policy::{Action, global_keys};
use tidegate_service::{BATCH_REQUESTS_MAX, Reason, ServiceError};

use crate::{
    Endpoint, Scope, invalid, is_entity_name,
    json::{self, Object, as_object, member},
    properties::{Property, SizeLimit, check_distinct, flatten},
    quote,
};

/// The global condition keys that a context may set. They describe the request or the resource's
/// owner, if its ARN has no account. Keys that describe the principal are excluded.
const GLOBAL_KEYS: [&str; 7] = [
    // The table has it in lowercase, but error messages show this list.
    "aws:Referer",
    global_keys::REQUESTED_REGION,
    global_keys::RESOURCE_ACCOUNT,
    global_keys::SECURE_TRANSPORT,
    global_keys::SOURCE_IP,
    global_keys::TAG_KEYS,
    global_keys::USER_AGENT,
];
const REQUEST_TAG_PREFIX: &str = global_keys::REQUEST_TAG;
/// Follows the service prefix in the condition key of an action's property.
const ACTION_PREFIX: &str = "action/";
/// Follows the service prefix in the multivalued condition key of a resource's property.
const RESOURCE_PREFIX: &str = "resource/";
/// The prefixes whose condition keys describe the principal.
const RESERVED_SERVICES: [&str; 3] = ["aws", "saml", "tidegate"];

/// The caller's account, in which names are resolved.
#[derive(Clone, Copy, Debug)]
pub struct Account<'a> {
    /// The account's ID.
    pub id: AccountId,
    /// The partition in its ARNs, such as `aws`.
    pub partition: &'a str,
}

/// The principal of an evaluation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// The IAM user with exactly this name, under any path.
    User(String),
    /// The role with exactly this name, under any path.
    Role(String),
    /// An ARN or a caller token.
    Identifier(String),
}

impl Principal {
    /// Returns an ARN or a caller token. A name keeps its case, so `Alice` does not resolve to
    /// `alice`.
    pub fn resolve(self, account: &AccountState) -> String {
        match self {
            Self::User(name) => {
                let path = account.user(&name).map_or("/", |user| user.value.path.as_str());
                account.arn(EntityKind::User, path, &name)
            }
            Self::Role(name) => {
                let path = account.role(&name).map_or("/", |role| role.value.path.as_str());
                account.arn(EntityKind::Role, path, &name)
            }
            Self::Identifier(identifier) => identifier,
        }
    }
}

/// One authorization request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evaluation {
    /// The principal.
    pub principal: Principal,
    /// The ID of an external subject, whose role is `principal`.
    pub subject_id: Option<String>,
    /// The principal tags that the request asserts.
    pub attributes: Vec<(String, String)>,
    /// The action, such as `docs:read`.
    pub action: String,
    /// An ARN, or `*`.
    pub resource: String,
    /// Condition keys with their values.
    pub context: Vec<(String, Vec<String>)>,
}

/// The shape of the response, and where a batch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// One decision, not in an array.
    Single,
    /// All decisions.
    ExecuteAll,
    /// The decisions up to the first deny or error.
    DenyOnFirstDeny,
    /// The decisions up to the first allow.
    PermitOnFirstPermit,
}

/// A parsed request.
#[derive(Debug)]
pub struct Request {
    /// The shape of the response.
    pub mode: Mode,
    /// The items in order; never empty. An invalid item does not affect the others.
    pub evaluations: Vec<Result<Evaluation, ServiceError>>,
}

impl Request {
    /// Parses the body of a request to `endpoint`.
    ///
    /// # Errors
    /// `ValidationError` or `TooLarge` if the request as a whole is unacceptable.
    pub fn parse(
        body: &[u8],
        endpoint: Endpoint,
        scope: &Scope,
        account: Account<'_>,
    ) -> Result<Self, ServiceError> {
        let defaults = json::parse_object(body)?;
        let mut mapper = Mapper { scope, account, limit: SizeLimit::default() };
        let (mode, items) = match endpoint {
            Endpoint::Evaluations => (batch_mode(&defaults)?, batch_items(&defaults)?),
            Endpoint::Evaluation | Endpoint::Discovery => (Mode::Single, [].as_slice()),
        };
        if items.is_empty() {
            let evaluation = mapper.evaluation(&defaults, &defaults)?;
            return Ok(Self { mode: Mode::Single, evaluations: vec![Ok(evaluation)] });
        }
        let mut evaluations = Vec::with_capacity(items.len());
        for item in items {
            let item = item.as_object().ok_or_else(|| invalid("an evaluation must be an object"));
            evaluations.push(item.and_then(|item| mapper.evaluation(item, &defaults)));
            mapper.limit.check()?;
        }
        Ok(Self { mode, evaluations })
    }
}

fn batch_mode(request: &Object) -> Result<Mode, ServiceError> {
    let options = as_object(member(request, "options"), "options")?;
    match options.and_then(|options| member(options, "evaluations_semantic")).map(Value::as_str) {
        None | Some(Some("execute_all")) => Ok(Mode::ExecuteAll),
        Some(Some("deny_on_first_deny")) => Ok(Mode::DenyOnFirstDeny),
        Some(Some("permit_on_first_permit")) => Ok(Mode::PermitOnFirstPermit),
        Some(_) => Err(invalid(
            "`options.evaluations_semantic` must be execute_all, deny_on_first_deny or \
             permit_on_first_permit",
        )),
    }
}

fn batch_items(request: &Object) -> Result<&[Value], ServiceError> {
    match member(request, "evaluations") {
        None => Ok(&[]),
        Some(Value::Array(items)) if items.len() <= BATCH_REQUESTS_MAX => Ok(items),
        Some(Value::Array(items)) => {
            let count = items.len();
            let message = format!("{count} evaluations exceed the limit of {BATCH_REQUESTS_MAX}");
            Err(ServiceError::new(Reason::TooLarge, message))
        }
        Some(_) => Err(invalid("`evaluations` must be an array")),
    }
}

/// The subject, action or resource of a request.
struct Entity<'v> {
    label: &'static str,
    object: &'v Object,
}

struct Mapper<'a> {
    scope: &'a Scope,
    account: Account<'a>,
    limit: SizeLimit,
}

impl Mapper<'_> {
    fn evaluation(&mut self, item: &Object, defaults: &Object) -> Result<Evaluation, ServiceError> {
        // An item's member replaces the default as a whole.
        let object =
            |name: &str| as_object(member(item, name).or_else(|| member(defaults, name)), name);
        let entity = |label: &'static str| -> Result<_, ServiceError> {
            let object = object(label)?.ok_or_else(|| invalid(format!("`{label}` is missing")))?;
            Ok(Entity { label, object })
        };
        let (subject, action, resource) =
            (entity("subject")?, entity("action")?, entity("resource")?);
        let (principal, subject_id) = self.principal(&subject)?;
        let (name, arn) = (self.action(&action)?, self.resource(&resource)?);
        let service = name.service();
        let mut context = Vec::new();
        for (name, value) in self.properties(&resource)? {
            // A policy can test either key, whichever shape the property has.
            let values = value.into_values();
            if !is_reserved(service) {
                context.push((service_key(service, RESOURCE_PREFIX, &name)?, values.clone()));
            }
            context.push((global_keys::tag_key(global_keys::RESOURCE_TAG, &name), values));
        }
        for (name, value) in self.properties(&action)? {
            context.push((service_key(service, ACTION_PREFIX, &name)?, value.into_values()));
        }
        for (name, value) in flatten(object("context")?, &mut self.limit)? {
            context.push((context_key(service, name)?, value.into_values()));
        }
        check_distinct(&context)?;
        let attributes = self.attributes(&subject, &mut context)?;
        let action = name.as_str().to_owned();
        Ok(Evaluation { principal, subject_id, attributes, action, resource: arn, context })
    }

    fn text<'v>(&mut self, entity: &Entity<'v>, name: &str) -> Result<&'v str, ServiceError> {
        let text = entity.object.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
        let missing = || invalid(format!("`{}.{name}` must be a non-empty string", entity.label));
        let text = text.ok_or_else(missing)?;
        self.limit.charge(text)?;
        Ok(text)
    }

    fn properties(&mut self, entity: &Entity<'_>) -> Result<Vec<(String, Property)>, ServiceError> {
        let label = format!("{}.properties", entity.label);
        flatten(as_object(member(entity.object, "properties"), &label)?, &mut self.limit)
    }

    /// Returns the principal, and the ID of an external subject.
    fn principal(
        &mut self,
        subject: &Entity<'_>,
    ) -> Result<(Principal, Option<String>), ServiceError> {
        let (kind, id) = (self.text(subject, "type")?, self.text(subject, "id")?);
        let external = |role: &str| Ok((Principal::Role(role.to_owned()), Some(id.to_owned())));
        let is_own_arn = || {
            self.scope.service.is_none()
                && Arn::parse(id).is_ok_and(|arn| {
                    let found = arn.resource().split_once('/').map(|(found, _)| found);
                    arn.service() == "iam" && found == Some(kind)
                })
        };
        let principal = match (kind, &self.scope.role) {
            ("user", Some(role)) => return external(role),
            ("user", None) if is_entity_name(id) => Principal::User(id.to_owned()),
            ("role", _) if is_entity_name(id) => Principal::Role(id.to_owned()),
            ("user" | "role", _) if is_own_arn() => Principal::Identifier(id.to_owned()),
            ("user" | "role", _) => {
                return Err(invalid(format!(
                    "the subject's ID is not the name of an IAM {kind}; for an external subject, \
                     use the name of its role as the type"
                )));
            }
            ("session", _) if id.starts_with("caller:") => Principal::Identifier(id.to_owned()),
            ("session", _) => return Err(invalid("the ID of a session must be a caller token")),
            _ if is_entity_name(kind) => return external(kind),
            _ => {
                return Err(invalid(format!(
                    "the subject type {} is not user, role, session or the name of a role",
                    quote(kind)
                )));
            }
        };
        Ok((principal, None))
    }

    /// Returns a subject's properties as tags. Each element of an array becomes a tag of its own.
    /// Also adds each property to `context`, from which a decision derives its other shape.
    fn attributes(
        &mut self,
        subject: &Entity<'_>,
        context: &mut Vec<(String, Vec<String>)>,
    ) -> Result<Vec<(String, String)>, ServiceError> {
        let mut attributes = Vec::new();
        let properties = self.properties(subject)?;
        check_distinct(&properties)?;
        for (name, value) in properties {
            let key = global_keys::tag_key(global_keys::PRINCIPAL_TAG, &name);
            match value {
                Property::Scalar(value) => {
                    context.push((key, vec![value.clone()]));
                    attributes.push((name, value));
                }
                Property::List(mut elements) => {
                    elements.sort_unstable();
                    elements.dedup();
                    for element in &elements {
                        self.limit.charge(&name)?;
                        attributes.push((format!("{name}.{element}"), "true".to_owned()));
                    }
                    context.push((key, elements));
                }
            }
        }
        check_distinct(&attributes)?;
        Ok(attributes)
    }

    fn action(&mut self, action: &Entity<'_>) -> Result<Action, ServiceError> {
        let name = self.text(action, "name")?;
        let parsed = match (&self.scope.service, name.split_once(':')) {
            (Some(service), None) => Action::parse(&format!("{service}:{name}")),
            (Some(service), Some((prefix, _))) if !prefix.eq_ignore_ascii_case(service) => {
                let name = quote(name);
                return Err(invalid(format!("{name} is not an action of the service {service}")));
            }
            (_, Some(_)) => Action::parse(name),
            (None, None) => return Err(needs_service(name, "has no service prefix")),
        };
        parsed.map_err(|error| invalid(error.to_string()))
    }

    fn resource(&mut self, resource: &Entity<'_>) -> Result<String, ServiceError> {
        let (kind, id) = (self.text(resource, "type")?, self.text(resource, "id")?);
        let Some(service) = &self.scope.service else {
            let is_valid = id == "*" || Arn::parse(id).is_ok();
            return if is_valid {
                Ok(id.to_owned())
            } else {
                Err(needs_service(id, "is not an ARN"))
            };
        };
        if !kind.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
            || is_number(kind)
        {
            return Err(invalid(format!(
                "the resource type {} may contain only letters, digits, `-`, `_` and `.`, and \
                 cannot be a number",
                quote(kind)
            )));
        }
        if has_ambiguous_colon(id)
            || id.contains(char::is_control)
            || id.split('/').any(|segment| matches!(segment, "." | ".."))
        {
            return Err(invalid(format!(
                "the resource ID {} contains a control character, a `.` or `..` segment, or a \
                 colon that is not followed by `//` or a number: percent-encode it",
                quote(id)
            )));
        }
        let Account { id: account, partition } = self.account;
        Ok(format!("arn:{partition}:{service}::{account}:{kind}/{id}"))
    }
}

/// Returns true if the text after a colon could be read as a resource type. A wildcard also matches
/// colons, so `arn:aws:docs::*:folder/*` would match the `file` named `x:folder/y`. No type is
/// empty or a number, so the scheme and port of a URL are safe.
fn has_ambiguous_colon(id: &str) -> bool {
    id.split(':').skip(1).any(|rest| {
        let segment = rest.split_once('/').map_or(rest, |(segment, _)| segment);
        !rest.starts_with("//") && !is_number(segment)
    })
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn needs_service(value: &str, problem: &str) -> ServiceError {
    let value = quote(value);
    invalid(format!("{value} {problem}: to send plain names, use the base URL /authzen/SERVICE"))
}

fn has_prefix(text: &str, prefix: &str) -> bool {
    text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// Returns true if the condition keys with this prefix can describe the principal.
fn is_reserved(service: &str) -> bool {
    // The keys of an OIDC provider start with its host name.
    service.contains('.') || RESERVED_SERVICES.iter().any(|s| s.eq_ignore_ascii_case(service))
}

/// Returns a condition key of the action's service.
fn service_key(service: &str, prefix: &str, name: &str) -> Result<String, ServiceError> {
    if is_reserved(service) {
        return Err(invalid(format!("a request cannot set condition keys of `{service}`")));
    }
    Ok(format!("{service}:{prefix}{name}"))
}

/// Returns the condition key for a member of the context.
fn context_key(service: &str, name: String) -> Result<String, ServiceError> {
    if GLOBAL_KEYS.iter().any(|key| key.eq_ignore_ascii_case(&name))
        || has_prefix(&name, REQUEST_TAG_PREFIX)
    {
        return Ok(name);
    }
    let local = match name.split_once(':') {
        None => name.as_str(),
        Some((prefix, local)) if prefix.eq_ignore_ascii_case(service) => local,
        // A colon in a nested name, as in `headers.:path`, does not end a prefix.
        Some((prefix, _)) if prefix.contains('.') => name.as_str(),
        Some(_) => {
            return Err(invalid(format!(
                "the context cannot set {}: it may have keys of the service {service}, {} and \
                 {REQUEST_TAG_PREFIX}KEY",
                quote(&name),
                GLOBAL_KEYS.join(", ")
            )));
        }
    };
    if has_prefix(local, ACTION_PREFIX) || has_prefix(local, RESOURCE_PREFIX) {
        let name = quote(&name);
        return Err(invalid(format!("the context cannot set {name}: send it as a property")));
    }
    service_key(service, "", local)
}

#[cfg(test)]
mod tests;
