//! Evaluates the resource templates and condition keys of an operation.

use std::{borrow::Cow, collections::BTreeMap};

use tidegate_gateway_protocol::{Error, Permission, Scope};

use super::{
    aws_owned,
    catalog::Rule,
    convert::{Conversion, Evaluator},
    dynamodb, invalid,
    lookup::Stop,
    names,
    request::Request,
    unmapped,
    value::{Value, require_distinct},
};

/// The most permissions in one request. A DynamoDB transaction has up to 100 items.
pub(super) const PERMISSIONS_MAX: usize = 256;
/// The most bytes of condition keys and values in all permissions of one request.
pub(super) const CONTEXT_BYTES_MAX: usize = 1 << 20;

pub(super) type Context = BTreeMap<String, Vec<String>>;

/// A reference to members of the request: `PATH,PATH=DEFAULT|CONVERSION`.
pub(super) struct Reference<'t> {
    pub paths: &'t str,
    default: Option<&'t str>,
    conversion: Option<Conversion>,
}

impl<'t> Reference<'t> {
    pub(super) fn parse(text: &'t str) -> Result<Self, Error> {
        let split =
            |text: &'t str, at| text.split_once(at).map_or((text, None), |(a, b)| (a, Some(b)));
        let (text, conversion) = split(text, '|');
        let (paths, default) = split(text, '=');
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
    template
        .split('}')
        .map(|piece| piece.split_once('{').map_or((piece, None), |(a, b)| (a, Some(b))))
}

/// A value that a path selects.
pub(super) struct Selected<'a> {
    /// The value, or `None` if the member is absent.
    pub value: Option<Cow<'a, Value>>,
    /// The structure that contains the member, or the value of the selected key.
    element: &'a Value,
}

/// An ARN, with the part of the request that it was taken from.
#[derive(Clone)]
pub(super) struct Resource<'a> {
    pub arn: String,
    pub element: &'a Value,
}

pub(super) fn too_many() -> Error {
    invalid(format!("The request needs more than {PERMISSIONS_MAX} permissions"))
}

pub(super) fn add_distinct(permissions: &mut Vec<Permission>, permission: Permission) {
    if !permissions.contains(&permission) {
        permissions.push(permission);
    }
}

impl Request {
    /// Returns the values that are present at a path.
    pub(super) fn values(&self, path: &str) -> Result<Vec<Cow<'_, Value>>, Error> {
        Ok(self.select(path)?.into_iter().filter_map(|selected| selected.value).collect())
    }

    pub(super) fn select<'a>(&'a self, path: &str) -> Result<Vec<Selected<'a>>, Error> {
        let mut current = vec![(Some(&self.body), &self.body)];
        for (depth, segment) in path.split('.').enumerate() {
            if segment == "keys" && depth > 0 {
                let mut keys = Vec::new();
                for map in current.iter().filter_map(|(value, _)| *value) {
                    keys.extend(map.entries()?.into_iter().map(|(key, value)| Selected {
                        value: Some(Cow::Owned(Value::String(key.to_owned()))),
                        element: value.unwrap_or(map),
                    }));
                }
                return Ok(keys);
            }
            let name = segment.trim_end_matches("[]");
            let mut next = Vec::new();
            for (parent, element) in current {
                let value = match parent {
                    Some(_) if depth == 0 => self.member(name)?,
                    Some(parent) => parent.member(name)?,
                    None => None,
                };
                let element = parent.unwrap_or(element);
                match value {
                    Some(list) if name != segment && !list.is_empty() => {
                        next.extend(list.list()?.iter().map(|item| (Some(item), element)));
                    }
                    _ if name != segment => next.push((None, element)),
                    _ => next.push((value, element)),
                }
            }
            current = next;
        }
        let selected = |(value, element): (Option<&'a Value>, _)| Selected {
            value: value.map(Cow::Borrowed),
            element,
        };
        Ok(current.into_iter().map(selected).collect())
    }
}

impl<'a> Evaluator<'a> {
    /// Returns the permissions in the order of the operation's rules. There is at least one.
    pub(super) fn permissions(&self) -> Result<Vec<Permission>, Stop> {
        // These members select another account's resource by its name alone.
        let member = match self.request.service() {
            "ecr" => "registryId",
            "glue" if self.request.body.map()?.contains_key("CatalogID") => "CatalogID",
            "glue" => "CatalogId",
            _ => "QueueOwnerAWSAccountId",
        };
        if let Some(account) = self.request.text(member)?.filter(|a| *a != self.scope.account) {
            return Err(names::out_of_scope(account).into());
        }
        if self.request.is_long_tail() {
            return self.unreviewed_permissions();
        }
        let (mut permissions, mut context_bytes) = (self.partiql_permissions()?, 0);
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
                    let (action, resource) = (rule.action.clone(), resource.arn);
                    add_distinct(&mut permissions, Permission { action, resource, context });
                }
            }
        }
        if permissions.is_empty() {
            return Err(unmapped("the request does not name a resource").into());
        }
        let is_elsewhere = |p: &Permission| !names::is_in_account(&p.resource, self.scope.account);
        if self.is_cross_account() && permissions.iter().any(is_elsewhere) {
            return Err(unmapped("the request names resources of more than one account").into());
        }
        aws_owned::remove_account(&mut permissions, Scope { account: self.caller, ..self.scope });
        permissions.extend(self.reference_permissions()?);
        self.check_side_effects(&mut permissions)?;
        self.check_stack_service(&mut permissions)?;
        if permissions.len() > PERMISSIONS_MAX { Err(too_many().into()) } else { Ok(permissions) }
    }

    /// Returns `None` if a rule does not apply. Otherwise, returns the number of list elements
    /// that its condition excludes.
    pub(super) fn applies(&self, rule: &Rule) -> Result<Option<usize>, Error> {
        let Some(when) = &rule.when else { return Ok(Some(0)) };
        let reference = Reference::parse(when.trim_start_matches(['?', '!']))?;
        let selected = self.request.select(reference.paths)?;
        let is_unset = |value: &Value| match value {
            // The Query protocol has only strings, and `false` can also be a name.
            Value::String(text) if reference.conversion == Some(Conversion::Bool) => {
                text == "false"
            }
            _ => value.is_empty() || *value == Value::Bool(false),
        };
        let is_absent = |s: &&Selected<'_>| s.value.as_deref().is_none_or(is_unset);
        let absent = selected.iter().filter(is_absent).count();
        Ok(match (when.starts_with('?'), absent < selected.len()) {
            (true, true) => Some(absent),
            (false, false) => Some(0),
            _ => None,
        })
    }

    /// Expands a template for an action of `service`. `excluded` list elements may lack the member.
    pub(super) fn resources(
        &self,
        template: &str,
        service: &str,
        excluded: usize,
    ) -> Result<Vec<Resource<'a>>, Stop> {
        let mut resources = vec![Resource { arn: String::new(), element: &self.request.body }];
        for (literal, name) in pieces(template) {
            let (field, reference) = match name {
                None => ("", None),
                Some("P") => (self.scope.partition, None),
                Some("R") => (self.scope.region, None),
                Some("A") => (self.scope.account, None),
                Some(name) => ("", Some(Reference::parse(name)?)),
            };
            let mut next = Vec::new();
            for mut resource in resources {
                // `/*` stands for a stack's ID, which the request supplies if it has the ARN.
                let has_id = service == "cloudformation" && resource.arn.matches('/').count() > 1;
                if !(has_id && literal == "/*") {
                    resource.arn.extend([literal, field]);
                }
                match &reference {
                    Some(r) => next.extend(self.append(&resource, r, service, excluded)?),
                    None => next.push(resource),
                }
                if next.len() > PERMISSIONS_MAX {
                    return Err(too_many().into());
                }
            }
            resources = next;
        }
        if service == "rds" {
            resources.iter_mut().try_for_each(|found| names::fold_rds_case(&mut found.arn))?;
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
        let (prefix, mut resources, mut absent) = (start.arn.as_str(), Vec::new(), 0);
        let missing = || unmapped(format!("the request has no {}", reference.paths));
        // If several alternatives are given, the upstream may use any of them.
        for path in reference.paths.split(',') {
            for Selected { value, element } in self.request.select(path)? {
                let Some(value) = value else {
                    absent += usize::from(path.contains("[]."));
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
                let arn = if reference.conversion.is_some_and(Conversion::returns_resource) {
                    text
                } else if prefix.is_empty() {
                    names::check_arn(self.scope, service, &text)?;
                    text
                } else {
                    let name = names::strip_arn(&text, prefix)?;
                    // Other conversions check their result, which may have more punctuation.
                    if matches!(reference.conversion, None | Some(Conversion::Name)) {
                        names::check(name, names::punctuation(prefix))?;
                    }
                    format!("{prefix}{name}")
                };
                resources.push(Resource { arn, element });
            }
        }
        if resources.is_empty() || absent > excluded {
            let is_bus = reference.conversion == Some(Conversion::Bus);
            let default = reference.default.or(is_bus.then_some("")).ok_or_else(missing)?;
            resources.push(Resource { arn: format!("{prefix}{default}"), element: start.element });
        }
        Ok(resources)
    }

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

    pub(super) fn values(&self, source: &str) -> Result<Vec<String>, Stop> {
        let (reference, mut values) = (Reference::parse(source)?, Vec::new());
        for path in reference.paths.split(',') {
            for value in self.request.values(path)? {
                values.extend(match reference.conversion {
                    Some(conversion) => self.convert(conversion, path, &value)?,
                    None => Some(value.scalar()?.to_owned()),
                });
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
            require_distinct(entries.iter().map(|entry| entry.0))?;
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
