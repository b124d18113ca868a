# The actions and resources that a call needs. Most cases deny everything, so that the report lists
# each permission that is certain. `src/trail/tests.rs` describes the format.

- {name: a failed call, event: {errorCode: AccessDenied}, expect: failed}

- {name: a sign-in, event: {eventType: AwsConsoleSignIn}, expect: no_permission_needed}

- {name: a call that anyone may make, call: sts:GetCallerIdentity, expect: no_permission_needed}

- {name: an unknown operation, call: s3:Frobnicate, expect: unknown_action}

- name: an operation with another name than its action
  new: &deny_all {policy: [{Effect: Deny, Action: "*", Resource: "*"}]}
  call: s3:HeadObject
  parameters: {bucketName: data, key: a}
  expect: broken
  broken: ["s3:GetObject arn:aws:s3:::data/a"]

- name: a version of an object
  new: *deny_all
  parameters: {bucketName: data, key: a, versionId: "1"}
  expect: broken
  broken: ["s3:GetObjectVersion arn:aws:s3:::data/a"]

- name: an event source with another name than its service
  new: *deny_all
  call: monitoring:ListDashboards
  expect: broken
  broken: ["cloudwatch:ListDashboards *"]

- name: an operation with an API version, on an alias
  new: *deny_all
  call: lambda:GetFunction20150331v2
  parameters: {functionName: f, qualifier: live}
  expect: broken
  broken: ["lambda:GetFunction arn:aws:lambda:eu-west-1:111111111111:function:f:live"]

- name: a parameter that needs another action
  new: *deny_all
  call: s3:PutObject
  parameters: {bucketName: data, key: a, x-amz-tagging: a=b}
  expect: broken
  broken: ["s3:PutObject arn:aws:s3:::data/a", "s3:PutObjectTagging arn:aws:s3:::data/a"]

- name: a role that is passed
  new: {policy: [{Effect: Allow, Action: "lambda:*", Resource: "*"}]}
  call: lambda:CreateFunction20150331
  parameters: {functionName: f, role: "arn:aws:iam::111111111111:role/app"}
  expect: broken
  broken: ["iam:PassRole arn:aws:iam::111111111111:role/app"]

- name: an action that the call may have needed
  new: &put_only {policy: [{Effect: Allow, Action: s3:PutObject, Resource: "*"}]}
  call: s3:CopyObject
  parameters: {bucketName: data, key: a}
  expect: missing_detail

- name: an action that the call cannot have needed
  old: *put_only
  new: *put_only
  call: s3:CopyObject
  parameters: {bucketName: data, key: a}
  expect: unaffected

- name: the decisions that Tidegate has recorded
  new: *deny_all
  call: s3:Other
  event:
    additionalEventData:
      decisions:
        - {action: s3:GetObject, resource: "arn:aws:s3:::b/c", effect: Allow}
        - {action: s3:ListBucket, resource: "arn:aws:s3:::b", effect: Allow, needed: false}
  expect: broken
  broken: ["s3:GetObject arn:aws:s3:::b/c"]

- name: objects whose keys are not logged
  new: *deny_all
  call: s3:DeleteObjects
  parameters: {bucketName: data}
  expect: broken
  broken: ["s3:DeleteObject arn:aws:s3:::data/*"]

- name: a known role gets its path
  new: *deny_all
  call: iam:GetRole
  parameters: {roleName: worker}
  expect: broken
  broken: ["iam:GetRole arn:aws:iam::111111111111:role/team/worker"]

- name: an unknown role can have any path
  new: *deny_all
  call: iam:GetRole
  parameters: {roleName: gone}
  expect: broken
  broken: ["iam:GetRole arn:aws:iam::111111111111:role/*gone"]

- name: the URL of a queue
  new: *deny_all
  call: sqs:SendMessageBatch
  parameters: {queueUrl: "https://sqs.example/111111111111/q"}
  expect: broken
  broken: ["sqs:SendMessage arn:aws:sqs:eu-west-1:111111111111:q"]

- name: an index but not its table
  new: *deny_all
  call: dynamodb:Query
  parameters: {tableName: t, indexName: i}
  expect: broken
  broken: ["dynamodb:Query arn:aws:dynamodb:eu-west-1:111111111111:table/t/index/i"]

- name: the name of a secret lacks the random suffix
  new: *deny_all
  call: secretsmanager:GetSecretValue
  parameters: {secretId: db-master}
  expect: broken
  broken:
    - secretsmanager:GetSecretValue
      arn:aws:secretsmanager:eu-west-1:111111111111:secret:db-master-??????

- name: an ID that fits several types names no resource
  new: *deny_all
  call: ssm:ListTagsForResource
  parameters: {resourceType: Parameter, resourceId: /a}
  expect: broken
  broken: ["ssm:ListTagsForResource *"]
