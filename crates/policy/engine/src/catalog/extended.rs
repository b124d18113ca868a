//! The embedded catalog together with an account's own services.

use super::{ArnPattern, CatalogAction, ConditionKey, ResourceType, Service, ServiceDefinitions};
use crate::wildcard::wildcard_matches;

/// The services that an account's policies can refer to. Built-in names take precedence.
#[derive(Clone, Debug)]
pub struct Catalog<'a> {
    /// Sorted by prefix.
    defined: Vec<Service<'a>>,
}

impl Catalog<'static> {
    /// Returns the catalog without any service definitions.
    pub fn built_in() -> &'static Self {
        static BUILT_IN: Catalog<'static> = Catalog { defined: Vec::new() };
        &BUILT_IN
    }
}

impl<'a> Catalog<'a> {
    /// Adds `definitions` to the embedded catalog. A definition is ignored if a later version of
    /// the embedded catalog has taken its prefix.
    pub fn new(definitions: &'a ServiceDefinitions) -> Self {
        let visible = definitions.iter().filter(|found| super::service(found.prefix()).is_none());
        Self { defined: visible.map(super::ServiceDefinition::to_service).collect() }
    }

    /// Returns the services that come from definitions.
    pub fn defined(&self) -> &[Service<'_>] {
        &self.defined
    }

    /// Returns the built-in services followed by the defined ones, each sorted by prefix.
    pub fn services(&self) -> impl Iterator<Item = &Service<'_>> {
        let built_in: &[Service<'_>] = super::services();
        built_in.iter().chain(self.defined())
    }

    fn defined_service(&self, prefix: &str) -> Option<&Service<'_>> {
        self.defined().iter().find(|service| service.prefix.eq_ignore_ascii_case(prefix))
    }

    /// Looks up a service by prefix, ignoring case.
    pub fn service(&self, prefix: &str) -> Option<&Service<'_>> {
        self.defined_service(prefix).or(super::service(prefix))
    }

    /// Looks up an action by `service:Name`, ignoring case.
    pub fn action(&self, text: &str) -> Option<&CatalogAction<'_>> {
        let (prefix, name) = text.split_once(':')?;
        self.service(prefix)?.action(name)
    }

    /// Returns the actions that match a pattern such as `s3:Get*` or `*`.
    pub fn expand(&self, pattern: &str) -> Vec<&CatalogAction<'_>> {
        let pattern = pattern.to_ascii_lowercase();
        if !pattern.contains(['*', '?']) {
            return self.action(&pattern).into_iter().collect();
        }
        if let Some((prefix, name)) = pattern.split_once(':')
            && !prefix.contains(['*', '?'])
        {
            let actions = self.service(prefix).into_iter().flat_map(Service::actions);
            return actions.filter(|action| wildcard_matches(name, action.lower)).collect();
        }
        let all = self.services().flat_map(Service::actions);
        if pattern.bytes().all(|byte| byte == b'*') {
            return all.collect();
        }
        // A wildcard in the prefix can match the colon, as in `*Get*`.
        all.filter(|a| wildcard_matches(&pattern, &format!("{}:{}", a.service, a.lower))).collect()
    }

    /// Returns the resource types that an ARN or ARN pattern can match.
    pub fn resource_types_of(&self, arn: &str) -> Vec<&ResourceType<'_>> {
        let pattern = ArnPattern::from_policy(arn);
        let types = self.services().flat_map(Service::resource_types);
        types.filter(|resource_type| pattern.overlaps(&resource_type.pattern)).collect()
    }

    /// Looks up a global or service condition key, ignoring case.
    pub fn condition_key(&self, key: &str) -> Option<ConditionKey<'_>> {
        if let Some(built_in) = super::condition_key(key) {
            return Some(built_in);
        }
        let service = self.defined_service(key.split_once(':')?.0)?;
        service.condition_keys().iter().find(|known| known.matches(key)).copied()
    }

    /// Returns `true` if the catalog knows all condition keys with this prefix, ignoring case.
    pub fn is_key_prefix(&self, prefix: &str) -> bool {
        super::is_key_prefix(prefix) || self.defined_service(prefix).is_some()
    }
}
