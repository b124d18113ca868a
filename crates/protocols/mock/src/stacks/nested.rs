//! Checks a template, and points it to checked copies of the objects that moto would read for it.
//!
//! moto parses a nested template with a loader that can run code, and reads it from any account's
//! bucket. It can do so during any later request for the stack. A template therefore reaches moto
//! only with literal URLs of [`Pinned`] objects, which no client can change.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use bytes::Bytes;
use tidegate_gateway_protocol::{Error, Scope, syntax::quote};
use tidegate_yaml::Value;

use super::{
    adapt::{NESTED_NAME, adapt, stack_name},
    functions::{Functions, Parameters},
    repair::repair,
    transform::{self, INCLUDE, SAM},
    tree::{get_path, is_function_name, keys, resource_type, resources, section},
    yaml,
};
use crate::services::{finish, object_of};

/// The largest template, as in AWS.
pub const TEMPLATE_BYTES_MAX: usize = 1 << 20;

/// The most characters of an error's cause that a client gets.
const CAUSE_CHARS_MAX: usize = 600;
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
    let cause = cause.to_string();
    let cause: String = cause.chars().filter(|c| !c.is_control()).take(CAUSE_CHARS_MAX).collect();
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
    // The parsers disagree on merge keys (`<<`) that are quoted, repeated or tagged (`!!`).
    let names = [STACK, INCLUDE, TOPIC, SUBSCRIPTION, SOURCE_COMMENT, "<<", "!!"];
    if names.iter().chain(&LINT_FILES).any(|name| text.contains(name)) {
        return true;
    }
    text.match_indices('\\').any(|(position, _)| {
        let (before, escape) = text.split_at(position);
        may_hide_name(before, escape)
    })
}

/// Returns whether the backslash at the start of `escape` could disguise a part of a name.
fn may_hide_name(before: &str, escape: &str) -> bool {
    match escape.chars().nth(1) {
        Some('x' | 'u' | 'U') => true,
        Some('\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}') => {
            before.ends_with(|c: char| c.is_ascii_alphabetic() || c == ':' || c == '_')
        }
        _ => false,
    }
}

/// Returns `BUCKET/KEY` for a URL of Amazon S3, of the loopback interface or of one of `hosts`.
fn nested_object(url: &str, hosts: &[String]) -> Option<String> {
    let uri: http::Uri = url.parse().ok()?;
    let authority = uri.authority()?;
    if !matches!(uri.scheme_str(), Some("http" | "https")) || authority.as_str().contains('@') {
        return None;
    }
    let host = authority.host();

    // A path-style URL of the gateway.
    if hosts.iter().any(|own| own == host) || ["localhost", "127.0.0.1", "[::1]"].contains(&host) {
        return object_of(&format!("http://localhost{}", uri.path_and_query()?)).ok();
    }
    if host.ends_with(".localhost") || is_amazon_s3(host) {
        return object_of(url).ok();
    }
    // A virtual-hosted URL of the gateway.
    let bucket = hosts.iter().find_map(|own| host.strip_suffix(own)?.strip_suffix('.'))?;
    object_of(&format!("http://localhost/{bucket}{}", uri.path_and_query()?)).ok()
}

fn is_amazon_s3(host: &str) -> bool {
    let Some(subdomain) = host.strip_suffix(".amazonaws.com") else { return false };
    subdomain.split('.').any(|label| label == "s3" || label.starts_with("s3-"))
}

/// Returns `BUCKET/KEY` for the `s3://` URL of an `AWS::Include` transform.
fn included_object(url: &str) -> Option<String> {
    let path = url.strip_prefix(INCLUDES.prefix)?;
    object_of(&format!("{}{path}", STACKS.prefix)).ok()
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
    /// True if moto must get `tree`, and not the text of `source`.
    is_adapted: bool,
}

fn is_stack(resource: &Value) -> bool {
    resource_type(resource) == STACK
}

fn is_include(mapping: &Value) -> bool {
    get_path(mapping, &["Fn::Transform", "Name"]).is_some_and(|name| name == INCLUDE)
}

/// Returns whether moto could replace the whole value with the result of a function.
fn has_function(value: &Value) -> bool {
    keys(value).any(is_function_name)
}

/// Fails if a function could replace a resource's type or a nested stack's URL. With another type,
/// moto would list a resource as any existing key or table.
fn check_resource(id: &str, resource: &Value) -> Result<(), Error> {
    let name = quote(id);
    if id.len() > ID_BYTES_MAX {
        return Err(template_error(format!("the logical ID {name} is too long")));
    }
    let is_computed = keys(resource).any(|key| is_function_name(key) && key != "Fn::Transform");
    let has_computed_url =
        is_stack(resource) && resource.get("Properties").is_some_and(has_function);
    if is_computed || has_computed_url {
        return Err(template_error(format!("a function cannot define all of {name}")));
    }
    Ok(())
}

/// Returns whether a protocol at `path` could be HTTP or HTTPS. Functions are not evaluated,
/// because moto could compute another result. It even lets a template redefine `AWS::NoValue`.
fn may_be_http(value: &Value, path: &[&str]) -> bool {
    if has_function(value) {
        // Only the branches of a lone `Fn::If` are visible. Any other function can return anything.
        let is_alone = value.as_mapping().is_some_and(|members| members.len() == 1);
        let arguments = value.get("Fn::If").and_then(Value::as_sequence);
        return match arguments.map(Vec::as_slice) {
            Some([_condition, branches @ ..]) if is_alone => {
                branches.iter().any(|branch| may_be_http(branch, path))
            }
            _ => true,
        };
    }
    if let Some(items) = value.as_sequence() {
        return items.iter().any(|item| may_be_http(item, path));
    }
    match path {
        [key, rest @ ..] => value.get(key).is_some_and(|member| may_be_http(member, rest)),
        [] => value.as_str().is_none_or(|name| name.to_ascii_lowercase().starts_with("http")),
    }
}

/// A place in a template from which moto takes the URL of an object.
struct UrlLocation {
    /// The top-level section, such as `Resources`.
    section: &'static str,
    /// Selects the entries of the section that have a URL.
    applies: fn(&Value) -> bool,
    /// The path from an entry to its URL.
    path: &'static [&'static str],
    /// The start of a URL in the form that moto expects here.
    prefix: &'static str,
}

const STACKS: UrlLocation = UrlLocation {
    section: "Resources",
    applies: is_stack,
    path: &["Properties", "TemplateURL"],
    prefix: "https://s3.amazonaws.com/",
};
const INCLUDES: UrlLocation = UrlLocation {
    section: "Mappings",
    applies: is_include,
    path: &["Fn::Transform", "Parameters", "Location"],
    prefix: "s3://",
};

impl UrlLocation {
    /// Returns the entries that have a URL, with their quoted names.
    fn entries<'a>(&self, tree: &'a Value) -> Vec<(String, &'a Value)> {
        let mut entries = Vec::new();
        for (name, entry) in section(tree, self.section) {
            if (self.applies)(entry) {
                entries.push((quote(name.as_str().unwrap_or_default()), entry));
            }
        }
        entries
    }

    /// Evaluates the URL of an entry, and converts it with `to_object`.
    fn object<'a>(
        &self,
        name: &str,
        entry: &'a Value,
        functions: &mut Functions<'a>,
        to_object: impl Fn(&str) -> Option<String>,
    ) -> Result<String, Error> {
        let member = self.path.last().copied().unwrap_or_default();
        let invalid = |cause: &str| template_error(format!("the {member} of {name} {cause}"));
        let url = get_path(entry, self.path).ok_or_else(|| invalid("is missing"))?;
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
            if get_path(&tree, &["Metadata", "cfn-lint", "config", setting]).is_some() {
                return Err(template_error(format!("cfn-lint's {setting} is not allowed")));
            }
        }
        for (id, resource) in resources(&tree) {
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
        if !is_sam {
            return Ok(None);
        }
        let input = serde_json::to_string(&(&self.tree, given, region)).map_err(template_error)?;
        Ok(Some(input))
    }

    /// Marks the template as the expansion of `original`, which later updates start from.
    #[must_use]
    pub fn expanded_from(self, original: &Self) -> Self {
        Self { original: Some(original.source.clone()), ..self }
    }

    /// Fails if moto would ignore a transform, unless that will be reported and moto can deploy the
    /// resources without it.
    pub fn check_transforms(&self, is_reported: bool) -> Result<(), Error> {
        if !is_reported && let Some(name) = transform::ignored(&self.tree).first() {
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
        if self.is_adapted
            && let Some(sections) = self.tree.as_mapping_mut()
        {
            // moto would reject a change set that differs only in the parts that were removed.
            let hash = hex::encode(digest(&SHA256, self.source.as_bytes()));
            sections.insert("TidegateSourceHash".into(), hash.into());
        }
        self
    }

    /// Fails unless every SNS subscription is known to use neither HTTP nor HTTPS.
    pub fn deny_http_subscriptions(&self) -> Result<(), Error> {
        for (name, resource) in resources(&self.tree) {
            let path: &[&str] = match resource_type(resource) {
                TOPIC => &["Properties", "Subscription", "Protocol"],
                SUBSCRIPTION => &["Properties", "Protocol"],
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
        let functions = &mut Functions::new(&self.tree, scope, parameters);
        let mut references = Vec::new();
        for (name, stack) in STACKS.entries(&self.tree) {
            if functions.is_enabled(stack) == Some(false) {
                references.push(Reference::Disabled);
                continue;
            }
            let object = STACKS.object(&name, stack, functions, |url| nested_object(url, hosts))?;

            let given = get_path(stack, &["Properties", "Parameters"]);
            let Some(mut arguments) = functions.arguments(given) else {
                return Err(template_error(format!("the Parameters of {name} cannot be read")));
            };
            let logical_id: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
            let nested_name = format!("{:.256}-{logical_id}", stack_name(parameters));
            arguments.insert(NESTED_NAME.into(), Some(nested_name));
            references.push(Reference::Stack(object, arguments));
        }
        for (name, mapping) in INCLUDES.entries(&self.tree) {
            let object = INCLUDES.object(&name, mapping, functions, included_object)?;
            references.push(Reference::Mappings(object));
        }
        Ok(references)
    }

    /// Returns the template to deploy. `copies` has one document for each of its
    /// [references](Self::references), in the same order.
    pub fn pin(mut self, copies: &[Pinned]) -> Result<Pinned, Error> {
        let mut copies = copies.iter();
        let missing = || template_error("the URL of a nested template is missing");
        for location in [STACKS, INCLUDES] {
            let section = self.tree.get_mut(location.section).and_then(Value::as_mapping_mut);
            for (_, entry) in section.into_iter().flatten() {
                if !(location.applies)(entry) {
                    continue;
                }
                let url = location.path.iter().try_fold(entry, |value, key| value.get_mut(key));
                let url = url.ok_or_else(missing)?;
                let copy = copies.next().ok_or_else(missing)?;
                *url = format!("{}{}", location.prefix, copy.object()).into();
            }
        }
        self.report_table_keys();
        self.into_text().map(Pinned)
    }

    /// Makes moto report the KMS keys of tables. It looks for `Enabled` instead of `SSEEnabled`.
    fn report_table_keys(&mut self) {
        let resources = self.tree.get_mut("Resources").and_then(Value::as_mapping_mut);
        for (_, resource) in resources.into_iter().flatten() {
            if let Some(properties) = resource.get_mut("Properties")
                && let Some(Value::Mapping(encryption)) = properties.get_mut("SSESpecification")
                && encryption.contains_key("KMSMasterKeyId")
                && encryption.get("SSEEnabled").and_then(Value::as_bool) != Some(false)
            {
                encryption.insert("Enabled".into(), Value::Bool(true));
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
