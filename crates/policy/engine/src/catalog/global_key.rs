//! Condition keys that are not tied to a service (AWS, "AWS global condition context keys").

use std::sync::LazyLock;

use super::{ConditionKey, ValueType};

/// When a key is present in the request context.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Presence {
    /// Present in every signed request.
    Always,
    /// Depends on the caller, the network path or the resource, so conditions must handle its
    /// absence.
    Sometimes,
}

/// A global condition key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GlobalKey {
    pub key: ConditionKey<'static>,
    pub presence: Presence,
}

use Presence::{Always, Sometimes};
use ValueType::{Arn, Bool, Date, IpAddress, Numeric, String};

const fn single_valued(name: &'static str, value_type: ValueType, presence: Presence) -> GlobalKey {
    GlobalKey { key: ConditionKey { name, value_type, multivalued: false }, presence }
}

/// Defines a multivalued key. All such keys are optional.
const fn multivalued(name: &'static str) -> GlobalKey {
    GlobalKey {
        key: ConditionKey { name, value_type: String, multivalued: true },
        presence: Sometimes,
    }
}

/// In AWS's order: principal, session, network, resource and request keys.
static KEYS: [GlobalKey; 61] = [
    single_valued("aws:PrincipalArn", Arn, Always),
    single_valued("aws:PrincipalAccount", String, Always),
    multivalued("aws:PrincipalOrgPaths"),
    single_valued("aws:PrincipalOrgID", String, Sometimes),
    single_valued("aws:PrincipalTag/${TagKey}", String, Sometimes),
    single_valued("aws:PrincipalIsAWSService", Bool, Always),
    single_valued("aws:PrincipalServiceName", String, Sometimes),
    multivalued("aws:PrincipalServiceNamesList"),
    single_valued("aws:PrincipalType", String, Always),
    single_valued("aws:userid", String, Always),
    single_valued("aws:username", String, Sometimes),
    // Undocumented, but used by the managed policy `AWSSSOServiceRolePolicy`.
    single_valued("aws:PrincipalOrgMasterAccountId", String, Sometimes),
    single_valued("aws:AssumedRoot", String, Sometimes),
    single_valued("aws:FederatedProvider", String, Sometimes),
    single_valued("aws:TokenIssueTime", Date, Sometimes),
    single_valued("aws:SignInSessionArn", Arn, Sometimes),
    single_valued("aws:MultiFactorAuthAge", Numeric, Sometimes),
    single_valued("aws:MultiFactorAuthPresent", Bool, Sometimes),
    single_valued("aws:ChatbotSourceArn", Arn, Sometimes),
    single_valued("aws:Ec2InstanceSourceVpc", String, Sometimes),
    single_valued("aws:Ec2InstanceSourcePrivateIPv4", IpAddress, Sometimes),
    single_valued("aws:SourceIdentity", String, Sometimes),
    single_valued("ec2:RoleDelivery", Numeric, Sometimes),
    single_valued("ec2:SourceInstanceArn", Arn, Sometimes),
    single_valued("glue:RoleAssumedBy", String, Sometimes),
    single_valued("glue:CredentialIssuingService", String, Sometimes),
    single_valued("lambda:SourceFunctionArn", Arn, Sometimes),
    single_valued("ssm:SourceInstanceArn", Arn, Sometimes),
    single_valued("identitystore:UserId", String, Sometimes),
    single_valued("tidegate:Subject", String, Sometimes),
    single_valued("aws:SourceIp", IpAddress, Sometimes),
    single_valued("aws:SourceVpc", String, Sometimes),
    single_valued("aws:SourceVpcArn", Arn, Sometimes),
    single_valued("aws:SourceVpce", String, Sometimes),
    single_valued("aws:VpceAccount", String, Sometimes),
    single_valued("aws:VpceOrgID", String, Sometimes),
    multivalued("aws:VpceOrgPaths"),
    single_valued("aws:VpcSourceIp", IpAddress, Sometimes),
    single_valued("aws:ResourceAccount", String, Always),
    single_valued("aws:ResourceOrgID", String, Sometimes),
    multivalued("aws:ResourceOrgPaths"),
    single_valued("aws:ResourceTag/${TagKey}", String, Sometimes),
    multivalued("aws:CalledVia"),
    single_valued("aws:CalledViaFirst", String, Sometimes),
    single_valued("aws:CalledViaLast", String, Sometimes),
    single_valued("aws:CalledViaAWSMCP", String, Sometimes),
    single_valued("aws:ViaAWSService", Bool, Always),
    single_valued("aws:ViaAWSMCPService", Bool, Sometimes),
    single_valued("aws:CurrentTime", Date, Always),
    // Compared as a date or as a number of seconds.
    single_valued("aws:EpochTime", Date, Always),
    single_valued("aws:referer", String, Sometimes),
    single_valued("aws:RequestedRegion", String, Always),
    single_valued("aws:RequestTag/${TagKey}", String, Sometimes),
    multivalued("aws:TagKeys"),
    single_valued("aws:SecureTransport", Bool, Always),
    single_valued("aws:SourceAccount", String, Sometimes),
    single_valued("aws:SourceArn", Arn, Sometimes),
    single_valued("aws:SourceOrgID", String, Sometimes),
    multivalued("aws:SourceOrgPaths"),
    single_valued("aws:UserAgent", String, Always),
    single_valued("aws:IsMcpServiceAction", Bool, Sometimes),
];

/// Returns all global keys in AWS's order, including service-specific role session keys.
pub fn global_keys() -> &'static [GlobalKey] {
    &KEYS
}

/// Looks up a global key, ignoring case. A placeholder is always at the end of its name.
pub fn global_key(key: &str) -> Option<GlobalKey> {
    static WITH_PLACEHOLDER: LazyLock<Vec<(&str, GlobalKey)>> = LazyLock::new(|| {
        let start = |global: &GlobalKey| Some((global.key.name.split_once("${")?.0, *global));
        KEYS.iter().filter_map(start).collect()
    });
    // Every key of every decision is looked up, and few names have the same length.
    static BY_LENGTH: LazyLock<Vec<Vec<GlobalKey>>> = LazyLock::new(|| {
        let longest = KEYS.iter().map(|global| global.key.name.len()).max().unwrap_or(0);
        let keys = |length| KEYS.iter().filter(move |global| global.key.name.len() == length);
        (0..=longest).map(|length| keys(length).copied().collect()).collect()
    });
    let candidates = BY_LENGTH.get(key.len()).map_or_default(Vec::as_slice);
    let plain = candidates.iter().find(|global| global.key.name.eq_ignore_ascii_case(key));
    plain.copied().or_else(|| {
        let found = WITH_PLACEHOLDER.iter().find(|(start, _)| {
            key.split_at_checked(start.len())
                .is_some_and(|(head, rest)| head.eq_ignore_ascii_case(start) && !rest.is_empty())
        });
        found.map(|(_, global)| *global)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_agrees_with_matching_each_key() {
        for name in KEYS.iter().map(|global| global.key.name) {
            let start = name.split("${").next().unwrap();
            for key in [name.to_uppercase(), start.to_owned(), format!("{start}é")] {
                let expected = KEYS.iter().find(|global| global.key.matches(&key));
                assert_eq!(global_key(&key).as_ref(), expected, "{key}");
            }
        }
    }
}
