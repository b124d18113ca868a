# The formats of the identifiers of new resources, by type. The schema is `ResourceType`.
#
# In a format, `{partition}`, `{region}` and `{account}` are those of the resource, and
# `{generated}` is text that AWS chooses. Any other name in braces is an attribute of the resource.
aws_acm_certificate:
  formats:
    arn: arn:{partition}:acm:{region}:{account}:certificate/{generated}
    id: "{arn}"
aws_api_gateway_rest_api:
  formats:
    arn: arn:{partition}:apigateway:{region}::/restapis/{id}
    execution_arn: arn:{partition}:execute-api:{region}:{account}:{id}
aws_api_gateway_stage:
  formats:
    arn: arn:{partition}:apigateway:{region}::/restapis/{rest_api_id}/stages/{stage_name}
    execution_arn: arn:{partition}:execute-api:{region}:{account}:{rest_api_id}/{stage_name}
aws_apigatewayv2_api:
  formats:
    arn: arn:{partition}:apigateway:{region}::/apis/{id}
    execution_arn: arn:{partition}:execute-api:{region}:{account}:{id}
aws_apigatewayv2_stage:
  formats:
    arn: arn:{partition}:apigateway:{region}::/apis/{api_id}/stages/{name}
    execution_arn: arn:{partition}:execute-api:{region}:{account}:{api_id}/{name}
    id: "{name}"
aws_apprunner_service:
  name_attribute: service_name
  formats:
    arn: arn:{partition}:apprunner:{region}:{account}:service/{service_name}/{generated}
    id: "{arn}"
aws_appsync_graphql_api:
  formats:
    arn: arn:{partition}:appsync:{region}:{account}:apis/{id}
aws_athena_workgroup:
  formats:
    arn: arn:{partition}:athena:{region}:{account}:workgroup/{name}
    id: "{name}"
aws_backup_vault:
  formats:
    arn: arn:{partition}:backup:{region}:{account}:backup-vault:{name}
    id: "{name}"
aws_batch_job_definition:
  formats:
    arn: arn:{partition}:batch:{region}:{account}:job-definition/{name}:{generated}
    id: "{arn}"
aws_cloudformation_stack:
  formats:
    id: arn:{partition}:cloudformation:{region}:{account}:stack/{name}/{generated}
aws_cloudfront_distribution:
  formats:
    arn: arn:{partition}:cloudfront::{account}:distribution/{id}
aws_cloudfront_origin_access_identity:
  formats:
    iam_arn: arn:{partition}:iam::cloudfront:user/CloudFront Origin Access Identity {id}
aws_cloudtrail:
  formats:
    arn: arn:{partition}:cloudtrail:{region}:{account}:trail/{name}
    id: "{arn}"
aws_cloudwatch_event_api_destination:
  formats:
    arn: arn:{partition}:events:{region}:{account}:api-destination/{name}/{generated}
    id: "{name}"
aws_cloudwatch_event_bus:
  formats:
    arn: arn:{partition}:events:{region}:{account}:event-bus/{name}
    id: "{name}"
aws_cloudwatch_event_connection:
  formats:
    arn: arn:{partition}:events:{region}:{account}:connection/{name}/{generated}
    id: "{name}"
aws_cloudwatch_event_rule:
  formats:
    arn: arn:{partition}:events:{region}:{account}:rule/{event_bus_name}/{name}
aws_cloudwatch_log_group:
  includes_data_source: true
  formats:
    arn: arn:{partition}:logs:{region}:{account}:log-group:{name}
    id: "{name}"
aws_cloudwatch_log_stream:
  formats:
    arn: arn:{partition}:logs:{region}:{account}:log-group:{log_group_name}:log-stream:{name}
    id: "{name}"
aws_cloudwatch_metric_alarm:
  name_attribute: alarm_name
  formats:
    arn: arn:{partition}:cloudwatch:{region}:{account}:alarm:{alarm_name}
    id: "{alarm_name}"
aws_codebuild_project:
  formats:
    arn: arn:{partition}:codebuild:{region}:{account}:project/{name}
    id: "{arn}"
aws_codepipeline:
  formats:
    arn: arn:{partition}:codepipeline:{region}:{account}:{name}
    id: "{name}"
aws_cognito_identity_pool:
  formats:
    arn: arn:{partition}:cognito-identity:{region}:{account}:identitypool/{id}
    id: "{region}:{generated}"
aws_cognito_user_pool:
  formats:
    arn: arn:{partition}:cognito-idp:{region}:{account}:userpool/{id}
    id: "{region}_{generated}"
aws_db_instance:
  name_attribute: identifier
  formats:
    arn: arn:{partition}:rds:{region}:{account}:db:{identifier}
aws_dynamodb_table:
  formats:
    arn: arn:{partition}:dynamodb:{region}:{account}:table/{name}
    id: "{name}"
    stream_arn: "{arn}/stream/{generated}"
aws_ecr_repository:
  formats:
    arn: arn:{partition}:ecr:{region}:{account}:repository/{name}
    id: "{name}"
    registry_id: "{account}"
aws_ecs_cluster:
  formats:
    arn: arn:{partition}:ecs:{region}:{account}:cluster/{name}
    id: "{arn}"
aws_ecs_service:
  formats:
    arn: arn:{partition}:ecs:{region}:{account}:service/{generated}/{name}
    id: "{arn}"
aws_ecs_task_definition:
  name_attribute: family
  formats:
    arn: "{arn_without_revision}:{generated}"
    arn_without_revision: arn:{partition}:ecs:{region}:{account}:task-definition/{family}
    id: "{family}"
aws_efs_access_point:
  formats:
    arn: arn:{partition}:elasticfilesystem:{region}:{account}:access-point/{id}
    id: fsap-{generated}
aws_efs_file_system:
  formats:
    arn: arn:{partition}:elasticfilesystem:{region}:{account}:file-system/{id}
    id: fs-{generated}
aws_eks_cluster:
  formats:
    arn: arn:{partition}:eks:{region}:{account}:cluster/{name}
    id: "{name}"
    issuer: https://oidc.eks.{region}.amazonaws.com/id/{generated}
aws_eks_node_group:
  name_attribute: node_group_name
  formats:
    arn:
      arn:{partition}:eks:{region}:{account}:nodegroup/{cluster_name}/{node_group_name}/{generated}
aws_eks_pod_identity_association:
  formats:
    association_arn:
      arn:{partition}:eks:{region}:{account}:podidentityassociation/{cluster_name}/{association_id}
aws_elasticsearch_domain:
  name_attribute: domain_name
  formats:
    arn: arn:{partition}:es:{region}:{account}:domain/{domain_name}
    id: "{arn}"
aws_glue_catalog_database:
  formats:
    arn: arn:{partition}:glue:{region}:{account}:database/{name}
aws_glue_crawler:
  formats:
    arn: arn:{partition}:glue:{region}:{account}:crawler/{name}
    id: "{name}"
aws_glue_dev_endpoint:
  formats:
    arn: arn:{partition}:glue:{region}:{account}:devEndpoint/{name}
    id: "{name}"
aws_glue_job:
  formats:
    arn: arn:{partition}:glue:{region}:{account}:job/{name}
    id: "{name}"
aws_iam_group:
  formats:
    arn: arn:{partition}:iam::{account}:group{path}{name}
    id: "{name}"
aws_iam_instance_profile:
  formats:
    arn: arn:{partition}:iam::{account}:instance-profile{path}{name}
    id: "{name}"
aws_iam_openid_connect_provider:
  name_attribute: url
  formats:
    arn: arn:{partition}:iam::{account}:oidc-provider/{url}
    id: "{arn}"
aws_iam_policy:
  formats:
    arn: arn:{partition}:iam::{account}:policy{path}{name}
    id: "{arn}"
aws_iam_role:
  formats:
    arn: arn:{partition}:iam::{account}:role{path}{name}
    id: "{name}"
    unique_id: AROA{generated}
aws_iam_saml_provider:
  formats:
    arn: arn:{partition}:iam::{account}:saml-provider/{name}
    id: "{arn}"
aws_iam_service_linked_role:
  formats:
    arn: arn:{partition}:iam::{account}:role{path}{name}
    id: "{arn}"
    path: /aws-service-role/{aws_service_name}/
aws_iam_user:
  formats:
    arn: arn:{partition}:iam::{account}:user{path}{name}
    id: "{name}"
    unique_id: AIDA{generated}
aws_instance:
  formats:
    arn: arn:{partition}:ec2:{region}:{account}:instance/{id}
    id: i-{generated}
aws_kinesis_firehose_delivery_stream:
  formats:
    arn: arn:{partition}:firehose:{region}:{account}:deliverystream/{name}
    id: "{arn}"
aws_kinesis_stream:
  formats:
    arn: arn:{partition}:kinesis:{region}:{account}:stream/{name}
    id: "{arn}"
aws_kms_alias:
  formats:
    arn: arn:{partition}:kms:{region}:{account}:{name}
    id: "{name}"
aws_kms_external_key:
  formats:
    arn: arn:{partition}:kms:{region}:{account}:key/{id}
aws_kms_key:
  formats:
    arn: arn:{partition}:kms:{region}:{account}:key/{key_id}
    id: "{key_id}"
aws_kms_replica_external_key:
  formats:
    arn: arn:{partition}:kms:{region}:{account}:key/{key_id}
    id: "{key_id}"
aws_kms_replica_key:
  formats:
    arn: arn:{partition}:kms:{region}:{account}:key/{key_id}
    id: "{key_id}"
aws_lambda_alias:
  formats:
    arn: arn:{partition}:lambda:{region}:{account}:function:{function_name}:{name}
    id: "{arn}"
aws_lambda_function:
  name_attribute: function_name
  formats:
    arn: arn:{partition}:lambda:{region}:{account}:function:{function_name}
    id: "{function_name}"
    qualified_arn: "{arn}:{version}"
    version: "{generated}"
aws_lambda_layer_version:
  name_attribute: layer_name
  formats:
    arn: "{layer_arn}:{generated}"
    id: "{arn}"
    layer_arn: arn:{partition}:lambda:{region}:{account}:layer:{layer_name}
aws_launch_configuration:
  formats:
    arn: arn:{partition}:autoscaling:{region}:{account}:launchConfiguration:{generated}
    id: "{name}"
aws_launch_template:
  formats:
    arn: arn:{partition}:ec2:{region}:{account}:launch-template/{id}
    id: lt-{generated}
aws_lb_target_group:
  formats:
    arn: arn:{partition}:elasticloadbalancing:{region}:{account}:targetgroup/{name}/{generated}
    id: "{arn}"
aws_mwaa_environment:
  formats:
    arn: arn:{partition}:airflow:{region}:{account}:environment/{name}
    id: "{name}"
aws_opensearch_domain:
  name_attribute: domain_name
  formats:
    arn: arn:{partition}:es:{region}:{account}:domain/{domain_name}
    id: "{arn}"
aws_organizations_organization:
  formats:
    arn: arn:{partition}:organizations::{account}:organization/{id}
    id: o-{generated}
aws_organizations_organizational_unit:
  formats:
    arn: arn:{partition}:organizations::{account}:ou/o-{generated}/{id}
    id: ou-{generated}-{generated}
aws_organizations_policy:
  formats:
    arn: arn:{partition}:organizations::{account}:policy/{generated}/{id}
    id: p-{generated}
aws_pipes_pipe:
  formats:
    arn: arn:{partition}:pipes:{region}:{account}:pipe/{name}
    id: "{name}"
aws_rds_cluster:
  name_attribute: cluster_identifier
  formats:
    arn: arn:{partition}:rds:{region}:{account}:cluster:{cluster_identifier}
    id: "{cluster_identifier}"
aws_route53_zone:
  formats:
    arn: arn:{partition}:route53:::hostedzone/{zone_id}
    id: "{zone_id}"
aws_s3_access_point:
  formats:
    arn: arn:{partition}:s3:{region}:{account}:accesspoint/{name}
aws_s3_bucket:
  name_attribute: bucket
  formats:
    arn: arn:{partition}:s3:::{bucket}
    id: "{bucket}"
aws_s3_bucket_ownership_controls:
  formats:
    id: "{bucket}"
aws_s3_bucket_public_access_block:
  formats:
    id: "{bucket}"
aws_s3_bucket_versioning:
  formats:
    id: "{bucket}"
aws_s3_directory_bucket:
  name_attribute: bucket
  formats:
    arn: arn:{partition}:s3express:{region}:{account}:bucket/{bucket}
    id: "{bucket}"
aws_sagemaker_notebook_instance:
  formats:
    arn: arn:{partition}:sagemaker:{region}:{account}:notebook-instance/{name}
    id: "{name}"
aws_scheduler_schedule:
  formats:
    arn: arn:{partition}:scheduler:{region}:{account}:schedule/{group_name}/{name}
aws_secretsmanager_secret:
  formats:
    arn: arn:{partition}:secretsmanager:{region}:{account}:secret:{name}-{generated}
    id: "{arn}"
aws_security_group:
  formats:
    arn: arn:{partition}:ec2:{region}:{account}:security-group/{id}
    id: sg-{generated}
aws_sfn_state_machine:
  formats:
    arn: arn:{partition}:states:{region}:{account}:stateMachine:{name}
    id: "{arn}"
aws_sns_topic:
  includes_data_source: true
  formats:
    arn: arn:{partition}:sns:{region}:{account}:{name}
    id: "{arn}"
    owner: "{account}"
aws_sqs_queue:
  includes_data_source: true
  formats:
    arn: arn:{partition}:sqs:{region}:{account}:{name}
    id: "{url}"
    url: https://sqs.{region}.amazonaws.com/{account}/{name}
aws_ssm_document:
  formats:
    arn: arn:{partition}:ssm:{region}:{account}:document/{name}
    id: "{name}"
aws_ssm_parameter:
  formats:
    arn: arn:{partition}:ssm:{region}:{account}:parameter/{name}
    id: "{name}"
aws_ssoadmin_permission_set:
  formats:
    arn: arn:{partition}:sso:::permissionSet/{generated}
aws_subnet:
  formats:
    arn: arn:{partition}:ec2:{region}:{account}:subnet/{id}
    id: subnet-{generated}
aws_vpc:
  formats:
    arn: arn:{partition}:ec2:{region}:{account}:vpc/{id}
    id: vpc-{generated}
aws_vpc_endpoint:
  formats:
    arn: arn:{partition}:ec2:{region}:{account}:vpc-endpoint/{id}
    id: vpce-{generated}
