# Which policies apply, and how the old and the new result are compared. `src/trail/tests.rs`
# describes the format.

- {name: no change, expect: unaffected}

- name: the old policy denies a call that succeeded
  old: {policy: [{Effect: Allow, Action: "ec2:*", Resource: "*"}]}
  expect: denied_before

- name: a missing policy
  new: {role: {AttachedManagedPolicies: [{PolicyArn: "arn:aws:iam::111111111111:policy/x"}]}}
  expect: unknown_policy

- name: a new condition on a key that the event lacks
  new: &tagged
    policy:
      - {Effect: Allow, Action: "*", Resource: "*",
         Condition: &same_team {StringEquals: {aws:ResourceTag/team: "${aws:PrincipalTag/team}"}}}
  expect: missing_detail

- name: the old policy implies the new condition
  old: *tagged
  new: {policy: [{Effect: Allow, Action: "s3:*", Resource: "*", Condition: *same_team}]}
  expect: unaffected

- name: the same condition with another tag on the caller
  old:
    policy: &by_team [{Effect: Allow, Action: "*", Resource: "*", Condition: *same_team}]
    role: {Tags: [{Key: team, Value: a}]}
  new: {policy: *by_team, role: {Tags: [{Key: team, Value: b}]}}
  expect: missing_detail

- name: a pattern covers every resource that the call can have used
  new: {policy: [{Effect: Allow, Action: "*", Resource: "arn:aws:s3:::data/*"}]}
  parameters: &any_object {bucketName: data}
  expect: unaffected

- name: a pattern covers some of them
  new: {policy: [{Effect: Allow, Action: "*", Resource: "arn:aws:s3:::data/a*"}]}
  parameters: *any_object
  expect: missing_detail

- name: a pattern covers none of them
  new: {policy: [{Effect: Allow, Action: "*", Resource: "arn:aws:s3:::other/*"}]}
  parameters: *any_object
  expect: broken

- name: a new test of an owner that is only assumed
  new: &own_account
    policy:
      - {Effect: Allow, Action: "*", Resource: "*",
         Condition: {StringEquals: {aws:ResourceAccount: "111111111111"}}}
  expect: missing_detail

- name: the event lists the owner of the bucket
  new: *own_account
  event: {resources: [{ARN: "arn:aws:s3:::data", accountId: "111111111111"}]}
  expect: unaffected

- name: the policy of a bucket governs its objects
  new: &closed {bucket: [{Effect: Deny, Principal: "*", Action: "s3:*", Resource: "*"}]}
  expect: broken

- name: the policy of another bucket does not
  new: *closed
  parameters: {bucketName: other, key: a}
  expect: unaffected

- name: an unknown bucket may be the one whose policy changes
  new: *closed
  parameters: {}
  expect: missing_detail

- name: a deny on the session
  new:
    bucket:
      - {Effect: Deny, Action: "s3:*", Resource: "*",
         Principal: {AWS: "arn:aws:sts::111111111111:assumed-role/app/worker"}}
  expect: broken

- name: a deny on another session
  new:
    bucket:
      - {Effect: Deny, Action: "s3:*", Resource: "*",
         Principal: {AWS: "arn:aws:sts::111111111111:assumed-role/app/worker2"}}
  expect: unaffected

- name: a deny on the session by unique ID
  new:
    bucket:
      - {Effect: Deny, Action: "s3:*", Resource: "*",
         Principal: {AWS: "AROAAPP0000000000EXAM:worker"}}
  expect: broken

- name: an outsider may be the role that the policy names
  old: &shared
    bucket: [{Effect: Allow, Action: "s3:*", Resource: "*", Principal: {AWS: "999999999999"}}]
  new:
    bucket:
      - {Effect: Allow, Action: "s3:*", Resource: "*",
         Principal: {AWS: "arn:aws:iam::999999999999:role/reader"}}
  event: &outsider {userIdentity: {type: AWSAccount, accountId: "999999999999"}}
  expect: unknown_principal

# The result must not depend on how the JSON is spelled.

- name: a deny on the session, with an escape
  new:
    bucket: >
      [{"Effect": "Deny", "Action": "s3:*", "Resource": "*",
        "Principal": {"AWS": "arn:aws:sts::111111111111:assumed-role/app/w\u006frker"}}]
  expect: broken

- name: a deny on an outsider's role, with an escape
  old: *shared
  new:
    bucket: >
      [{"Effect": "Allow", "Action": "s3:*", "Resource": "*", "Principal": {"AWS": "999999999999"}},
       {"Effect": "Deny", "Action": "s3:*", "Resource": "*",
        "Principal": {"AWS": "arn:aws:iam::\u003999999999999:role/reader"}}]
  event: *outsider
  expect: unknown_principal

- name: the outsider's whole account, with an escape
  old: *shared
  new:
    bucket: >
      [{"Effect": "Allow", "Action": "s3:*", "Resource": "*",
        "Principal": {"AWS": "arn:aws:iam::999999999999:r\u006fot"}}]
  event: *outsider
  expect: unaffected
