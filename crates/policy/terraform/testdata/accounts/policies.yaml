# Cases for src/accounts/tests.rs, which describes the fields. In the export, the role App has a
# policy `guard` that denies, and the user ann is in the group ops.

- name: A policy is recreated under another address
  resources:
    - type: aws_iam_role_policy
      destroy: {role: App, name: p, policy: !policy allow}
    - type: aws_iam_role_policy
      create: {role: app, name: P, policy: !policy allow}
  expect: {possible_losses: 1}

- name: A policy that denies is recreated under another address
  resources:
    - type: aws_iam_role_policy
      destroy: {role: App, name: guard, policy: !policy deny}
    - type: aws_iam_role_policy
      create: {role: App, name: guard, policy: !policy deny}
  expect: {unexamined: [known]}

- name: A policy that is not modeled is recreated under another address
  resources:
    - type: aws_vpc_endpoint_policy
      destroy: {vpc_endpoint_id: vpce-1, policy: !policy deny}
    - type: aws_vpc_endpoint_policy
      create: {vpc_endpoint_id: vpce-1, policy: !policy deny}
  expect: {unexamined: [known]}

- name: The export is newer than the plan
  resources:
    - type: aws_iam_group_policy
      create: {group: ops, name: all, policy: !policy allow}
  expect:
    added: [{subject: ann, policy: allow}]

- name: A new policy overwrites an existing one
  resources:
    - type: aws_iam_role_policy
      create: {role: APP, name: Guard, policy: !policy allow}
  expect:
    removed: [{subject: App, policy: deny}]
    added: [{subject: App, policy: allow}]

- name: A stale mirror does not restore a policy
  resources:
    - type: aws_iam_role
      existing: {name: App, inline_policy: [{name: guard, policy: !policy deny}]}
    - type: aws_iam_role_policy
      destroy: {role: App, name: guard, policy: !policy deny}
  expect:
    removed: [{subject: App, policy: deny}]

- name: An exclusive list removes other policies
  resources:
    - type: aws_iam_role_policies_exclusive
      create: {role_name: App, policy_names: []}
  expect:
    removed: [{subject: App, policy: deny}]

- name: A renamed user stays in a renamed group
  resources:
    - type: aws_iam_user
      existing: {name: ann}
      update: {name: bea}
    - type: aws_iam_group
      existing: {name: ops}
      update: {name: dev}
  expect:
    removed: [{subject: ann, policy: allow}]
    added: [{subject: bea, policy: allow}]

- name: A role is only named
  resources:
    - type: aws_iam_policy_attachment
      create: {roles: [X], policy_arn: "arn:aws:iam::aws:policy/AdministratorAccess"}
  expect:
    added: [{subject: X, policy: allow}]
    partial: [X]

- name: A role is not known
  resources:
    - type: aws_iam_role_policies_exclusive
      create: {role_name: !unknown value, policy_names: []}
  expect:
    unexamined: [undetermined]
    partial: [<value>]

- name: A user joins an unseen group
  resources:
    - type: aws_iam_user_group_membership
      create: {user: ann, groups: [admins]}
  expect:
    unexamined: [known]
    partial: [admins]

- name: A policy has unseen holders
  resources:
    - type: aws_iam_policy
      existing: {name: P, attachment_count: 1, policy: !policy deny}
      update: {policy: !policy allow}
  expect:
    removed: [{subject: holder~P, policy: deny}]
    added: [{subject: holder~P, policy: allow}]
    unexamined: [known]

- name: A group has no members
  resources:
    - type: aws_iam_group
      create: {name: g}
    - type: aws_iam_group_policy
      create: {group: g, name: p, policy: !policy allow}
  expect:
    added: [{subject: member~g, policy: allow}]

- name: A permission set is created and assigned
  resources:
    - type: aws_ssoadmin_permission_set
      create: {name: S, arn: "arn:aws:sso:::permissionSet/i/ps-1"}
    - type: aws_ssoadmin_permission_set_inline_policy
      create:
        permission_set_arn: "arn:aws:sso:::permissionSet/i/ps-1"
        inline_policy: !policy allow
    - type: aws_ssoadmin_account_assignment
      create: {target_id: "111122223333"}
  expect:
    added: [{subject: permission-set~S, policy: allow}, {subject: permission-set~S, policy: deny}]
    unexamined: [known]

- name: Two resources set the policy of a queue
  resources:
    - type: aws_sqs_queue
      create: {arn: "arn:aws:sqs:us-east-1:111122223333:q", policy: !unknown value}
    - type: aws_sqs_queue_policy
      create:
        queue_url: "https://sqs.us-east-1.amazonaws.com/111122223333/q"
        policy: !policy open
  expect:
    added: [{subject: q, policy: open}]
    unexamined: [undetermined, undetermined]

- name: Statements are assembled
  resources:
    - type: aws_lambda_function_url
      create: {function_name: f, authorization_type: NONE}
    - type: aws_lambda_function_url
      create: {function_name: g, authorization_type: AWS_IAM}
    - type: aws_cloudwatch_event_permission
      create: {principal: "444455556666", statement_id: s}
  expect:
    added: [{subject: default, policy: open}, {subject: f, policy: open}]

- name: An SCP is detached from the account and from a unit
  resources:
    - type: aws_organizations_policy
      existing: {id: p-1, content: !policy deny}
    - type: aws_organizations_policy_attachment
      destroy: {policy_id: p-1, target_id: "111122223333"}
    - type: aws_organizations_policy_attachment
      destroy: {policy_id: p-1, target_id: ou-1}
  expect:
    removed: [{subject: scp, policy: deny}]
    unplaced: [ou-1]

- name: An SCP is hidden, and an account moves
  resources:
    - type: aws_organizations_policy
      existing: {id: p-1, content: !policy deny}
      update: {content: !unknown value}
    - type: aws_organizations_account
      existing: {id: "111122223333", parent_id: ou-1}
      update: {parent_id: ou-2}
  expect:
    unexamined: [known, undetermined]

- name: Changes that are not examined
  resources:
    - type: aws_iam_access_key
      create: {user: ann}
    - type: aws_iot_policy
      create: {policy: !unknown value}
    - type: aws_s3_bucket_acl
      create: {acl: public-read}
    - type: aws_something
      create: {block: [{text: !policy allow}]}
    - type: aws_vpc_endpoint_policy
      destroy: {vpc_endpoint_id: e, policy: !policy open}
  expect:
    unexamined: [known, undetermined, known, known, known]

- name: Harmless changes
  resources:
    - type: aws_iam_user
      create: {name: new}
    - type: aws_iam_access_key
      create: {user: new}
    - type: aws_ecr_lifecycle_policy
      create: {policy: !unknown value}
    - type: aws_s3_bucket_acl
      create: {acl: private}
    - type: aws_iam_saml_provider
      existing: {name: p}
      update: {tags: {a: b}}
    - type: aws_vpc_endpoint
      destroy: {id: e, policy: !policy open}
    - type: aws_vpc_endpoint_policy
      destroy: {vpc_endpoint_id: e, policy: !policy open}
  expect: {}

- name: A trust policy names a new provider with an escape
  resources:
    - type: aws_iam_role
      existing:
        name: ci
        assume_role_policy: >-
          {"Statement": {"Effect": "Allow", "Action": "sts:AssumeRoleWithSAML",
          "Principal": {"Federated": "arn:aws:iam::111122223333:saml-provider/c\u006frp"}}}
    - type: aws_iam_saml_provider
      create: {name: corp}
  expect:
    unexamined: [known]

- name: A policy variable reads an unknown tag
  resources:
    - type: aws_iam_user_policy
      existing:
        user: ann
        name: home
        policy: >-
          {"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "s3:*",
          "Resource": "arn:aws:s3:::${aws:PrincipalTag/TEAM, 'none'}/*"}}
    - type: aws_iam_user
      existing: {name: ann}
      update: {tags: {Team: !unknown value}}
  expect:
    unexamined: [undetermined]

- name: A policy has the key of an unknown tag only in other places
  resources:
    - type: aws_iam_user_policy
      existing:
        user: ann
        name: home
        policy: >-
          {"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::tag/team",
          "Condition": {"StringEquals": {"aws:PrincipalTag/teammate": "a"}}}}
    - type: aws_iam_user
      existing: {name: ann}
      update: {tags: {team: !unknown value}}
  expect: {}

- name: An organization policy that is not modeled changes, is detached and is disabled
  resources:
    - type: aws_organizations_policy
      existing: {id: p-1, type: S3_POLICY, content: '{"@@assign": "all"}'}
      update: {content: '{"@@assign": "none"}'}
    - type: aws_organizations_policy_attachment
      destroy: {policy_id: p-1, target_id: r-1}
    - type: aws_organizations_organization
      existing: {enabled_policy_types: [S3_POLICY]}
      update: {enabled_policy_types: []}
  expect:
    unexamined: [known, known, known]

- name: An organization policy of a future type is deleted
  resources:
    - type: aws_organizations_policy
      destroy: {id: p-1, type: FUTURE_POLICY, content: "{}"}
  expect:
    unexamined: [known]

- name: A tag policy changes and is detached, and a policy that is not modeled stays
  resources:
    - type: aws_organizations_policy
      existing: {id: p-1, type: TAG_POLICY, content: "{}"}
      update: {content: '{"tags": {}}'}
    - type: aws_organizations_policy_attachment
      destroy: {policy_id: p-1, target_id: r-1}
    - type: aws_organizations_policy
      existing: {id: p-2, type: DECLARATIVE_POLICY_EC2, content: "{}"}
  expect: {}
