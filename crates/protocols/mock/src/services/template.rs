//! Evaluates the resource templates and condition keys of an operation.
//!
//! A *template* is an ARN with references in braces, such as
//! `arn:{P}:sqs:{R}:{A}:{QueueUrl|queue}`. `{P}`, `{R}` and `{A}` are the partition, region and
//! account. Any other *reference* selects members of the request, and can select several, each of
//! which gives one resource. `data/README.md` has the syntax.

mod path;

use std::collections::BTreeMap;

use tidegate_gateway_protocol::{Error, Permission, Scope};

use super::{
    aws_owned,
    catalog::Rule,
    convert::{Conversion, Evaluator},
    dynamodb, invalid,
    lookup::Stop,
    names, unmapped,
    value::{Value, require_distinct},
};
use path::Selected;

/// The most permissions in one request. A DynamoDB transaction has up to 100 items.
pub(super) const PERMISSIONS_MAX: usize = 256;
/// The most bytes of condition keys and values in all permissions of one request.
pub(super) const CONTEXT_BYTES_MAX: usize = 1 << 20;

/// The values of a permission's condition keys.
pub(super) type Context = BTreeMap<String, Vec<String>>;

/// A reference to members of the request: `PATH,PATH=DEFAULT|CONVERSION`.
pub(super) struct Reference<'t> {
    /// The alternative paths, separated by commas.
    pub paths: &'t str,
    /// The text to use if the member is missing.
    default: Option<&'t str>,
    conversion: Option<Conversion>,
}

impl<'t> Reference<'t> {
    pub(super) fn parse(text: &'t str) -> Result<Self, Error> {
        let (text, conversion) = split_optional(text, '|');
        let (paths, default) = split_optional(text, '=');
        if let Some(name) = paths.strip_prefix('!') {
            return Err(unmapped(format!(
                "the resource depends on {name}, which is not supported"
            )));
        }
        if !paths.chars().all(|c| c.is_ascii_alphanumeric() || "_.,[]".contains(c)) {
            return Err(unmapped(format!("the reference `{paths}` is not supported")));
        }
        Ok(Self { paths, default, conversion: conversion.map(Conversion::parse).transpose()? })
    }
}

/// Splits a template into pairs of literal text and the name in the braces that follow it.
pub(super) fn pieces(template: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    template.split('}').map(|piece| split_optional(piece, '{'))
}

/// Returns the text before the first `separator`, and the text after it if there is one.
fn split_optional(text: &str, separator: char) -> (&str, Option<&str>) {
    match text.split_once(separator) {
        Some((before, after)) => (before, Some(after)),
        None => (text, None),
    }
}

/// An ARN, with the part of the request that it was taken from.
#[derive(Clone)]
pub(super) struct Resource<'a> {
    pub arn: String,
    pub element: &'a Value,
}

/// Returns the error for a request that exceeds [`PERMISSIONS_MAX`].
pub(super) fn too_many() -> Error {
    invalid(format!("The request needs more than {PERMISSIONS_MAX} permissions"))
}

pub(super) fn add_distinct(permissions: &mut Vec<Permission>, permission: Permission) {
    if !permissions.contains(&permission) {
        permissions.push(permission);
    }
}

impl<'a> Evaluator<'a> {
    /// Returns the permissions in the order of the operation's rules. There is at least one.
    pub(super) fn permissions(&self) -> Result<Vec<Permission>, Stop> {
        self.check_owner_member()?;
        if self.request.is_long_tail() {
            return self.unreviewed_permissions();
        }

        let mut permissions = self.partiql_permissions()?;
        self.add_rule_permissions(&mut permissions)?;
        if permissions.is_empty() {
            return Err(unmapped("the request does not name a resource").into());
        }
        let is_in_scope = |permission: &Permission| {
            names::is_in_account(&permission.resource, self.scope.account)
        };
        if self.is_cross_account() && !permissions.iter().all(is_in_scope) {
            return Err(unmapped("the request names resources of more than one account").into());
        }

        aws_owned::remove_account(&mut permissions, Scope { account: self.caller, ..self.scope });
        permissions.extend(self.reference_permissions()?);
        self.check_side_effects(&mut permissions)?;
        self.check_stack_service(&mut permissions)?;
        if permissions.len() > PERMISSIONS_MAX { Err(too_many().into()) } else { Ok(permissions) }
    }

    /// Rejects a member that selects another account's resource by its name alone.
    fn check_owner_member(&self) -> Result<(), Error> {
        let member = match self.request.service() {
            "ecr" => "registryId",
            "glue" if self.request.body.map()?.contains_key("CatalogID") => "CatalogID",
            "glue" => "CatalogId",
            _ => "QueueOwnerAWSAccountId",
        };
        match self.request.text(member)? {
            Some(account) if account != self.scope.account => Err(names::out_of_scope(account)),
            _ => Ok(()),
        }
    }

    /// Adds one permission for each resource of each rule that applies.
    fn add_rule_permissions(&self, permissions: &mut Vec<Permission>) -> Result<(), Stop> {
        let mut context_bytes = 0;
        for rule in &self.request.operation.rules {
            let Some(excluded) = self.applies(rule)? else { continue };
            for template in &rule.resources {
                for resource in self.resources(template, rule.service(), excluded)? {
                    let context = self.context(rule, &resource)?;
                    let texts = context.keys().chain(context.values().flatten());
                    context_bytes += texts.map(|text| text.len() + 1).sum::<usize>();
                    if context_bytes > CONTEXT_BYTES_MAX {
                        return Err(invalid("The request's condition keys exceed 1 MiB").into());
                    }
                    if permissions.len() == PERMISSIONS_MAX {
                        return Err(too_many().into());
                    }
                    let action = rule.action.clone();
                    add_distinct(
                        permissions,
                        Permission { action, resource: resource.arn, context },
                    );
                }
            }
        }
        Ok(())
    }

    /// Returns `None` if a rule does not apply. Otherwise, returns the number of list elements
    /// that its condition excludes, because they lack the member that it tests.
    pub(super) fn applies(&self, rule: &Rule) -> Result<Option<usize>, Error> {
        let Some(when) = &rule.when else { return Ok(Some(0)) };
        let needs_member = when.starts_with('?');
        let reference = Reference::parse(when.trim_start_matches(['?', '!']))?;

        let mut is_present = false;
        let mut absent = 0;
        for Selected { value, .. } in self.request.select(reference.paths)? {
            if value.is_some_and(|value| is_set(&value, reference.conversion)) {
                is_present = true;
            } else {
                absent += 1;
            }
        }
        if is_present != needs_member {
            return Ok(None);
        }
        Ok(Some(if needs_member { absent } else { 0 }))
    }

    /// Expands a template for an action of `service`. `excluded` list elements may lack the member.
    pub(super) fn resources(
        &self,
        template: &str,
        service: &str,
        excluded: usize,
    ) -> Result<Vec<Resource<'a>>, Stop> {
        // The ARNs grow by one piece at a time. A reference with several values multiplies them.
        let mut resources = vec![Resource { arn: String::new(), element: &self.request.body }];
        for (literal, name) in pieces(template) {
            let (scope_field, reference) = match name {
                None => ("", None),
                Some("P") => (self.scope.partition, None),
                Some("R") => (self.scope.region, None),
                Some("A") => (self.scope.account, None),
                Some(name) => ("", Some(Reference::parse(name)?)),
            };
            let mut extended = Vec::new();
            for mut resource in resources {
                // `/*` stands for a stack's ID, which the request supplies if it has the ARN.
                let has_id = service == "cloudformation" && resource.arn.matches('/').count() > 1;
                if !(has_id && literal == "/*") {
                    resource.arn.push_str(literal);
                    resource.arn.push_str(scope_field);
                }
                if let Some(reference) = &reference {
                    extended.extend(self.append(&resource, reference, service, excluded)?);
                } else {
                    extended.push(resource);
                }
                if extended.len() > PERMISSIONS_MAX {
                    return Err(too_many().into());
                }
            }
            resources = extended;
        }

        if service == "rds" {
            for resource in &mut resources {
                names::fold_rds_case(&mut resource.arn)?;
            }
        }
        Ok(resources)
    }

    /// Appends each value of a reference to the start of an ARN.
    fn append(
        &self,
        start: &Resource<'a>,
        reference: &Reference<'_>,
        service: &str,
        excluded: usize,
    ) -> Result<Vec<Resource<'a>>, Stop> {
        let prefix = start.arn.as_str();
        let missing = || unmapped(format!("the request has no {}", reference.paths));
        let mut resources = Vec::new();
        let mut elements_without_member = 0;
        // If several alternatives are given, the upstream may use any of them.
        for path in reference.paths.split(',') {
            for Selected { value, element } in self.request.select(path)? {
                let Some(value) = value else {
                    if path.contains("[].") {
                        elements_without_member += 1;
                    }
                    continue;
                };
                if resources.len() >= PERMISSIONS_MAX {
                    return Err(too_many().into());
                }
                if reference.conversion == Some(Conversion::Ec2) {
                    let arns = self.ec2_resources(prefix, path, value.text()?)?;
                    resources.extend(arns.into_iter().map(|arn| Resource { arn, element }));
                    continue;
                }
                let text = match reference.conversion {
                    Some(conversion) => {
                        self.convert(conversion, path, &value)?.ok_or_else(missing)?
                    }
                    None => value.scalar()?.to_owned(),
                };
                let arn = self.complete_arn(prefix, text, reference.conversion, service)?;
                resources.push(Resource { arn, element });
            }
        }

        // The default stands for a missing member, also in an element that the rule applies to.
        if resources.is_empty() || elements_without_member > excluded {
            let default = match (reference.default, reference.conversion) {
                (Some(default), _) => default,
                // An ARN does not mention the default event bus.
                (None, Some(Conversion::Bus)) => "",
                (None, _) => return Err(missing().into()),
            };
            resources.push(Resource { arn: format!("{prefix}{default}"), element: start.element });
        }
        Ok(resources)
    }

    /// Returns the ARN that starts with `prefix` and continues with a member's converted `text`.
    /// That text can also be the whole ARN.
    fn complete_arn(
        &self,
        prefix: &str,
        text: String,
        conversion: Option<Conversion>,
        service: &str,
    ) -> Result<String, Error> {
        if conversion.is_some_and(Conversion::returns_resource) {
            return Ok(text);
        }
        if prefix.is_empty() {
            names::check_arn(self.scope, service, &text)?;
            return Ok(text);
        }
        let name = names::strip_arn(&text, prefix)?;
        // Other conversions check their result, which may have more punctuation.
        if matches!(conversion, None | Some(Conversion::Name)) {
            names::check(name, names::punctuation(prefix))?;
        }
        Ok(format!("{prefix}{name}"))
    }

    /// Returns the condition keys of a rule for one of its resources.
    fn context(&self, rule: &Rule, resource: &Resource<'_>) -> Result<Context, Stop> {
        let operation = self.request.operation;
        let fixed = rule.fixed_keys.iter().map(|(key, value)| (key.clone(), vec![value.clone()]));
        let mut context: Context = fixed.collect();
        for (key, source) in operation.keys_of(rule) {
            let values = match (source.as_str(), key.strip_suffix('*')) {
                ("*|leading", _) => match dynamodb::leading_keys(self, &rule.action, resource) {
                    Err(Stop::Error(error)) => self.fail(error, Vec::new()),
                    result => result?,
                },
                ("*|attributes", _) => dynamodb::attributes(resource.element)?,
                // A key such as `aws:RequestTag/*` stands for one key for each entry.
                (_, Some(prefix)) => {
                    self.add_entries(prefix, source, &mut context)?;
                    continue;
                }
                _ => self.values(source)?,
            };
            if !values.is_empty() {
                context.insert(key.clone(), values);
            }
        }
        if operation.keys.contains_key("dynamodb:Attributes") {
            dynamodb::add_implied_keys(&operation.name, &rule.action, resource, &mut context)?;
        }
        Ok(context)
    }

    /// Returns the converted values of the members that the reference `source` selects.
    pub(super) fn values(&self, source: &str) -> Result<Vec<String>, Stop> {
        let reference = Reference::parse(source)?;
        let mut values = Vec::new();
        for path in reference.paths.split(',') {
            for value in self.request.values(path)? {
                match reference.conversion {
                    Some(conversion) => values.extend(self.convert(conversion, path, &value)?),
                    None => values.push(value.scalar()?.to_owned()),
                }
            }
        }
        Ok(values)
    }

    /// Adds one condition key for each tag or other entry.
    pub(super) fn add_entries(
        &self,
        prefix: &str,
        path: &str,
        context: &mut Context,
    ) -> Result<(), Error> {
        for map in self.request.values(path)? {
            let entries = map.entries()?;
            // The names of condition keys are not case-sensitive.
            require_distinct(entries.iter().map(|&(key, _)| key))?;
            for (key, value) in entries {
                let values = vec![value.map_or(Ok(""), Value::text)?.to_owned()];
                let previous = context.insert(format!("{prefix}{key}"), values.clone());
                if previous.is_some_and(|previous| previous != values) {
                    return Err(invalid("A tag has different values in one request"));
                }
            }
        }
        Ok(())
    }
}

/// Returns whether a member counts as present in a rule's condition.
fn is_set(value: &Value, conversion: Option<Conversion>) -> bool {
    match value {
        // The Query protocol has only strings, and `false` can also be a name.
        Value::String(text) if conversion == Some(Conversion::Bool) => text != "false",
        _ => !value.is_empty() && *value != Value::Bool(false),
    }
}
