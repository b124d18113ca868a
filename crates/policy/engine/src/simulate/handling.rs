//! Validates `ResourceHandlingOption`: EC2 scenarios that require certain resource types.

use super::SimulationError;
use crate::Arn;

/// Resource types that every scenario requires.
const COMMON_TYPES: [&str; 4] = ["instance", "image", "security-group", "network-interface"];

/// Each scenario's additional resource types (AWS, "`SimulateCustomPolicy`",
/// `ResourceHandlingOption`). The EC2-Classic scenarios have been retired.
const OPTIONS: [(&str, &[&str]); 4] = [
    ("EC2-VPC-InstanceStore", &[]),
    ("EC2-VPC-InstanceStore-Subnet", &["subnet"]),
    ("EC2-VPC-EBS", &["volume"]),
    ("EC2-VPC-EBS-Subnet", &["subnet", "volume"]),
];

/// Checks that `resources` includes every type that the scenario requires.
pub(super) fn check(option: Option<&str>, resources: &[&str]) -> Result<(), SimulationError> {
    let Some(option) = option else { return Ok(()) };
    let Some((_, extra)) = OPTIONS.iter().find(|(name, _)| *name == option) else {
        return Err(SimulationError::HandlingOption(option.to_owned()));
    };
    let arns: Vec<Arn> = resources.iter().filter_map(|text| Arn::parse(text).ok()).collect();
    let is_present = |needed: &str| {
        let has_type = |arn: &Arn| arn.resource().split('/').next() == Some(needed);
        arns.iter().any(|arn| arn.service() == "ec2" && has_type(arn))
    };
    match COMMON_TYPES.iter().chain(*extra).find(|needed| !is_present(needed)) {
        Some(needed) => {
            Err(SimulationError::MissingHandlingResource { option: option.to_owned(), needed })
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenario_requires_all_its_resources() {
        let arn = |resource_type: &&str| {
            format!("arn:aws:ec2:eu-west-1:123456789012:{resource_type}/x-1")
        };
        for (option, extra) in OPTIONS {
            let types: Vec<&str> = COMMON_TYPES.iter().chain(extra).copied().collect();
            let all: Vec<String> = types.iter().map(arn).collect();
            let all: Vec<&str> = all.iter().map(String::as_str).collect();
            assert_eq!(check(Some(option), &all), Ok(()));
            for (n, needed) in types.iter().enumerate() {
                let mut rest = all.clone();
                rest.remove(n);
                let error = check(Some(option), &rest).unwrap_err();
                let option = option.to_owned();
                assert_eq!(error, SimulationError::MissingHandlingResource { option, needed });
            }
        }
        assert_eq!(check(None, &["*"]), Ok(()));
        let classic = "EC2-Classic-EBS".to_owned();
        assert_eq!(
            check(Some(&classic), &["*"]),
            Err(SimulationError::HandlingOption(classic.clone()))
        );
    }
}
