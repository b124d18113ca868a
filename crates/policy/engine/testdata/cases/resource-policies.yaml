source: "IAM User Guide, Evaluating identity-based and resource-based policies with permissions boundaries / session policies, by the principal that is named"
fragments:
  - &grant {Sid: Grant, Effect: Allow, Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*"}
policies:
  for-user: {Version: 2012-10-17, Statement: {<<: *grant, Principal: {AWS: "arn:aws:iam::111122223333:user/ada"}}}
  for-role: {Version: 2012-10-17, Statement: {<<: *grant, Principal: {AWS: "arn:aws:iam::111122223333:role/deploy"}}}
  for-session: {Version: 2012-10-17, Statement: {<<: *grant, Principal: {AWS: "arn:aws:sts::111122223333:assumed-role/deploy/run-1"}}}
  for-federated: {Version: 2012-10-17, Statement: {<<: *grant, Principal: {AWS: "arn:aws:sts::111122223333:federated-user/guest"}}}
  for-account: {Version: 2012-10-17, Statement: {<<: *grant, Principal: {AWS: "arn:aws:iam::111122223333:root"}}}
  for-digits: {Version: 2012-10-17, Statement: {<<: *grant, Principal: {AWS: "111122223333"}}}
  for-everyone: {Version: 2012-10-17, Statement: {<<: *grant, Principal: "*"}}
  for-aws-star: {Version: 2012-10-17, Statement: {<<: *grant, Principal: {AWS: "*"}}}
  for-arn-of-user: {Version: 2012-10-17, Statement: {<<: *grant, Principal: "*", Condition: {ArnEquals: {aws:PrincipalArn: "arn:aws:iam::111122223333:user/ada"}}}}
  for-arn-of-role: {Version: 2012-10-17, Statement: {<<: *grant, Principal: "*", Condition: {ArnEquals: {aws:PrincipalArn: "arn:aws:iam::111122223333:role/deploy"}}}}
  reads: {Statement: {Effect: Allow, Action: "s3:Get*", Resource: "*"}}
  silent: {Statement: {Effect: Allow, Action: "ec2:*", Resource: "*"}}
principals:
  ada: {arn: "arn:aws:iam::111122223333:user/ada"}
  deploy: {arn: "arn:aws:sts::111122223333:assumed-role/deploy/run-1"}
  guest: {arn: "arn:aws:sts::111122223333:federated-user/guest", user: "arn:aws:iam::111122223333:user/ada"}
defaults:
  action: s3:GetObject
  resource: arn:aws:s3:::photos/cat.jpg
cases:
  - {name: "User named, no identity policy match", covers: evaluation/named-user-identity, principal: ada, identity: silent, resource_policy: for-user, expect: allowed, sids: Grant}
  - {name: "User named, no identity policy", covers: evaluation/named-user-identity, principal: ada, resource_policy: for-user, expect: allowed}
  - {name: "Another user is not named", covers: evaluation/named-user-identity, principal: "arn:aws:iam::111122223333:user/bob", resource_policy: for-user, expect: implicitDeny}
  - {name: "User named, no boundary match", covers: evaluation/named-user-boundary, principal: ada, boundary: silent, resource_policy: for-user, expect: allowed}
  - {name: "User not named, no boundary match", covers: evaluation/named-user-boundary, principal: ada, identity: reads, boundary: silent, resource_policy: for-role, expect: implicitDeny, decided_by: boundary}
  - {name: "User named through its account, no boundary match", covers: evaluation/named-account-boundary, principal: ada, identity: reads, boundary: silent, resource_policy: for-account, expect: implicitDeny, decided_by: boundary}
  - {name: "Role named, no identity policy match", covers: evaluation/named-role-identity, principal: deploy, identity: silent, resource_policy: for-role, expect: allowed}
  - {name: "Role named, no boundary match", covers: evaluation/named-role-boundary, principal: deploy, identity: reads, boundary: silent, resource_policy: for-role, expect: implicitDeny, decided_by: boundary}
  - {name: "Role named, boundary allows, no identity policy match", covers: evaluation/named-role-boundary, principal: deploy, boundary: reads, resource_policy: for-role, expect: allowed}
  - {name: "Role named, no session policy match", covers: [evaluation/named-role-session, trap/star-and-session/near], principal: deploy, identity: reads, session_policies: silent, resource_policy: for-role, expect: implicitDeny, decided_by: session}
  - {name: "Role named, session policy allows, no identity policy match", covers: evaluation/named-role-session, principal: deploy, session_policies: reads, resource_policy: for-role, expect: allowed}
  - {name: "Session named, no identity policy match", covers: evaluation/named-session-identity, principal: deploy, identity: silent, resource_policy: for-session, expect: allowed}
  - {name: "Session named, no boundary match", covers: evaluation/named-session-boundary, principal: deploy, boundary: silent, resource_policy: for-session, expect: allowed}
  - {name: "Session named, no session policy match", covers: evaluation/named-session-session, principal: deploy, session_policies: silent, resource_policy: for-session, expect: allowed}
  - {name: "Session named, no boundary or session policy match", covers: [evaluation/named-session-session, evaluation/named-session-boundary], principal: deploy, boundary: silent, session_policies: silent, resource_policy: for-session, expect: allowed}
  - {name: "Another session of the role is not named", covers: [evaluation/named-session-identity, language/session-principal], principal: "arn:aws:sts::111122223333:assumed-role/deploy/run-2", resource_policy: for-session, expect: implicitDeny}
  - {name: "Federated session named, no identity policy", covers: evaluation/named-federated-identity, principal: guest, resource_policy: for-federated, expect: allowed}
  - {name: "Federated session named, no boundary match", covers: evaluation/named-federated-boundary, principal: guest, boundary: silent, resource_policy: for-federated, expect: allowed}
  - {name: "Federated session named, no session policy match", covers: evaluation/named-federated-session, principal: guest, session_policies: silent, resource_policy: for-federated, expect: allowed}
  - {name: "Another federated session is not named", covers: evaluation/named-federated-identity, principal: {arn: "arn:aws:sts::111122223333:federated-user/mallory", user: "arn:aws:iam::111122223333:user/ada"}, identity: reads, session_policies: silent, resource_policy: for-federated, expect: implicitDeny}
  - {name: "Federating user named, session policy allows", principal: guest, session_policies: reads, resource_policy: for-user, expect: allowed}
  - {name: "Federating user named, no boundary match", covers: evaluation/named-federating-user-boundary, principal: guest, session_policies: reads, boundary: silent, resource_policy: for-user, expect: implicitDeny, decided_by: boundary}
  - {name: "Federating user named, no session policy match", covers: evaluation/named-federating-user-session, principal: guest, session_policies: silent, resource_policy: for-user, expect: implicitDeny, decided_by: session}
  - {name: "Federating user named, no session policy", covers: evaluation/named-federating-user-session, principal: guest, identity: reads, resource_policy: for-user, expect: implicitDeny, decided_by: session}
  - {name: "Account named, no identity policy match", covers: evaluation/named-account-identity, principal: ada, identity: silent, resource_policy: for-account, expect: implicitDeny, decided_by: identity}
  - {name: "Account named, identity allows", covers: evaluation/named-account-identity, principal: ada, identity: reads, resource_policy: for-account, expect: allowed}
  - {name: "Account named by its ID, no identity policy match", covers: evaluation/named-account-identity, principal: ada, identity: silent, resource_policy: for-digits, expect: implicitDeny, decided_by: identity}
  - {name: "Account named by its ID, no boundary match", covers: [evaluation/named-account-boundary, trap/star-and-boundary/near], principal: deploy, identity: reads, boundary: silent, resource_policy: for-digits, expect: implicitDeny, decided_by: boundary}
  - {name: "Account named, no session policy match", covers: evaluation/named-account-session, principal: deploy, identity: reads, session_policies: silent, resource_policy: for-account, expect: implicitDeny, decided_by: session}
  - {name: "Wildcard principal, no identity policy", covers: evaluation/named-everyone-identity, principal: ada, resource_policy: for-everyone, expect: allowed}
  - {name: "Wildcard principal, role without policies", covers: evaluation/named-everyone-identity, principal: deploy, resource_policy: for-everyone, expect: allowed}
  - {name: "Wildcard principal, no boundary match", covers: trap/star-and-boundary, principal: ada, boundary: silent, resource_policy: for-everyone, expect: allowed}
  - {name: "Wildcard principal, no role boundary match", covers: trap/star-and-boundary, principal: deploy, boundary: silent, resource_policy: for-everyone, expect: allowed}
  - {name: "Wildcard principal, no session policy match", covers: trap/star-and-session, principal: deploy, session_policies: silent, resource_policy: for-everyone, expect: allowed}
  - {name: "AWS wildcard principal, no boundary or session policy match", covers: [trap/star-and-boundary, trap/star-and-session], principal: deploy, boundary: silent, session_policies: silent, resource_policy: for-aws-star, expect: allowed}
  - {name: "Wildcard principal with the user's ARN in a condition, no boundary match", covers: trap/star-and-boundary, principal: ada, boundary: silent, resource_policy: for-arn-of-user, expect: allowed}
  - {name: "Wildcard principal with the role's ARN in a condition, no session policy match", covers: trap/star-and-session, principal: deploy, session_policies: silent, resource_policy: for-arn-of-role, expect: allowed}
  - {name: "Wildcard principal with another user's ARN in a condition", principal: "arn:aws:iam::111122223333:user/bob", identity: silent, resource_policy: for-arn-of-user, expect: implicitDeny}
  - {name: "Wildcard principal, federated session without a policy", principal: guest, resource_policy: for-everyone, expect: allowed}
  - {name: "Named twice, the most direct match applies", principal: deploy, boundary: silent, resource_policy: {Statement: [{<<: *grant, Sid: ByRole, Principal: {AWS: "arn:aws:iam::111122223333:role/deploy"}}, {<<: *grant, Sid: BySession, Principal: {AWS: "arn:aws:sts::111122223333:assumed-role/deploy/run-1"}}]}, expect: allowed, sids: BySession}
  - {name: "Named in one list by role and session", principal: deploy, boundary: silent, resource_policy: {Statement: {<<: *grant, Principal: {AWS: ["arn:aws:iam::111122223333:role/deploy", "arn:aws:sts::111122223333:assumed-role/deploy/run-1"]}}}, expect: allowed}
  - {name: "The resource policy covers another action", principal: ada, resource_policy: for-user, action: "s3:PutObject", expect: implicitDeny}
  - {name: "The resource policy covers another resource", principal: ada, resource_policy: for-user, resource: "arn:aws:s3:::videos/cat.mp4", expect: implicitDeny}
  - {name: "The resource policy does not match and the identity policy allows", principal: ada, identity: reads, resource_policy: for-role, expect: allowed}
  - {name: "A role named by its unique ID", source: "IAM User Guide, IAM identifiers", covers: language/unique-id, principal: {arn: "arn:aws:sts::111122223333:assumed-role/deploy/run-1", id: AROA1234567890EXAMPLE}, resource_policy: {Statement: {<<: *grant, Principal: {AWS: AROA1234567890EXAMPLE}}}, expect: allowed}
  - {name: "A user named by its unique ID", source: "IAM User Guide, IAM identifiers", covers: language/unique-id, principal: {arn: "arn:aws:iam::111122223333:user/ada", id: AIDA1234567890EXAMPLE}, resource_policy: {Statement: {<<: *grant, Principal: {AWS: AIDA1234567890EXAMPLE}}}, expect: allowed}
  - {name: "A recreated user has a different unique ID", source: "IAM User Guide, AWS JSON policy elements: Principal", covers: [language/unique-id, trap/recreated-principal/near], principal: {arn: "arn:aws:iam::111122223333:user/ada", id: AIDASECONDEXAMPLE}, resource_policy: {Statement: {<<: *grant, Principal: {AWS: AIDAFIRSTEXAMPLE}}}, expect: implicitDeny}
  - {name: "A recreated user has the same ARN", source: "IAM User Guide, AWS global condition context keys: aws:PrincipalArn", covers: trap/recreated-principal, principal: {arn: "arn:aws:iam::111122223333:user/ada", id: AIDASECONDEXAMPLE}, resource_policy: for-arn-of-user, expect: allowed}
  - {name: "A role of another path is another role", covers: language/case-of-principals, principal: {arn: "arn:aws:sts::111122223333:assumed-role/deploy/run-1", role: "arn:aws:iam::111122223333:role/ci/deploy"}, resource_policy: for-role, expect: implicitDeny}
  - {name: "A role is named with its path", covers: trap/session-arn-drops-path/near, principal: {arn: "arn:aws:sts::111122223333:assumed-role/deploy/run-1", role: "arn:aws:iam::111122223333:role/ci/deploy"}, resource_policy: {Statement: {<<: *grant, Principal: {AWS: "arn:aws:iam::111122223333:role/ci/deploy"}}}, expect: allowed}
  - {name: "A session is named without its role's path", covers: trap/session-arn-drops-path, principal: {arn: "arn:aws:sts::111122223333:assumed-role/deploy/run-1", role: "arn:aws:iam::111122223333:role/ci/deploy"}, boundary: silent, resource_policy: for-session, expect: allowed}
  - {name: "Principal names are case-sensitive", covers: language/case-of-principals, principal: "arn:aws:iam::111122223333:user/Ada", resource_policy: for-user, expect: implicitDeny}
  - {name: "A group is not a valid principal", covers: language/groups-are-no-principals, source: "IAM User Guide, AWS JSON policy elements: Principal", document: {Statement: {<<: *grant, Principal: {AWS: "arn:aws:iam::111122223333:group/viewers"}}}, kind: resource, expect: malformed, error: {text: "group/viewers"}}
  - {name: "A user whose path is called group is a principal", covers: language/groups-are-no-principals, source: "IAM User Guide, AWS JSON policy elements: Principal", principal: "arn:aws:iam::111122223333:user/group/ada", resource_policy: {Statement: {<<: *grant, Principal: {AWS: "arn:aws:iam::111122223333:user/group/ada"}}}, expect: allowed}
  - {name: "A deny for the role applies to its sessions", covers: evaluation/explicit-deny-resource, principal: deploy, identity: reads, resource_policy: {Statement: {Sid: NotDeploy, Effect: Deny, Principal: {AWS: "arn:aws:iam::111122223333:role/deploy"}, Action: "s3:*", Resource: "*"}}, expect: explicitDeny, decided_by: resource, sids: NotDeploy}
  - {name: "A deny for one session applies to that session", covers: language/session-principal, principal: deploy, identity: reads, resource_policy: {Statement: {Effect: Deny, Principal: {AWS: "arn:aws:sts::111122223333:assumed-role/deploy/run-1"}, Action: "s3:*", Resource: "*"}}, expect: explicitDeny}
  - {name: "A deny for one session does not affect the others", covers: language/session-principal, principal: "arn:aws:sts::111122223333:assumed-role/deploy/run-2", identity: reads, resource_policy: {Statement: {Effect: Deny, Principal: {AWS: "arn:aws:sts::111122223333:assumed-role/deploy/run-1"}, Action: "s3:*", Resource: "*"}}, expect: allowed}
  - {name: "A deny for the federating user applies to its federated session", covers: evaluation/explicit-deny-resource, principal: guest, identity: reads, session_policies: reads, resource_policy: {Statement: {Effect: Deny, Principal: {AWS: "arn:aws:iam::111122223333:user/ada"}, Action: "s3:*", Resource: "*"}}, expect: explicitDeny}
  - {name: "A deny for the federated session does not affect its user", covers: evaluation/explicit-deny-resource, principal: ada, identity: reads, resource_policy: {Statement: {Effect: Deny, Principal: {AWS: "arn:aws:sts::111122223333:federated-user/guest"}, Action: "s3:*", Resource: "*"}}, expect: allowed}
  - {name: "A deny for the account applies to its roles' sessions", covers: evaluation/explicit-deny-resource, principal: deploy, identity: reads, resource_policy: {Statement: {Effect: Deny, Principal: {AWS: "arn:aws:iam::111122223333:root"}, Action: "s3:*", Resource: "*"}}, expect: explicitDeny}
  - {name: "A deny for another account does not affect this one", covers: evaluation/explicit-deny-resource, principal: deploy, identity: reads, resource_policy: {Statement: {Effect: Deny, Principal: {AWS: "444455556666"}, Action: "s3:*", Resource: "*"}}, expect: allowed}
  - {name: "A deny for everyone outside the organization exempts its members", source: "IAM User Guide, AWS global condition context keys: aws:PrincipalOrgID", covers: "key/aws:PrincipalOrgID", principal: {arn: "arn:aws:iam::111122223333:user/ada", org: {id: o-a1b2c3d4e5, path: o-a1b2c3d4e5/r-ab12/}}, identity: reads, resource_policy: &members {Statement: {Sid: Members, Effect: Deny, Principal: "*", Action: "s3:*", Resource: "*", Condition: {StringNotEquals: {aws:PrincipalOrgID: o-a1b2c3d4e5}}}}, expect: allowed}
  - {name: "A deny for everyone outside the organization applies to callers with no organization", source: "IAM User Guide, AWS global condition context keys: aws:PrincipalOrgID", covers: "key/aws:PrincipalOrgID", principal: ada, identity: reads, resource_policy: *members, expect: explicitDeny, sids: Members}
  - {name: "A deny by the role's ARN in a condition applies to its sessions", source: "IAM User Guide, AWS global condition context keys: aws:PrincipalArn", covers: "key/aws:PrincipalArn", principal: deploy, identity: reads, resource_policy: {Statement: {Effect: Deny, Principal: "*", Action: "s3:*", Resource: "*", Condition: {ArnEquals: {aws:PrincipalArn: "arn:aws:iam::111122223333:role/deploy"}}}}, expect: explicitDeny}
  - {name: "A deny for all but one role by a condition exempts its sessions", source: "IAM User Guide, AWS JSON policy elements: NotPrincipal", covers: "key/aws:PrincipalArn", principal: deploy, boundary: reads, identity: reads, resource_policy: {Statement: {Effect: Deny, Principal: "*", Action: "s3:*", Resource: "*", Condition: {ArnNotEquals: {aws:PrincipalArn: "arn:aws:iam::111122223333:role/deploy"}}}}, expect: allowed}
