//! Finds the roles and instance profiles anywhere in a request whose mapping was not reviewed.
//!
//! A caller that gives a role to a service needs `iam:PassRole` on it. Without a reviewed list of
//! the members that do so, roles are recognized by their ARNs and by the names of members.

use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{Error, Permission};

use super::{
    convert::Evaluator,
    template::{PERMISSIONS_MAX, add_distinct, too_many},
    value::Value,
};

const PASS_ROLE: &str = "iam:PassRole";
const PASSED_TO: &str = "iam:PassedToService";

/// The endings of the names of members that contain a role, in lowercase.
const ROLE_ENDINGS: [&str; 6] =
    ["callerarn", "iamroles", "permissionarn", "role", "rolearn", "rolename"];
/// The members with such a name whose roles are not IAM's.
const OTHER_ROLES: [&str; 3] = ["masterbackendrole", "snowflakerole", "targetrole"];
/// The members that can mention a role without passing it.
const MENTIONS: &[&str] = &[
    "addallowedprincipals",
    "environment",
    "masteruserarn",
    "principalarn",
    "rbacrolemappings",
    "removeallowedprincipals",
    "removeiamroles",
    "tag",
    "tags",
    "tagspecification",
];
/// The services with several service principals.
const SEVERAL_PRINCIPALS: [&str; 6] = ["ec2", "ecr", "eks", "opensearch", "rds", "redshift"];

impl Evaluator<'_> {
    /// Adds `iam:PassRole` for each role that `permissions` does not have yet.
    pub(super) fn add_passed_roles(&self, permissions: &mut Vec<Permission>) -> Result<(), Error> {
        let operation = self.request.operation();
        if ["Describe", "List"].iter().any(|verb| operation.starts_with(verb)) {
            return Ok(());
        }
        for (name, value) in self.request.members()? {
            self.find_roles(&name.to_ascii_lowercase(), value, permissions)?;
        }
        Ok(())
    }

    /// Searches a member, whose name is in lowercase.
    fn find_roles(
        &self,
        name: &str,
        value: &Value,
        found: &mut Vec<Permission>,
    ) -> Result<(), Error> {
        if value.is_empty() || OTHER_ROLES.contains(&name) || MENTIONS.contains(&name) {
            return Ok(());
        }
        match value {
            Value::Null | Value::Bool(_) | Value::Number(_) => Ok(()),
            Value::List(items) => {
                items.iter().try_for_each(|item| self.find_roles(name, item, found))
            }
            Value::Map(_) | Value::String(_) if is_profile_member(name) => {
                let role = self.instance_profile(value)?;
                add(found, Permission::new(PASS_ROLE, role), Some("ec2"))
            }
            Value::Map(_) | Value::String(_) if self.supplies_profile(name) => {
                add(found, self.pass_any_role(), Some("ec2"))
            }
            // Each text inside a role's member can be the role, whatever its own name is.
            Value::Map(members) if is_role_member(name) => {
                members.values().try_for_each(|inner| self.find_roles(name, inner, found))
            }
            Value::Map(members) => {
                for (inner_name, inner) in members {
                    self.find_roles(&inner_name.to_ascii_lowercase(), inner, found)?;
                }
                Ok(())
            }
            Value::String(text) => {
                let resource_type = iam_resource_type(text);
                if resource_type == Some("instance-profile") {
                    return self.find_roles("instanceprofile", value, found);
                }
                if found.iter().any(|known| known.action == PASS_ROLE && known.resource == *text) {
                    return Ok(());
                }
                let permission = if resource_type == Some("role") {
                    Permission::new(PASS_ROLE, self.pass_role(text)?.resource)
                } else if is_role_member(name) {
                    // A name does not show the path in the role's ARN.
                    self.pass_any_role()
                } else {
                    return Ok(());
                };
                add(found, permission, self.recipient(name))
            }
        }
    }

    /// Returns whether a member names a template or an instance whose profile new instances get.
    fn supplies_profile(&self, name: &str) -> bool {
        matches!(name, "launchtemplate" | "launchtemplatespecification")
            || (name == "instanceid"
                && self.request.service() == "autoscaling"
                && self.request.operation().starts_with("Create"))
    }

    fn pass_any_role(&self) -> Permission {
        let prefix = format!("arn:{}:iam::{}:role/", self.scope.partition, self.caller);
        Permission::on_unknown_resource(PASS_ROLE, &prefix)
    }

    /// Returns the service that assumes the role in a member, if it is known.
    fn recipient(&self, name: &str) -> Option<&'static str> {
        match (self.request.service(), name) {
            ("ecs", "executionrolearn" | "taskrolearn") => Some("ecs-tasks"),
            (service, _) if SEVERAL_PRINCIPALS.contains(&service) => None,
            _ => Some(self.request.service.signing_name),
        }
    }
}

fn is_role_member(name: &str) -> bool {
    ROLE_ENDINGS.iter().any(|ending| name.ends_with(ending))
}

fn is_profile_member(name: &str) -> bool {
    name.ends_with("instanceprofile") || name.ends_with("instanceprofilearn")
}

/// Returns the type in an IAM ARN, such as `role`.
fn iam_resource_type(text: &str) -> Option<&str> {
    let arn = ArnRef::parse(text).filter(|arn| arn.service == "iam")?;
    let (resource_type, _) = arn.resource.split_once('/')?;
    Some(resource_type)
}

/// Adds a permission to pass a role to `recipient`, which is `None` if the service is not known.
fn add(
    permissions: &mut Vec<Permission>,
    mut permission: Permission,
    recipient: Option<&str>,
) -> Result<(), Error> {
    if let Some(service) = recipient {
        permission.context.insert(PASSED_TO.to_owned(), vec![format!("{service}.amazonaws.com")]);
    } else {
        permission.set_unknown(PASSED_TO);
    }
    add_distinct(permissions, permission);
    if permissions.len() > PERMISSIONS_MAX { Err(too_many()) } else { Ok(()) }
}
