//! The permissions of an operation whose mapping was not reviewed (ADR 50).
//!
//! A resource or key that the mapping cannot determine is declared unknown, and the permission must
//! then hold for all of its values. A client therefore gains nothing by making a mapping fail.

use std::collections::BTreeSet;

use tidegate_gateway_protocol::{Error, Permission, Scope};
use tidegate_policy::catalog::{self, ValueType};

use super::{
    accounts::is_account_id,
    catalog::Rule,
    convert::Evaluator,
    invalid,
    lookup::Stop,
    names,
    template::{CONTEXT_BYTES_MAX, PERMISSIONS_MAX, add_distinct, too_many},
    value::Value,
};

impl Evaluator<'_> {
    /// Returns the permissions, of which there is at least one.
    pub(super) fn unreviewed_permissions(&self) -> Result<Vec<Permission>, Stop> {
        self.request.members()?.try_for_each(|(_, value)| self.check_scope(value))?;
        let (operation, mut permissions) = (self.request.operation, Vec::new());
        for rule in &operation.rules {
            let Some(excluded) = self.applies(rule)? else { continue };
            for template in &rule.resources {
                for permission in self.expand(rule, template, excluded)? {
                    self.add_with_keys(rule, permission, &mut permissions)?;
                }
            }
        }
        let service = self.request.service.signing_name;
        if !permissions.iter().any(|p| p.action.split(':').next() == Some(service)) {
            let default = || format!("{service}:{}", operation.name);
            let action = operation.rules.first().map_or_else(default, |rule| rule.action.clone());
            for mut permission in self.on_any_resource(&action) {
                permission.set_unknown("aws:RequestTag/*");
                permission.set_unknown("aws:TagKeys");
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
            // moto splits such a text without checking that it starts with `arn`.
            Value::String(text) => match *text.splitn(6, ':').collect::<Vec<_>>() {
                [_, _, service, region, account, _]
                    if (service, region) != ("iam", "") && is_account_id(account) =>
                {
                    let is_local = service != self.request.service.signing_name
                        || ["", self.scope.region].contains(&region);
                    let is_own = is_local && account == self.scope.account;
                    if is_own { Ok(()) } else { Err(names::out_of_scope(text)) }
                }
                _ => Ok(()),
            },
            Value::Null | Value::Bool(_) | Value::Number(_) => Ok(()),
        }
    }

    /// Returns the permissions of one template, without their condition keys.
    fn expand(
        &self,
        rule: &Rule,
        template: &str,
        excluded: usize,
    ) -> Result<Vec<Permission>, Stop> {
        let action = rule.action.as_str();
        let types = catalog::action(action).map(|found| &found.resource_types);
        // In these rows, a wildcard stands for a resource that the mapping did not find.
        let is_vague = self.request.operation.confidence == "any"
            && template.contains('*')
            && types.is_none_or(|types| !types.is_empty());
        match self.resources(template, rule.service(), excluded) {
            Err(Stop::Lookup(subject)) => Err(Stop::Lookup(subject)),
            Ok(all) if !is_vague => {
                Ok(all.into_iter().map(|found| Permission::new(action, found.arn)).collect())
            }
            // Another service's resource could have a policy of its own.
            Err(error) if !["iam", self.request.service.signing_name].contains(&rule.service()) => {
                Err(error)
            }
            _ => Ok(match self.prefix(template).filter(|_| rule.service() != "iam") {
                Some(prefix) => vec![Permission::on_unknown_resource(action, &prefix)],
                None => self.on_any_resource(action),
            }),
        }
    }

    /// Returns the constant start of a template or an ARN format, if that includes the account.
    fn prefix(&self, template: &str) -> Option<String> {
        let Scope { partition, region, account } = self.scope;
        let text = template.replace("${Partition}", partition).replace("{P}", partition);
        let text = text.replace("${Region}", region).replace("{R}", region);
        let text = text.replace("${Account}", account).replace("{A}", account);
        let prefix = text.split(['$', '{', '*']).next()?;
        (prefix.matches(':').count() >= 5).then(|| prefix.to_owned())
    }

    /// Returns permissions that together cover every resource on which AWS could check an action.
    fn on_any_resource(&self, action: &str) -> Vec<Permission> {
        let (name, known) = (action.split(':').next().unwrap_or_default(), catalog::action(action));
        let mut prefixes = BTreeSet::new();
        for kind in catalog::service(name).into_iter().flat_map(catalog::Service::resource_types) {
            let prefix = self.prefix(kind.arn).unwrap_or_default();
            if known.is_none() && kind.arn_service() == name && !prefix.is_empty() {
                prefixes.insert(prefix.split_inclusive(':').take(5).collect::<String>());
            } else if known.is_some_and(|known| known.supports_resource_type(kind)) {
                prefixes.insert(prefix);
            }
        }
        // No request acts on AWS's own resources, such as EKS's access policies.
        prefixes.retain(|prefix| prefix.split(':').nth(4) != Some("aws"));
        let on_prefixes = prefixes.iter().map(|p| Permission::on_unknown_resource(action, p));
        let may_have_none = known.is_none() || prefixes.is_empty();
        on_prefixes.chain(may_have_none.then(|| Permission::new(action, "*"))).collect()
    }

    /// Adds a permission to `all`, with each of the rule's keys either determined or unknown.
    fn add_with_keys(
        &self,
        rule: &Rule,
        mut permission: Permission,
        all: &mut Vec<Permission>,
    ) -> Result<(), Stop> {
        let fixed = rule.fixed_keys.iter().map(|(key, value)| (key.clone(), vec![value.clone()]));
        permission.context.extend(fixed);
        for (key, source) in self.request.operation.keys_of(rule) {
            let context = &mut permission.context;
            let result = match key.strip_suffix('*') {
                Some(prefix) => self.add_entries(prefix, source, context).map_err(Stop::Error),
                None => self.values(source).map(|mut values| {
                    // The key is an ARN, but moto accepts any text that ends with the name.
                    if key == "ecs:cluster" {
                        let name = values.first().and_then(|text| text.rsplit('/').next());
                        let resource = format!("cluster/{}", name.unwrap_or("default"));
                        values = vec![names::arn(self.scope, "ecs", &resource)];
                    }
                    context.extend((!values.is_empty()).then(|| (key.clone(), values)));
                }),
            };
            match result {
                Err(Stop::Error(_)) => permission.set_unknown(key),
                result => result?,
            }
            // AWS would resolve a name to the ARN that the key needs.
            let mut values = permission.context.get(key).into_iter().flatten();
            if values.any(|value| !value.starts_with("arn:"))
                && catalog::condition_key(key).is_some_and(|k| k.value_type == ValueType::Arn)
            {
                permission.context.remove(key);
                permission.set_unknown(key);
            }
        }
        add_distinct(all, permission);
        let texts = all.iter().flat_map(|p| p.context.keys().chain(p.context.values().flatten()));
        if texts.map(|text| text.len() + 1).sum::<usize>() > CONTEXT_BYTES_MAX {
            return Err(invalid("The request's condition keys exceed 1 MiB").into());
        }
        if all.len() > PERMISSIONS_MAX { Err(too_many().into()) } else { Ok(()) }
    }
}
