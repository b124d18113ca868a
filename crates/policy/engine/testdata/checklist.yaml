# AWS's rules, one per entry. A test checks that each appears in `covers:` of a case in `cases/`.

# Policy evaluation logic.
evaluation:
  explicit-deny-identity: A deny in a policy of the user or role overrides any allow.
  explicit-deny-group: A deny in a policy of a group overrides any allow.
  explicit-deny-boundary: A deny in the boundary overrides even a resource policy's allow.
  explicit-deny-session: A deny in a session policy overrides any allow.
  explicit-deny-resource: A deny in the resource policy overrides any allow.
  explicit-deny-scp: A deny in a service control policy overrides any allow.
  explicit-deny-endpoint: A deny in a VPC endpoint policy overrides any allow.
  endpoint-limits: A VPC endpoint policy must allow requests through the endpoint.
  explicit-deny-rcp: A deny in a resource control policy overrides any allow.
  rcp-every-level: Every level of resource control policies must allow.
  rcp-none: Without resource control policies nothing is limited.
  rcp-service-linked: Calls of service-linked roles are exempt from resource control policies.
  scp-every-level: Every level of service control policies must allow.
  scp-root-user: Service control policies apply to a member account's root user.
  scp-service-linked: Service-linked roles are exempt from service control policies.
  scp-management-account: Service control policies do not apply to the management account.
  named-user-identity: A resource policy that names the user needs no identity policy.
  named-user-boundary: A resource policy that names the user is not limited by the boundary.
  named-role-identity: A resource policy that names the role needs no identity policy.
  named-role-boundary: A resource policy that names the role is limited by the boundary.
  named-role-session: A resource policy that names the role is limited by the session policy.
  named-session-identity: A resource policy that names the session needs no identity policy.
  named-session-boundary: A resource policy that names the session is not limited by the boundary.
  named-session-session: A resource policy that names the session is not limited by the session policy.
  named-federated-identity: A resource policy that names the federated session needs no identity policy.
  named-federated-boundary: A resource policy that names the federated session is not limited by the boundary.
  named-federated-session: A resource policy that names the federated session is not limited by the session policy.
  named-federating-user-boundary: A resource policy that names the user who federated is limited by the boundary.
  named-federating-user-session: A resource policy that names the user who federated is limited by the session policy.
  named-account-identity: A resource policy that names the account delegates, and the identity policy must allow.
  named-account-boundary: A resource policy that names the account is limited by the boundary.
  named-account-session: A resource policy that names the account is limited by the session policy.
  named-everyone-identity: A resource policy that names everyone needs no identity policy.
  identity-user-and-groups: User and group policies are combined.
  identity-role: A role's policies apply to its sessions.
  boundary-limits: The boundary and the identity policy must both allow.
  session-limits: The session policy and the identity policy must both allow.
  session-of-role-without-policy: A role's session without a session policy has the role's permissions.
  session-by-get-session-token: A GetSessionToken session acts as the user.
  evaluation-error: An evaluation error never allows.
  root-user: The root user needs no policy, and a resource policy's deny still applies.
  trust-must-allow: A role's trust policy must allow; an identity's allow alone is not enough.
  key-policy-must-allow: A KMS key's policy must allow; an identity's allow alone is not enough.
  cross-account-both: Both accounts must allow.
  cross-account-limits: The caller's boundary and session policy apply across accounts.
  cross-account-named-directly: Naming a user or session still requires an identity policy across accounts.
  anonymous: An anonymous caller can be allowed only by resource policies.

# Elements of the language.
language:
  version-absent: Without `Version` a policy defaults to 2008-10-17.
  version-values: Only the two versions are valid.
  single-statement: "`Statement` may be one object."
  single-string: A list may be a single string.
  any-order: Elements in any order.
  duplicate-key: A duplicate key in an object is an error.
  id: "`Id` may appear in any policy."
  principal-required: "`Principal` is required in resource and trust policies."
  principal-forbidden: "`Principal` is forbidden in identity policies."
  resource-forbidden-in-trust: "`Resource` is forbidden in trust policies."
  sid-characters: A `Sid` in IAM is alphanumeric.
  sid-unique: A `Sid` is unique in its policy.
  value-types: Condition values may be strings, numbers or booleans.
  characters: Only U+0009, U+000A, U+000D and U+0020 to U+00FF.
  case-of-actions: Actions and service prefixes are case-insensitive.
  case-of-keys: Condition keys are case-insensitive, tag keys too.
  case-of-values: Condition values are compared as the operator specifies.
  case-of-resources: Resource ARNs are case-sensitive.
  case-of-principals: Principals in ARNs are case-sensitive.
  case-of-names: Names are case-sensitive in policies.
  wildcards-action: "`*` and `?` in actions."
  wildcards-resource: "`*` and `?` in resources."
  session-principal: A session principal names one session.
  star-in-trust: "`*` may be the principal of a trust policy, with a condition."
  not-principal-forbidden: "`NotPrincipal` is forbidden in identity and trust policies."
  not-principal-deny: "`NotPrincipal` with `Deny` must list the account too, and role and session."
  arn-parts: ARN operators compare six parts one by one.
  arn-equals-is-arn-like: "`ArnEquals` and `ArnLike` are equivalent, as are their negations."
  string-like-crosses: "`StringLike` crosses colons where `ArnLike` must not."
  unique-id: A stored trust policy names a unique ID, which a recreated user does not have.
  principal-arn-role: "`aws:PrincipalArn` is the role's ARN, not the session's."
  userid-session: "`aws:userid` of a session is the role's ID and the session's name."
  username-users-only: "`aws:username` is set for IAM users only."
  groups-are-no-principals: Groups are never principals.
  not-action-allow: "`NotAction` with `Allow` grants everything else."
  not-resource-allow: "`NotResource` with `Allow` grants everything else."
  not-action-scp: "`NotAction` in a service control policy is used with `Deny`."
  analyzer-flags-not: Allowing by exclusion is flagged.

# Conditions.
condition:
  and-over-operators: All operators must match.
  and-over-keys: All keys of an operator must match.
  or-over-values: One listed value is enough.
  nor-of-negated: A negated operator matches when no listed value matches.
  missing-positive: A missing key fails a positive operator.
  missing-negated: A missing key satisfies a negated operator.
  missing-if-exists: A missing key satisfies an operator with IfExists.
  null-true: "`Null: true` matches a missing key."
  null-false: "`Null: false` matches a key that is present."
  null-if-exists: "`NullIfExists` is an error."
  for-all-missing: "`ForAllValues` matches a missing key."
  for-all-empty: "`ForAllValues` matches an empty set."
  for-any-missing: "`ForAnyValue` fails for a missing key."
  set-on-single-valued: A set operator on a single-valued key is flagged.
  empty-in-set: For the set operators an empty string counts as no value.
  empty-elsewhere: Elsewhere an empty string is a value.
  StringEquals: StringEquals
  StringNotEquals: StringNotEquals
  StringEqualsIgnoreCase: StringEqualsIgnoreCase
  StringNotEqualsIgnoreCase: StringNotEqualsIgnoreCase
  StringLike: StringLike
  StringNotLike: StringNotLike
  NumericEquals: NumericEquals
  NumericNotEquals: NumericNotEquals
  NumericLessThan: NumericLessThan
  NumericLessThanEquals: NumericLessThanEquals
  NumericGreaterThan: NumericGreaterThan
  NumericGreaterThanEquals: NumericGreaterThanEquals
  DateEquals: DateEquals
  DateNotEquals: DateNotEquals
  DateLessThan: DateLessThan
  DateLessThanEquals: DateLessThanEquals
  DateGreaterThan: DateGreaterThan
  DateGreaterThanEquals: DateGreaterThanEquals
  Bool: Bool
  BinaryEquals: BinaryEquals
  IpAddress: IpAddress
  NotIpAddress: NotIpAddress
  ip-default-prefix: An address without a prefix is one address.
  ip-version-6: IPv6 blocks.
  ArnEquals: ArnEquals
  ArnLike: ArnLike
  ArnNotEquals: ArnNotEquals
  ArnNotLike: ArnNotLike
  IfExists: Any operator with IfExists.
  ForAllValues: The prefix ForAllValues.
  ForAnyValue: The prefix ForAnyValue.
  date-formats: Dates are ISO 8601 or epoch seconds.
  date-wildcards: Dates do not support wildcards.
  private-addresses: A private range on aws:SourceIp matches like any other range.
  token-issue-time-absent: aws:TokenIssueTime is absent with long-term keys.
  source-ip-absent: aws:SourceIp is absent through a VPC endpoint.
  variables-in-resource: Variables in `Resource`, after the fifth colon.
  variables-in-string: Variables in values of string operators.
  variables-in-arn: Variables in values of ARN operators.
  variables-not-in-bool: No variables in values of Bool, nor of numbers, dates and addresses.
  variable-escapes: "`${*}`, `${?}` and `${$}` are literal characters."
  variable-default: The default is used when the key is missing.
  variable-single-valued: Only single-valued keys can be variables.
  variable-unresolved-resource: An unresolved variable in `Resource` matches nothing.
  variable-unresolved-positive: An unresolved variable in a positive operator matches nothing.
  variable-unresolved-negated: An unresolved variable in a negated operator matches.

# Common pitfalls in reimplementations, each with a near miss.
trap:
  star-and-boundary: "`*` in a resource policy is not limited by the boundary."
  star-and-boundary/near: An account in a resource policy is limited by the boundary.
  star-and-session: "`*` in a resource policy is not limited by the session policy."
  star-and-session/near: A role in a resource policy is limited by the session policy.
  federated-without-policy: A federated session without a session policy gets no identity-based permissions.
  federated-without-policy/near: A role's session without a session policy has the role's permissions.
  version-absent: Without a version a variable is text.
  version-absent/near: With version 2012-10-17 a variable is substituted.
  tag-key-case: Tag keys in condition keys are case-insensitive.
  tag-key-case/near: Tag values are case-sensitive.
  principal-wildcard: A wildcard inside a principal's ARN is rejected.
  principal-wildcard/near: A lone `*` is a valid principal.
  recreated-principal: aws:PrincipalArn matches a user recreated with the same name.
  recreated-principal/near: A stored principal does not match a recreated user.
  mfa-absent: With long-term keys aws:MultiFactorAuthPresent is absent, so that Bool false does not match.
  mfa-absent/near: With temporary credentials the key is present and false.
  session-arn-drops-path: A session's ARN has no path.
  session-arn-drops-path/near: The role's ARN includes the path.
  variable-injection: A wildcard in a variable's value is a literal character.
  variable-injection/near: A wildcard in the policy is a wildcard.
  arn-colons: ArnLike wildcards do not match colons.
  arn-colons/near: Wildcards in a resource pattern match colons.
  scp-size: A service control policy's whitespace counts toward its size.
  scp-size/near: A managed policy's whitespace does not count.

# Condition keys.
key:
  aws:PrincipalArn: ""
  aws:PrincipalAccount: ""
  aws:PrincipalOrgPaths: ""
  aws:PrincipalOrgID: ""
  aws:PrincipalTag: ""
  aws:PrincipalIsAWSService: ""
  aws:PrincipalServiceName: ""
  aws:PrincipalServiceNamesList: ""
  aws:PrincipalType: ""
  aws:userid: ""
  aws:username: ""
  aws:AssumedRoot: ""
  aws:FederatedProvider: ""
  aws:TokenIssueTime: ""
  aws:SignInSessionArn: ""
  aws:MultiFactorAuthAge: ""
  aws:MultiFactorAuthPresent: ""
  aws:ChatbotSourceArn: ""
  aws:Ec2InstanceSourceVpc: ""
  aws:Ec2InstanceSourcePrivateIPv4: ""
  aws:SourceIdentity: ""
  ec2:RoleDelivery: ""
  ec2:SourceInstanceArn: ""
  aws:SourceIp: ""
  aws:SourceVpc: ""
  aws:SourceVpcArn: ""
  aws:SourceVpce: ""
  aws:VpceAccount: ""
  aws:VpceOrgID: ""
  aws:VpceOrgPaths: ""
  aws:VpcSourceIp: ""
  aws:ResourceAccount: ""
  aws:ResourceOrgID: ""
  aws:ResourceOrgPaths: ""
  aws:ResourceTag: ""
  aws:CalledVia: ""
  aws:CalledViaFirst: ""
  aws:CalledViaLast: ""
  aws:CalledViaAWSMCP: ""
  aws:ViaAWSService: ""
  aws:ViaAWSMCPService: ""
  aws:CurrentTime: ""
  aws:EpochTime: ""
  aws:referer: ""
  aws:RequestedRegion: ""
  aws:RequestTag: ""
  aws:TagKeys: ""
  aws:SecureTransport: ""
  aws:SourceAccount: ""
  aws:SourceArn: ""
  aws:SourceOrgID: ""
  aws:SourceOrgPaths: ""
  aws:UserAgent: ""
  aws:IsMcpServiceAction: ""
  iam:PermissionsBoundary: ""
  iam:PassedToService: ""
  iam:PolicyARN: ""
  iam:ResourceTag: ""
  iam:AWSServiceName: ""
  iam:AssociatedResourceArn: ""
  iam:OrganizationsPolicyId: ""
  sts:ExternalId: ""
  sts:RoleSessionName: ""
  sts:SourceIdentity: ""
  sts:TransitiveTagKeys: ""
  issuer:aud: ""
  issuer:sub: ""
  issuer:amr: ""
  saml: ""
