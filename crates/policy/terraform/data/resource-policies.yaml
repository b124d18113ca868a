# The resource types that set a resource policy. `PolicyType` in src/accounts/resource_policies.rs
# describes the fields.

aws_acmpca_policy:
  policy_attribute: policy
  name_attributes: [resource_arn]
  service: acm-pca

aws_api_gateway_rest_api:
  is_resource: true
  policy_attribute: policy
  name_attributes: [id]
  service: execute-api

aws_api_gateway_rest_api_policy:
  policy_attribute: policy
  name_attributes: [rest_api_id]
  service: execute-api

aws_backup_vault_policy:
  policy_attribute: policy
  name_attributes: [backup_vault_name]
  service: backup
  resource_prefix: "backup-vault:"

aws_cloudwatch_event_bus_policy:
  policy_attribute: policy
  name_attributes: [event_bus_name]
  service: events
  resource_prefix: event-bus/

aws_cloudwatch_event_permission:
  name_attributes: [event_bus_name]
  service: events
  resource_prefix: event-bus/

aws_cloudwatch_log_delivery_destination_policy:
  policy_attribute: delivery_destination_policy
  name_attributes: [delivery_destination_name]
  service: logs
  resource_prefix: "delivery-destination:"

aws_cloudwatch_log_destination_policy:
  policy_attribute: access_policy
  name_attributes: [destination_name]
  service: logs
  resource_prefix: "destination:"

aws_cloudwatch_log_resource_policy:
  policy_attribute: policy_document
  name_attributes: [resource_arn, policy_name]
  service: logs
  resource_prefix: "resource-policy:"

aws_codeartifact_domain_permissions_policy:
  policy_attribute: policy_document
  name_attributes: [domain]
  service: codeartifact
  resource_prefix: domain/

aws_codeartifact_repository_permissions_policy:
  policy_attribute: policy_document
  parent_attribute: domain
  name_attributes: [repository]
  service: codeartifact
  resource_prefix: repository/

aws_codebuild_resource_policy:
  policy_attribute: policy
  name_attributes: [resource_arn]
  service: codebuild

aws_dynamodb_resource_policy:
  policy_attribute: policy
  name_attributes: [resource_arn]
  service: dynamodb

aws_ecr_registry_policy:
  policy_attribute: policy
  service: ecr
  resource_prefix: registry/

aws_ecr_repository_policy:
  policy_attribute: policy
  name_attributes: [repository]
  service: ecr
  resource_prefix: repository/

aws_ecrpublic_repository_policy:
  policy_attribute: policy
  name_attributes: [repository_name]
  service: ecr-public
  resource_prefix: repository/

aws_efs_file_system_policy:
  policy_attribute: policy
  name_attributes: [file_system_id]
  service: elasticfilesystem
  resource_prefix: file-system/

aws_elasticsearch_domain:
  is_resource: true
  policy_attribute: access_policies
  name_attributes: [domain_name]
  service: es
  resource_prefix: domain/

aws_elasticsearch_domain_policy:
  policy_attribute: access_policies
  name_attributes: [domain_name]
  service: es
  resource_prefix: domain/

aws_glacier_vault:
  is_resource: true
  policy_attribute: access_policy
  name_attributes: [name]
  service: glacier
  resource_prefix: vaults/

aws_glue_resource_policy:
  policy_attribute: policy
  service: glue
  resource_prefix: catalog/

aws_kinesis_resource_policy:
  policy_attribute: policy
  name_attributes: [resource_arn]
  service: kinesis

aws_kms_external_key:
  is_resource: true
  policy_attribute: policy
  name_attributes: [arn]
  service: kms
  resource_prefix: key/

aws_kms_key:
  is_resource: true
  policy_attribute: policy
  name_attributes: [arn]
  service: kms
  resource_prefix: key/

aws_kms_key_policy:
  policy_attribute: policy
  name_attributes: [key_id]
  service: kms
  resource_prefix: key/

aws_kms_replica_external_key:
  is_resource: true
  policy_attribute: policy
  name_attributes: [arn]
  service: kms
  resource_prefix: key/

aws_kms_replica_key:
  is_resource: true
  policy_attribute: policy
  name_attributes: [arn]
  service: kms
  resource_prefix: key/

aws_lambda_function_url:
  name_attributes: [function_name]
  service: lambda
  resource_prefix: "function:"

aws_lambda_permission:
  name_attributes: [function_name]
  service: lambda
  resource_prefix: "function:"

aws_media_store_container_policy:
  policy_attribute: policy
  name_attributes: [container_name]
  service: mediastore
  resource_prefix: container/

aws_msk_cluster_policy:
  policy_attribute: policy
  name_attributes: [cluster_arn]
  service: kafka

aws_networkfirewall_resource_policy:
  policy_attribute: policy
  name_attributes: [resource_arn]
  service: network-firewall

aws_oam_sink_policy:
  policy_attribute: policy
  name_attributes: [sink_identifier]
  service: oam
  resource_prefix: sink/

aws_opensearch_domain:
  is_resource: true
  policy_attribute: access_policies
  name_attributes: [domain_name]
  service: es
  resource_prefix: domain/

aws_opensearch_domain_policy:
  policy_attribute: access_policies
  name_attributes: [domain_name]
  service: es
  resource_prefix: domain/

aws_prometheus_resource_policy:
  policy_attribute: policy_document
  name_attributes: [workspace_id]
  service: aps
  resource_prefix: workspace/

aws_redshift_resource_policy:
  policy_attribute: policy
  name_attributes: [resource_arn]
  service: redshift

aws_redshiftserverless_resource_policy:
  policy_attribute: policy
  name_attributes: [resource_arn]
  service: redshift-serverless

aws_s3_access_point:
  is_resource: true
  policy_attribute: policy
  name_attributes: [arn]
  service: s3
  resource_prefix: accesspoint/

aws_s3_bucket:
  is_resource: true
  policy_attribute: policy
  name_attributes: [bucket, arn]
  service: s3
  is_bucket: true

aws_s3_bucket_policy:
  policy_attribute: policy
  name_attributes: [bucket]
  service: s3
  is_bucket: true

aws_s3control_access_point_policy:
  policy_attribute: policy
  name_attributes: [access_point_arn]
  service: s3
  resource_prefix: accesspoint/

aws_s3control_object_lambda_access_point_policy:
  policy_attribute: policy
  name_attributes: [name]
  service: s3-object-lambda
  resource_prefix: accesspoint/

aws_s3tables_table_bucket_policy:
  policy_attribute: resource_policy
  name_attributes: [table_bucket_arn]
  service: s3tables

aws_s3vectors_vector_bucket_policy:
  policy_attribute: policy
  name_attributes: [vector_bucket_arn]
  service: s3vectors

aws_sagemaker_model_package_group_policy:
  policy_attribute: resource_policy
  name_attributes: [model_package_group_name]
  service: sagemaker
  resource_prefix: model-package-group/

aws_schemas_registry_policy:
  policy_attribute: policy
  name_attributes: [registry_name]
  service: schemas
  resource_prefix: registry/

aws_secretsmanager_secret:
  is_resource: true
  policy_attribute: policy
  name_attributes: [arn]
  service: secretsmanager
  resource_prefix: "secret:"

aws_secretsmanager_secret_policy:
  policy_attribute: policy
  name_attributes: [secret_arn]
  service: secretsmanager
  resource_prefix: "secret:"

aws_sns_topic:
  is_resource: true
  policy_attribute: policy
  name_attributes: [arn]
  service: sns

aws_sns_topic_policy:
  policy_attribute: policy
  name_attributes: [arn]
  service: sns

aws_sqs_queue:
  is_resource: true
  policy_attribute: policy
  name_attributes: [arn]
  service: sqs

aws_sqs_queue_policy:
  policy_attribute: policy
  name_attributes: [queue_url]
  service: sqs
