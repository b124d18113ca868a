source: "IAM User Guide, Policy evaluation logic"
policies:
  read-photos: {Version: 2012-10-17, Statement: {Sid: ReadPhotos, Effect: Allow, Action: ["s3:GetObject", "s3:ListBucket"], Resource: ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]}}
  no-secrets: {Version: 2012-10-17, Statement: {Sid: NoSecrets, Effect: Deny, Action: "s3:*", Resource: "arn:aws:s3:::photos/secret/*"}}
  all-of-s3: {Version: 2012-10-17, Statement: {Sid: AllOfS3, Effect: Allow, Action: "s3:*", Resource: "*"}}
  only-ec2: {Version: 2012-10-17, Statement: {Sid: OnlyEc2, Effect: Allow, Action: "ec2:*", Resource: "*"}}
  bucket-for-ada: {Version: 2012-10-17, Statement: {Sid: ForAda, Effect: Allow, Principal: {AWS: "arn:aws:iam::111122223333:user/ada"}, Action: "s3:*", Resource: ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]}}
principals:
  ada: {arn: "arn:aws:iam::111122223333:user/ada"}
  deploy: {arn: "arn:aws:sts::111122223333:assumed-role/deploy/run-1"}
defaults:
  principal: ada
  action: s3:GetObject
  resource: arn:aws:s3:::photos/cat.jpg
cases:
  - name: A request is denied by default
    expect: implicitDeny
    decided_by: identity
  - name: A user policy allows
    covers: evaluation/identity-user-and-groups
    identity: read-photos
    expect: allowed
    sids: ReadPhotos
  - name: A user policy that does not match the request
    identity: only-ec2
    expect: implicitDeny
    decided_by: identity
  - name: A group policy allows
    covers: evaluation/identity-user-and-groups
    groups: {viewers: read-photos}
    expect: allowed
    sids: ReadPhotos
  - name: One of several groups is enough
    covers: evaluation/identity-user-and-groups
    groups: {operators: only-ec2, viewers: read-photos}
    expect: allowed
  - name: User and group permissions are combined
    covers: evaluation/identity-user-and-groups
    identity: only-ec2
    groups: {viewers: read-photos}
    action: [s3:GetObject, ec2:StartInstances]
    resource: arn:aws:s3:::photos/cat.jpg
    expect: allowed
  - name: A user's deny overrides a group's allow
    covers: evaluation/explicit-deny-identity
    identity: no-secrets
    groups: {viewers: all-of-s3}
    resource: arn:aws:s3:::photos/secret/plan.jpg
    expect: explicitDeny
    decided_by: identity
    sids: NoSecrets
  - name: A group's deny overrides a user's allow
    covers: evaluation/explicit-deny-group
    identity: all-of-s3
    groups: {interns: no-secrets}
    resource: arn:aws:s3:::photos/secret/plan.jpg
    expect: explicitDeny
    sids: NoSecrets
  - name: A group's deny does not affect other requests
    covers: evaluation/explicit-deny-group
    identity: all-of-s3
    groups: {interns: no-secrets}
    expect: allowed
  - name: The order of statements does not matter
    covers: evaluation/explicit-deny-identity
    identity:
      Statement:
        - {Effect: Deny, Action: "s3:Get*", Resource: "*"}
        - {Effect: Allow, Action: "s3:*", Resource: "*"}
    expect: explicitDeny
  - name: Several allows have the same effect as one
    identity: [all-of-s3, read-photos]
    expect: allowed
  - name: A deny without an allow is still explicit
    covers: evaluation/explicit-deny-identity
    identity: no-secrets
    resource: arn:aws:s3:::photos/secret/plan.jpg
    expect: explicitDeny
  - name: A deny in the boundary overrides allows
    covers: evaluation/explicit-deny-boundary
    identity: all-of-s3
    boundary: {Statement: [{Effect: Allow, Action: "*", Resource: "*"}, {Sid: NoPhotos, Effect: Deny, Action: "s3:*", Resource: "arn:aws:s3:::photos/*"}]}
    expect: explicitDeny
    decided_by: boundary
    sids: NoPhotos
  - name: A deny in the boundary overrides a resource policy's allow
    covers: evaluation/explicit-deny-boundary
    source: "IAM User Guide, Permissions boundaries for IAM entities"
    boundary: {Statement: {Sid: NoPhotos, Effect: Deny, Action: "s3:*", Resource: "arn:aws:s3:::photos/*"}}
    resource_policy: bucket-for-ada
    expect: explicitDeny
    decided_by: boundary
  - name: A deny in the session policy overrides allows
    covers: evaluation/explicit-deny-session
    principal: deploy
    identity: all-of-s3
    session_policies: {Statement: [{Effect: Allow, Action: "s3:*", Resource: "*"}, {Sid: NotNow, Effect: Deny, Action: "s3:GetObject", Resource: "*"}]}
    expect: explicitDeny
    decided_by: session
    sids: NotNow
  - name: A deny in the resource policy overrides allows
    covers: evaluation/explicit-deny-resource
    identity: all-of-s3
    resource_policy: {Statement: {Sid: NotAda, Effect: Deny, Principal: {AWS: "arn:aws:iam::111122223333:user/ada"}, Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*"}}
    expect: explicitDeny
    decided_by: resource
    sids: NotAda
  - name: A resource policy denies another principal
    covers: evaluation/explicit-deny-resource
    identity: all-of-s3
    resource_policy: {Statement: {Sid: NotBob, Effect: Deny, Principal: {AWS: "arn:aws:iam::111122223333:user/bob"}, Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*"}}
    expect: allowed
  - name: A resource policy denies the whole account
    covers: evaluation/explicit-deny-resource
    identity: all-of-s3
    resource_policy: {Statement: {Effect: Deny, Principal: {AWS: "111122223333"}, Action: "s3:DeleteObject", Resource: "*"}}
    action: s3:DeleteObject
    expect: explicitDeny
  - name: The boundary and the identity policy both allow
    covers: evaluation/boundary-limits
    identity: read-photos
    boundary: all-of-s3
    expect: allowed
  - name: The boundary does not allow
    covers: evaluation/boundary-limits
    identity: all-of-s3
    boundary: only-ec2
    expect: implicitDeny
    decided_by: boundary
  - name: The boundary alone grants nothing
    covers: evaluation/boundary-limits
    boundary: all-of-s3
    expect: implicitDeny
    decided_by: identity
  - name: The boundary limits group permissions
    covers: evaluation/boundary-limits
    groups: {admins: "arn:aws:iam::aws:policy/AdministratorAccess"}
    boundary: read-photos
    action: s3:PutObject
    expect: implicitDeny
    decided_by: boundary
  - name: A role's boundary limits its sessions
    covers: evaluation/boundary-limits
    principal: deploy
    identity: all-of-s3
    boundary: only-ec2
    expect: implicitDeny
    decided_by: boundary
  - name: An AWS managed policy as a boundary
    source: "IAM User Guide, Permissions boundaries for IAM entities"
    identity: "arn:aws:iam::aws:policy/AdministratorAccess"
    boundary: "arn:aws:iam::aws:policy/ReadOnlyAccess"
    action: s3:DeleteBucket
    resource: arn:aws:s3:::photos
    expect: implicitDeny
    decided_by: boundary
  - name: An AWS managed policy as a boundary that allows
    identity: "arn:aws:iam::aws:policy/AdministratorAccess"
    boundary: "arn:aws:iam::aws:policy/ReadOnlyAccess"
    action: s3:GetBucketLocation
    resource: arn:aws:s3:::photos
    expect: allowed
  - name: The role's policy applies to its session
    covers: [evaluation/identity-role, evaluation/session-of-role-without-policy]
    principal: deploy
    identity: read-photos
    expect: allowed
  - name: A role without policies has sessions without permissions
    covers: evaluation/identity-role
    principal: deploy
    expect: implicitDeny
    decided_by: identity
  - name: A session policy and the role's policy both allow
    covers: evaluation/session-limits
    principal: deploy
    identity: all-of-s3
    session_policies: read-photos
    expect: allowed
  - name: A session policy restricts permissions
    covers: evaluation/session-limits
    principal: deploy
    identity: all-of-s3
    session_policies: read-photos
    action: s3:PutObject
    expect: implicitDeny
    decided_by: session
  - name: A session policy alone grants nothing
    covers: evaluation/session-limits
    principal: deploy
    identity: read-photos
    session_policies: all-of-s3
    action: s3:PutObject
    expect: implicitDeny
    decided_by: identity
  - name: One of several session policies is enough
    covers: evaluation/session-limits
    principal: deploy
    identity: all-of-s3
    session_policies: [only-ec2, read-photos]
    expect: allowed
  - name: An AWS managed policy as a session policy
    covers: evaluation/session-limits
    principal: deploy
    identity: all-of-s3
    session_policies: "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
    action: s3:DeleteObject
    expect: implicitDeny
    decided_by: session
  - name: Boundary and session policy limit together
    covers: [evaluation/boundary-limits, evaluation/session-limits]
    principal: deploy
    identity: "arn:aws:iam::aws:policy/AdministratorAccess"
    boundary: {Statement: {Effect: Allow, Action: ["s3:*", "ec2:*"], Resource: "*"}}
    session_policies: {Statement: {Effect: Allow, Action: ["s3:*", "iam:*"], Resource: "*"}}
    action: [ec2:StartInstances]
    expect: implicitDeny
    decided_by: session
  - name: An action allowed by the boundary, session policy and role
    covers: [evaluation/boundary-limits, evaluation/session-limits]
    principal: deploy
    identity: "arn:aws:iam::aws:policy/AdministratorAccess"
    boundary: {Statement: {Effect: Allow, Action: ["s3:*", "ec2:*"], Resource: "*"}}
    session_policies: {Statement: {Effect: Allow, Action: ["s3:*", "iam:*"], Resource: "*"}}
    action: s3:PutObject
    expect: allowed
  - name: A session policy cannot exceed the boundary
    principal: deploy
    identity: "arn:aws:iam::aws:policy/AdministratorAccess"
    boundary: {Statement: {Effect: Allow, Action: ["s3:*", "ec2:*"], Resource: "*"}}
    session_policies: {Statement: {Effect: Allow, Action: ["s3:*", "iam:*"], Resource: "*"}}
    action: iam:CreateUser
    expect: implicitDeny
    decided_by: boundary
  - name: A deny on a missing resource tag
    identity: [all-of-s3, {Statement: {Sid: OnlyMine, Effect: Deny, Action: "*", Resource: "*", Condition: {StringNotEquals: {aws:ResourceTag/owner: "ada"}}}}]
    expect: explicitDeny
    sids: OnlyMine
  - name: An unparsable condition does not allow
    covers: evaluation/evaluation-error
    identity: {Statement: {Effect: Allow, Action: "*", Resource: "*", Condition: {IpAddress: {aws:SourceIp: nowhere}}}}
    context: {aws:SourceIp: nowhere}
    expect: implicitDeny
  - name: An unparsable date does not allow
    covers: evaluation/evaluation-error
    identity: {Statement: {Effect: Allow, Action: "*", Resource: "*", Condition: {DateLessThan: {aws:CurrentTime: "2027-01-01"}}}}
    context: {aws:CurrentTime: yesterday}
    expect: implicitDeny
  - name: A variable without a value does not allow
    covers: evaluation/evaluation-error
    identity: {Version: 2012-10-17, Statement: {Effect: Allow, Action: "*", Resource: "arn:aws:s3:::photos/${saml:sub}"}}
    resource: arn:aws:s3:::photos/
    expect: implicitDeny
  - name: A GetSessionToken session acts as the user
    covers: evaluation/session-by-get-session-token
    source: "IAM User Guide, Compare AWS STS credentials: GetSessionToken"
    principal: {arn: "arn:aws:iam::111122223333:user/ada", session: {aws:TokenIssueTime: "2026-11-25T10:00:00Z", aws:MultiFactorAuthPresent: false}}
    identity: read-photos
    expect: allowed
  - name: A GetSessionToken session cannot exceed the user's permissions
    covers: evaluation/session-by-get-session-token
    source: "IAM User Guide, Compare AWS STS credentials: GetSessionToken"
    principal: {arn: "arn:aws:iam::111122223333:user/ada", session: {aws:TokenIssueTime: "2026-11-25T10:00:00Z", aws:MultiFactorAuthPresent: true}}
    identity: read-photos
    action: s3:PutObject
    expect: implicitDeny
    decided_by: identity
  - name: AdministratorAccess allows everything
    source: "AWS Managed Policy Reference, AdministratorAccess"
    identity: "arn:aws:iam::aws:policy/AdministratorAccess"
    action: [iam:CreateUser, s3:DeleteBucket, "dynamodb:Scan"]
    resource: ["*", arn:aws:s3:::photos]
    expect: allowed
  - name: ReadOnlyAccess allows reads
    source: "AWS Managed Policy Reference, ReadOnlyAccess"
    identity: "arn:aws:iam::aws:policy/ReadOnlyAccess"
    action: [s3:GetObject, iam:ListUsers, ec2:DescribeInstances]
    expect: allowed
  - name: ReadOnlyAccess does not allow writes
    source: "AWS Managed Policy Reference, ReadOnlyAccess"
    identity: "arn:aws:iam::aws:policy/ReadOnlyAccess"
    action: [s3:PutObject, iam:CreateUser, ec2:TerminateInstances]
    expect: implicitDeny
  - name: IAMUserChangePassword allows changing the caller's password
    source: "AWS Managed Policy Reference, IAMUserChangePassword"
    identity: "arn:aws:iam::aws:policy/IAMUserChangePassword"
    action: iam:ChangePassword
    resource: arn:aws:iam::111122223333:user/ada
    expect: allowed
  - name: IAMUserChangePassword does not allow changing another user's password
    source: "AWS Managed Policy Reference, IAMUserChangePassword"
    identity: "arn:aws:iam::aws:policy/IAMUserChangePassword"
    action: iam:ChangePassword
    resource: arn:aws:iam::111122223333:user/bob
    expect: implicitDeny
  - name: PowerUserAccess excludes IAM
    source: "AWS Managed Policy Reference, PowerUserAccess"
    identity: "arn:aws:iam::aws:policy/PowerUserAccess"
    action: [iam:CreateUser, organizations:CreateAccount]
    resource: "*"
    expect: implicitDeny
  - name: PowerUserAccess allows other services
    source: "AWS Managed Policy Reference, PowerUserAccess"
    identity: "arn:aws:iam::aws:policy/PowerUserAccess"
    action: [s3:DeleteBucket, ec2:RunInstances, iam:ListRoles, account:ListRegions]
    resource: "*"
    expect: allowed
  - name: An unparsable number does not satisfy a negated operator
    covers: evaluation/evaluation-error
    identity: {Statement: {Effect: Allow, Action: "*", Resource: "*", Condition: {NumericNotEquals: {s3:max-keys: 10}}}}
    context: {s3:max-keys: ten}
    expect: implicitDeny
  - name: A deny on an unparsable number applies
    covers: evaluation/evaluation-error
    identity: [all-of-s3, {Statement: {Sid: FewKeys, Effect: Deny, Action: "s3:*", Resource: "*", Condition: {NumericGreaterThan: {s3:max-keys: 10}}}}]
    context: {s3:max-keys: ten}
    expect: explicitDeny
    sids: FewKeys
  - name: An unparsable address does not satisfy a negated operator
    covers: evaluation/evaluation-error
    identity: {Statement: {Effect: Allow, Action: "*", Resource: "*", Condition: {NotIpAddress: {aws:SourceIp: 203.0.113.0/24}}}}
    context: {aws:SourceIp: nowhere}
    expect: implicitDeny
