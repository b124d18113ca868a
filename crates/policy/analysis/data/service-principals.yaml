# The actions that can hand a role to a service principal, by a label of the principal's name.
#
# A label that is an action prefix, as `eks` in `pods.eks.amazonaws.com`, always stands for all of
# that service's actions. This file adds the other spellings, and the services that launch resources
# for another one. If no label of a principal is known, the actions of every service count.

airflow-env: ["airflow:*"]
application-autoscaling: ["autoscaling-plans:*"]
backup: ["backup-gateway:*", "backup-search:*"]
bedrock: ["bedrock-agentcore:*"]
cloudformation: ["servicecatalog:*", "proton:*"]
codebuild: ["proton:*"]
codecatalyst-runner: ["codecatalyst:*"]
codeconnections: ["codestar-connections:*"]
codestar-connections: ["codeconnections:*"]
cognito-identity-us-gov: ["cognito-identity:*"]
ec2:
  - "autoscaling:*"
  - "batch:*"
  - "cloud9:*"
  - "datapipeline:*"
  - "drs:*"
  - "ecs:*capacityprovider"
  - "eks:*"
  - "elasticbeanstalk:*"
  - "elasticmapreduce:*"
  - "gamelift:*"
  - "imagebuilder:*"
  - "launchwizard:*"
  - "mgn:*"
  - "opsworks:*"
  - "opsworks-cm:*"
  - "pcs:*"
  - "rds:*dbinstance*"
  - "workspaces-instances:*"
ec2fleet: ["ec2:*"]
ecs-tasks: ["ecs:*", "batch:*", "events:puttargets", "pipes:*", "scheduler:*"]
edgelambda: ["lambda:*", "cloudfront:*"]
eks-fargate-pods: ["eks:*"]
elasticmapreduce: ["datapipeline:*", "emr-containers:*"]
glue: ["lakeformation:*"]
lambda: ["synthetics:*"]
lexv2: ["lex:*"]
logs: ["ec2:createflowlogs"]
macie: ["macie2:*"]
opensearchservice: ["es:*", "aoss:*", "opensearch:*"]
osis-pipelines: ["osis:*"]
pinpoint: ["mobiletargeting:*"]
rds: ["neptune-db:*"]
redshift: ["redshift-serverless:*", "redshift-data:*"]
s3: ["s3-outposts:*"]
sagemaker: ["datazone:*", "sagemaker-geospatial:*"]
spot: ["ec2:*"]
spotfleet: ["ec2:*"]
ssm: ["config:*remediation*", "ssm-incidents:*", "ssm-quicksetup:*"]
vmie: ["ec2:*"]
vpc-flow-logs: ["ec2:*"]
