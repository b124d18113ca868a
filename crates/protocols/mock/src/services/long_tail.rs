//! The permissions of an operation whose mapping was not reviewed (ADR 50).
//!
//! A resource or key that the mapping cannot determine is declared unknown, and the permission must
//! then hold for all of its values. A client therefore gains nothing by making a mapping fail.

use std::collections::BTreeSet;

use tidegate_gateway_protocol::{Error, Permission, Scope};
use tidegate_policy::{
    catalog::{self, ValueType},
    global_keys::{self, REQUEST_TAG, TAG_KEYS},
};

use super::{
    accounts::is_account_id,
    catalog::{Confidence, Rule},
    convert::Evaluator,
    invalid,
    lookup::Stop,
    names,
    template::{CONTEXT_BYTES_MAX, Context, PERMISSIONS_MAX, add_distinct, too_many},
    value::Value,
};

/// The number of fields in `arn:PARTITION:SERVICE:REGION:ACCOUNT:`.
const FIELDS_BEFORE_RESOURCE: usize = 5;

impl Evaluator<'_> {
    /// Returns the permissions, of which there is at least one.
    pub(super) fn unreviewed_permissions(&self) -> Result<Vec<Permission>, Stop> {
        for (_, value) in self.request.members()? {
            self.check_scope(value)?;
        }

        let operation = self.request.operation;
        let mut permissions = Vec::new();
        for rule in &operation.rules {
            let Some(excluded) = self.applies(rule)? else { continue };
            for template in &rule.resources {
                for permission in self.expand(rule, template, excluded)? {
                    self.add_with_keys(rule, permission, &mut permissions)?;
                }
            }
        }

        // Without one of the service's own actions, nothing is known about the request.
        let service = self.request.service.signing_name;
        if !permissions.iter().any(|permission| service_prefix(&permission.action) == service) {
            let action = match operation.rules.first() {
                Some(rule) => rule.action.clone(),
                None => format!("{service}:{}", operation.name),
            };
            for mut permission in self.on_any_resource(&action) {
                permission.set_unknown(&global_keys::tag_key(REQUEST_TAG, "*"));
                permission.set_unknown(TAG_KEYS);
                permission.set_unknown(&format!("{service}:*"));
                permissions.insert(0, permission);
            }
        }

        self.check_side_effects(&mut permissions)?;
        self.add_passed_roles(&mut permissions)?;
        Ok(permissions)
    }

    /// Rejects an ARN with which moto could act in another account, or on a resource of the
    /// request's service in another region.
    fn check_scope(&self, value: &Value) -> Result<(), Error> {
        match value {
            Value::List(items) => items.iter().try_for_each(|item| self.check_scope(item)),
            Value::Map(members) => members.values().try_for_each(|item| self.check_scope(item)),
            Value::String(text) if self.is_foreign_arn(text) => Err(names::out_of_scope(text)),
            Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => Ok(()),
        }
    }

    /// Returns whether moto could read a text as an ARN that [`Self::check_scope`] must reject.
    fn is_foreign_arn(&self, text: &str) -> bool {
        // moto splits such a text without checking that it starts with `arn`.
        let fields: Vec<&str> = text.splitn(6, ':').collect();
        let &[_, _, service, region, account, _] = fields.as_slice() else { return false };
        let is_iam = service == "iam" && region.is_empty();
        if is_iam || !is_account_id(account) {
            return false;
        }

        let is_own_service = service == self.request.service.signing_name;
        let is_other_region = !region.is_empty() && region != self.scope.region;
        account != self.scope.account || (is_own_service && is_other_region)
    }

    /// Returns the permissions of one template, without their condition keys.
    fn expand(
        &self,
        rule: &Rule,
        template: &str,
        excluded: usize,
    ) -> Result<Vec<Permission>, Stop> {
        let action = rule.action.as_str();
        let may_have_resource =
            catalog::action(action).is_none_or(|known| !known.resource_types.is_empty());
        // In these rows, a wildcard stands for a resource that the mapping did not find.
        let is_undetermined = self.request.operation.confidence == Confidence::Any
            && template.contains('*')
            && may_have_resource;
        let is_iam = rule.service() == "iam";
        let is_own_service = rule.service() == self.request.service.signing_name;

        match self.resources(template, rule.service(), excluded) {
            Err(Stop::Lookup(subject)) => Err(Stop::Lookup(subject)),
            Ok(resources) if !is_undetermined => Ok(resources
                .into_iter()
                .map(|resource| Permission::new(action, resource.arn))
                .collect()),
            // Another service's resource could have a policy of its own.
            Err(error) if !is_iam && !is_own_service => Err(error),
            Ok(_) | Err(_) => Ok(match self.constant_prefix(template) {
                Some(prefix) if !is_iam => vec![Permission::on_unknown_resource(action, &prefix)],
                _ => self.on_any_resource(action),
            }),
        }
    }

    /// Returns the constant start of a template or an ARN format, if that includes the account.
    fn constant_prefix(&self, template: &str) -> Option<String> {
        let Scope { partition, region, account } = self.scope;
        let text = template.replace("${Partition}", partition).replace("{P}", partition);
        let text = text.replace("${Region}", region).replace("{R}", region);
        let text = text.replace("${Account}", account).replace("{A}", account);

        let prefix = text.split(['$', '{', '*']).next()?;
        let includes_account = prefix.matches(':').count() >= FIELDS_BEFORE_RESOURCE;
        includes_account.then(|| prefix.to_owned())
    }

    /// Returns permissions that together cover every resource on which AWS could check an action.
    fn on_any_resource(&self, action: &str) -> Vec<Permission> {
        let service = service_prefix(action);
        let known_action = catalog::action(action);

        let mut prefixes = BTreeSet::new();
        for kind in catalog::service(service).into_iter().flat_map(catalog::Service::resource_types)
        {
            let prefix = self.constant_prefix(kind.arn).unwrap_or_default();
            match known_action {
                Some(known) if known.supports_resource_type(kind) => {
                    prefixes.insert(prefix);
                }
                // An action that the catalog lacks could also have a type that the catalog lacks.
                None if kind.arn_service() == service && !prefix.is_empty() => {
                    let fields = prefix.split_inclusive(':').take(FIELDS_BEFORE_RESOURCE);
                    prefixes.insert(fields.collect::<String>());
                }
                _ => {}
            }
        }
        // No request acts on AWS's own resources, such as EKS's access policies.
        prefixes.retain(|prefix| prefix.split(':').nth(4) != Some("aws"));

        let mut permissions: Vec<_> =
            prefixes.iter().map(|prefix| Permission::on_unknown_resource(action, prefix)).collect();
        // The action may have no resource type at all.
        if known_action.is_none() || prefixes.is_empty() {
            permissions.push(Permission::new(action, "*"));
        }
        permissions
    }

    /// Adds a permission to the others, with each of the rule's keys either determined or unknown.
    fn add_with_keys(
        &self,
        rule: &Rule,
        mut permission: Permission,
        permissions: &mut Vec<Permission>,
    ) -> Result<(), Stop> {
        for (key, value) in &rule.fixed_keys {
            permission.context.insert(key.clone(), vec![value.clone()]);
        }
        for (key, source) in self.request.operation.keys_of(rule) {
            match self.add_key(key, source, &mut permission.context) {
                Ok(()) => {}
                Err(Stop::Error(_)) => permission.set_unknown(key),
                Err(lookup @ Stop::Lookup(_)) => return Err(lookup),
            }
            // AWS would resolve a name to the ARN that the key needs.
            if has_name_instead_of_arn(&permission.context, key) {
                permission.context.remove(key);
                permission.set_unknown(key);
            }
        }

        add_distinct(permissions, permission);
        if permissions.iter().map(context_bytes).sum::<usize>() > CONTEXT_BYTES_MAX {
            return Err(invalid("The request's condition keys exceed 1 MiB").into());
        }
        if permissions.len() > PERMISSIONS_MAX { Err(too_many().into()) } else { Ok(()) }
    }

    /// Gives a key the values of the members in `source`. A key that ends with `*` stands for one
    /// key for each entry of those members.
    fn add_key(&self, key: &str, source: &str, context: &mut Context) -> Result<(), Stop> {
        if let Some(prefix) = key.strip_suffix('*') {
            return Ok(self.add_entries(prefix, source, context)?);
        }

        let mut values = self.values(source)?;
        // The key is an ARN, but moto accepts any text that ends with the name.
        if key == "ecs:cluster" {
            let name = values.first().and_then(|text| text.rsplit('/').next());
            let resource = format!("cluster/{}", name.unwrap_or("default"));
            values = vec![names::arn(self.scope, "ecs", &resource)];
        }
        if !values.is_empty() {
            context.insert(key.to_owned(), values);
        }
        Ok(())
    }
}

/// Returns the part of an action before its colon.
fn service_prefix(action: &str) -> &str {
    action.split(':').next().unwrap_or_default()
}

/// Returns whether a key whose type is ARN has a value that is not an ARN.
fn has_name_instead_of_arn(context: &Context, key: &str) -> bool {
    let Some(values) = context.get(key) else { return false };
    values.iter().any(|value| !value.starts_with("arn:"))
        && catalog::condition_key(key).is_some_and(|known| known.value_type == ValueType::Arn)
}

/// Returns the size of a permission's condition keys and values. An empty value also counts.
fn context_bytes(permission: &Permission) -> usize {
    let context = &permission.context;
    context.keys().chain(context.values().flatten()).map(|text| text.len() + 1).sum()
}
