source: "IAM User Guide, Permissions for GetFederationToken"
policies:
  reads: {Version: 2012-10-17, Statement: {Sid: Reads, Effect: Allow, Action: "s3:Get*", Resource: "*"}}
  all: {Version: 2012-10-17, Statement: {Sid: All, Effect: Allow, Action: "*", Resource: "*"}}
  silent: {Version: 2012-10-17, Statement: {Effect: Allow, Action: "ec2:*", Resource: "*"}}
principals:
  guest: {arn: "arn:aws:sts::111122223333:federated-user/guest", user: "arn:aws:iam::111122223333:user/broker", session: {aws:TokenIssueTime: "2026-11-25T10:00:00Z", aws:MultiFactorAuthPresent: false}}
defaults:
  principal: guest
  action: s3:GetObject
  resource: arn:aws:s3:::photos/cat.jpg
cases:
  - {name: "A federated session without a session policy has no permissions", covers: trap/federated-without-policy, identity: all, expect: implicitDeny, decided_by: session}
  - {name: "A role session without a session policy has the role's permissions", covers: trap/federated-without-policy/near, source: "IAM User Guide, Policies and permissions: Session policies", principal: "arn:aws:sts::111122223333:assumed-role/deploy/run", identity: reads, expect: allowed}
  - {name: "A federated session gets the intersection of user and session policies", identity: all, session_policies: reads, expect: allowed, sids: [All, Reads]}
  - {name: "A federated session cannot exceed its session policy", identity: all, session_policies: reads, action: s3:PutObject, expect: implicitDeny, decided_by: session}
  - {name: "A federated session cannot exceed its user", identity: silent, session_policies: reads, expect: implicitDeny, decided_by: identity}
  - {name: "A federated session with an empty list of session policies", covers: trap/federated-without-policy, identity: all, session_policies: [], expect: implicitDeny, decided_by: session}
  - {name: "A federated session of a user with a boundary", identity: all, boundary: silent, session_policies: reads, expect: implicitDeny, decided_by: boundary}
  - {name: "A deny in the user's policy applies to its federated session", identity: [all, {Statement: {Sid: NotThis, Effect: Deny, Action: "s3:*", Resource: "*"}}], session_policies: reads, expect: explicitDeny, sids: NotThis}
  - {name: "A federated session has no user name", source: "IAM User Guide, IAM policy elements: Variables and tags", covers: language/username-users-only, identity: all, session_policies: {Statement: {Effect: Allow, Action: "*", Resource: "*", Condition: {"Null": {aws:username: true}}}}, expect: allowed}
  - {name: "A federated session's user ID is its account and name", source: "IAM User Guide, IAM policy elements: Variables and tags, Principal key values", identity: all, session_policies: {Statement: {Effect: Allow, Action: "*", Resource: "*", Condition: {StringEquals: {aws:userid: "111122223333:guest"}}}}, expect: allowed}
  - {name: "A federated session is of type FederatedUser", source: "IAM User Guide, AWS global condition context keys: aws:PrincipalType", identity: all, session_policies: {Statement: {Effect: Allow, Action: "*", Resource: "*", Condition: {StringEquals: {aws:PrincipalType: FederatedUser}}}}, expect: allowed}
  - {name: "A federated session's home folder by its user ID", source: "IAM User Guide, IAM policy elements: Variables and tags", identity: all, session_policies: {Version: 2012-10-17, Statement: {Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::photos/home/${aws:userid}/*"}}, resource: "arn:aws:s3:::photos/home/111122223333:guest/cat.jpg", expect: allowed}
  - {name: "Another federated session's home folder", source: "IAM User Guide, IAM policy elements: Variables and tags", identity: all, session_policies: {Version: 2012-10-17, Statement: {Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::photos/home/${aws:userid}/*"}}, resource: "arn:aws:s3:::photos/home/111122223333:other/cat.jpg", expect: implicitDeny}
