# Cases for src/accounts/tests.rs, which describes the fields. In the export, the role App is in the
# instance profile `exported`.

- name: A function gets another role
  resources:
    - type: aws_lambda_function
      existing:
        arn: &function arn:aws:lambda:us-east-1:111122223333:function:worker
        role: &app arn:aws:iam::111122223333:role/App
      update: {role: &admin "arn:aws:iam::111122223333:role/admin"}
  expect:
    removed_links: [{workload: *function, service: &lambda lambda.amazonaws.com, role: *app}]
    added_links: [{workload: *function, service: *lambda, role: *admin}]
    link_origins: [aws_lambda_function]

- name: A function changes in other ways, and mentions a role that it does not run as
  resources:
    - type: aws_lambda_function
      existing: {arn: *function, role: *app}
      update:
        role: arn:aws:iam::111122223333:role/APP
        environment: [{variables: {role_arn: *admin}}]
  expect:
    kept_links: [{workload: *function, service: *lambda, role: *app}]

- name: A function is destroyed
  resources:
    - type: aws_lambda_function
      destroy: {arn: *function, role: *app}
  expect:
    removed_links: [{workload: *function, service: *lambda, role: *app}]
    link_origins: [aws_lambda_function]

- name: A function's role is unknown
  resources:
    - type: aws_lambda_function
      create: {arn: *function, role: !unknown role}
  expect:
    added_links: [{workload: *function, service: *lambda, role: <role>}]
    link_origins: [aws_lambda_function]

- name: A renamed function is another workload
  resources:
    - type: aws_lambda_function
      existing: {arn: *function, role: *app}
      update: {arn: &renamed "arn:aws:lambda:us-east-1:111122223333:function:dev"}
      replace: true
  expect:
    removed_links: [{workload: *function, service: *lambda, role: *app}]
    added_links: [{workload: *renamed, service: *lambda, role: *app}]
    link_origins: [aws_lambda_function]

- name: A new revision of a task definition keeps one role and changes the other
  resources:
    - type: aws_ecs_task_definition
      existing:
        arn: arn:aws:ecs:us-east-1:111122223333:task-definition/web:7
        execution_role_arn: *app
      update:
        arn: !join ["arn:aws:ecs:us-east-1:111122223333:task-definition/web:", !generated revision]
        task_role_arn: *admin
      replace: true
  expect:
    kept_links:
      - workload: &task arn:aws:ecs:us-east-1:111122223333:task-definition/web:<revision>
        service: &ecs ecs-tasks.amazonaws.com
        role: *app
    added_links: [{workload: *task, service: *ecs, role: *admin}]
    link_origins: [aws_ecs_task_definition]

- name: A new role with a generated name and a path is named by a crawler
  resources:
    - type: aws_iam_role
      create: {name: !generated name, path: /etl/}
    - type: aws_glue_crawler
      create: {arn: &crawler "arn:aws:glue:us-east-1:111122223333:crawler/c", role: !generated name}
  expect:
    added: [{subject: <name>, policy: deny}]
    added_links:
      - workload: *crawler
        service: glue.amazonaws.com
        role: arn:aws:iam::111122223333:role/etl/<name>
    link_origins: [aws_glue_crawler]

- name: The profile of an unchanged instance gets another role
  resources:
    - type: aws_iam_role
      existing: {name: admin}
    - type: aws_iam_instance_profile
      existing: {name: web, role: App}
      update: {role: admin}
    - type: aws_instance
      existing:
        arn: &instance arn:aws:ec2:us-east-1:111122223333:instance/i-1
        iam_instance_profile: web
  expect:
    removed_links: [{workload: *instance, service: &ec2 ec2.amazonaws.com, role: *app}]
    added_links: [{workload: *instance, service: *ec2, role: *admin}]
    link_origins: [aws_iam_instance_profile]

- name: A profile whose instances are outside the plan gets another role
  resources:
    - type: aws_iam_role
      existing: {name: admin}
    - type: aws_iam_instance_profile
      existing:
        name: web
        arn: &profile arn:aws:iam::111122223333:instance-profile/web
        role: App
      update: {role: admin}
  expect:
    removed_links: [{workload: *profile, service: *ec2, role: *app}]
    added_links: [{workload: *profile, service: *ec2, role: *admin}]
    link_origins: [aws_iam_instance_profile]

- name: A new profile is not a workload
  resources:
    - type: aws_iam_instance_profile
      create: {name: web, arn: *profile, role: App}
  expect: {}

- name: An instance gets a profile from the export
  resources:
    - type: aws_instance
      existing: {arn: *instance, iam_instance_profile: ""}
      update: {iam_instance_profile: exported}
  expect:
    added_links: [{workload: *instance, service: *ec2, role: *app}]
    link_origins: [aws_instance]

- name: An instance keeps a profile that is not in the input
  resources:
    - type: aws_instance
      existing: {arn: *instance, iam_instance_profile: a}
      update: {instance_type: t3.large}
  expect:
    kept_links: [{workload: *instance, service: *ec2, role: <role 1 of aws_instance>}]

- name: An instance switches between profiles that are not in the input
  resources:
    - type: aws_instance
      existing: {arn: *instance, iam_instance_profile: a}
      update: {iam_instance_profile: b}
  expect:
    removed_links: [{workload: *instance, service: *ec2, role: <role 1 of aws_instance>}]
    added_links: [{workload: *instance, service: *ec2, role: <role 2 of aws_instance>}]
    link_origins: [aws_instance]

- name: An Auto Scaling group switches to a launch template with a role
  resources:
    - type: aws_launch_configuration
      existing: {name: old}
    - type: aws_launch_template
      existing:
        id: lt-1
        arn: &template arn:aws:ec2:us-east-1:111122223333:launch-template/lt-1
        iam_instance_profile: [{arn: "arn:aws:iam::111122223333:instance-profile/a/exported"}]
    - type: aws_autoscaling_group
      existing:
        arn: &group arn:aws:autoscaling:us-east-1:111122223333:autoScalingGroup:1
        launch_configuration: old
      update: {launch_configuration: null, launch_template: [{id: lt-1, name: !unknown name}]}
  expect:
    kept_links: [{workload: *template, service: *ec2, role: *app}]
    added_links: [{workload: *group, service: *ec2, role: *app}]
    link_origins: [aws_autoscaling_group]

- name: A job definition has its role in JSON
  resources:
    - type: aws_batch_job_definition
      existing:
        arn: &job arn:aws:batch:us-east-1:111122223333:job-definition/j:1
        container_properties: '{"jobRoleArn": "arn:aws:iam::111122223333:role/App"}'
      update: {container_properties: !unknown properties}
  expect:
    removed_links: [{workload: *job, service: *ecs, role: *app}]
    added_links: [{workload: *job, service: *ecs, role: <properties>}]
    link_origins: [aws_batch_job_definition]

- name: An environment has its profile in a setting
  resources:
    - type: aws_elastic_beanstalk_environment
      create:
        arn: &environment arn:aws:elasticbeanstalk:us-east-1:111122223333:environment/a/e
        setting: [{name: IamInstanceProfile, value: exported}, {name: MinSize, value: "1"}]
  expect:
    added_links: [{workload: *environment, service: *ec2, role: *app}]
    link_origins: [aws_elastic_beanstalk_environment]

- name: An event target has no ARN of its own
  resources:
    - type: aws_cloudwatch_event_target
      create: {arn: *function, role_arn: *admin}
  expect:
    added_links:
      - {workload: aws_cloudwatch_event_target, service: events.amazonaws.com, role: *admin}
    link_origins: [aws_cloudwatch_event_target]

- name: Types that are not in the table pass roles
  resources:
    - type: aws_future_runner
      create:
        arn: &runner arn:aws:runners:us-east-1:111122223333:runner/r
        steps: [{execution_role: *admin}, {role_arn: !unknown role}]
    - type: aws_backup_selection
      create: {iam_role_arn: *app}
  expect:
    added_links:
      - {workload: *runner, service: runners.amazonaws.com, role: *admin}
      - {workload: *runner, service: runners.amazonaws.com, role: <role>}
      - {workload: aws_backup_selection, service: backup.amazonaws.com, role: *app}
    link_origins: [aws_backup_selection, aws_future_runner]

- name: Types that are not in the table only mention roles
  resources:
    - type: aws_eks_access_entry
      create: {principal_arn: *admin, tags: {role: *admin}}
    - type: aws_quicksight_user
      create: {user_role: ADMIN}
    - type: aws_appautoscaling_target
      destroy: {role_arn: "arn:aws:iam::111122223333:role/aws-service-role/a/b"}
  expect: {}

- name: The execution role becomes the task role too
  resources:
    - type: aws_ecs_task_definition
      existing:
        arn: &web arn:aws:ecs:us-east-1:111122223333:task-definition/web:7
        task_role_arn: *app
        execution_role_arn: *admin
      update: {task_role_arn: *admin}
  expect:
    removed_links: [{workload: *web, service: *ecs, role: *app}]
    added_links: [{workload: *web, service: *ecs, role: *admin}]
    link_origins: [aws_ecs_task_definition]

- name: A type that is not in the table swaps its roles
  resources:
    - type: aws_future_runner
      existing: {arn: *runner, setup: [{role: *admin}], job: [{role: *app}]}
      update: {setup: [{role: *app}], job: [{role: *admin}]}
  expect:
    added_links:
      - {workload: *runner, service: runners.amazonaws.com, role: *admin}
      - {workload: *runner, service: runners.amazonaws.com, role: *app}
    link_origins: [aws_future_runner]

- name: Workloads switch to a task definition, and to a revision that is not in the input
  resources:
    - type: aws_ecs_task_definition
      existing: {arn: *web, task_role_arn: *admin}
    - type: aws_ecs_service
      existing: {task_definition: "other:1"}
      update: {task_definition: web}
    - type: aws_ecs_task_set
      existing: {task_definition: *web}
      update: {task_definition: "web:2"}
  expect:
    kept_links: [{workload: *web, service: *ecs, role: *admin}]
    removed_links:
      - {workload: aws_ecs_service, service: ecs.amazonaws.com, role: <role 1 of aws_ecs_service>}
      - {workload: aws_ecs_task_set, service: ecs.amazonaws.com, role: *admin}
    added_links:
      - {workload: aws_ecs_service, service: ecs.amazonaws.com, role: *admin}
      - {workload: aws_ecs_task_set, service: ecs.amazonaws.com, role: <role 1 of aws_ecs_task_set>}
    link_origins: [aws_ecs_service, aws_ecs_task_set]

- name: A deployment registers a revision with the same roles
  resources:
    - type: aws_ecs_task_definition
      existing: {arn: *web, task_role_arn: *app}
      update:
        arn: &revision
          !join ["arn:aws:ecs:us-east-1:111122223333:task-definition/web:", !generated revision]
      replace: true
    - type: aws_cloudwatch_event_target
      existing: {ecs_target: [{task_definition_arn: *web}]}
      update: {ecs_target: [{task_definition_arn: *revision}]}
    - type: aws_ecs_service
      existing: {task_definition: "web:7"}
      update: {task_definition: !unknown aws_ecs_task_definition.revision}
    - type: aws_ecs_task_set
      existing: {task_definition: *web}
  expect:
    kept_links:
      - {workload: *task, service: *ecs, role: *app}
      - {workload: aws_cloudwatch_event_target, service: events.amazonaws.com, role: *app}
      - {workload: aws_ecs_service, service: ecs.amazonaws.com, role: *app}
      - {workload: aws_ecs_task_set, service: ecs.amazonaws.com, role: *app}

- name: Workloads use older versions of a launch template
  resources:
    - type: aws_launch_template
      existing: &versioned
        id: lt-1
        arn: *template
        default_version: 1
        latest_version: 5
        iam_instance_profile: [{name: exported}]
    - type: aws_autoscaling_group
      existing: {arn: *group, launch_template: [{id: lt-1, version: "4"}]}
      update: {launch_template: [{id: lt-1, version: "1"}]}
    - type: aws_instance
      existing: {arn: *instance, launch_template: [{id: lt-1, version: $Default}]}
  expect:
    kept_links:
      - {workload: *template, service: *ec2, role: *app}
      - {workload: *instance, service: *ec2, role: <role 1 of aws_instance>}
    removed_links: [{workload: *group, service: *ec2, role: <role 2 of aws_autoscaling_group>}]
    added_links: [{workload: *group, service: *ec2, role: <role 1 of aws_autoscaling_group>}]
    link_origins: [aws_autoscaling_group]

- name: A launch template gets a version with the same role
  resources:
    - type: aws_launch_template
      existing: *versioned
      update: {latest_version: null}
    - type: aws_autoscaling_group
      existing: {arn: *group, launch_template: [{id: lt-1, version: "5"}]}
      update:
        launch_template: [{id: lt-1, version: !unknown aws_launch_template.latest_version}]
    - type: aws_instance
      existing: {arn: *instance, launch_template: [{id: lt-1, version: "5"}]}
    - type: aws_spot_instance_request
      existing: {launch_template: [{id: lt-1, version: $Latest}]}
  expect:
    kept_links:
      - {workload: *template, service: *ec2, role: *app}
      - {workload: *group, service: *ec2, role: *app}
      - {workload: *instance, service: *ec2, role: *app}
      - {workload: aws_spot_instance_request, service: *ec2, role: *app}

- name: A version that comes from elsewhere may not be the template's new one
  resources:
    - type: aws_launch_template
      existing: *versioned
      update: {latest_version: null}
    - type: aws_autoscaling_group
      existing: {arn: *group, launch_template: [{id: lt-1, version: "5"}]}
      update: {launch_template: [{id: lt-1, version: !unknown parameter}]}
  expect:
    kept_links: [{workload: *template, service: *ec2, role: *app}]
    removed_links: [{workload: *group, service: *ec2, role: *app}]
    added_links: [{workload: *group, service: *ec2, role: <role 1 of aws_autoscaling_group>}]
    link_origins: [aws_autoscaling_group, aws_launch_template]

- name: A revision that comes from elsewhere may not be the definition's new one
  resources:
    - type: aws_ecs_task_definition
      existing: {arn: *web, task_role_arn: *app}
      update: {arn: *revision}
      replace: true
    - type: aws_ecs_service
      existing: {task_definition: "web:7"}
      update: {task_definition: !unknown parameter}
  expect:
    kept_links: [{workload: *task, service: *ecs, role: *app}]
    removed_links: [{workload: aws_ecs_service, service: ecs.amazonaws.com, role: *app}]
    added_links:
      - {workload: aws_ecs_service, service: ecs.amazonaws.com, role: <role 1 of aws_ecs_service>}
    link_origins: [aws_ecs_service, aws_ecs_task_definition]

- name: Types of the Cloud Control provider have instance profiles
  resources:
    - type: awscc_ec2_instance
      create: {iam_instance_profile: exported}
    - type: awscc_ec2_launch_template
      create: {launch_template_data: {iam_instance_profile: {name: exported}}}
  expect:
    added_links:
      - {workload: awscc_ec2_instance, service: *ec2, role: *app}
      - {workload: awscc_ec2_launch_template, service: *ec2, role: *app}
    link_origins: [awscc_ec2_instance, awscc_ec2_launch_template]
