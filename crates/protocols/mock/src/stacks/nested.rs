//! Checks a template, and points it to checked copies of the objects that moto would read for it.
//!
//! moto parses a nested template with a loader that can run code, and reads it from any account's
//! bucket. It can do so during any later request for the stack. A template therefore reaches moto
//! only with literal URLs of [`Pinned`] objects, which no client can change.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use bytes::Bytes;
use serde_yaml_ng::Value;
use tidegate_gateway_protocol::{Error, Scope, syntax::quote};

use super::{
    adapt::{NESTED_NAME, adapt, stack_name},
    functions::{Functions, Parameters},
    repair::repair,
    transform::{self, INCLUDE, SAM},
    yaml,
};
use crate::services::{finish, object_of};

/// The largest template, as in AWS.
pub const TEMPLATE_BYTES_MAX: usize = 1 << 20;

/// The longest logical ID, as in AWS.
const ID_BYTES_MAX: usize = 255;
/// The bucket of the copies. The gateway rejects every client's request for a name with `_`.
const BUCKET: &str = "tidegate_templates";
/// The start of a comment that keeps the client's text in a rewritten template. The expansion of a
/// SAM template follows it, after a space.
const SOURCE_COMMENT: &str = "# TidegateSource:";
const STACK: &str = "AWS::CloudFormation::Stack";
const TOPIC: &str = "AWS::SNS::Topic";
const SUBSCRIPTION: &str = "AWS::SNS::Subscription";
/// The settings of cfn-lint that name local files or modules. moto runs it to validate a template.
const LINT_FILES: [&str; 4] = ["append_rules", "custom_rules", "override_spec", "parameter_files"];

/// Returns CloudFormation's error for a template that it does not accept.
pub fn template_error(cause: impl fmt::Display) -> Error {
    let cause: String = cause.to_string().chars().filter(|c| !c.is_control()).take(600).collect();
    Error::service(400, "ValidationError", format!("Template format error: {cause}"))
}

/// Returns the text that a client sent, if moto's template was rewritten.
pub fn template_source(stored: &str) -> Option<String> {
    let encoded = stored.strip_prefix(SOURCE_COMMENT)?.split([' ', '\n']).next()?;
    String::from_utf8(BASE64.decode(encoded).ok()?).ok()
}

/// Returns the same as [`template_source`], except that a SAM template is expanded.
pub(super) fn processed(stored: &str) -> Option<String> {
    let encoded = stored.strip_prefix(SOURCE_COMMENT)?.lines().next()?.rsplit(' ').next()?;
    String::from_utf8(BASE64.decode(encoded).ok()?).ok()
}

/// Returns whether a YAML parser could find a name in `text` that makes moto read or send data.
///
/// This does not rely on our parser agreeing with moto's. A name without spaces is either spelled
/// out, or has a numeric escape or an escaped line break in it.
fn may_have_references(text: &str) -> bool {
    let may_hide_name = |(before, after): (&str, &str)| {
        after.starts_with(['x', 'u', 'U'])
            || after.starts_with(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'])
                && before.ends_with(|c: char| c.is_ascii_alphabetic() || ":_".contains(c))
    };
    // The parsers disagree on merge keys that are quoted, repeated or tagged.
    let names = [STACK, INCLUDE, TOPIC, SUBSCRIPTION, SOURCE_COMMENT, "<<", "!!"];
    names.iter().chain(&LINT_FILES).any(|name| text.contains(name))
        || text.split('\\').zip(text.split('\\').skip(1)).any(may_hide_name)
}

/// Returns `BUCKET/KEY` for a URL of Amazon S3, of the loopback interface or of one of `hosts`.
fn nested_object(url: &str, hosts: &[String]) -> Option<String> {
    let is_http = |uri: &http::Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    let uri = url.parse().ok().filter(is_http)?;
    let host = uri.authority().filter(|authority| !authority.as_str().contains('@'))?.host();
    let is_s3 = |name: &str| name.split('.').any(|label| label == "s3" || label.starts_with("s3-"));
    if hosts.iter().any(|own| own == host) || ["localhost", "127.0.0.1", "[::1]"].contains(&host) {
        return object_of(&format!("http://localhost{}", uri.path_and_query()?)).ok();
    }
    if host.ends_with(".localhost") || host.strip_suffix(".amazonaws.com").is_some_and(is_s3) {
        return object_of(url).ok();
    }
    let bucket = hosts.iter().find_map(|own| host.strip_suffix(own)?.strip_suffix('.'))?;
    object_of(&format!("http://localhost/{bucket}{}", uri.path_and_query()?)).ok()
}

/// Something that moto would read for a template. An object is given as `BUCKET/KEY`.
#[derive(Debug)]
pub enum Reference {
    /// The template of a nested stack, with the parameters that it is given.
    Stack(String, Parameters),
    /// The template of a nested stack whose condition is false. It need not exist.
    Disabled,
    /// The mappings of an `AWS::Include` transform. moto ignores this transform anywhere else.
    Mappings(String),
}

/// A checked document, which is stored under its own hash.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pinned(String);

impl Pinned {
    /// Returns the template for [`Reference::Disabled`].
    pub fn empty() -> Self {
        Self(r#"{"Resources": {}}"#.into())
    }

    /// Checks the content of [`Reference::Mappings`].
    pub fn mappings(text: String) -> Result<Self, Error> {
        serde_json::from_str::<serde::de::IgnoredAny>(&text)
            .map_err(|error| template_error(format!("moto can include only JSON: {error}")))?;
        Ok(Self(text))
    }

    /// Returns the text for moto.
    pub fn text(&self) -> &str {
        &self.0
    }

    fn object(&self) -> String {
        format!("{BUCKET}/{}", hex::encode(digest(&SHA256, self.0.as_bytes())))
    }

    /// Returns the request that creates the bucket of the copies, in S3's default region.
    pub fn bucket_request() -> Result<http::Request<Bytes>, Error> {
        finish(http::Request::put(format!("/{BUCKET}")), Bytes::new())
    }

    /// Returns the request that stores the copy.
    pub fn put_request(self) -> Result<http::Request<Bytes>, Error> {
        let head = http::Request::put(format!("/{}", self.object()));
        finish(head.header(http::header::CONTENT_TYPE, "application/octet-stream"), self.0.into())
    }
}

/// A template that is safe for moto to parse, but not yet to deploy.
#[derive(Debug)]
pub struct Template {
    /// The SAM template that `source` was expanded from.
    original: Option<String>,
    source: String,
    tree: Value,
    is_adapted: bool,
}

fn is_stack(resource: &Value) -> bool {
    resource.get("Type").is_some_and(|kind| kind == STACK)
}

fn is_include(mapping: &Value) -> bool {
    at(mapping, &["Fn::Transform", "Name"]).is_some_and(|name| name == INCLUDE)
}

/// Returns whether moto could replace the whole value with the result of a function.
fn has_function(value: &Value) -> bool {
    let keys = value.as_mapping().into_iter().flat_map(|members| members.keys());
    keys.filter_map(Value::as_str).any(|key| key == "Ref" || key.starts_with("Fn::"))
}

/// Fails if a function could replace a resource's type or a nested stack's URL. With another type,
/// moto would list a resource as any existing key or table.
fn check_resource(id: &str, resource: &Value) -> Result<(), Error> {
    let name = quote(id);
    if id.len() > ID_BYTES_MAX {
        return Err(template_error(format!("the logical ID {name} is too long")));
    }
    let keys = resource.as_mapping().into_iter().flat_map(|members| members.keys());
    let is_evaluated =
        |key: &str| key == "Ref" || key.starts_with("Fn::") && key != "Fn::Transform";
    if keys.filter_map(Value::as_str).any(is_evaluated)
        || is_stack(resource) && resource.get("Properties").is_some_and(has_function)
    {
        return Err(template_error(format!("a function cannot define all of {name}")));
    }
    Ok(())
}

fn at<'a>(value: &'a Value, path: &[&str]) -> Option<&'a Value> {
    path.iter().try_fold(value, |value, key| value.get(key))
}

/// Returns whether a protocol at `path` could be HTTP or HTTPS. Functions are not evaluated,
/// because moto could compute another result. It even lets a template redefine `AWS::NoValue`.
fn may_be_http(value: &Value, path: &[&str]) -> bool {
    let any = |items: &[Value]| items.iter().any(|item| may_be_http(item, path));
    if has_function(value) {
        if value.as_mapping().is_some_and(|members| members.len() > 1) {
            return true;
        }
        let arguments = value.get("Fn::If").and_then(Value::as_sequence);
        return arguments.and_then(|all| all.get(1..)).is_none_or(any);
    }
    match (value.as_sequence(), path.split_first()) {
        (Some(items), _) => any(items.as_slice()),
        (None, Some((key, rest))) => value.get(key).is_some_and(|member| may_be_http(member, rest)),
        (None, None) => {
            value.as_str().is_none_or(|name| name.to_ascii_lowercase().starts_with("http"))
        }
    }
}

/// A place in a template from which moto takes the URL of an object.
struct Site {
    section: &'static str,
    /// Selects the entries of the section that have a URL.
    applies: fn(&Value) -> bool,
    /// The path from an entry to its URL.
    path: &'static [&'static str],
    /// The start of a URL in the form that moto expects here.
    prefix: &'static str,
}

const STACKS: Site = Site {
    section: "Resources",
    applies: is_stack,
    path: &["Properties", "TemplateURL"],
    prefix: "https://s3.amazonaws.com/",
};
const INCLUDES: Site = Site {
    section: "Mappings",
    applies: is_include,
    path: &["Fn::Transform", "Parameters", "Location"],
    prefix: "s3://",
};

impl Site {
    /// Returns the entries that have a URL, with their quoted names.
    fn entries<'a>(&self, tree: &'a Value) -> Vec<(String, &'a Value)> {
        let all = tree.get(self.section).and_then(Value::as_mapping).into_iter().flatten();
        let selected = all.filter(|entry| (self.applies)(entry.1));
        selected.map(|(name, entry)| (quote(name.as_str().unwrap_or_default()), entry)).collect()
    }

    /// Evaluates the URL of an entry, and converts it with `to_object`.
    fn object<'a>(
        &self,
        (name, entry): (&str, &'a Value),
        functions: &mut Functions<'a>,
        to_object: impl Fn(&str) -> Option<String>,
    ) -> Result<String, Error> {
        let member = self.path.last().copied().unwrap_or_default();
        let invalid = |cause: &str| template_error(format!("the {member} of {name} {cause}"));
        let url = at(entry, self.path).ok_or_else(|| invalid("is missing"))?;
        let url = functions.text(url).ok_or_else(|| {
            invalid("is not known before the deployment; build it from parameters and mappings")
        })?;
        to_object(&url)
            .ok_or_else(|| invalid(&format!("is not a supported S3 URL: {}", quote(&url))))
    }
}

impl Template {
    /// Parses and checks a template of any level. This can take seconds for hostile input.
    pub fn parse(source: String) -> Result<Self, Error> {
        if source.len() > TEMPLATE_BYTES_MAX {
            return Err(template_error(format!("it exceeds {} MiB", TEMPLATE_BYTES_MAX >> 20)));
        }
        let tree = yaml::parse(&source).map_err(template_error)?;
        if !tree.is_mapping() {
            return Err(template_error("unsupported structure"));
        }
        for setting in LINT_FILES {
            if at(&tree, &["Metadata", "cfn-lint", "config", setting]).is_some() {
                return Err(template_error(format!("cfn-lint's {setting} is not allowed")));
            }
        }
        let resources = tree.get("Resources").and_then(Value::as_mapping);
        for (id, resource) in resources.into_iter().flatten() {
            check_resource(id.as_str().unwrap_or_default(), resource)?;
        }
        Ok(Self { original: None, source, tree, is_adapted: false })
    }

    /// Returns the value of a parameter that is not given, if it is known.
    pub fn default_of(&self, scope: Scope<'_>, name: &str) -> Option<String> {
        let given = Parameters::new();
        Functions::new(&self.tree, scope, &given).reference(name)
    }

    /// Returns the input for the SAM translator, or `None` if this is not a SAM template.
    pub fn sam_input(&self, region: &str, given: &Parameters) -> Result<Option<String>, Error> {
        let is_sam = transform::names(self.tree.get("Transform")).any(|name| name == SAM);
        let input = is_sam.then(|| serde_json::to_string(&(&self.tree, given, region)));
        input.transpose().map_err(template_error)
    }

    /// Marks the template as the expansion of `original`, which later updates start from.
    #[must_use]
    pub fn expanded_from(self, original: &Self) -> Self {
        Self { original: Some(original.source.clone()), ..self }
    }

    /// Fails if moto would ignore a transform, unless that will be reported and moto can deploy the
    /// resources without it.
    pub fn check_transforms(&self, is_reported: bool) -> Result<(), Error> {
        if let Some(name) = transform::ignored(&self.tree).first().filter(|_| !is_reported) {
            return Err(template_error(format!(
                "moto ignores the transform {}. Deploy the expanded template, or use `tidegate \
                 dev`, which expands SAM templates",
                quote(name)
            )));
        }
        transform::check_resources(&self.tree).map_err(template_error)
    }

    /// Rewrites the parts that moto would fail on, or deploy differently from AWS.
    #[must_use]
    pub fn adapted(mut self, scope: Scope<'_>, parameters: &Parameters) -> Self {
        self.is_adapted = adapt(&mut self.tree, scope, parameters);
        self.is_adapted |= repair(&mut self.tree);
        if let Some(sections) = self.tree.as_mapping_mut().filter(|_| self.is_adapted) {
            // moto would reject a change set that differs only in the parts that were removed.
            let hash = hex::encode(digest(&SHA256, self.source.as_bytes()));
            sections.insert("TidegateSourceHash".into(), hash.into());
        }
        self
    }

    /// Fails unless every SNS subscription is known to use neither HTTP nor HTTPS.
    pub fn deny_http_subscriptions(&self) -> Result<(), Error> {
        let resources = self.tree.get("Resources").and_then(Value::as_mapping);
        for (name, resource) in resources.into_iter().flatten() {
            let path: &[&str] = match resource.get("Type").and_then(Value::as_str) {
                Some(TOPIC) => &["Properties", "Subscription", "Protocol"],
                Some(SUBSCRIPTION) => &["Properties", "Protocol"],
                _ => continue,
            };
            if may_be_http(resource, path) {
                let name = quote(name.as_str().unwrap_or_default());
                return Err(template_error(format!(
                    "each Protocol of {name} must be known to be neither http nor https, unless \
                     the gateway has --allow-http-subscriptions"
                )));
            }
        }
        Ok(())
    }

    /// Returns what moto would read to deploy the template. `hosts` are the gateway's own names.
    pub fn references(
        &self,
        scope: Scope<'_>,
        hosts: &[String],
        parameters: &Parameters,
    ) -> Result<Vec<Reference>, Error> {
        let (functions, mut all) = (&mut Functions::new(&self.tree, scope, parameters), Vec::new());
        for (name, stack) in STACKS.entries(&self.tree) {
            if stack.get("Condition").and_then(|name| functions.condition(name)) == Some(false) {
                all.push(Reference::Disabled);
                continue;
            }
            let object =
                STACKS.object((&name, stack), functions, |url| nested_object(url, hosts))?;
            let unknown = || template_error(format!("the Parameters of {name} cannot be read"));
            let given = functions.arguments(at(stack, &["Properties", "Parameters"]));
            let mut given = given.ok_or_else(unknown)?;
            let id: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
            given.insert(NESTED_NAME.into(), Some(format!("{:.256}-{id}", stack_name(parameters))));
            all.push(Reference::Stack(object, given));
        }
        for (name, mapping) in INCLUDES.entries(&self.tree) {
            let to_object = |url: &str| {
                object_of(&[STACKS.prefix, url.strip_prefix(INCLUDES.prefix)?].concat()).ok()
            };
            let object = INCLUDES.object((&name, mapping), functions, to_object)?;
            all.push(Reference::Mappings(object));
        }
        Ok(all)
    }

    /// Returns the template to deploy. `copies` has one document for each of its
    /// [references](Self::references), in the same order.
    pub fn pin(mut self, copies: &[Pinned]) -> Result<Pinned, Error> {
        let mut copies = copies.iter();
        for site in [STACKS, INCLUDES] {
            let section = self.tree.get_mut(site.section).and_then(Value::as_mapping_mut);
            for (_, entry) in section.into_iter().flatten().filter(|e| (site.applies)(e.1)) {
                let url = site.path.iter().try_fold(entry, |value, key| value.get_mut(key));
                let missing = || template_error("the URL of a nested template is missing");
                let (url, copy) = url.zip(copies.next()).ok_or_else(missing)?;
                *url = format!("{}{}", site.prefix, copy.object()).into();
            }
        }
        self.report_table_keys();
        self.into_text().map(Pinned)
    }

    /// Makes moto report the KMS keys of tables. It looks for `Enabled` instead of `SSEEnabled`.
    fn report_table_keys(&mut self) {
        let resources = self.tree.get_mut("Resources").and_then(Value::as_mapping_mut);
        for (_, resource) in resources.into_iter().flatten() {
            let found = resource.get_mut("Properties").and_then(|p| p.get_mut("SSESpecification"));
            if let Some(Value::Mapping(encryption)) = found
                && encryption.contains_key("KMSMasterKeyId")
                && encryption.get("SSEEnabled").and_then(Value::as_bool) != Some(false)
            {
                encryption.insert("Enabled".into(), true.into());
                self.is_adapted = true;
            }
        }
    }

    /// Returns the text for an operation that neither deploys nor stores the template.
    pub fn into_text(self) -> Result<String, Error> {
        if self.original.is_none() && !self.is_adapted && !may_have_references(&self.source) {
            return Ok(self.source);
        }
        let original = self.original.map_or_default(|text| BASE64.encode(text) + " ");
        let mut text = format!("{SOURCE_COMMENT}{original}{}\n", BASE64.encode(&self.source));
        yaml::write(&self.tree, &mut text).map_err(template_error)?;
        Ok(text)
    }
}
