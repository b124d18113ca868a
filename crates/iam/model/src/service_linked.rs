//! Service-linked roles. AWS defines their names, paths, trust policies and permissions, and
//! customers cannot change them.

use crate::Rejection;

/// Path prefix of service-linked roles. It is reserved because roles under it are exempt from
/// organization policies.
pub const PATH: &str = "/aws-service-role/";
/// One service per line: principal, role name, comma-separated managed policies, and `suffix` if
/// the role accepts one.
const SERVICES: &str = include_str!("service_linked/services.txt");

/// The definition of a service's service-linked role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceLinkedRole {
    /// Role name (`AWSServiceRoleFor...`), including any suffix.
    pub name: String,
    /// Role path (`/aws-service-role/<service>/`).
    pub path: String,
    /// Trust policy document, as JSON.
    pub trust_policy: String,
    /// ARNs of the attached managed policies.
    pub policies: Vec<String>,
}

struct ServiceEntry {
    service: &'static str,
    role: &'static str,
    policies: &'static str,
    takes_suffix: bool,
}

fn service_entries() -> impl Iterator<Item = ServiceEntry> {
    let row = |line: &'static str| {
        let mut fields = line.split_ascii_whitespace();
        let row = ServiceEntry {
            service: fields.next()?,
            role: fields.next()?,
            policies: fields.next()?,
            takes_suffix: fields.next() == Some("suffix"),
        };
        Some(row)
    };
    SERVICES.lines().filter(|line| !line.starts_with('#')).filter_map(row)
}

/// Iterates over the principals of the services that have a service-linked role.
pub fn services() -> impl Iterator<Item = &'static str> {
    service_entries().map(|entry| entry.service)
}

/// Returns the definition of a service's role. `suffix` can be empty.
///
/// # Errors
///
/// Returns `InvalidInput` if the service is unknown or its role does not accept a suffix.
pub fn role(service: &str, suffix: &str) -> Result<ServiceLinkedRole, Rejection> {
    let row = service_entries().find(|row| row.service == service);
    let row = row.ok_or_else(|| {
        Rejection::invalid_input(format!("The AWS service name {service} is not valid."))
    })?;
    if !suffix.is_empty() && !row.takes_suffix {
        return Err(Rejection::invalid_input(format!(
            "Custom suffix is not allowed for {service}"
        )));
    }
    let name =
        if suffix.is_empty() { row.role.to_owned() } else { format!("{}_{suffix}", row.role) };
    Ok(ServiceLinkedRole {
        name,
        path: format!("{PATH}{service}/"),
        trust_policy: format!(
            concat!(
                r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","#,
                r#""Principal":{{"Service":"{service}"}},"Action":"sts:AssumeRole"}}]}}"#,
            ),
            service = service,
        ),
        policies: row
            .policies
            .split(',')
            .map(|policy| format!("arn:aws:iam::aws:policy{PATH}{policy}"))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tidegate_policy::aws_managed;

    use super::*;
    use crate::RejectionKind;

    #[test]
    fn every_service_has_one_role_with_aws_managed_policies() {
        let all: Vec<ServiceEntry> = service_entries().collect();
        assert!(all.len() > 50, "{}", all.len());
        let (mut services, mut names) = (BTreeSet::new(), BTreeSet::new());
        for row in &all {
            assert!(services.insert(row.service), "duplicate service {}", row.service);
            assert!(names.insert(row.role), "duplicate role {}", row.role);
            assert!(row.role.starts_with("AWSServiceRoleFor") && row.role.len() <= 64);
            for arn in role(row.service, "").unwrap().policies {
                assert!(aws_managed::find(&arn).is_some(), "{arn}");
            }
        }
    }

    #[test]
    fn allows_suffix_only_where_supported() {
        let created = role("autoscaling.amazonaws.com", "blue").unwrap();
        assert_eq!(created.name, "AWSServiceRoleForAutoScaling_blue");
        assert_eq!(created.path, "/aws-service-role/autoscaling.amazonaws.com/");
        let kind = |service, suffix| role(service, suffix).unwrap_err().kind();
        assert_eq!(kind("ecs.amazonaws.com", "blue"), RejectionKind::InvalidInput);
        assert_eq!(kind("none.example.com", ""), RejectionKind::InvalidInput);
    }
}
