//! Commands that create, replace and delete an account's service definitions.

use tidegate_policy::catalog::ServiceDefinition;

use super::{ApplyContext, ApplyResult, resources::kind_mismatch};
use crate::{
    Key, Rejection, Reply,
    resource::{Resource, ResourceChange, ResourceKind, StoredDefinition},
};

const KIND: ResourceKind = ResourceKind::ServiceDefinition;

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
                let (quota, max) = KIND.quota();
                if old.is_none() && self.account.resources(KIND).count() >= max {
                    return Err(Rejection::limit(quota, max));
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
