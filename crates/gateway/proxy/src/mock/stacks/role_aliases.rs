//! Finds the functions, instances and logical IDs by which a user can select a role.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::Error;
use tidegate_import_plan::{Entity, Item};
use tidegate_mock_protocol::{
    role_aliases::{Instance, RoleAlias, instance_id},
    services::inventory::{self, Finding, Verdict},
};

use super::StackCopier;
use crate::{
    config::PARTITION,
    mock::{instance_profiles, place::Place},
    state::Gateway,
};

impl StackCopier {
    /// Returns the roles and instances of stacks, and the functions of `accounts` in `regions`.
    pub(crate) async fn role_aliases(
        &self,
        gateway: &Gateway,
        accounts: &[String],
        regions: &BTreeSet<String>,
    ) -> Result<Vec<RoleAlias>, Error> {
        let (mut all, mut paths) = (Vec::new(), BTreeMap::new());
        for (id, account) in &self.state.lock().await.accounts {
            for (arn, stack) in &account.stacks {
                let Some((region, stack_name)) = arn.split(':').nth(3).zip(arn.split('/').nth(1))
                else {
                    continue;
                };
                for (name, found) in &stack.resources {
                    if found.kind == "AWS::EC2::Instance" {
                        let arn =
                            format!("arn:{PARTITION}:ec2:{region}:{id}:instance/{}", found.id);
                        let path = Some(format!("{stack_name}/{name}"));
                        all.push(RoleAlias { arn, role: String::new(), path });
                    }
                }
            }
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

    /// Finds an instance by its ARN, or by its ID in `accounts` and `regions`.
    pub(crate) async fn instance(
        &self,
        gateway: &Gateway,
        accounts: &[String],
        regions: &BTreeSet<String>,
        wanted: &str,
    ) -> Result<Instance, String> {
        let (id, arn) = (instance_id(wanted).unwrap_or_default(), ArnRef::parse(wanted));
        for account in accounts {
            for region in regions {
                if arn.is_none_or(|arn| {
                    arn.account == account.as_str() && arn.region == region.as_str()
                }) && gateway.namespace.check(account, region).is_ok()
                    && let Some(found) =
                        self.describe(Place { gateway, account, region }, id).await?
                {
                    return Ok(found);
                }
            }
        }
        Err(format!("the instance {wanted} does not exist"))
    }

    /// Returns the checks for the roles of the instances in one account and region.
    pub(crate) async fn instance_roles(&self, place: Place<'_>) -> Vec<inventory::Item> {
        let found =
            async { place.instance_roles(&self.accounts.state(place.account).await?).await };
        found.await.unwrap_or_else(|error| {
            let message = format!("The instances in {} could not be listed: {error}", place.region);
            let finding = Finding::new(Verdict::NotChecked, "search", place.account, "", message);
            vec![inventory::Item::Finding(finding)]
        })
    }

    async fn describe(&self, place: Place<'_>, id: &str) -> Result<Option<Instance>, String> {
        let Place { account, region, .. } = place;
        let filter = [("Filter.1.Name", "instance-id"), ("Filter.1.Value.1", id)];
        let reply =
            place.query("ec2", "DescribeInstances", &filter).await.map_err(|e| e.message)?;
        let Some(reply) = reply.filter(|reply| reply.text("instanceId") == id) else {
            return Ok(None);
        };
        if reply.structure("instanceState").get("name") == "terminated" {
            return Err(format!("the instance {id} is terminated"));
        }
        let arn = reply.structure("iamInstanceProfile").get("arn").to_owned();
        let (_, name) = arn
            .rsplit_once('/')
            .ok_or_else(|| format!("the instance {id} has no instance profile"))?;
        let profile = instance_profiles::find(&self.accounts.state(account).await?, name)
            .filter(|found| found.arn == arn)
            .ok_or_else(|| format!("the instance profile {name} of {id} does not exist"))?;
        let no_role = || format!("the instance profile {name} of {id} has no role");
        Ok(Some(Instance {
            arn: format!("arn:{PARTITION}:ec2:{region}:{account}:instance/{id}"),
            id: id.to_owned(),
            account: account.to_owned(),
            region: region.to_owned(),
            zone: reply.text("availabilityZone"),
            kind: reply.text("instanceType"),
            role: profile.role.clone().ok_or_else(no_role)?,
            profile,
        }))
    }
}
