//! CloudFormation's requests: the objects and topics that they name, and what moto gets wrong.

use bytes::Bytes;
use tidegate_gateway_protocol::{Error, Permission};

use super::{
    convert::Evaluator,
    form::{self, Pairs},
    invalid, names, quote,
    request::{Encoding, Request, form_request},
    value::Value,
};

/// The members that name an object in S3, and those that take its content instead.
const DOCUMENTS: [(&str, &str); 2] =
    [("TemplateURL", "TemplateBody"), ("StackPolicyURL", "StackPolicyBody")];

/// Returns `BUCKET/KEY` for a path-style or virtual-hosted URL.
pub(crate) fn object_of(url: &str) -> Result<String, Error> {
    let not_s3 = || invalid(format!("{} is not the URL of an S3 object", quote(url)));
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let (authority, path) = rest.and_then(|rest| rest.split_once('/')).ok_or_else(not_s3)?;
    let host = authority.split(':').next().unwrap_or_default();
    let subdomain = host.rsplit_once(".s3.").or(host.rsplit_once(".s3-")).map(|parts| parts.0);
    let subdomain = subdomain.or(host.strip_suffix(".localhost").filter(|name| *name != "s3"));
    let path = form::unescape(path)?;
    let parts = subdomain.map(|bucket| (bucket, path.as_str())).or(path.split_once('/'));
    let (bucket, key) = parts.ok_or_else(not_s3)?;
    let object = format!("{}/{key}", names::check(bucket, "-.")?);
    names::check(&object, "-_./+=@,")?;
    Ok(object)
}

/// Replaces the ARN of a change set with its name, so that a condition tests both forms alike.
fn use_change_set_name(permission: &mut Permission) {
    for value in permission.context.get_mut("cloudformation:ChangeSetName").into_iter().flatten() {
        let name_and_id = value.split_once(":changeSet/").map(|(_, resource)| resource);
        if let Some((name, _)) = name_and_id.and_then(|resource| resource.rsplit_once('/')) {
            *value = name.to_owned();
        }
    }
}

impl Evaluator<'_> {
    /// Adds the permissions to read the request's documents, which AWS reads as the caller.
    pub(super) fn check_stack_request(&self, all: &mut Vec<Permission>) -> Result<(), Error> {
        all.iter_mut().for_each(use_change_set_name);
        let request = self.request;
        let is_creation = match request.operation() {
            "CreateChangeSet" => request.text("ChangeSetType")?.is_some_and(|t| t != "UPDATE"),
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
        for (member, body) in DOCUMENTS {
            let (Some(url), content) = (request.text(member)?, request.text(body)?) else {
                continue;
            };
            if content.is_some() {
                return Err(invalid(format!("Specify either {body} or {member}")));
            }
            let resource = format!("arn:{}:s3:::{}", self.scope.partition, object_of(url)?);
            all.push(Permission::new("s3:GetObject", resource));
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
        self.0.iter().find(|pair| pair.0 == name).map(|pair| pair.1.as_str())
    }

    /// Sets a top-level parameter.
    pub fn set(&mut self, name: &str, value: &str) {
        self.remove(name);
        self.0.push((name.to_owned(), value.to_owned()));
    }

    /// Removes a top-level parameter.
    pub fn remove(&mut self, name: &str) {
        self.0.retain(|pair| pair.0 != name);
    }

    /// Returns whether the request deploys the template that its stack already has.
    pub fn uses_previous_template(&self) -> bool {
        ["CreateChangeSet", "UpdateStack"].contains(&self.operation())
            && self.get("UsePreviousTemplate").is_some_and(|v| v.eq_ignore_ascii_case("true"))
            && self.get("TemplateBody").is_none()
    }

    /// Returns whether moto only parses the request's template, and follows no URL in it.
    pub fn only_parses_template(&self) -> bool {
        ["GetTemplateSummary", "ValidateTemplate"].contains(&self.operation())
    }

    /// Returns the values for the template's parameters. `None` stands for the previous value.
    pub fn template_parameters(&self) -> impl Iterator<Item = (String, Option<String>)> {
        (1..=self.0.len()).map_while(|index| {
            let field = |name: &str| self.get(&format!("Parameters.member.{index}.{name}"));
            let is_new = field("UsePreviousValue") != Some("true");
            let value = field("ParameterValue").filter(|_| is_new);
            Some((field("ParameterKey")?.to_owned(), value.map(str::to_owned)))
        })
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
        let operations = ["DeleteChangeSet", "DescribeChangeSet", "ExecuteChangeSet"];
        self.get("ChangeSetName").filter(|_| operations.contains(&self.operation()))
    }

    /// Returns the text after each `:role/` in the template and its parameters.
    pub fn mentioned_roles(&self) -> std::collections::BTreeSet<&str> {
        let is_end = |c: char| !c.is_ascii_alphanumeric() && !"+=,.@_-/".contains(c);
        let rests = self.0.iter().flat_map(|pair| pair.1.split(":role/").skip(1));
        rests.filter_map(|rest| rest.split(is_end).next()).collect()
    }

    /// Returns each member that names an object in S3, with the authorized `BUCKET/KEY`.
    pub fn objects(&self) -> Result<Vec<(&'static str, String)>, Error> {
        let urls = DOCUMENTS.iter().filter_map(|row| Some((row.0, self.get(row.0)?)));
        urls.map(|(member, url)| Ok((member, object_of(url)?))).collect()
    }

    /// Replaces a URL with the content of its object. moto guesses the bucket from the host name.
    pub fn inline(&mut self, member: &str, text: &str) {
        for (url, body) in DOCUMENTS.into_iter().filter(|row| row.0 == member) {
            self.remove(url);
            self.set(body, text);
        }
    }

    /// Removes the uses of previous values that make moto fail: it takes the value of an SSM
    /// parameter for its name. Without any parameters, it keeps them all. The CDK's
    /// `BootstrapVersion` has a default.
    pub fn drop_previous_values(&mut self) {
        let name = |index: usize, field: &str| format!("Parameters.member.{index}.{field}");
        let indexes: Vec<usize> = (1..=self.template_parameters().count()).collect();
        let is_previous = |i: &usize| self.get(&name(*i, "UsePreviousValue")) == Some("true");
        let is_version = |i: usize| self.get(&name(i, "ParameterKey")) == Some("BootstrapVersion");
        let has_values = !indexes.iter().all(is_previous);
        let kept = indexes.iter().filter(|i| has_values && !(is_previous(i) && is_version(**i)));
        let mut pairs = self.0.clone();
        pairs.retain(|pair| !pair.0.starts_with("Parameters.member."));
        for (new, old) in (1..).zip(kept) {
            for field in ["ParameterKey", "ParameterValue", "UsePreviousValue"] {
                pairs.extend(self.get(&name(*old, field)).map(|v| (name(new, field), v.into())));
            }
        }
        self.0 = pairs;
    }

    /// Builds the request for the upstream.
    pub fn build(&self) -> Result<http::Request<Bytes>, Error> {
        form_request(&self.0)
    }
}
