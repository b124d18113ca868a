# Policies that are not fully known. src/review/tests/case.rs describes the format.

the name of a new key:
  before: { roles: { app: {} } }
  after:
    roles:
      app:
        policy: [{ Action: kms:Decrypt, Resource: "arn:aws:kms:eu-west-1:111111111111:key/<name>" }]
  findings: [access ~role/app]
  shows: [key/<name>]

an unknown action:
  before: { roles: { app: {} } }
  after: { roles: { app: { policy: [{ Action: "s3:<any>" }] } } }
  findings: [unknown ~role/app]
  shows: [is known only after apply]
  accepted_in: { case: an unknown action, still_holds: false }

an unknown resource can be an administrator role:
  both: { roles: { admin: { trust: [{ Principal: { AWS: ~root } }], policy: [{ Action: "*" }] } } }
  before: { roles: { app: {} } }
  after: { roles: { app: { policy: [{ Action: sts:AssumeRole, Resource: <any> }] } } }
  findings: [unknown ~role/app, access ~role/app]
  shows: [this may be a path to administrator]

an unknown condition can admit anyone:
  after:
    resources:
      arn:aws:s3:::data:
        - Principal: "*"
          Action: s3:GetObject
          Condition: { StringLike: { aws:PrincipalOrgID: <any> } }
  findings: ["unknown * on arn:aws:s3:::data"]

a policy from outside the input:
  before: { roles: { app: {} } }
  after: { roles: { app: { attached: [~policy/shared] } } }
  findings: [unknown ~role/app]
  shows: [attached from outside the input]
  accepted_in: { case: a policy from outside the input, still_holds: true }

an unchanged policy from outside the input:
  before: { roles: { app: { attached: [~policy/shared] } } }
  after: { roles: { app: { attached: [~policy/shared], policy: [{ Action: s3:GetObject }] } } }
  findings: [access ~role/app]

a policy from outside the input is detached:
  before: { roles: { app: { attached: [~policy/shared] } } }
  after: { roles: { app: {} } }
  findings: [unknown ~role/app]
  shows: [may have denied something]

an unknown tag that a policy tests:
  before:
    roles:
      app:
        policy: &by-tag
          - { Action: s3:GetObject, Condition: { StringEquals: { aws:PrincipalTag/team: a } } }
  after: { roles: { app: { policy: *by-tag, tags: { team: <any> } } } }
  findings: [unknown ~role/app, access ~role/app]

an unknown tag whose name is only part of a resource:
  before:
    roles: { app: { policy: &by-path [{ Action: s3:GetObject, Resource: "arn:aws:s3:::tag/team" }] } }
  after: { roles: { app: { policy: *by-path, tags: { team: <any> } } } }

an unknown action in known source code:
  source_code: one
  before: { roles: { app: {} } }
  after: &unknown-action { roles: { app: { policy: [{ Action: "s3:<any>" }] } } }
  findings: [unknown ~role/app]
  accepted_in: { case: an unknown action in known source code, still_holds: true }

an unknown action after the source code changes:
  source_code: two
  before: { roles: { app: {} } }
  after: *unknown-action
  findings: [unknown ~role/app]
  accepted_in: { case: an unknown action in known source code, still_holds: false }

an unknown action after its resource changes:
  source_code: one
  fingerprint: changed
  before: { roles: { app: {} } }
  after: *unknown-action
  findings: [unknown ~role/app]
  accepted_in: { case: an unknown action in known source code, still_holds: false }
