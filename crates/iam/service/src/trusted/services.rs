//! Recognizes the principals of AWS services.
//!
//! AWS publishes no list of them, so this errs on the side of accepting a name: only the label
//! before `amazonaws.com` is checked, and not a region or a component in front of it.

use tidegate_model::service_linked;
use tidegate_policy::catalog;

/// The domains that only AWS services are named in.
const DOMAINS: [&str; 2] = [".amazonaws.com", ".amazonaws.com.cn"];
/// The labels that are neither an action prefix nor that of a service-linked role.
const OTHER_LABELS: &str = include_str!("services.txt");

fn is_known_label(label: &str) -> bool {
    let last_label = |name: &'static str| name.strip_suffix(".amazonaws.com")?.rsplit('.').next();
    let mut others =
        OTHER_LABELS.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace);
    // The catalog ignores case, but principals do not.
    catalog::service(label).is_some_and(|service| service.prefix == label)
        || service_linked::services().filter_map(last_label).any(|known| known == label)
        || others.any(|known| known == label)
}

/// Returns true for a label such as `us-east-1`.
fn is_region(label: &str) -> bool {
    let (area, number) = label.rsplit_once('-').unwrap_or_default();
    // `resource-explorer-2` is a service.
    area.split_once('-').is_some_and(|(country, _)| country.len() <= 4)
        && number.parse::<u8>().is_ok()
}

/// Returns true if `name` is in AWS's domain but is not an AWS service. A name in any other domain
/// may be a service of the cluster's users.
pub(super) fn is_unknown(name: &str) -> bool {
    let Some(labels) = DOMAINS.iter().find_map(|domain| name.strip_suffix(domain)) else {
        return false;
    };
    !labels.rsplit('.').find(|label| !is_region(label)).is_some_and(is_known_label)
}

#[cfg(test)]
mod tests {
    use tidegate_policy::aws_managed;

    use super::*;

    #[test]
    fn rejects_only_unknown_names_in_aws_domains() {
        for (name, expected) in [
            ("ec2.amazonaws.com", false),
            ("ec2.amazonaws.com.cn", false),
            ("ecs-tasks.amazonaws.com", false),
            ("pods.eks.amazonaws.com", false),
            ("logs.us-gov-west-1.amazonaws.com", false),
            ("billing.example.com", false),
            ("*", false),
            ("lamda.amazonaws.com", true),
            ("EC2.amazonaws.com", true),
            ("ec2.nothing.amazonaws.com", true),
            ("us-east-1.amazonaws.com", true),
            (".amazonaws.com", true),
        ] {
            assert_eq!(is_unknown(name), expected, "{name}");
        }
    }

    #[test]
    fn knows_the_services_that_aws_managed_policies_name() {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || ".-".contains(c);
        let names: Vec<&str> = aws_managed::all()
            .iter()
            .flat_map(|policy| policy.document.split('"'))
            .filter(|text| text.ends_with(".amazonaws.com") && text.chars().all(is_plain))
            .collect();
        assert!(names.len() > 1_000, "{}", names.len());
        let unknown: Vec<_> = names.into_iter().filter(|name| is_unknown(name)).collect();
        assert!(unknown.is_empty(), "{unknown:?}");
    }
}
