//! Condition keys that are not tied to a service (AWS, "AWS global condition context keys").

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

/// Looks up a global key, ignoring case.
pub fn global_key(key: &str) -> Option<GlobalKey> {
    KEYS.iter().find(|global| global.key.matches(key)).copied()
}
