//! An account's service definitions.

use prost::Message;
use tidegate_policy::catalog::{ServiceDefinition, ServiceDefinitions};

use super::{ChangeResource, Resource, ResourceBody, ResourceChange, ResourceKind};
use crate::{AccountState, Command};

super::messages! {
    /// The body of a [`ResourceKind::ServiceDefinition`]. The resource name is the service prefix.
    StoredDefinition {
        /// The JSON document, as it was submitted.
        document: String = (string, tag = "1");
    }
}

impl StoredDefinition {
    /// Returns the command that creates or replaces the definition of the service `prefix`.
    pub fn put(prefix: &str, document: String) -> Command {
        let body = Some(ResourceBody::ServiceDefinition(Self { document }));
        let new = Resource { name: prefix.to_owned(), body, ..Resource::default() };
        command(prefix, ResourceChange::Update(new))
    }

    /// Returns the command that deletes the definition of the service `prefix`.
    pub fn delete(prefix: &str) -> Command {
        command(prefix, ResourceChange::Delete(true))
    }

    /// Returns the document of `resource`, or `None` if it is not a service definition.
    pub fn document_of(resource: &Resource) -> Option<&str> {
        match &resource.body {
            Some(ResourceBody::ServiceDefinition(stored)) => Some(&stored.document),
            _ => None,
        }
    }
}

fn command(prefix: &str, change: ResourceChange) -> Command {
    let name = prefix.to_ascii_lowercase();
    Command::ChangeResource(ChangeResource::new(ResourceKind::ServiceDefinition, name, change))
}

impl AccountState {
    /// Returns the account's parsed service definitions.
    pub fn service_definitions(&self) -> &ServiceDefinitions {
        &self.service_definitions
    }

    /// Updates the parsed definition of `prefix` after its record has changed.
    pub(crate) fn reparse_service_definition(&mut self, prefix: &str) {
        let stored = self.resource(ResourceKind::ServiceDefinition, prefix);
        let document = stored.and_then(|stored| StoredDefinition::document_of(&stored.value));
        match document.and_then(|document| ServiceDefinition::parse_stored(document).ok()) {
            Some(parsed) if parsed.prefix() == prefix => self.service_definitions.insert(parsed),
            _ => self.service_definitions.remove(prefix),
        }
    }
}
