# Cases for src/accounts/tests.rs, which describes the fields.

- name: One setting of a bucket is switched off, and one becomes unknown
  resources:
    - type: aws_s3_bucket_public_access_block
      existing: &blocked
        bucket: data
        block_public_acls: true
        block_public_policy: true
        ignore_public_acls: true
        restrict_public_buckets: true
      update: {block_public_policy: false, ignore_public_acls: !unknown flag}
  expect:
    disabled:
      - target: &bucket arn:aws:s3:::data
        settings: [block_public_policy, ignore_public_acls]

- name: A setting is switched on, and others stay off
  resources:
    - type: aws_s3_bucket_public_access_block
      existing: &partly
        bucket: data
        block_public_acls: true
        block_public_policy: false
        ignore_public_acls: true
        restrict_public_buckets: false
      update: {block_public_policy: true}
  expect: {}

- name: A new block has settings that are off
  resources:
    - type: aws_s3_bucket_public_access_block
      create: *partly
  expect:
    disabled: [{target: *bucket, settings: [block_public_policy, restrict_public_buckets]}]

- name: A new block has all settings on
  resources:
    - type: aws_s3_bucket_public_access_block
      create: *blocked
  expect: {}

- name: A block is destroyed, and its bucket remains
  resources:
    - type: aws_s3_bucket
      existing: {bucket: data}
    - type: aws_s3_bucket_public_access_block
      destroy: *partly
  expect:
    disabled: [{target: *bucket, settings: [block_public_acls, ignore_public_acls]}]

- name: A block is destroyed with its bucket
  resources:
    - type: aws_s3_bucket
      destroy: {bucket: data}
    - type: aws_s3_bucket_public_access_block
      destroy: *blocked
  expect: {}

- name: A block is destroyed only in Terraform
  resources:
    - type: aws_s3_bucket_public_access_block
      destroy: {bucket: data, block_public_acls: true, skip_destroy: true}
  expect: {}

- name: A block is recreated under another address, and may be destroyed last
  resources:
    - type: aws_s3_bucket_public_access_block
      destroy: *partly
    - type: aws_s3_bucket_public_access_block
      create: *partly
  expect:
    disabled: [{target: *bucket, settings: [block_public_acls, ignore_public_acls]}]

- name: A duplicate of an unchanged block is destroyed
  resources:
    - type: aws_s3_bucket_public_access_block
      destroy: *partly
    - type: aws_s3_bucket_public_access_block
      existing: *partly
  expect:
    disabled: [{target: *bucket, settings: [block_public_acls, ignore_public_acls]}]

- name: A block is pointed at another bucket
  resources:
    - type: aws_s3_bucket_public_access_block
      existing: *blocked
      update: {bucket: other}
      replace: true
  expect:
    disabled:
      - target: *bucket
        settings: &all
          - block_public_acls
          - block_public_policy
          - ignore_public_acls
          - restrict_public_buckets

- name: The block of the account is destroyed
  resources:
    - type: aws_s3_account_public_access_block
      destroy: {account_id: &account "111122223333", block_public_policy: true}
  expect:
    disabled: [{target: *account, settings: [block_public_policy]}]

- name: Access points switch settings off
  resources:
    - type: aws_s3_access_point
      existing:
        arn: &point arn:aws:s3:us-east-1:111122223333:accesspoint/a
        public_access_block_configuration: [*blocked]
      update: {public_access_block_configuration: [*partly]}
    - type: aws_s3control_multi_region_access_point
      create:
        arn: &multi arn:aws:s3::111122223333:accesspoint/m.mrap
        details: [{public_access_block: !unknown block}]
  expect:
    disabled:
      - {target: *point, settings: [block_public_policy, restrict_public_buckets]}
      - {target: *multi, settings: *all}

- name: Access points are created with the defaults, or destroyed
  resources:
    - type: aws_s3_access_point
      create: {arn: *point, public_access_block_configuration: []}
    - type: aws_s3control_multi_region_access_point
      destroy: {arn: *multi, details: [{public_access_block: [*blocked]}]}
  expect: {}

- name: Other services weaken their blocks
  resources:
    - type: aws_ebs_snapshot_block_public_access
      existing: {state: block-all-sharing}
      update: {state: block-new-sharing}
    - type: aws_ec2_image_block_public_access
      create: {state: unblocked}
    - type: aws_emr_block_public_access_configuration
      create:
        block_public_security_group_rules: true
        permitted_public_security_group_rule_range: [{min_range: 0, max_range: 65535}]
    - type: aws_secretsmanager_secret_policy
      existing:
        secret_arn: &secret arn:aws:secretsmanager:us-east-1:111122223333:secret:s
        block_public_policy: true
      update: {block_public_policy: null}
    - type: aws_vpc_block_public_access_exclusion
      create: {vpc_id: vpc-1, internet_gateway_exclusion_mode: allow-egress}
    - type: aws_vpc_block_public_access_options
      destroy: {internet_gateway_block_mode: block-ingress}
  expect:
    disabled:
      - {target: *account, settings: [state]}
      - {target: *account, settings: [state]}
      - {target: *account, settings: [permitted_public_security_group_rule_range]}
      - {target: *secret, settings: [block_public_policy]}
      - {target: vpc-1, settings: [internet_gateway_exclusion_mode]}
      - {target: *account, settings: [internet_gateway_block_mode]}

- name: Other services keep or strengthen their blocks
  resources:
    - type: aws_ebs_snapshot_block_public_access
      create: {state: block-new-sharing}
    - type: aws_ec2_image_block_public_access
      destroy: {state: block-new-sharing}
    - type: aws_emr_block_public_access_configuration
      create:
        block_public_security_group_rules: true
        permitted_public_security_group_rule_range: [{min_range: 22, max_range: 22}]
    - type: aws_secretsmanager_secret_policy
      create: {secret_arn: *secret, block_public_policy: false}
    - type: aws_vpc_block_public_access_exclusion
      destroy: {vpc_id: vpc-1, internet_gateway_exclusion_mode: allow-egress}
    - type: aws_vpc_block_public_access_options
      existing: {internet_gateway_block_mode: block-ingress}
      update: {internet_gateway_block_mode: block-bidirectional}
  expect: {}
