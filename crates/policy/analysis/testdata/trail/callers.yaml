# How the caller of an event is found. `src/trail/tests.rs` describes the format.

- name: a session belongs to its role
  new: &deny_all {policy: [{Effect: Deny, Action: "*", Resource: "*"}]}
  expect: broken

- name: the ARN of a session lacks the role's path
  new: *deny_all
  event: {userIdentity: {arn: "arn:aws:sts::111111111111:assumed-role/worker/a"}}
  expect: broken

- name: a role is found by its unique ID
  new: *deny_all
  event: {userIdentity: {type: AWSAccount, principalId: "AROAAPP0000000000EXAM:worker"}}
  expect: broken

- name: a role that the account lacks
  event: {userIdentity: {arn: "arn:aws:iam::111111111111:role/gone"}}
  expect: unknown_principal

- name: an event without a caller
  event: {userIdentity: {}}
  expect: unknown_principal

- name: the change deletes the caller
  new: {role: {Arn: "arn:aws:iam::111111111111:role/other"}}
  expect: broken

- name: a service loses its trust
  old:
    trust: [{Effect: Allow, Action: sts:AssumeRole, Principal: {Service: lambda.amazonaws.com}}]
  call: sts:AssumeRole
  parameters: &app {roleArn: "arn:aws:iam::111111111111:role/app"}
  event: {userIdentity: {type: AWSService, invokedBy: lambda.amazonaws.com}}
  expect: broken

- name: another account loses its trust
  old: {trust: [{Effect: Allow, Action: sts:AssumeRole, Principal: {AWS: "999999999999"}}]}
  call: sts:AssumeRole
  parameters: *app
  event: {userIdentity: {type: AWSAccount, accountId: "999999999999"}}
  expect: broken

- name: an anonymous client loses a public bucket
  old: {bucket: [{Effect: Allow, Principal: "*", Action: "s3:*", Resource: "*"}]}
  event: {userIdentity: {type: AWSAccount, accountId: anonymous}}
  expect: broken

- name: neither the caller nor the resource is in the input
  event:
    userIdentity: {arn: "arn:aws:iam::999999999999:user/bob"}
    recipientAccountId: "999999999999"
  expect: unknown_principal

- name: the selected principal
  only_principal: arn:aws:iam::111111111111:role/app
  expect: unaffected

- name: another principal than the selected one
  only_principal: arn:aws:iam::111111111111:user/ada
  expect: other_principal
