# Grants to AWS services. src/review/tests/case.rs describes the format.

S3 for any bucket:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: s3.amazonaws.com }
          Action: "*"
  findings: ["external s3.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]
  shows: [add a condition on aws:SourceAccount]

S3 for one bucket:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: s3.amazonaws.com }
          Action: "*"
          Condition: { ArnLike: { aws:SourceArn: "arn:aws:s3:::data" } }
  findings: ["access s3.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]

S3 for buckets that anyone can create:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: s3.amazonaws.com }
          Action: "*"
          Condition: { ArnLike: { aws:SourceArn: "arn:aws:s3:::data-*" } }
  findings: ["external s3.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]

S3 for the own account:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: s3.amazonaws.com }
          Action: "*"
          Condition: { StringEquals: { aws:SourceAccount: "111111111111" } }
  findings: ["access s3.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]

S3 for all other accounts:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: s3.amazonaws.com }
          Action: "*"
          Condition: { StringNotEquals: { aws:SourceAccount: "111111111111" } }
  findings: ["external s3.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]

API Gateway for any API:
  after:
    resources:
      arn:aws:lambda:eu-west-1:111111111111:layer:a:
        - Principal: { Service: apigateway.amazonaws.com }
          Action: "*"
  findings: ["external apigateway.amazonaws.com on arn:aws:lambda:eu-west-1:111111111111:layer:a"]

API Gateway for a pattern that matches any API:
  after:
    resources:
      arn:aws:lambda:eu-west-1:111111111111:layer:a:
        - Principal: { Service: apigateway.amazonaws.com }
          Action: "*"
          Condition: { ArnLike: { aws:SourceArn: "arn:aws:execute-api:*:*:*" } }
  findings: ["external apigateway.amazonaws.com on arn:aws:lambda:eu-west-1:111111111111:layer:a"]

API Gateway for a new API:
  after:
    resources:
      arn:aws:lambda:eu-west-1:111111111111:layer:a:
        - Principal: { Service: apigateway.amazonaws.com }
          Action: "*"
          Condition: { ArnLike: { aws:SourceArn: "arn:aws:execute-api:eu-west-1:111111111111:<name>/*" } }
  findings: ["access apigateway.amazonaws.com on arn:aws:lambda:eu-west-1:111111111111:layer:a"]

a principal with a region:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: logs.eu-west-1.amazonaws.com }
          Action: "*"
  findings: ["external logs.eu-west-1.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]

EventBridge on a queue:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: events.amazonaws.com }
          Action: "*"
  findings: ["external events.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]

EventBridge on a topic, where it supplies no source:
  after:
    resources:
      arn:aws:sns:eu-west-1:111111111111:news:
        - Principal: { Service: events.amazonaws.com }
          Action: "*"
  findings: ["access events.amazonaws.com on arn:aws:sns:eu-west-1:111111111111:news"]

CloudWatch Logs on a key, for any log group:
  after:
    resources:
      arn:aws:kms:eu-west-1:111111111111:key/1:
        - Principal: { Service: logs.eu-west-1.amazonaws.com }
          Action: "*"
  findings: ["external logs.eu-west-1.amazonaws.com on arn:aws:kms:eu-west-1:111111111111:key/1"]

CloudWatch Logs on a key, with an encryption context:
  after:
    resources:
      arn:aws:kms:eu-west-1:111111111111:key/1:
        - Principal: { Service: logs.eu-west-1.amazonaws.com }
          Action: "*"
          Condition:
            ArnLike: { kms:EncryptionContext:aws:logs:arn: "arn:aws:logs:eu-west-1:111111111111:*" }
  findings: ["access logs.eu-west-1.amazonaws.com on arn:aws:kms:eu-west-1:111111111111:key/1"]

a service that is not listed:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: future.amazonaws.com }
          Action: "*"
  findings: ["unknown future.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]
  shows: [may act for any account]

a service that is not listed, for the own account:
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: future.amazonaws.com }
          Action: "*"
          Condition: { StringEquals: { aws:SourceAccount: "111111111111" } }
  findings: ["access future.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]

a Deny supplies the source condition:
  after:
    resources:
      arn:aws:s3:::data:
        - { Principal: { Service: ses.amazonaws.com }, Action: s3:PutObject }
        - Effect: Deny
          Principal: { Service: ses.amazonaws.com }
          Action: s3:PutObject
          Condition: { StringNotEquals: { aws:SourceAccount: "111111111111" } }
  findings: ["access ses.amazonaws.com on arn:aws:s3:::data"]

a trust policy needs no source:
  after: { roles: { app: { trust: [{ Principal: { Service: s3.amazonaws.com } }] } } }
  findings: [access s3.amazonaws.com on ~role/app]

the logs of the own load balancers:
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: &elb { Service: logdelivery.elasticloadbalancing.amazonaws.com }
          Action: s3:PutObject
          Resource: arn:aws:s3:::data/web/AWSLogs/111111111111/*
  findings: ["access logdelivery.elasticloadbalancing.amazonaws.com on arn:aws:s3:::data"]

the logs of any load balancer:
  after: { resources: { "arn:aws:s3:::data": [{ Principal: *elb, Action: s3:PutObject }] } }
  findings: ["external logdelivery.elasticloadbalancing.amazonaws.com on arn:aws:s3:::data"]

a condition names the service:
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: "*"
          Action: s3:GetObject
          Condition: { StringEquals: { aws:PrincipalServiceName: cloudfront.amazonaws.com } }
  findings: ["external * on arn:aws:s3:::data"]

the source account is dropped beside a bucket that anyone can own:
  before:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: s3.amazonaws.com }
          Action: sqs:SendMessage
          Condition:
            ArnLike: &bucket { aws:SourceArn: "arn:aws:s3:::other" }
            StringEquals: { aws:SourceAccount: "111111111111" }
  after:
    resources:
      arn:aws:sqs:eu-west-1:111111111111:jobs:
        - Principal: { Service: s3.amazonaws.com }
          Action: sqs:SendMessage
          Condition: { ArnLike: *bucket }
  findings: ["external s3.amazonaws.com on arn:aws:sqs:eu-west-1:111111111111:jobs"]
