# The services that act for other accounts, and whether they name the account or resource that they
# act for in `aws:SourceAccount` or `aws:SourceArn` (AWS, "The confused deputy problem", and the
# section of that name in each service's guide). `src/review/resources/services.rs` has the schema.
#
# A service is the name of its principal without the region and the domain. A grant without a source
# condition to a service that is not listed is reported as unknown.

# A grant to these services needs a source condition.
supply_a_source:
  - acm-pca
  - apigateway
  - appconfig
  - appflow
  - appstream
  - appsync
  - auditmanager
  - backup
  - bcm-data-exports
  - bedrock
  - billingreports
  - budgets
  - cloudformation
  - cloudfront
  - cloudtrail
  - cloudwatch
  - codecommit
  - codedeploy
  - codestar-notifications
  - cognito-idp
  - config
  - connect
  - costalerts
  - delivery.logs
  - elasticloadbalancing
  - email.cognito-idp
  - es
  - events
  - events.rds
  - guardduty
  - inspector2
  - iot
  - lambda.alarms.cloudwatch
  - lex
  - lexv2
  - logdelivery.elasticloadbalancing
  - logging.s3
  - logs
  - macie
  - pinpoint
  - redshift
  - route53
  - s3
  - secretsmanager
  - ses
  - sns
  - ssm
  - storage-lens.s3
  - transfer
  - vpc-lattice

# The grants that do not need one. With `resources`, an exception holds only for the resources of
# those services.
exceptions:
  # These requests have no source, so a condition on it would break them.
  - { service: events, resources: [sns, kms] }
  # The encryption context identifies the trail or the log group.
  - { service: cloudtrail, resources: [kms], condition_key: "kms:EncryptionContext:" }
  - { service: logs, resources: [kms], condition_key: "kms:EncryptionContext:" }
  # The object's key starts with the account of the load balancer.
  - { service: logdelivery.elasticloadbalancing, resources: [s3], account_folder: AWSLogs }
  # The account that deploys the function needs its own access to the image or the code.
  - { service: lambda, resources: [ecr] }
  - { service: edgelambda }
  - { service: replicator.lambda }
  # The token identifies the skill.
  - { service: alexa-appkit, condition_key: "lambda:EventSourceToken" }
  - { service: alexa-connectedhome, condition_key: "lambda:EventSourceToken" }
  # These use a role or a grant of the account that they act for.
  - { service: autoscaling }
  - { service: codebuild, resources: [ecr] }
  - { service: dynamodb, resources: [kms] }
  - { service: ec2, resources: [kms] }
  - { service: rds, resources: [kms] }
  - { service: sqs, resources: [kms] }
