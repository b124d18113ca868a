# The resource types that run as a role. `Table` in src/accounts/workloads/table.rs describes the
# fields. The attributes are those of version 6.46 of the AWS provider.
#
# A type needs an entry if `policy escalation` has a step for it, or if the rules in `other_types`
# get its roles, its service or its ARN wrong.

other_types:
  role_attributes: ["*role*", "*credentials", "*credentials_arn"]
  unknown_role_attributes: [role, "*_role", "*role_arn", "*role_arns", iam_roles]
  instance_profile_attributes:
    - "*instance_profile"
    - "*instance_profile_arn"
    - "*instance_profile_name"
  task_definition_attributes: [task_definition]
  ignored_attributes:
    - tags
    - tags_all
    - "*variables"
    - environment
    - saml_options
    - iam_action_definition
  ignored_types:
    - aws_iam_*
    - awscc_iam_*
    - aws_organizations_*
    - aws_ssoadmin_*
    - aws_auditmanager_*

types:
  aws_amplify_app:
    service: amplify.amazonaws.com
    roles: [compute_role_arn, iam_service_role_arn]
  aws_api_gateway_account:
    service: apigateway.amazonaws.com
    arn_attribute: null
    roles: [cloudwatch_role_arn]
  aws_api_gateway_authorizer:
    service: apigateway.amazonaws.com
    roles: [authorizer_credentials]
  aws_api_gateway_integration:
    service: apigateway.amazonaws.com
    arn_attribute: null
    roles: [credentials]
  aws_apigatewayv2_api:
    service: apigateway.amazonaws.com
    roles: [credentials_arn]
  aws_apigatewayv2_authorizer:
    service: apigateway.amazonaws.com
    arn_attribute: null
    roles: [authorizer_credentials_arn]
  aws_apigatewayv2_integration:
    service: apigateway.amazonaws.com
    arn_attribute: null
    roles: [credentials_arn]
  aws_apprunner_service:
    service: tasks.apprunner.amazonaws.com
    roles:
      - instance_configuration.instance_role_arn
      - source_configuration.authentication_configuration.access_role_arn
  aws_appstream_fleet:
    service: appstream.amazonaws.com
    roles: [iam_role_arn]
  aws_appstream_image_builder:
    service: appstream.amazonaws.com
    roles: [iam_role_arn]
  aws_autoscaling_group:
    service: ec2.amazonaws.com
    roles: [initial_lifecycle_hook.role_arn]
    launch_templates:
      - launch_configuration
      - launch_template
      - mixed_instances_policy.launch_template.launch_template_specification
      - mixed_instances_policy.launch_template.override.launch_template_specification
  aws_batch_compute_environment:
    service: ec2.amazonaws.com
    roles: [service_role, compute_resources.spot_iam_fleet_role]
    instance_profiles: [compute_resources.instance_role]
  aws_batch_job_definition:
    service: ecs-tasks.amazonaws.com
    roles:
      - container_properties.jobRoleArn
      - container_properties.executionRoleArn
      - ecs_properties.taskProperties.taskRoleArn
      - ecs_properties.taskProperties.executionRoleArn
      - node_properties.nodeRangeProperties.container.jobRoleArn
      - node_properties.nodeRangeProperties.container.executionRoleArn
      - node_properties.nodeRangeProperties.ecsProperties.taskProperties.taskRoleArn
      - node_properties.nodeRangeProperties.ecsProperties.taskProperties.executionRoleArn
  aws_bedrockagent_agent:
    service: bedrock.amazonaws.com
    arn_attribute: agent_arn
    roles: [agent_resource_role_arn]
  aws_bedrockagentcore_agent_runtime:
    service: bedrock-agentcore.amazonaws.com
    arn_attribute: agent_runtime_arn
    roles: [role_arn]
  aws_bedrockagentcore_browser:
    service: bedrock-agentcore.amazonaws.com
    arn_attribute: browser_arn
    roles: [execution_role_arn]
  aws_bedrockagentcore_code_interpreter:
    service: bedrock-agentcore.amazonaws.com
    arn_attribute: code_interpreter_arn
    roles: [execution_role_arn]
  aws_bedrockagentcore_gateway:
    service: bedrock-agentcore.amazonaws.com
    arn_attribute: gateway_arn
    roles: [role_arn]
  aws_chatbot_slack_channel_configuration:
    service: chatbot.amazonaws.com
    arn_attribute: chat_configuration_arn
    roles: [iam_role_arn]
  aws_chatbot_teams_channel_configuration:
    service: chatbot.amazonaws.com
    arn_attribute: chat_configuration_arn
    roles: [iam_role_arn]
  aws_cloudcontrolapi_resource:
    service: cloudformation.amazonaws.com
    arn_attribute: null
    roles: [role_arn]
  aws_cloudformation_stack:
    service: cloudformation.amazonaws.com
    arn_attribute: id
    roles: [iam_role_arn]
  aws_cloudformation_stack_set:
    service: cloudformation.amazonaws.com
    roles: [administration_role_arn]
  aws_cloudwatch_event_target:
    service: events.amazonaws.com
    arn_attribute: null
    roles: [role_arn]
    task_definitions: [ecs_target.task_definition_arn]
  aws_cloudwatch_log_subscription_filter:
    service: logs.amazonaws.com
    arn_attribute: null
    roles: [role_arn]
  aws_codebuild_project:
    service: codebuild.amazonaws.com
    roles: [service_role, build_batch_config.service_role, resource_access_role]
  aws_codepipeline:
    service: codepipeline.amazonaws.com
    roles:
      - role_arn
      - stage.action.role_arn
      - stage.before_entry.condition.rule.role_arn
      - stage.on_failure.condition.rule.role_arn
      - stage.on_success.condition.rule.role_arn
  aws_cognito_identity_pool_roles_attachment:
    service: cognito-identity.amazonaws.com
    arn_attribute: null
    roles: [roles.authenticated, roles.unauthenticated, role_mapping.mapping_rule.role_arn]
  aws_cognito_user_group:
    service: cognito-identity.amazonaws.com
    arn_attribute: null
    roles: [role_arn]
  aws_db_instance:
    service: rds.amazonaws.com
    roles: [monitoring_role_arn, domain_iam_role_name, s3_import.ingestion_role]
    instance_profiles: [custom_iam_instance_profile]
  aws_ec2_fleet:
    service: ec2.amazonaws.com
    launch_templates: [launch_template_config.launch_template_specification]
  aws_ecs_capacity_provider:
    service: ec2.amazonaws.com
    roles: [managed_instances_provider.infrastructure_role_arn]
    instance_profiles:
      - managed_instances_provider.instance_launch_template.ec2_instance_profile_arn
  aws_ecs_express_gateway_service:
    service: ecs-tasks.amazonaws.com
    arn_attribute: service_arn
    roles: [task_role_arn, execution_role_arn, infrastructure_role_arn]
  aws_ecs_task_definition:
    service: ecs-tasks.amazonaws.com
    roles: [task_role_arn, execution_role_arn]
  aws_eks_addon:
    service: pods.eks.amazonaws.com
    roles: [service_account_role_arn, pod_identity_association.role_arn]
  aws_eks_cluster:
    service: eks.amazonaws.com
    roles: [role_arn, compute_config.node_role_arn]
  aws_eks_fargate_profile:
    service: eks-fargate-pods.amazonaws.com
    roles: [pod_execution_role_arn]
  aws_eks_node_group:
    service: ec2.amazonaws.com
    roles: [node_role_arn]
  aws_eks_pod_identity_association:
    service: pods.eks.amazonaws.com
    arn_attribute: association_arn
    roles: [role_arn, target_role_arn]
  aws_elastic_beanstalk_environment:
    service: ec2.amazonaws.com
    role_settings: [ServiceRole]
    instance_profile_settings: [IamInstanceProfile]
  aws_emr_cluster:
    service: ec2.amazonaws.com
    roles: [service_role, autoscaling_role]
    instance_profiles: [ec2_attributes.instance_profile]
  aws_flow_log:
    service: vpc-flow-logs.amazonaws.com
    roles: [iam_role_arn, deliver_cross_account_role]
  aws_gamelift_fleet:
    service: gamelift.amazonaws.com
    roles: [instance_role_arn]
  aws_glue_crawler:
    service: glue.amazonaws.com
    roles: [role]
  aws_glue_dev_endpoint:
    service: glue.amazonaws.com
    roles: [role_arn]
  aws_glue_job:
    service: glue.amazonaws.com
    roles: [role_arn]
  aws_imagebuilder_infrastructure_configuration:
    service: ec2.amazonaws.com
    instance_profiles: [instance_profile_name]
  aws_instance:
    service: ec2.amazonaws.com
    instance_profiles: [iam_instance_profile]
    launch_templates: [launch_template]
  aws_iot_role_alias:
    service: credentials.iot.amazonaws.com
    roles: [role_arn]
  aws_kinesisanalyticsv2_application:
    service: kinesisanalytics.amazonaws.com
    roles: [service_execution_role]
  aws_lambda_function:
    service: lambda.amazonaws.com
    roles: [role]
  aws_launch_configuration:
    service: ec2.amazonaws.com
    instance_profiles: [iam_instance_profile]
  aws_launch_template:
    service: ec2.amazonaws.com
    instance_profiles: [iam_instance_profile.arn, iam_instance_profile.name]
  aws_mwaa_environment:
    service: airflow-env.amazonaws.com
    roles: [execution_role_arn]
  aws_osis_pipeline:
    service: osis-pipelines.amazonaws.com
    arn_attribute: pipeline_arn
    roles: [pipeline_role_arn]
  aws_pipes_pipe:
    service: pipes.amazonaws.com
    roles:
      - role_arn
      - target_parameters.ecs_task_parameters.overrides.task_role_arn
      - target_parameters.ecs_task_parameters.overrides.execution_role_arn
    task_definitions: [target_parameters.ecs_task_parameters.task_definition_arn]
  aws_rds_cluster_instance:
    service: rds.amazonaws.com
    roles: [monitoring_role_arn]
    instance_profiles: [custom_iam_instance_profile]
  aws_sagemaker_model:
    service: sagemaker.amazonaws.com
    roles: [execution_role_arn]
  aws_sagemaker_notebook_instance:
    service: sagemaker.amazonaws.com
    roles: [role_arn]
  aws_sagemaker_pipeline:
    service: sagemaker.amazonaws.com
    roles: [role_arn]
  aws_sagemaker_training_job:
    service: sagemaker.amazonaws.com
    roles: [role_arn]
  aws_scheduler_schedule:
    service: scheduler.amazonaws.com
    roles: [target.role_arn]
    task_definitions: [target.ecs_parameters.task_definition_arn]
  aws_sfn_state_machine:
    service: states.amazonaws.com
    roles: [role_arn]
  aws_spot_fleet_request:
    service: ec2.amazonaws.com
    arn_attribute: null
    roles: [iam_fleet_role]
    instance_profiles:
      - launch_specification.iam_instance_profile
      - launch_specification.iam_instance_profile_arn
    launch_templates: [launch_template_config.launch_template_specification]
  aws_spot_instance_request:
    service: ec2.amazonaws.com
    instance_profiles: [iam_instance_profile]
    launch_templates: [launch_template]
  aws_ssm_activation:
    service: ssm.amazonaws.com
    arn_attribute: null
    roles: [iam_role]
  aws_synthetics_canary:
    service: lambda.amazonaws.com
    roles: [execution_role_arn]
  awscc_ec2_instance:
    service: ec2.amazonaws.com
    arn_attribute: null
    instance_profiles: [iam_instance_profile]
    launch_templates: [launch_template]
