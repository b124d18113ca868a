source: "IAM User Guide, Cross-account policy evaluation logic"
fragments:
  - &grant {Sid: Grant, Effect: Allow, Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*"}
policies:
  reads: {Statement: {Sid: Reads, Effect: Allow, Action: "s3:Get*", Resource: "*"}}
  silent: {Statement: {Effect: Allow, Action: "ec2:*", Resource: "*"}}
  for-account: {Statement: {<<: *grant, Principal: {AWS: "111122223333"}}}
  for-user: {Statement: {<<: *grant, Principal: {AWS: "arn:aws:iam::111122223333:user/ada"}}}
  for-role: {Statement: {<<: *grant, Principal: {AWS: "arn:aws:iam::111122223333:role/deploy"}}}
  for-session: {Statement: {<<: *grant, Principal: {AWS: "arn:aws:sts::111122223333:assumed-role/deploy/run-1"}}}
  for-everyone: {Statement: {<<: *grant, Principal: "*"}}
defaults:
  principal: arn:aws:iam::111122223333:user/ada
  action: s3:GetObject
  resource: arn:aws:s3:::photos/cat.jpg
  resource_account: "444455556666"
cases:
  - {name: "Cross-account: both accounts allow", covers: evaluation/cross-account-both, identity: reads, resource_policy: for-account, expect: allowed, sids: [Reads, Grant]}
  - {name: "Cross-account: only the caller's account allows", covers: evaluation/cross-account-both, identity: reads, expect: implicitDeny, decided_by: resource}
  - {name: "Cross-account: the resource policy names another principal", covers: evaluation/cross-account-both, identity: reads, resource_policy: for-role, expect: implicitDeny, decided_by: resource}
  - {name: "Cross-account: only the resource's account allows", covers: evaluation/cross-account-both, identity: silent, resource_policy: for-account, expect: implicitDeny, decided_by: identity}
  - {name: "Cross-account: naming the user still requires an identity policy", covers: evaluation/cross-account-named-directly, identity: silent, resource_policy: for-user, expect: implicitDeny, decided_by: identity}
  - {name: "Cross-account: the user is named and its identity policy allows", covers: evaluation/cross-account-named-directly, identity: reads, resource_policy: for-user, expect: allowed}
  - {name: "Cross-account: naming the session still requires an identity policy", covers: evaluation/cross-account-named-directly, principal: "arn:aws:sts::111122223333:assumed-role/deploy/run-1", identity: silent, resource_policy: for-session, expect: implicitDeny, decided_by: identity}
  - {name: "Cross-account: naming the role still requires an identity policy", covers: evaluation/cross-account-named-directly, principal: "arn:aws:sts::111122223333:assumed-role/deploy/run-1", resource_policy: for-role, expect: implicitDeny, decided_by: identity}
  - {name: "Cross-account: a wildcard principal still requires an identity policy", covers: evaluation/cross-account-named-directly, identity: silent, resource_policy: for-everyone, expect: implicitDeny, decided_by: identity}
  - {name: "Cross-account: a wildcard principal and an identity policy allow", covers: evaluation/cross-account-both, identity: reads, resource_policy: for-everyone, expect: allowed}
  - {name: "Cross-account: the boundary applies", covers: evaluation/cross-account-limits, identity: reads, boundary: silent, resource_policy: for-user, expect: implicitDeny, decided_by: boundary}
  - {name: "Cross-account: the boundary applies despite a wildcard principal", covers: evaluation/cross-account-limits, identity: reads, boundary: silent, resource_policy: for-everyone, expect: implicitDeny, decided_by: boundary}
  - {name: "Cross-account: the session policy applies", covers: evaluation/cross-account-limits, principal: "arn:aws:sts::111122223333:assumed-role/deploy/run-1", identity: reads, session_policies: silent, resource_policy: for-session, expect: implicitDeny, decided_by: session}
  - {name: "Cross-account: the boundary and session policy allow", covers: evaluation/cross-account-limits, principal: "arn:aws:sts::111122223333:assumed-role/deploy/run-1", identity: reads, boundary: reads, session_policies: reads, resource_policy: for-role, expect: allowed}
  - {name: "Cross-account: a deny in the caller's account", covers: evaluation/explicit-deny-identity, identity: [reads, {Statement: {Sid: NotThere, Effect: Deny, Action: "s3:*", Resource: "*", Condition: {StringNotEquals: {aws:ResourceAccount: "${aws:PrincipalAccount}"}}}, Version: 2012-10-17}], resource_policy: for-account, expect: explicitDeny, sids: NotThere}
  - {name: "Cross-account: a deny in the resource's account", covers: evaluation/explicit-deny-resource, identity: reads, resource_policy: {Statement: [{<<: *grant, Principal: {AWS: "111122223333"}}, {Sid: NotAda, Effect: Deny, Principal: {AWS: "arn:aws:iam::111122223333:user/ada"}, Action: "*", Resource: "*"}]}, expect: explicitDeny, decided_by: resource, sids: NotAda}
  - {name: "A resource in the caller's account is not cross-account", resource_account: "111122223333", resource_policy: for-user, expect: allowed}
  - {name: "Cross-account: a federated session with a session policy", principal: {arn: "arn:aws:sts::111122223333:federated-user/guest", user: "arn:aws:iam::111122223333:user/ada"}, identity: reads, session_policies: reads, resource_policy: for-account, expect: allowed}
  - {name: "Cross-account: a federated session without a session policy", covers: evaluation/cross-account-limits, principal: {arn: "arn:aws:sts::111122223333:federated-user/guest", user: "arn:aws:iam::111122223333:user/ada"}, identity: reads, resource_policy: for-account, expect: implicitDeny, decided_by: session}
  - {name: "Cross-account: the root user is allowed", source: "IAM User Guide, AWS JSON policy elements: Principal", principal: "arn:aws:iam::111122223333:root", resource_policy: for-account, expect: allowed}
  - {name: "Cross-account: the root user is not allowed", principal: "arn:aws:iam::111122223333:root", resource_policy: for-user, expect: implicitDeny, decided_by: resource}
  - {name: "Cross-account: the policy names a third account's ID", identity: reads, resource_policy: {Statement: {<<: *grant, Principal: {AWS: "777788889999"}}}, expect: implicitDeny, decided_by: resource}
  - {name: "Cross-account: within the organization", source: "IAM User Guide, AWS global condition context keys: aws:PrincipalOrgID", principal: {arn: "arn:aws:iam::111122223333:user/ada", org: {id: o-a1b2c3d4e5, path: o-a1b2c3d4e5/r-ab12/}}, identity: reads, resource_policy: {Statement: {<<: *grant, Principal: "*", Condition: {StringEquals: {aws:PrincipalOrgID: o-a1b2c3d4e5}}}}, expect: allowed}
  - {name: "Cross-account: from outside the organization", source: "IAM User Guide, AWS global condition context keys: aws:PrincipalOrgID", identity: reads, resource_policy: {Statement: {<<: *grant, Principal: "*", Condition: {StringEquals: {aws:PrincipalOrgID: o-a1b2c3d4e5}}}}, expect: implicitDeny, decided_by: resource}
