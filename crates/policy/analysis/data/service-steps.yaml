# Techniques that run code as a role through a service. `src/escalation/services.rs` describes the
# fields. An ID that ends in a number is from pathfinding.cloud; see NOTICE.
#
# The search reports the first step that works, so a step precedes those that need only some of its
# actions. After a change, update docs/reference/escalation-steps.md with `TIDEGATE_GOLDEN=update`.

- trusts: [lambda.amazonaws.com]
  source_types: [function]
  pass_role:
    - id: lambda-001
      actions: [lambda:CreateFunction, lambda:InvokeFunction]
    - id: lambda-006
      actions: [lambda:CreateFunction, lambda:AddPermission]
    - id: lambda-002
      actions: [lambda:CreateFunction, lambda:CreateEventSourceMapping]
      needs: a stream or queue that triggers the function
      can_provide: true
    - id: lambda-change-role
      actions: [lambda:UpdateFunctionConfiguration]
      needs: a function that is invoked
    - id: lambda-create
      actions: [lambda:CreateFunction]
      needs: a way to invoke the new function
      can_provide: true
  set_role: [lambda:UpdateFunctionConfiguration, lambda:CreateFunction]
  existing:
    - id: lambda-004
      actions: [lambda:UpdateFunctionCode, lambda:InvokeFunction]
      needs: a function that has the role
    - id: lambda-005
      actions: [lambda:UpdateFunctionCode, lambda:AddPermission]
      needs: a function that has the role
    - id: lambda-003
      actions: [lambda:UpdateFunctionCode]
      needs: a function that has the role and is invoked
    - id: lambda-layer
      actions: [lambda:UpdateFunctionConfiguration]
      needs: a function that has the role and is invoked

- trusts: [ec2.amazonaws.com]
  source_types: [instance]
  instance_profile: true
  pass_role:
    - id: ec2-001
      types: [instance]
      actions: [ec2:RunInstances]
    - id: ec2-003
      actions: [ec2:RequestSpotInstances]
    - id: ec2-template-fleet
      types: [fleet]
      actions: [ec2:CreateLaunchTemplate, ec2:CreateFleet]
    - id: ec2-fleet
      types: [fleet]
      actions: [ec2:CreateFleet]
      needs: a launch template that has the role, and access to its instances
    - id: ec2-spot-fleet
      actions: [ec2:RequestSpotFleet]
      needs: a fleet role that can also be passed
    - id: ec2-associate-profile
      actions: [ec2:AssociateIamInstanceProfile]
      needs: access to an instance
    - id: ec2-replace-profile
      actions: [ec2:ReplaceIamInstanceProfileAssociation]
      needs: access to an instance
  set_role:
    - ec2:AssociateIamInstanceProfile
    - ec2:ReplaceIamInstanceProfileAssociation
    - ec2:CreateLaunchTemplateVersion
    - iam:AddRoleToInstanceProfile
  existing:
    - id: ec2-002
      actions: [ec2:ModifyInstanceAttribute, ec2:StopInstances, ec2:StartInstances]
      needs: an instance that has the role
    - id: ec2-005
      actions: [ec2:CreateLaunchTemplateVersion, ec2:ModifyLaunchTemplate]
      needs: a launch template in use that has the role
    - id: ec2instanceconnect-003
      actions: [ec2-instance-connect:SendSSHPublicKey]
      needs: a reachable instance that has the role
    - id: ssm-001
      types: [instance]
      actions: [ssm:StartSession]
      needs: a managed instance that has the role
    - id: ssm-002
      types: [instance]
      actions: [ssm:SendCommand]
      needs: a managed instance that has the role
    - id: codedeploy-001
      types: [deploymentgroup]
      actions:
        - codedeploy:CreateDeployment
        - codedeploy:RegisterApplicationRevision
        - codedeploy:GetDeploymentConfig
      needs: a deployment group whose instances have the role
    - id: ssm-association
      types: [instance]
      actions: [ssm:CreateAssociation]
      needs: a managed instance that has the role
    - id: emr-add-steps
      actions: [elasticmapreduce:AddJobFlowSteps]
      needs: a cluster whose instances have the role

- trusts: [ec2.amazonaws.com]
  also_passed_to: autoscaling.amazonaws.com
  instance_profile: true
  pass_role:
    - id: autoscaling-create-group
      actions: [autoscaling:CreateLaunchConfiguration, autoscaling:CreateAutoScalingGroup]
    - id: autoscaling-template
      actions: [ec2:CreateLaunchTemplate, autoscaling:CreateAutoScalingGroup]
    - id: autoscaling-update-group
      actions: [autoscaling:CreateLaunchConfiguration, autoscaling:UpdateAutoScalingGroup]
      needs: an Auto Scaling group

- trusts: [ec2.amazonaws.com]
  also_passed_to: elasticmapreduce.amazonaws.com
  instance_profile: true
  pass_role:
    - id: emr-001
      actions: [elasticmapreduce:RunJobFlow]
      needs: a service role for EMR that can also be passed

- trusts: [ec2.amazonaws.com]
  also_passed_to: imagebuilder.amazonaws.com
  instance_profile: true
  pass_role:
    - id: imagebuilder-001
      actions:
        - imagebuilder:CreateComponent
        - imagebuilder:CreateImageRecipe
        - imagebuilder:CreateInfrastructureConfiguration
        - imagebuilder:CreateImage

- trusts: [cloudformation.amazonaws.com]
  source_types: [stack]
  pass_role:
    - id: cloudformation-001
      actions: [cloudformation:CreateStack]
    - id: cloudformation-003
      actions: [cloudformation:CreateStackSet, cloudformation:CreateStackInstances]
    - id: cloudformation-004
      actions: [cloudformation:UpdateStackSet]
      needs: a stack set
    - id: cloudformation-change-set
      actions: [cloudformation:CreateChangeSet, cloudformation:ExecuteChangeSet]
    - id: cloudformation-change-role
      actions: [cloudformation:UpdateStack]
      needs: a stack
    - id: cloudcontrol-create
      actions: [cloudformation:CreateResource]
  set_role:
    - cloudformation:UpdateStack
    - cloudformation:CreateChangeSet
    - cloudformation:CreateStack
  existing:
    - id: cloudformation-002
      actions: [cloudformation:UpdateStack]
      needs: a stack that has the role
    - id: cloudformation-005
      actions: [cloudformation:CreateChangeSet, cloudformation:ExecuteChangeSet]
      needs: a stack that has the role

- trusts: [codebuild.amazonaws.com]
  source_types: [project]
  pass_role:
    - id: codebuild-001
      actions: [codebuild:CreateProject, codebuild:StartBuild]
    - id: codebuild-004
      actions: [codebuild:CreateProject, codebuild:StartBuildBatch]
    - id: codebuild-change-role
      actions: [codebuild:UpdateProject, codebuild:StartBuild]
      needs: a project
  set_role:
    - codebuild:UpdateProject
    - codebuild:CreateProject
    - codebuild:StartBuild
    - codebuild:StartBuildBatch
  existing:
    - id: codebuild-002
      actions: [codebuild:StartBuild]
      needs: a project that has the role
    - id: codebuild-003
      actions: [codebuild:StartBuildBatch]
      needs: a project that has the role

- trusts: [ecs-tasks.amazonaws.com]
  source_types: [task]
  pass_role:
    - id: ecs-001
      actions: [ecs:CreateCluster, ecs:RegisterTaskDefinition, ecs:CreateService]
    - id: ecs-002
      actions: [ecs:CreateCluster, ecs:RegisterTaskDefinition, ecs:RunTask]
    - id: ecs-003
      actions: [ecs:RegisterTaskDefinition, ecs:CreateService]
      needs: a cluster
    - id: ecs-004
      actions: [ecs:RegisterTaskDefinition, ecs:RunTask]
      needs: a cluster
    - id: ecs-005
      actions: [ecs:RegisterTaskDefinition, ecs:StartTask]
      needs: a container instance
    - id: ecs-007
      actions: [ecs:RegisterContainerInstance, ecs:StartTask]
      needs: a cluster, a task definition and access to an instance
    - id: ecs-008
      actions: [ecs:RunTask]
      needs: a cluster and a task definition
    - id: ecs-009
      actions: [ecs:StartTask]
      needs: a container instance and a task definition
    - id: ecs-register-update
      actions: [ecs:RegisterTaskDefinition, ecs:UpdateService]
      needs: a service
    - id: ecs-update-service
      actions: [ecs:UpdateService]
      needs: a service, and a task definition that has the role and runs the caller's code
    - id: ecs-create-service
      actions: [ecs:CreateService]
      needs: a cluster, and a task definition that has the role and runs the caller's code
  set_role: [ecs:RunTask, ecs:StartTask, ecs:CreateService, ecs:UpdateService]
  existing:
    - id: ecs-006
      types: [task, cluster]
      actions: [ecs:ExecuteCommand, ecs:DescribeTasks]
      needs: a task that has the role and allows ECS Exec
    - id: ecs-session
      types: [task]
      actions: [ssm:StartSession]
      needs: a task that has the role and allows ECS Exec

- trusts: [ecs-tasks.amazonaws.com, batch.amazonaws.com]
  also_passed_to: batch.amazonaws.com
  pass_role:
    - id: batch-003
      types: [job-queue]
      actions:
        - batch:CreateComputeEnvironment
        - batch:CreateJobQueue
        - batch:RegisterJobDefinition
        - batch:SubmitJob
    - id: batch-001
      types: [job-queue]
      actions: [batch:RegisterJobDefinition, batch:SubmitJob]
      needs: a job queue
  set_role: [batch:RegisterJobDefinition]
  existing:
    - id: batch-002
      types: [job-definition]
      actions: [batch:SubmitJob]
      needs: a job queue, and a job definition that has the role

- trusts: [glue.amazonaws.com]
  source_types: [job, session, devendpoint]
  pass_role:
    - id: glue-001
      actions: [glue:CreateDevEndpoint]
    - id: glue-003
      actions: [glue:CreateJob, glue:StartJobRun]
    - id: glue-004
      types: [job]
      actions: [glue:CreateJob, glue:CreateTrigger]
    - id: glue-007
      actions: [glue:CreateSession, glue:RunStatement]
    - id: glue-005
      actions: [glue:UpdateJob, glue:StartJobRun]
      needs: a job
    - id: glue-006
      types: [job]
      actions: [glue:UpdateJob, glue:CreateTrigger]
      needs: a job
  set_role: [glue:CreateDevEndpoint]
  existing:
    - id: glue-002
      actions: [glue:UpdateDevEndpoint]
      needs: a development endpoint that has the role

- trusts: [sagemaker.amazonaws.com]
  source_types: [notebook-instance, training-job, processing-job, cluster]
  pass_role:
    - id: sagemaker-001
      actions: [sagemaker:CreateNotebookInstance]
    - id: sagemaker-002
      actions: [sagemaker:CreateTrainingJob]
    - id: sagemaker-003
      actions: [sagemaker:CreateProcessingJob]
    - id: sagemaker-007
      actions: [sagemaker:CreateCluster]
    - id: sagemaker-tuning
      actions: [sagemaker:CreateHyperParameterTuningJob]
    - id: sagemaker-008
      actions: [sagemaker:UpdateCluster]
      needs: a HyperPod cluster in which a node is added or replaced
  set_role:
    - sagemaker:UpdateNotebookInstance
    - sagemaker:CreateNotebookInstance
    - sagemaker:UpdateUserProfile
    - sagemaker:CreateUserProfile
    - sagemaker:UpdateDomain
  existing:
    - id: sagemaker-004
      actions: [sagemaker:CreatePresignedNotebookInstanceUrl]
      needs: a notebook instance that has the role
    - id: sagemaker-005
      actions:
        - sagemaker:CreateNotebookInstanceLifecycleConfig
        - sagemaker:StopNotebookInstance
        - sagemaker:UpdateNotebookInstance
        - sagemaker:StartNotebookInstance
      needs: a notebook instance that has the role
    - id: sagemaker-006
      actions: [sagemaker:UpdateNotebookInstanceLifecycleConfig]
      needs: a notebook instance that has the role and a lifecycle configuration
    - id: sagemaker-studio
      actions: [sagemaker:CreatePresignedDomainUrl]
      needs: a user profile that has the role

- trusts: [amplify.amazonaws.com]
  pass_role:
    - id: amplify-001
      actions: [amplify:CreateApp, amplify:CreateBranch, amplify:StartJob]

- trusts: [tasks.apprunner.amazonaws.com]
  source_types: [service]
  also_passed_to: apprunner.amazonaws.com
  pass_role:
    - id: apprunner-001
      actions: [apprunner:CreateService]
  set_role: [apprunner:UpdateService, apprunner:CreateService]
  existing:
    - id: apprunner-002
      actions: [apprunner:UpdateService]
      needs: a service that has the role

- trusts: [bedrock-agentcore.amazonaws.com]
  source_types: [runtime, code-interpreter-custom, browser-custom]
  pass_role:
    - id: bedrock-001
      types: [code-interpreter-custom]
      actions:
        - bedrock-agentcore:CreateCodeInterpreter
        - bedrock-agentcore:StartCodeInterpreterSession
        - bedrock-agentcore:InvokeCodeInterpreter
    - id: bedrock-003
      types: [runtime]
      actions:
        - bedrock-agentcore:CreateAgentRuntime
        - bedrock-agentcore:CreateAgentRuntimeEndpoint
        - bedrock-agentcore:CreateWorkloadIdentity
        - bedrock-agentcore:InvokeAgentRuntimeCommand
    - id: bedrock-006
      types: [browser-custom]
      actions:
        - bedrock-agentcore:CreateBrowser
        - bedrock-agentcore:StartBrowserSession
        - bedrock-agentcore:ConnectBrowserAutomationStream
  set_role:
    - bedrock-agentcore:UpdateAgentRuntime
    - bedrock-agentcore:CreateAgentRuntime
    - bedrock-agentcore:CreateCodeInterpreter
    - bedrock-agentcore:CreateBrowser
  existing:
    - id: bedrock-002
      types: [code-interpreter-custom]
      actions:
        - bedrock-agentcore:StartCodeInterpreterSession
        - bedrock-agentcore:InvokeCodeInterpreter
      needs: a code interpreter that has the role
    - id: bedrock-004
      types: [runtime]
      actions: [bedrock-agentcore:InvokeAgentRuntimeCommand]
      needs: a runtime or harness that has the role
    - id: bedrock-007
      types: [browser-custom]
      actions:
        - bedrock-agentcore:StartBrowserSession
        - bedrock-agentcore:ConnectBrowserAutomationStream
      needs: a browser that has the role

- trusts: [braket.amazonaws.com]
  pass_role:
    - id: braket-001
      actions: [braket:CreateJob]

- trusts: [codestar.amazonaws.com]
  pass_role:
    - id: codestar-create-project
      actions: [codestar:CreateProject]

- trusts: [cognito-identity.amazonaws.com]
  pass_role:
    - id: cognitoidentity-001
      actions: [cognito-identity:SetIdentityPoolRoles]
      needs: an identity pool that the role trusts

- trusts: [datapipeline.amazonaws.com, elasticmapreduce.amazonaws.com, ec2.amazonaws.com]
  also_passed_to: datapipeline.amazonaws.com
  pass_role:
    - id: datapipeline-001
      actions:
        - datapipeline:CreatePipeline
        - datapipeline:PutPipelineDefinition
        - datapipeline:ActivatePipeline

- trusts: [emr-serverless.amazonaws.com]
  source_types: [application]
  pass_role:
    - id: emrserverless-001
      actions: [emr-serverless:CreateApplication, emr-serverless:StartJobRun]

- trusts: [gamelift.amazonaws.com, ec2.amazonaws.com]
  also_passed_to: gamelift.amazonaws.com
  pass_role:
    - id: gamelift-001
      actions: [gamelift:CreateBuild, gamelift:RequestUploadCredentials, gamelift:CreateFleet]

- trusts: [kinesisanalytics.amazonaws.com]
  source_types: [application]
  pass_role:
    - id: kinesisanalytics-001
      actions: [kinesisanalytics:CreateApplication, kinesisanalytics:StartApplication]

- trusts: [omics.amazonaws.com]
  pass_role:
    - id: omics-001
      actions: [omics:CreateWorkflow, omics:StartRun]

- trusts: [scheduler.amazonaws.com]
  pass_role:
    - id: scheduler-001
      actions: [scheduler:CreateSchedule]
    - id: scheduler-update
      actions: [scheduler:UpdateSchedule]
      needs: a schedule

- trusts: [ssm.amazonaws.com]
  pass_role:
    - id: ssm-003
      types: [document, automation-definition]
      actions: [ssm:CreateDocument, ssm:StartAutomationExecution]
    - id: ssm-activation
      actions: [ssm:CreateActivation]
  set_role: [ssm:UpdateManagedInstanceRole]
  existing:
    - id: ssm-hybrid-session
      types: [managed-instance]
      actions: [ssm:StartSession]
      needs: a hybrid node that has the role
    - id: ssm-hybrid-command
      types: [managed-instance]
      actions: [ssm:SendCommand]
      needs: a hybrid node that has the role

- trusts: [states.amazonaws.com]
  source_types: [statemachine]
  pass_role:
    - id: stepfunctions-001
      actions: [states:CreateStateMachine, states:StartExecution]
    - id: stepfunctions-test
      actions: [states:TestState]
  set_role: [states:UpdateStateMachine, states:CreateStateMachine]
  existing:
    - id: stepfunctions-002
      actions: [states:UpdateStateMachine, states:StartExecution]
      needs: a state machine that has the role
    - id: stepfunctions-update
      actions: [states:UpdateStateMachine]
      needs: a state machine that has the role and is started

- trusts: [ec2.amazonaws.com]
  pass_role:
    - id: tidegate-register-instance
      actions: [tidegate:RegisterInstance]
      needs: an account on Tidegate

- trusts: [pods.eks.amazonaws.com]
  also_passed_to: eks.amazonaws.com
  source_types: [cluster]
  pass_role:
    - id: eks-pod-identity
      actions: [eks:CreatePodIdentityAssociation]
      needs: a cluster in which the caller can run a pod
    - id: eks-change-role
      actions: [eks:UpdatePodIdentityAssociation]
      needs: an association whose pods the caller controls

- trusts: [ec2.amazonaws.com]
  also_passed_to: eks.amazonaws.com
  pass_role:
    - id: eks-node-group
      actions: [eks:CreateNodegroup]
      needs: a cluster, and access to its nodes

- trusts: [codepipeline.amazonaws.com]
  source_types: [pipeline]
  pass_role:
    - id: codepipeline-create
      actions: [codepipeline:CreatePipeline]
    - id: codepipeline-update
      actions: [codepipeline:UpdatePipeline]
      needs: a pipeline that is started

- trusts: [ec2.amazonaws.com]
  also_passed_to: elasticbeanstalk.amazonaws.com
  instance_profile: true
  pass_role:
    - id: beanstalk-create
      actions: [elasticbeanstalk:CreateEnvironment]
      needs: an application, and permission to create the resources of an environment

- trusts: [lambda.amazonaws.com]
  also_passed_to: synthetics.amazonaws.com
  pass_role:
    - id: synthetics-canary
      actions: [synthetics:CreateCanary, synthetics:StartCanary]
      needs: permission to create the function of a canary

- trusts: [airflow-env.amazonaws.com]
  also_passed_to: airflow.amazonaws.com
  pass_role:
    - id: airflow-create
      actions: [airflow:CreateEnvironment]
      needs: a bucket with the caller's code

- trusts: [appstream.amazonaws.com]
  pass_role:
    - id: appstream-image-builder
      actions: [appstream:CreateImageBuilder, appstream:CreateImageBuilderStreamingURL]

- trusts: [credentials.iot.amazonaws.com]
  also_passed_to: iot.amazonaws.com
  pass_role:
    - id: iot-role-alias
      actions: [iot:CreateRoleAlias]
      needs: a device certificate that may use the alias

- trusts: [rolesanywhere.amazonaws.com]
  pass_role:
    - id: rolesanywhere-profile
      actions: [rolesanywhere:CreateProfile, rolesanywhere:CreateTrustAnchor]
