# Changes to resource policies and trust policies. src/review/tests/case.rs describes the format.

a public bucket:
  after: { resources: { "arn:aws:s3:::data": [{ Principal: "*", Action: s3:GetObject }] } }
  findings: ["public * on arn:aws:s3:::data"]
  shows: [at resource]

a bucket for one network:
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: "*"
          Action: s3:GetObject
          Condition: { IpAddress: { aws:SourceIp: 203.0.113.0/28 } }
  findings: ["external * on arn:aws:s3:::data"]

the same network beside another change:
  before: { roles: { app: {} } }
  after:
    roles: { app: { policy: [{ Action: sqs:SendMessage }] } }
    resources:
      arn:aws:s3:::data:
        - Principal: "*"
          Action: s3:GetObject
          Condition: { IpAddress: { aws:SourceIp: 203.0.113.0/28 } }
  findings: ["external * on arn:aws:s3:::data", access ~role/app]
  accepted_in: { case: a bucket for one network, still_holds: true }

a larger network:
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: "*"
          Action: s3:GetObject
          Condition: { IpAddress: { aws:SourceIp: 203.0.113.0/24 } }
  findings: ["external * on arn:aws:s3:::data"]
  accepted_in: { case: a bucket for one network, still_holds: false }

a bucket for its own account:
  after: { resources: { "arn:aws:s3:::data": [{ Principal: { AWS: ~root }, Action: "s3:*" }] } }
  findings: ["access ~root on arn:aws:s3:::data"]

a bucket is closed:
  before: { resources: { "arn:aws:s3:::data": [{ Principal: "*", Action: s3:GetObject }] } }
  findings: ["lost * on arn:aws:s3:::data"]

a Deny is removed from a bucket without grants:
  before:
    resources: { "arn:aws:s3:::data": [{ Effect: Deny, Principal: "*", Action: s3:DeleteObject }] }
  findings: ["access account 111111111111 on arn:aws:s3:::data"]

a condition selects a role that a vendor can assume:
  both: { roles: { app: { trust: [{ Principal: { AWS: "999999999999" } }] } } }
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: "*"
          Action: s3:GetObject
          Condition: { StringEquals: { aws:PrincipalArn: ~role/app } }
  findings: ["indirect ~role/app on arn:aws:s3:::data", "access * on arn:aws:s3:::data"]

every repository on GitHub:
  before: { roles: { ci: {} } }
  after:
    roles:
      ci:
        trust:
          - Principal: { Federated: ~oidc-provider/token.actions.githubusercontent.com }
            Action: sts:AssumeRoleWithWebIdentity
            Condition: { StringLike: { token.actions.githubusercontent.com:sub: "repo:*" } }
  findings:
    - public ~oidc-provider/token.actions.githubusercontent.com on ~role/ci
    - lost lambda.amazonaws.com on ~role/ci

a service for another account:
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: { Service: ses.amazonaws.com }
          Action: s3:PutObject
          Condition: { StringEquals: { aws:SourceAccount: "999999999999" } }
  findings: ["external ses.amazonaws.com on arn:aws:s3:::data"]

an external ID is dropped:
  before:
    roles:
      app:
        trust:
          - Principal: { AWS: "999999999999" }
            Condition: { StringEquals: { sts:ExternalId: abc } }
  after: { roles: { app: { trust: [{ Principal: { AWS: "999999999999" } }] } } }
  findings: [external 999999999999 on ~role/app]
  shows: ["- Allow sts:AssumeRole for 999999999999 if sts:ExternalId StringEquals abc"]

a new statement replaces nothing:
  before: { roles: { app: { trust: [{ Effect: Deny, Principal: { AWS: "888888888888" } }] } } }
  after:
    roles:
      app:
        trust:
          - { Effect: Deny, Principal: { AWS: "888888888888" } }
          - { Principal: { AWS: "999999999999" } }
  findings: [external 999999999999 on ~role/app]
  hides: ["- "]

MFA is dropped from an administrator role:
  before:
    roles:
      admin:
        policy: [{ Action: "*" }]
        trust:
          - { Principal: { AWS: ~root }, Condition: { Bool: { aws:MultiFactorAuthPresent: "true" } } }
  after: { roles: { admin: { policy: [{ Action: "*" }], trust: [{ Principal: { AWS: ~root } }] } } }
  findings: [administrator ~role/admin, access ~root on ~role/admin]
  shows: ["- Allow sts:AssumeRole for ~root if aws:MultiFactorAuthPresent Bool true"]
