//! Finds the roles and instance profiles anywhere in a request whose mapping was not reviewed.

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
const MENTIONS: &str = "addallowedprincipals environment masteruserarn principalarn \
    rbacrolemappings removeallowedprincipals removeiamroles tag tags tagspecification";
/// The services with several service principals.
const SEVERAL_PRINCIPALS: [&str; 6] = ["ec2", "ecr", "eks", "opensearch", "rds", "redshift"];

impl Evaluator<'_> {
    /// Adds `iam:PassRole` for each role that `permissions` does not have yet.
    pub(super) fn add_passed_roles(&self, permissions: &mut Vec<Permission>) -> Result<(), Error> {
        let operation = self.request.operation();
        if ["Describe", "List"].iter().any(|verb| operation.starts_with(verb)) {
            return Ok(());
        }
        self.request.members()?.try_for_each(|(name, value)| {
            self.find_roles(&name.to_ascii_lowercase(), value, permissions)
        })
    }

    /// Searches a member, whose name is in lowercase.
    fn find_roles(
        &self,
        name: &str,
        value: &Value,
        found: &mut Vec<Permission>,
    ) -> Result<(), Error> {
        if value.is_empty()
            || OTHER_ROLES.contains(&name)
            || MENTIONS.split(' ').any(|mention| mention == name)
        {
            return Ok(());
        }
        let is_profile = name.strip_suffix("arn").unwrap_or(name).ends_with("instanceprofile");
        let is_role = ROLE_ENDINGS.iter().any(|ending| name.ends_with(ending));
        let permission = match value {
            Value::List(items) => {
                return items.iter().try_for_each(|item| self.find_roles(name, item, found));
            }
            Value::Map(_) | Value::String(_) if is_profile => {
                passed_to(Permission::new(PASS_ROLE, self.instance_profile(value)?), Some("ec2"))
            }
            Value::Map(_) | Value::String(_) if self.supplies_profile(name) => {
                passed_to(self.pass_any_role(), Some("ec2"))
            }
            Value::Map(members) => {
                return members.iter().try_for_each(|(inner, value)| {
                    let inner = inner.to_ascii_lowercase();
                    self.find_roles(if is_role { name } else { inner.as_str() }, value, found)
                });
            }
            Value::String(text) => {
                let arn = ArnRef::parse(text).filter(|arn| arn.service == "iam");
                let permission = match arn.and_then(|arn| arn.resource.split_once('/')) {
                    Some(("instance-profile", _)) => {
                        return self.find_roles("instanceprofile", value, found);
                    }
                    _ if found.iter().any(|p| p.action == PASS_ROLE && p.resource == *text) => {
                        return Ok(());
                    }
                    Some(("role", _)) => Permission::new(PASS_ROLE, self.pass_role(text)?.resource),
                    // A name does not show the path in the role's ARN.
                    _ if is_role => self.pass_any_role(),
                    _ => return Ok(()),
                };
                passed_to(permission, self.recipient(name))
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => return Ok(()),
        };
        add_distinct(found, permission);
        if found.len() > PERMISSIONS_MAX { Err(too_many()) } else { Ok(()) }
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

fn passed_to(mut permission: Permission, service: Option<&str>) -> Permission {
    if let Some(service) = service {
        permission.context.insert(PASSED_TO.to_owned(), vec![format!("{service}.amazonaws.com")]);
    } else {
        permission.set_unknown(PASSED_TO);
    }
    permission
}
