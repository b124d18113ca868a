# The resource types and attributes that can affect access, and that the snapshots do not express.
# `Rules` in src/accounts/unexamined/rules.rs describes the fields. `*` matches any text.

access_control_types:
  - aws_iam_*
  - aws_organizations_*
  - aws_ssoadmin_*
  - aws_controltower_control
  - awscc_iam_*
  - awscc_organizations_*
  - awscc_sso_*

harmless_types:
  - aws_iam_account_alias
  - aws_iam_account_password_policy
  - aws_iam_server_certificate
  - aws_iam_security_token_service_preferences
  - aws_iam_service_linked_role
  - aws_iam_virtual_mfa_device
  - aws_organizations_tag
  - aws_organizations_aws_service_access
  - aws_ssoadmin_application

credential_types:
  - aws_iam_access_key
  - aws_iam_user_login_profile
  - aws_iam_user_ssh_key
  - aws_iam_service_specific_credential
  - aws_iam_signing_certificate

grant_types:
  - aws_ssoadmin_account_assignment
  - aws_ssoadmin_application_assignment
  - aws_identitystore_group_membership
  - aws_iam_saml_provider
  - aws_iam_openid_connect_provider
  - aws_kms_grant
  - aws_organizations_delegated_administrator
  - aws_lambda_layer_version_permission
  - aws_ami_launch_permission
  - aws_ram_principal_association
  - aws_ram_resource_association
  - aws_ram_resource_share_associations_exclusive
  - aws_snapshot_create_volume_permission
  - aws_signer_signing_profile_permission
  - aws_s3control_access_grant
  - aws_network_interface_permission
  - aws_redshift_data_share_authorization
  - aws_rolesanywhere_*
  - aws_servicecatalog_portfolio_share
  - awscc_lambda_permission
  - awscc_lambda_layer_version_permission
  - awscc_ram_resource_share
  - awscc_identitystore_group_membership
  - aws_ssm_activation
  - aws_iot_role_alias
  - aws_lakeformation_permissions
  - "*_admin_account"

template_types:
  - aws_cloudformation_stack*
  - awscc_cloudformation_stack*
  - aws_serverlessapplicationrepository_cloudformation_stack
  - aws_servicecatalog_provisioned_product
  - aws_cloudcontrolapi_resource

policy_attributes:
  - policy
  - "*policy_document"
  - access_policy
  - access_policies
  - "*resource_policy"
  - repository_policy
  - repository_policy_text
  - session_policy
  - key_policy
  - inline_policy
  - file_system_policy
  - policy_template

other_policy_types:
  - "*_lifecycle_policy"
  - "*_data_protection_policy"
  - aws_iot_policy_attachment
  - aws_cloudwatch_log_account_policy
  - aws_cloudwatch_log_index_policy
  - aws_networkmanager_*
  - aws_verifiedaccess_*
  - aws_opensearchserverless_security_policy
  - aws_ses_receipt_filter

private_acls:
  - private
  - bucket-owner-*
  - log-delivery-write
  - aws-exec-read

incidental_attributes:
  - id
  - arn
  - tags
  - tags_all
  - description
  - timeouts

policy_blocks:
  aws_s3control_multi_region_access_point_policy: details
  aws_fsx_s3_access_point_attachment: s3_access_point
