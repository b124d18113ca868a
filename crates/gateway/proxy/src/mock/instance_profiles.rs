//! Keeps moto's instances in step with Tidegate's instance profiles.
//!
//! moto only associates a profile that its own IAM has, so it gets a placeholder without a role.

use bytes::Bytes;
use http::Response;
use tidegate_base::path_and_name;
use tidegate_gateway_protocol::Error;
use tidegate_mock_protocol::{
    references::Reference,
    services::{
        InstanceProfile,
        inventory::{Finding, Item, Verdict},
    },
    stacks::Reply,
};
use tidegate_model::{
    AccountState, EntityKind, ResourceKind,
    resource::{EC2, ResourceBody},
};

use super::place::Place;
use crate::config::PARTITION;

const KIND: ResourceKind = ResourceKind::InstanceProfile;
/// The tag that tells a placeholder from a profile that moto created for a stack.
const PLACEHOLDER: &str = "tidegate-placeholder";

/// Returns the profile with this name, in any case.
pub(super) fn find(account: &AccountState, name: &str) -> Option<InstanceProfile> {
    let found = &account.resource(KIND, name)?.value;
    let Some(ResourceBody::InstanceProfile(body)) = &found.body else { return None };
    let role = account.role(&body.role).map(|role| &role.value);
    Some(InstanceProfile {
        arn: KIND.arn(account, &found.path, &found.name),
        id: found.id.clone(),
        role: role.map(|role| account.arn(EntityKind::Role, &role.path, &role.name)),
    })
}

impl Place<'_> {
    /// Returns a check for each instance with a profile: its role must trust EC2.
    pub(super) async fn instance_roles(self, state: &AccountState) -> Result<Vec<Item>, String> {
        // moto needs seconds to load EC2, which most applications do not use.
        if state.resources(KIND).next().is_none() {
            return Ok(Vec::new());
        }
        let reply = self.query("ec2", "DescribeIamInstanceProfileAssociations", &[]).await;
        let reply = reply.map_err(|error| error.message)?.ok_or("moto rejected the request")?;
        if !reply.text("nextToken").is_empty() {
            return Err("there are too many".to_owned());
        }
        let Self { account, region, .. } = self;
        let check = |id: &str, profile: &str| {
            let instance = format!("arn:{PARTITION}:ec2:{region}:{account}:instance/{id}");
            let finding =
                |verdict, text| Finding::new(verdict, "instance-role", &instance, profile, text);
            match profile.rsplit('/').next().and_then(|name| find(state, name)?.role) {
                Some(role) => {
                    Item::Check(Reference::role(EC2, &instance, &role), finding(Verdict::Wrong, ""))
                }
                None => Item::Finding(finding(
                    Verdict::NotChecked,
                    "The profile has no role in Tidegate",
                )),
            }
        };
        let all = reply.list("iamInstanceProfileAssociationSet");
        Ok(all.iter().map(|found| check(found.get("instanceId"), found.get("arn"))).collect())
    }

    /// Gives moto a placeholder for a profile, unless it has one with the same path.
    pub(super) async fn show_profile(self, arn: &str) -> Result<(), Error> {
        let parts = arn.split_once(":instance-profile").and_then(|(_, rest)| path_and_name(rest));
        let (path, name) = parts.unwrap_or_default();
        let name = ("InstanceProfileName", name);
        if let Some(old) = self.query("iam", "GetInstanceProfile", &[name]).await? {
            if old.text("Arn") == arn {
                return Ok(());
            }
            self.query("iam", "DeleteInstanceProfile", &[name]).await?;
        }
        let (key, value) = (("Tags.member.1.Key", PLACEHOLDER), ("Tags.member.1.Value", "true"));
        let parameters = [name, ("Path", path), key, value];
        // A concurrent request may have created it.
        self.fetch("iam", Reply::request("iam", "CreateInstanceProfile", &parameters)?).await?;
        Ok(())
    }

    /// Updates all placeholders. A template can compute the name of any profile, and can declare
    /// that of a deleted one.
    pub(super) async fn show_profiles(self, account: &AccountState) -> Result<(), Error> {
        let listed = self.query("iam", "ListInstanceProfiles", &[]).await?;
        let listed = listed.map_or_default(|reply| reply.list("InstanceProfiles"));
        for old in &listed {
            let name = old.get("InstanceProfileName");
            if old.get("Key") == PLACEHOLDER && find(account, name).is_none() {
                self.query("iam", "DeleteInstanceProfile", &[("InstanceProfileName", name)])
                    .await?;
            }
        }
        let all: Vec<_> =
            account.resources(KIND).filter_map(|found| find(account, &found.value.name)).collect();
        for InstanceProfile { arn, .. } in all {
            if listed.iter().all(|old| old.get("Arn") != arn) {
                self.show_profile(&arn).await?;
            }
        }
        Ok(())
    }

    /// Completes an operation that passed a profile. moto gives it only to the first instance of a
    /// launch, and keeps describing an instance with a profile that has been replaced.
    pub(super) async fn finish_association(
        self,
        operation: &str,
        profile: &str,
        response: Response<Bytes>,
    ) -> Result<Response<Bytes>, Error> {
        const ASSOCIATE: &str = "AssociateIamInstanceProfile";
        let Ok(Some(reply)) = Reply::read(operation, &response) else { return Ok(response) };
        let profile = ("IamInstanceProfile.Arn", profile);
        if operation == "RunInstances" {
            for instance in reply.list("instancesSet").into_iter().skip(1) {
                let instance = ("InstanceId", instance.get("instanceId"));
                self.query("ec2", ASSOCIATE, &[instance, profile]).await?;
            }
        } else if operation == "ReplaceIamInstanceProfileAssociation" {
            let (old, instance) = (reply.text("associationId"), reply.text("instanceId"));
            let association = [("AssociationId", old.as_str())];
            self.query("ec2", "DisassociateIamInstanceProfile", &association).await?;
            let new = self.query("ec2", ASSOCIATE, &[("InstanceId", &*instance), profile]).await?;
            let new = new.map_or_default(|reply| reply.text("associationId"));
            return Ok(response.map(|xml| String::from_utf8_lossy(&xml).replace(&old, &new).into()));
        }
        Ok(response)
    }
}
