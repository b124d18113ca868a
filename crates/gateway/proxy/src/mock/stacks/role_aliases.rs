//! Lists the functions and logical IDs by which a user can select a role.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_gateway_protocol::Error;
use tidegate_import_plan::{Entity, Item};
use tidegate_mock_protocol::role_aliases::RoleAlias;

use super::StackCopier;
use crate::{config::PARTITION, mock::place::Place, state::Gateway};

impl StackCopier {
    /// Returns the roles of all stacks, and all functions of `accounts` in `regions`.
    pub(crate) async fn role_aliases(
        &self,
        gateway: &Gateway,
        accounts: &[String],
        regions: &BTreeSet<String>,
    ) -> Result<Vec<RoleAlias>, Error> {
        let (mut all, mut paths) = (Vec::new(), BTreeMap::new());
        for (id, account) in &self.state.lock().await.accounts {
            for entry in account.found.values().flatten() {
                let path = entry.stack.split('/').nth(1).map(|s| format!("{s}/{}", entry.resource));
                if let Item::Entity(Entity::Role(name)) = &entry.item {
                    let arn = format!("arn:{PARTITION}:iam::{id}:role{}{name}", entry.content.path);
                    all.push(RoleAlias { role: arn.clone(), arn, path });
                } else if let Item::Resource(arn) = &entry.item {
                    paths.insert(arn.clone(), path);
                }
            }
        }
        for account in accounts {
            for region in regions {
                if gateway.namespace.check(account, region).is_err() {
                    continue;
                }
                for function in (Place { gateway, account, region }).functions().await? {
                    let [arn, role] = ["FunctionArn", "Role"].map(|name| {
                        function.get(name).and_then(Value::as_str).unwrap_or_default().to_owned()
                    });
                    all.push(RoleAlias { path: paths.remove(&arn).flatten(), arn, role });
                }
            }
        }
        Ok(all)
    }
}
