//! CloudFormation's requests: the objects and topics that they name, and what moto gets wrong.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidegate_gateway_protocol::{Error, Permission};

use super::{
    convert::Evaluator,
    form::{self, Pairs},
    invalid, names, quote,
    request::{Encoding, Request, form_request},
    value::Value,
};

/// A document that a request can supply either as an object in S3 or inline.
struct Document {
    url_member: &'static str,
    body_member: &'static str,
}

const DOCUMENTS: &[Document] = &[
    Document { url_member: "TemplateURL", body_member: "TemplateBody" },
    Document { url_member: "StackPolicyURL", body_member: "StackPolicyBody" },
];

/// The start of the form parameters that give values to the parameters of a template.
const PARAMETER_PREFIX: &str = "Parameters.member.";

/// Returns `BUCKET/KEY` for a path-style or virtual-hosted URL.
pub(crate) fn object_of(url: &str) -> Result<String, Error> {
    let not_s3 = || invalid(format!("{} is not the URL of an S3 object", quote(url)));
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let (authority, path) = rest.and_then(|rest| rest.split_once('/')).ok_or_else(not_s3)?;
    let host = authority.split(':').next().unwrap_or_default();
    let path = form::unescape(path)?;

    let (bucket, key) = match bucket_in_host(host) {
        Some(bucket) => (bucket, path.as_str()),
        None => path.split_once('/').ok_or_else(not_s3)?,
    };
    let object = format!("{}/{key}", names::check(bucket, "-.")?);
    names::check(&object, "-_./+=@,")?;
    Ok(object)
}

/// Returns the bucket in the host of a virtual-hosted URL.
fn bucket_in_host(host: &str) -> Option<&str> {
    if let Some((bucket, _)) = host.rsplit_once(".s3.").or(host.rsplit_once(".s3-")) {
        return Some(bucket);
    }
    host.strip_suffix(".localhost").filter(|bucket| *bucket != "s3")
}

/// Replaces the ARN of a change set with its name, so that a condition tests both forms alike.
fn use_change_set_name(permission: &mut Permission) {
    let Some(values) = permission.context.get_mut("cloudformation:ChangeSetName") else { return };
    for value in values {
        if let Some((_, name_and_id)) = value.split_once(":changeSet/")
            && let Some((name, _)) = name_and_id.rsplit_once('/')
        {
            *value = name.to_owned();
        }
    }
}

impl Evaluator<'_> {
    /// Adds the permissions to read the request's documents, which AWS reads as the caller.
    pub(super) fn check_stack_request(
        &self,
        permissions: &mut Vec<Permission>,
    ) -> Result<(), Error> {
        permissions.iter_mut().for_each(use_change_set_name);

        let request = self.request;
        let is_creation = match request.operation() {
            "CreateChangeSet" => {
                request.text("ChangeSetType")?.is_some_and(|kind| kind != "UPDATE")
            }
            operation => operation == "CreateStack",
        };
        // A name with a slash would look like the name and ID of another stack.
        if let Some(name) = request.text("StackName")?
            && (is_creation || !name.starts_with("arn:"))
        {
            names::check(name, "-_.")?;
        }
        for topic in request.items("NotificationARNs")? {
            names::check_arn(self.scope, "sns", topic.text()?)?;
        }

        for Document { url_member, body_member } in DOCUMENTS {
            let url = request.text(url_member)?;
            let body = request.text(body_member)?;
            let Some(url) = url else { continue };
            if body.is_some() {
                return Err(invalid(format!("Specify either {body_member} or {url_member}")));
            }
            let resource = format!("arn:{}:s3:::{}", self.scope.partition, object_of(url)?);
            permissions.push(Permission::new("s3:GetObject", resource));
        }
        Ok(())
    }
}

impl Request {
    /// Returns the parameters of a request for CloudFormation, or `None` for another service.
    pub fn for_stack(&self) -> Option<StackRequest> {
        match &self.encoding {
            Encoding::Form(pairs) if self.service() == "cloudformation" => {
                Some(StackRequest(pairs.clone()))
            }
            _ => None,
        }
    }

    /// Names the stack of a change set that the request gives only by its ARN.
    pub fn set_stack_name(&mut self, name: &str) {
        if let (Value::Map(members), Encoding::Form(pairs)) = (&mut self.body, &mut self.encoding) {
            members.insert("StackName".to_owned(), Value::String(name.to_owned()));
            pairs.push(("StackName".to_owned(), name.to_owned()));
        }
    }
}

/// The parameters of a request for CloudFormation, which the gateway adapts to its upstream.
#[derive(Clone)]
pub struct StackRequest(Pairs);

// A template's parameters can be secrets.
impl std::fmt::Debug for StackRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StackRequest({})", self.operation())
    }
}

impl StackRequest {
    /// Returns a top-level parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Sets a top-level parameter.
    pub fn set(&mut self, name: &str, value: &str) {
        self.remove(name);
        self.0.push((name.to_owned(), value.to_owned()));
    }

    /// Removes a top-level parameter.
    pub fn remove(&mut self, name: &str) {
        self.0.retain(|(known, _)| known != name);
    }

    /// Returns whether the request deploys the template that its stack already has.
    pub fn uses_previous_template(&self) -> bool {
        ["CreateChangeSet", "UpdateStack"].contains(&self.operation())
            && self.get("UsePreviousTemplate").is_some_and(|flag| flag.eq_ignore_ascii_case("true"))
            && self.get("TemplateBody").is_none()
    }

    /// Returns whether moto only parses the request's template, and follows no URL in it.
    pub fn only_parses_template(&self) -> bool {
        ["GetTemplateSummary", "ValidateTemplate"].contains(&self.operation())
    }

    /// Returns the values for the template's parameters. `None` stands for the previous value.
    pub fn template_parameters(&self) -> impl Iterator<Item = (String, Option<String>)> {
        (1..=self.0.len()).map_while(|index| {
            let key = self.parameter_field(index, "ParameterKey")?;
            let value = if self.uses_previous_value(index) {
                None
            } else {
                self.parameter_field(index, "ParameterValue")
            };
            Some((key.to_owned(), value.map(str::to_owned)))
        })
    }

    /// Returns a field of the template parameter at `index`, which counts from 1.
    fn parameter_field(&self, index: usize, field: &str) -> Option<&str> {
        self.get(&format!("{PARAMETER_PREFIX}{index}.{field}"))
    }

    fn uses_previous_value(&self, index: usize) -> bool {
        self.parameter_field(index, "UsePreviousValue") == Some("true")
    }

    /// Returns the operation's name.
    pub fn operation(&self) -> &str {
        self.get("Action").unwrap_or_default()
    }

    /// Returns whether the request can create, change or delete a stack's resources.
    pub fn changes_resources(&self) -> bool {
        ["CreateStack", "DeleteStack", "ExecuteChangeSet", "UpdateStack"]
            .contains(&self.operation())
    }

    /// Returns the name or ARN of the existing change set that the request acts on.
    pub fn change_set(&self) -> Option<&str> {
        match self.operation() {
            "DeleteChangeSet" | "DescribeChangeSet" | "ExecuteChangeSet" => {
                self.get("ChangeSetName")
            }
            _ => None,
        }
    }

    /// Returns the text after each `:role/` in the template and its parameters.
    pub fn mentioned_roles(&self) -> BTreeSet<&str> {
        let is_end = |c: char| !c.is_ascii_alphanumeric() && !"+=,.@_-/".contains(c);
        let mut roles = BTreeSet::new();
        for (_, value) in &self.0 {
            for rest in value.split(":role/").skip(1) {
                roles.extend(rest.split(is_end).next());
            }
        }
        roles
    }

    /// Returns each member that names an object in S3, with the authorized `BUCKET/KEY`.
    pub fn objects(&self) -> Result<Vec<(&'static str, String)>, Error> {
        let mut objects = Vec::new();
        for document in DOCUMENTS {
            if let Some(url) = self.get(document.url_member) {
                objects.push((document.url_member, object_of(url)?));
            }
        }
        Ok(objects)
    }

    /// Replaces a URL with the content of its object. moto guesses the bucket from the host name.
    pub fn inline(&mut self, member: &str, text: &str) {
        if let Some(document) = DOCUMENTS.iter().find(|document| document.url_member == member) {
            self.remove(document.url_member);
            self.set(document.body_member, text);
        }
    }

    /// Removes the uses of previous values that make moto fail, because it takes the value of an
    /// SSM parameter for its name.
    pub fn drop_previous_values(&mut self) {
        let mut kept: Vec<usize> = (1..=self.template_parameters().count()).collect();
        // moto keeps all previous values if the request has no parameters.
        if kept.iter().all(|&index| self.uses_previous_value(index)) {
            kept.clear();
        }
        // This parameter of the CDK has a default.
        kept.retain(|&index| {
            let key = self.parameter_field(index, "ParameterKey");
            !(key == Some("BootstrapVersion") && self.uses_previous_value(index))
        });

        let mut pairs = self.0.clone();
        pairs.retain(|(name, _)| !name.starts_with(PARAMETER_PREFIX));
        for (new_index, old_index) in (1..).zip(kept) {
            for field in ["ParameterKey", "ParameterValue", "UsePreviousValue"] {
                if let Some(value) = self.parameter_field(old_index, field) {
                    pairs
                        .push((format!("{PARAMETER_PREFIX}{new_index}.{field}"), value.to_owned()));
                }
            }
        }
        self.0 = pairs;
    }

    /// Builds the request for the upstream.
    pub fn build(&self) -> Result<http::Request<Bytes>, Error> {
        form_request(&self.0)
    }
}
