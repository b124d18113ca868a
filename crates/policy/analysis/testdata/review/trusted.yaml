# A team's own accounts and providers. src/review/tests/case.rs describes the format.

one more action for the CI role:
  trusted: &own
    accounts: ["222222222222", "333333333333"]
    organization: o-a1b2c3d4e5
    providers:
      - name: token.actions.githubusercontent.com
        audiences: [sts.amazonaws.com]
        subjects: ["repo:acme/*"]
      - name: oidc.eks.eu-west-1.amazonaws.com/id/*
        audiences: ["*"]
        subjects: ["system:serviceaccount:shop:*"]
      - { name: AWSSSO_*, audiences: ["https://signin.aws.amazon.com/saml"], subjects: ["*"] }
  before:
    roles:
      ci:
        policy: [{ Action: ecr:PutImage }]
        trust: &main-branch
          - &github
            Principal: { Federated: ~oidc-provider/token.actions.githubusercontent.com }
            Action: sts:AssumeRoleWithWebIdentity
            Condition:
              StringEquals:
                token.actions.githubusercontent.com:aud: sts.amazonaws.com
                token.actions.githubusercontent.com:sub: repo:acme/shop:ref:refs/heads/main
  after: { roles: { ci: { trust: *main-branch, policy: [{ Action: [ecr:PutImage, ecr:DescribeImages] }] } } }
  findings: [access ~role/ci]

one more action without a declaration:
  before: { roles: { ci: { trust: *main-branch } } }
  after: { roles: { ci: { trust: *main-branch, policy: [{ Action: ecr:DescribeImages }] } } }
  findings: [indirect ~role/ci]

a new CI role:
  trusted: *own
  after: { roles: { ci: { trust: *main-branch } } }
  findings: [access ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]
  shows: [the caller is trusted]

a new CI role with set operators:
  trusted: *own
  after:
    roles:
      ci:
        trust:
          - Principal: &provider { Federated: ~oidc-provider/token.actions.githubusercontent.com }
            Action: &assume sts:AssumeRoleWithWebIdentity
            Condition:
              ForAllValues:StringEquals: &audience
                token.actions.githubusercontent.com:aud: sts.amazonaws.com
              StringLike: { token.actions.githubusercontent.com:sub: "repo:acme/shop:*" }
  findings: [access ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]

another company's repository:
  trusted: *own
  after:
    roles:
      ci:
        trust:
          - Principal: *provider
            Action: *assume
            Condition:
              StringEquals: *audience
              StringLike: { token.actions.githubusercontent.com:sub: "repo:acme*/shop:*" }
  findings: [public ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]

one repository of another company:
  trusted: *own
  after:
    roles:
      ci:
        trust:
          - Principal: *provider
            Action: *assume
            Condition:
              StringEquals: *audience
              StringLike:
                token.actions.githubusercontent.com:sub: ["repo:acme/shop:*", "repo:other/shop:*"]
  findings: [external ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]
  shows: [its subject is not limited to the trusted ones]

any audience:
  trusted: *own
  after:
    roles:
      ci:
        trust:
          - Principal: *provider
            Action: *assume
            Condition: { StringLike: { token.actions.githubusercontent.com:sub: "repo:acme/shop:*" } }
  findings: [external ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]
  shows: [its audience is not limited to the trusted ones]

the subject is dropped:
  trusted: *own
  before: { roles: { ci: { trust: *main-branch } } }
  after:
    roles: { ci: { trust: [{ Principal: *provider, Action: *assume, Condition: { StringEquals: *audience } }] } }
  findings: [public ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]
  shows: ["- Allow sts:AssumeRoleWithWebIdentity", refs/heads/main]

a wider subject within the declaration:
  trusted: *own
  before: { roles: { ci: { trust: *main-branch } } }
  after:
    roles:
      ci:
        trust:
          - &every-branch
            Principal: *provider
            Action: *assume
            Condition:
              StringEquals: *audience
              StringLike: { token.actions.githubusercontent.com:sub: "repo:acme/shop:*" }
  findings: [external ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]
  shows: [a condition or a principal is wider than before]

a wider subject in a second statement:
  trusted: *own
  before: { roles: { ci: { trust: *main-branch } } }
  after: { roles: { ci: { trust: [*github, *every-branch] } } }
  findings: [external ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]

the CI role becomes an administrator:
  trusted: *own
  before: { roles: { ci: { trust: *main-branch } } }
  after: { roles: { ci: { trust: *main-branch, policy: [{ Action: iam:PutRolePolicy }] } } }
  findings: [administrator ~role/ci]

an administrator role admits a trusted account:
  trusted: *own
  before: { roles: { admin: { policy: [{ Action: "*" }], trust: *main-branch } } }
  after:
    roles:
      admin: { policy: [{ Action: "*" }], trust: [*github, { Principal: { AWS: "222222222222" } }] }
  findings: [administrator ~role/admin, access 222222222222 on ~role/admin]

the CI role's own policy drops a condition:
  trusted: *own
  before:
    roles:
      ci:
        trust: *main-branch
        policy:
          - { Action: ec2:TerminateInstances, Condition: { StringEquals: { aws:ResourceTag/env: test } } }
  after: { roles: { ci: { trust: *main-branch, policy: [{ Action: ec2:TerminateInstances }] } } }
  findings: [indirect ~role/ci]
  shows: ["- Allow ec2:TerminateInstances on * if aws:ResourceTag/env StringEquals test"]

the CI role loses a Deny:
  trusted: *own
  before:
    roles:
      ci: { trust: *main-branch, policy: [{ Action: "s3:*" }, { Effect: Deny, Action: s3:DeleteBucket }] }
  after: { roles: { ci: { trust: *main-branch, policy: [{ Action: "s3:*" }] } } }
  findings: [indirect ~role/ci]

a service account of an own cluster:
  trusted: *own
  after:
    roles:
      pod:
        policy: [{ Action: s3:GetObject }]
        trust:
          - Principal: { Federated: ~oidc-provider/oidc.eks.eu-west-1.amazonaws.com/id/<name> }
            Action: *assume
            Condition:
              StringEquals:
                oidc.eks.eu-west-1.amazonaws.com/id/<name>:sub: system:serviceaccount:shop:web
  findings:
    - access ~oidc-provider/oidc.eks.eu-west-1.amazonaws.com/id/<name> on ~role/pod
    - access ~role/pod

every service account of an own cluster:
  trusted: *own
  after:
    roles:
      pod:
        trust:
          - Principal: { Federated: ~oidc-provider/oidc.eks.eu-west-1.amazonaws.com/id/A1 }
            Action: *assume
  findings: [external ~oidc-provider/oidc.eks.eu-west-1.amazonaws.com/id/A1 on ~role/pod]

Identity Center:
  trusted: *own
  after:
    roles:
      staff:
        trust:
          - Principal: { Federated: ~saml-provider/AWSSSO_1a_DO_NOT_DELETE }
            Action: [sts:AssumeRoleWithSAML, sts:TagSession]
            Condition: { StringEquals: { SAML:aud: "https://signin.aws.amazon.com/saml" } }
  findings: [access ~saml-provider/AWSSSO_1a_DO_NOT_DELETE on ~role/staff]

a pattern that matches a shared provider:
  trusted: { providers: [{ name: "*", audiences: ["*"], subjects: ["*"] }] }
  after: { roles: { ci: { trust: *main-branch } } }
  findings: [external ~oidc-provider/token.actions.githubusercontent.com on ~role/ci]

an own and another account:
  trusted: *own
  after:
    resources:
      arn:aws:s3:::data: [{ Principal: { AWS: ["222222222222", "999999999999"] }, Action: s3:GetObject }]
  findings:
    - external 999999999999 on arn:aws:s3:::data
    - access 222222222222 on arn:aws:s3:::data

the own organization:
  trusted: *own
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: "*"
          Action: s3:GetObject
          Condition: { StringEquals: { aws:PrincipalOrgID: o-a1b2c3d4e5 } }
  findings: ["access * on arn:aws:s3:::data"]

a public bucket:
  trusted: *own
  after: { resources: { "arn:aws:s3:::data": [{ Principal: "*", Action: s3:GetObject }] } }
  findings: ["public * on arn:aws:s3:::data"]

a service for an own account:
  trusted: *own
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: { Service: cloudtrail.amazonaws.com }
          Action: s3:PutObject
          Condition: { StringEquals: { aws:SourceAccount: "222222222222" } }
  findings: ["access cloudtrail.amazonaws.com on arn:aws:s3:::data"]

an own account no longer needs MFA:
  trusted: *own
  before:
    roles:
      app:
        trust:
          - &with-mfa
            Principal: { AWS: "222222222222" }
            Condition: &mfa { Bool: { aws:MultiFactorAuthPresent: "true" } }
  after: { roles: { app: { trust: [{ Principal: { AWS: "222222222222" } }] } } }
  findings: [external 222222222222 on ~role/app]

another own account replaces one that needed MFA:
  trusted: *own
  before: { roles: { app: { trust: [*with-mfa] } } }
  after: { roles: { app: { trust: [{ Principal: { AWS: "333333333333" } }] } } }
  findings: [external 333333333333 on ~role/app, lost 222222222222 on ~role/app]

another own account is added, with MFA:
  trusted: *own
  before: { roles: { app: { trust: [*with-mfa] } } }
  after:
    roles: { app: { trust: [{ Principal: { AWS: ["222222222222", "333333333333"] }, Condition: *mfa }] } }
  findings: [access 333333333333 on ~role/app]

merging two statements drops MFA:
  trusted: *own
  before: { roles: { app: { trust: [*with-mfa, { Principal: { AWS: "333333333333" } }] } } }
  after: { roles: { app: { trust: [{ Principal: { AWS: ["222222222222", "333333333333"] } }] } } }
  findings: [external 222222222222 on ~role/app]

one role of an own account becomes the whole account:
  trusted: *own
  before: { roles: { app: { trust: [{ Principal: { AWS: "arn:aws:iam::222222222222:role/ci" } }] } } }
  after: { roles: { app: { trust: [{ Principal: { AWS: "222222222222" } }] } } }
  findings: [external 222222222222 on ~role/app]

a Deny no longer limits an own account:
  trusted: *own
  before:
    resources:
      arn:aws:s3:::data:
        - &share { Principal: { AWS: "222222222222" }, Action: "s3:*" }
        - { Effect: Deny, Principal: "*", Action: s3:DeleteObject }
  after: { resources: { "arn:aws:s3:::data": [*share] } }
  findings: ["external 222222222222 on arn:aws:s3:::data"]

an external ID is dropped beside a condition that names a role:
  trusted: *own
  before:
    roles:
      app:
        trust:
          - Principal: { AWS: "222222222222" }
            Condition:
              ArnLike: &one-role { aws:PrincipalArn: "arn:aws:iam::222222222222:role/ci" }
              StringEquals: { sts:ExternalId: abc }
  after:
    roles: { app: { trust: [{ Principal: { AWS: "222222222222" }, Condition: { ArnLike: *one-role } }] } }
  findings: [external 222222222222 on ~role/app]

one more action under the same condition:
  trusted: *own
  before: { roles: { ci: { trust: *main-branch, policy: [{ Action: s3:GetObject, Condition: *mfa }] } } }
  after:
    roles:
      ci: { trust: *main-branch, policy: [{ Action: [s3:GetObject, s3:PutObject], Condition: *mfa }] }
  findings: [access ~role/ci]

an unconditional copy of a grant:
  trusted: *own
  before: { roles: { ci: { trust: *main-branch, policy: [{ Action: s3:GetObject, Condition: *mfa }] } } }
  after:
    roles:
      ci:
        trust: *main-branch
        policy: [{ Action: s3:GetObject, Condition: *mfa }, { Action: s3:GetObject }]
  findings: [indirect ~role/ci]

a role is renamed:
  trusted: *own
  before: { roles: { old: { trust: [*with-mfa] } } }
  after: { roles: { new: { trust: [*with-mfa] } } }
  findings: [access 222222222222 on ~role/new, lost 222222222222 on ~role/old]

a role is renamed and drops MFA:
  trusted: *own
  before: { roles: { old: { trust: [*with-mfa] } } }
  after: { roles: { new: { trust: [{ Principal: { AWS: "222222222222" } }] } } }
  findings: [external 222222222222 on ~role/new, lost 222222222222 on ~role/old]

one account becomes the whole organization:
  trusted: *own
  before: { resources: { "arn:aws:s3:::data": [*share] } }
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: "*"
          Action: "s3:*"
          Condition: { StringEquals: { aws:PrincipalOrgID: o-a1b2c3d4e5 } }
  findings: ["external * on arn:aws:s3:::data", "lost 222222222222 on arn:aws:s3:::data"]
