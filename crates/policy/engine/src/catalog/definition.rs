//! Service definitions: the actions, resource types and condition keys of an account's own service.
//!
//! The format is documented in `docs/guides/service-definitions.md`.

mod format;

use std::{collections::BTreeMap, sync::Arc};

use self::format::Document;
use super::{
    AccessLevel, ActionResource, ArnPattern, CatalogAction, ConditionKey, ResourceType, Service,
};

/// The error for an invalid service definition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid service definition: {0}")]
pub struct DefinitionError(String);

/// A validated service definition.
///
/// ```
/// use tidegate_policy::catalog::{Catalog, ServiceDefinition, ServiceDefinitions};
///
/// let text = r#"{"prefix": "docs", "actions": {"Read": {"accessLevel": "Read"}}}"#;
/// let mut definitions = ServiceDefinitions::default();
/// definitions.insert(ServiceDefinition::parse(text)?);
/// assert_eq!(Catalog::new(&definitions).expand("docs:*")[0].name, "Read");
/// # Ok::<(), tidegate_policy::catalog::DefinitionError>(())
/// ```
#[derive(Clone, Debug)]
pub struct ServiceDefinition {
    document: Document,
    /// The lowercase names of `document.actions`, in the same order.
    lower_names: Vec<String>,
}

impl ServiceDefinition {
    /// Maximum size of a definition in bytes, including whitespace.
    pub const BYTES_MAX: usize = 40_960;

    /// Parses a new definition, whose prefix must not belong to AWS or Tidegate.
    pub fn parse(text: &str) -> Result<Self, DefinitionError> {
        let definition = Self::parse_stored(text)?;
        let prefix = definition.prefix();
        let mut types = super::services().iter().flat_map(Service::resource_types);
        if super::service(prefix).is_some()
            || super::is_key_prefix(prefix)
            || types.any(|resource_type| resource_type.arn_service() == prefix)
        {
            return Err(DefinitionError(format!(
                "the prefix `{prefix}` belongs to AWS; choose another, such as `my-{prefix}`"
            )));
        }
        Ok(definition)
    }

    /// Parses a definition that was accepted earlier. The result does not depend on the embedded
    /// catalog, which differs between versions.
    pub fn parse_stored(text: &str) -> Result<Self, DefinitionError> {
        let document = Document::parse(text).map_err(DefinitionError)?;
        let lower_names = document.actions.iter().map(|(n, _)| n.to_ascii_lowercase()).collect();
        Ok(Self { document, lower_names })
    }

    /// Returns the lowercase service prefix.
    pub fn prefix(&self) -> &str {
        &self.document.prefix
    }

    /// Returns the service's description, which may be empty.
    pub fn description(&self) -> &str {
        &self.document.description
    }

    /// Returns the name, access level and description of each action, sorted by name.
    pub fn actions(&self) -> impl Iterator<Item = (&str, AccessLevel, &str)> {
        let actions = self.document.actions.iter();
        actions.map(|(name, action)| (name, action.access_level, &*action.description))
    }

    /// Returns the name, ARN format and description of each resource type, sorted by name.
    pub fn resource_types(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        let types = self.document.resource_types.iter();
        types.map(|(name, found)| (name, &*found.arn, &*found.description))
    }

    /// Returns each condition key with its description, sorted by name.
    pub fn condition_keys(&self) -> impl Iterator<Item = (ConditionKey<'_>, &str)> {
        self.document.condition_keys.iter().filter_map(|(name, key)| {
            Some((ConditionKey::from_packed(name, &key.value_type)?, &*key.description))
        })
    }

    pub(super) fn to_service(&self) -> Service<'_> {
        let prefix = self.prefix();
        let actions = self.document.actions.iter().zip(&self.lower_names);
        let actions = actions.map(|((name, action), lower)| CatalogAction {
            service: prefix,
            name,
            access_level: action.access_level,
            resource_types: (action.resource_types.iter())
                .map(|name| ActionResource { name, required: false, condition_keys: Box::new([]) })
                .collect(),
            condition_keys: Box::new([]),
            dependent_actions: Box::new([]),
            lower,
            is_defined: true,
        });
        let resource_types = self.resource_types().map(|(name, arn, _)| ResourceType {
            service: prefix,
            name,
            arn,
            condition_keys: Box::new([]),
            pattern: ArnPattern::from_arn_format(arn),
        });
        Service {
            prefix,
            name: prefix,
            actions: actions.collect(),
            resource_types: resource_types.collect(),
            condition_keys: self.condition_keys().map(|(key, _)| key).collect(),
        }
    }
}

/// The service definitions of one account. Clones are cheap.
#[derive(Clone, Debug, Default)]
pub struct ServiceDefinitions(Arc<BTreeMap<String, Arc<ServiceDefinition>>>);

impl ServiceDefinitions {
    /// Adds a definition, replacing any with the same prefix.
    pub fn insert(&mut self, definition: ServiceDefinition) {
        Arc::make_mut(&mut self.0).insert(definition.prefix().to_owned(), Arc::new(definition));
    }

    /// Removes the definition with this lowercase prefix, if there is one.
    pub fn remove(&mut self, prefix: &str) {
        Arc::make_mut(&mut self.0).remove(prefix);
    }

    /// Returns the definitions, sorted by prefix.
    pub fn iter(&self) -> impl Iterator<Item = &ServiceDefinition> {
        self.0.values().map(|definition| &**definition)
    }

    /// Returns the definition for the prefix of `name`, which is an action or a condition key.
    pub fn service_of(&self, name: &str) -> Option<&ServiceDefinition> {
        let (prefix, _) = name.split_once(':')?;
        self.iter().find(|definition| definition.prefix().eq_ignore_ascii_case(prefix))
    }

    /// Returns `true` if a definition has the action `service:Name`, ignoring case.
    pub fn has_action(&self, action: &str) -> bool {
        self.service_of(action).zip(action.split_once(':')).is_some_and(|(found, (_, name))| {
            found.lower_names.binary_search(&name.to_ascii_lowercase()).is_ok()
        })
    }

    /// Looks up a declared condition key, ignoring case. Does not allocate.
    pub fn condition_key(&self, key: &str) -> Option<ConditionKey<'_>> {
        // In a declared key, only a placeholder can follow a slash.
        let stem = key.split_inclusive('/').next()?;
        let (name, declared) = self.service_of(key)?.document.condition_keys.first_from(stem)?;
        ConditionKey::from_packed(name, &declared.value_type).filter(|known| known.matches(key))
    }
}

#[cfg(test)]
mod tests;
