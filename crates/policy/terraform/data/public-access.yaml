# The resource types that block public access. `BlockType` in src/accounts/public_access.rs
# describes the fields.

aws_s3_bucket_public_access_block:
  scope: bucket
  target_attributes: [bucket]
  settings: &s3
    - block_public_acls
    - block_public_policy
    - ignore_public_acls
    - restrict_public_buckets
  default: true
  is_off_when_destroyed: true

aws_s3_account_public_access_block:
  scope: account
  target_attributes: [account_id]
  settings: *s3
  default: true
  is_off_when_destroyed: true

aws_s3_access_point:
  scope: resource
  target_attributes: [arn]
  block: public_access_block_configuration
  settings: *s3
  default: true

aws_s3control_multi_region_access_point:
  scope: resource
  target_attributes: [arn]
  block: details.public_access_block
  settings: *s3
  default: true

awscc_s3_bucket:
  scope: bucket
  target_attributes: [bucket_name, id]
  block: public_access_block_configuration
  settings: *s3
  default: true

awscc_s3_access_point:
  scope: resource
  target_attributes: [arn]
  block: public_access_block_configuration
  settings: *s3
  default: true

aws_ebs_snapshot_block_public_access:
  scope: region
  settings: [state]
  levels: [unblocked, block-new-sharing, block-all-sharing]
  default: block-new-sharing
  is_off_when_destroyed: true

# Destroying this resource leaves the setting as it is.
aws_ec2_image_block_public_access:
  scope: region
  settings: [state]
  levels: [unblocked, block-new-sharing]
  default: block-new-sharing

# Destroying this resource restores the default.
aws_emr_block_public_access_configuration:
  scope: region
  settings: [block_public_security_group_rules]
  default: true
  exceptions:
    attribute: permitted_public_security_group_rule_range
    default: [{min_range: 22, max_range: 22}]

aws_vpc_block_public_access_options:
  scope: region
  settings: [internet_gateway_block_mode]
  levels: ["off", block-ingress, block-bidirectional]
  default: block-ingress
  is_off_when_destroyed: true

# The provider has no level `none`. It stands for the absence of an exclusion.
aws_vpc_block_public_access_exclusion:
  scope: resource
  target_attributes: [subnet_id, vpc_id]
  settings: [internet_gateway_exclusion_mode]
  levels: [allow-bidirectional, allow-egress, none]
  default: none

aws_secretsmanager_secret_policy:
  scope: resource
  target_attributes: [secret_arn]
  settings: [block_public_policy]
  default: false
