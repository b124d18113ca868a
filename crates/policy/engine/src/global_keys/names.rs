//! The name of each global condition key, as AWS spells it.
//!
//! The constant of a tag key is its prefix, including the slash.

// Properties of the principal.

/// The caller's ARN. For a role session, it is the role's ARN.
pub const PRINCIPAL_ARN: &str = "aws:PrincipalArn";
/// The caller's account ID.
pub const PRINCIPAL_ACCOUNT: &str = "aws:PrincipalAccount";
/// The path of the caller's account in its organization.
pub const PRINCIPAL_ORG_PATHS: &str = "aws:PrincipalOrgPaths";
/// The ID of the caller's organization.
pub const PRINCIPAL_ORG_ID: &str = "aws:PrincipalOrgID";
/// The prefix of the keys for the tags of the caller and its session.
pub const PRINCIPAL_TAG: &str = "aws:PrincipalTag/";
/// Whether the caller is a service principal.
pub const PRINCIPAL_IS_AWS_SERVICE: &str = "aws:PrincipalIsAWSService";
/// The name of the calling service principal.
pub const PRINCIPAL_SERVICE_NAME: &str = "aws:PrincipalServiceName";
/// All names of the calling service principal, including regional ones.
pub const PRINCIPAL_SERVICE_NAMES_LIST: &str = "aws:PrincipalServiceNamesList";
/// The kind of caller, such as `User` or `AssumedRole`.
pub const PRINCIPAL_TYPE: &str = "aws:PrincipalType";
/// The caller's unique ID. For a role session, it includes the session name.
pub const USER_ID: &str = "aws:userid";
/// The name of the calling IAM user.
pub const USERNAME: &str = "aws:username";
/// The caller's management account. Undocumented, but `AWSSSOServiceRolePolicy` uses it.
pub const PRINCIPAL_ORG_MASTER_ACCOUNT_ID: &str = "aws:PrincipalOrgMasterAccountId";

// Properties of the session.

/// Whether the session comes from `AssumeRoot`.
pub const ASSUMED_ROOT: &str = "aws:AssumedRoot";
/// The identity provider that authenticated the session.
pub const FEDERATED_PROVIDER: &str = "aws:FederatedProvider";
/// When the session was issued.
pub const TOKEN_ISSUE_TIME: &str = "aws:TokenIssueTime";
/// The sign-in session that the credentials come from.
pub const SIGN_IN_SESSION_ARN: &str = "aws:SignInSessionArn";
/// The seconds since the caller authenticated with MFA.
pub const MULTI_FACTOR_AUTH_AGE: &str = "aws:MultiFactorAuthAge";
/// Whether the session was authenticated with MFA. Absent for long-term credentials.
pub const MULTI_FACTOR_AUTH_PRESENT: &str = "aws:MultiFactorAuthPresent";
/// The chat configuration that the session was issued for.
pub const CHATBOT_SOURCE_ARN: &str = "aws:ChatbotSourceArn";
/// The VPC of the instance that received the credentials.
pub const EC2_INSTANCE_SOURCE_VPC: &str = "aws:Ec2InstanceSourceVpc";
/// The private address of the instance that received the credentials.
pub const EC2_INSTANCE_SOURCE_PRIVATE_IPV4: &str = "aws:Ec2InstanceSourcePrivateIPv4";
/// The source identity, which persists across role chaining.
pub const SOURCE_IDENTITY: &str = "aws:SourceIdentity";
/// The version of the instance metadata service that delivered the credentials.
pub const EC2_ROLE_DELIVERY: &str = "ec2:RoleDelivery";
/// The instance that received the credentials.
pub const EC2_SOURCE_INSTANCE_ARN: &str = "ec2:SourceInstanceArn";
/// Set if Glue assumed the role.
pub const GLUE_ROLE_ASSUMED_BY: &str = "glue:RoleAssumedBy";
/// Set if Glue issued the credentials.
pub const GLUE_CREDENTIAL_ISSUING_SERVICE: &str = "glue:CredentialIssuingService";
/// The function that received the credentials.
pub const LAMBDA_SOURCE_FUNCTION_ARN: &str = "lambda:SourceFunctionArn";
/// The managed node that received the credentials.
pub const SSM_SOURCE_INSTANCE_ARN: &str = "ssm:SourceInstanceArn";
/// The IAM Identity Center user that the session acts for.
pub const IDENTITY_STORE_USER_ID: &str = "identitystore:UserId";
/// The application's user that a decision is about.
pub const TIDEGATE_SUBJECT: &str = "tidegate:Subject";

// Properties of the network.

/// The client's public address. Absent for a request through a VPC endpoint.
pub const SOURCE_IP: &str = "aws:SourceIp";
/// The ID of the VPC endpoint's VPC.
pub const SOURCE_VPC: &str = "aws:SourceVpc";
/// The ARN of the VPC endpoint's VPC.
pub const SOURCE_VPC_ARN: &str = "aws:SourceVpcArn";
/// The ID of the VPC endpoint.
pub const SOURCE_VPCE: &str = "aws:SourceVpce";
/// The account that owns the VPC endpoint.
pub const VPCE_ACCOUNT: &str = "aws:VpceAccount";
/// The organization that owns the VPC endpoint.
pub const VPCE_ORG_ID: &str = "aws:VpceOrgID";
/// The path of the VPC endpoint's account in its organization.
pub const VPCE_ORG_PATHS: &str = "aws:VpceOrgPaths";
/// The client's address in its VPC. Anyone can create a VPC with any addresses.
pub const VPC_SOURCE_IP: &str = "aws:VpcSourceIp";

// Properties of the resource.

/// The account that owns the resource.
pub const RESOURCE_ACCOUNT: &str = "aws:ResourceAccount";
/// The organization that owns the resource.
pub const RESOURCE_ORG_ID: &str = "aws:ResourceOrgID";
/// The path of the resource's account in its organization.
pub const RESOURCE_ORG_PATHS: &str = "aws:ResourceOrgPaths";
/// The prefix of the keys for the resource's tags.
pub const RESOURCE_TAG: &str = "aws:ResourceTag/";

// Properties of the request.

/// The services that forwarded the request, in order.
pub const CALLED_VIA: &str = "aws:CalledVia";
/// The first service that forwarded the request.
pub const CALLED_VIA_FIRST: &str = "aws:CalledViaFirst";
/// The last service that forwarded the request.
pub const CALLED_VIA_LAST: &str = "aws:CalledViaLast";
/// The AWS MCP server that forwarded the request.
pub const CALLED_VIA_AWS_MCP: &str = "aws:CalledViaAWSMCP";
/// Whether a service forwarded the request.
pub const VIA_AWS_SERVICE: &str = "aws:ViaAWSService";
/// Whether an AWS MCP server forwarded the request.
pub const VIA_AWS_MCP_SERVICE: &str = "aws:ViaAWSMCPService";
/// The time of the request.
pub const CURRENT_TIME: &str = "aws:CurrentTime";
/// The time of the request, which can be compared as a date or as a number of seconds.
pub const EPOCH_TIME: &str = "aws:EpochTime";
/// The `Referer` header.
pub const REFERER: &str = "aws:referer";
/// The region that the request was sent to.
pub const REQUESTED_REGION: &str = "aws:RequestedRegion";
/// The prefix of the keys for the tags in the request.
pub const REQUEST_TAG: &str = "aws:RequestTag/";
/// The keys of the tags in the request.
pub const TAG_KEYS: &str = "aws:TagKeys";
/// Whether the request was sent over TLS.
pub const SECURE_TRANSPORT: &str = "aws:SecureTransport";
/// The account that a service principal acts for.
pub const SOURCE_ACCOUNT: &str = "aws:SourceAccount";
/// The resource that a service principal acts for.
pub const SOURCE_ARN: &str = "aws:SourceArn";
/// The organization that a service principal acts for.
pub const SOURCE_ORG_ID: &str = "aws:SourceOrgID";
/// The organization path of the account that a service principal acts for.
pub const SOURCE_ORG_PATHS: &str = "aws:SourceOrgPaths";
/// The predecessor of [`SOURCE_ACCOUNT`], which the default policy of an SNS topic still uses.
pub const SOURCE_OWNER: &str = "aws:SourceOwner";
/// The `User-Agent` header.
pub const USER_AGENT: &str = "aws:UserAgent";
/// Whether the action is one of an AWS MCP server's own.
pub const IS_MCP_SERVICE_ACTION: &str = "aws:IsMcpServiceAction";
