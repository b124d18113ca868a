//! Commands that create, replace and delete an account's service definitions.

use tidegate_policy::catalog::ServiceDefinition;

use crate::{
    Command, Key, Rejection, Reply, ResourceKind,
    command::{
        ChangeResource, ResourceChange,
        account::{ApplyContext, ApplyResult, kind_mismatch},
    },
    record::resource::{Resource, ResourceBody, StoredDefinition},
};

const KIND: ResourceKind = ResourceKind::ServiceDefinition;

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
}

fn command(prefix: &str, change: ResourceChange) -> Command {
    let name = prefix.to_ascii_lowercase();
    Command::ChangeResource(ChangeResource::new(ResourceKind::ServiceDefinition, name, change))
}

impl ApplyContext<'_> {
    pub(super) fn change_service_definition(
        &mut self,
        prefix: &str,
        change: &ResourceChange,
    ) -> ApplyResult {
        let old = self.account.resource(KIND, prefix);
        match change {
            ResourceChange::Update(new) => {
                let document = StoredDefinition::document_of(new).ok_or_else(kind_mismatch)?;
                let definition = ServiceDefinition::parse_stored(document)
                    .map_err(|error| Rejection::invalid(error.to_string()))?;
                // The permission was checked for `prefix`.
                if definition.prefix() != prefix {
                    return Err(kind_mismatch());
                }
                if old.is_none() {
                    self.check_resource_quota(KIND, self.account.resource_count(KIND))?;
                }
                let resource = Resource {
                    name: prefix.to_owned(),
                    created: old.map_or(self.time, |old| old.value.created),
                    body: new.body.clone(),
                    ..Resource::default()
                };
                self.put_resource(KIND, resource);
            }
            ResourceChange::Delete(_) => {
                let old = old.ok_or_else(|| Rejection::no_such("service definition", prefix))?;
                self.changes.delete(Key::Resource(self.account_id, KIND, old.value.name.clone()));
            }
            _ => return Err(kind_mismatch()),
        }
        // Idempotency records retain the reply, so it does not repeat the document.
        Ok(Reply::Done(true))
    }
}
