# Changes to the policies of roles. src/review/tests/case.rs describes the format.

no change to an open administrator:
  both: { roles: { app: { trust: [{ Principal: { AWS: "*" } }], policy: [{ Action: "*" }] } } }

equal statements in another form:
  before: { roles: { app: { policy: [{ Action: [s3:GetObject, s3:PutObject] }] } } }
  after: { roles: { app: { policy: [{ Action: s3:PutObject }, { Action: s3:GetObject }] } } }

one more action:
  before: { roles: { app: { policy: [{ Action: s3:GetObject }] } } }
  after: { roles: { app: { policy: [{ Action: [s3:GetObject, s3:PutObject] }] } } }
  findings: [access ~role/app]
  shows: [+ Allow s3:PutObject on *, at role.app]
  hides: [s3:GetObject]

one action fewer:
  before: { roles: { app: { policy: [{ Action: [s3:GetObject, s3:PutObject] }] } } }
  after: { roles: { app: { policy: [{ Action: s3:GetObject }] } } }
  findings: [lost ~role/app]
  shows: ["- Allow s3:PutObject on *"]

a Deny is removed:
  before: { roles: { app: { policy: [{ Action: "s3:*" }, { Effect: Deny, Action: s3:PutObject }] } } }
  after: { roles: { app: { policy: [{ Action: "s3:*" }] } } }
  findings: [access ~role/app]
  shows: ["- Deny s3:PutObject on *", "= Allow s3:* on *"]

a Deny is removed from a role that may have more policies:
  partial: [~role/app]
  before: { roles: { app: { policy: [{ Effect: Deny, Action: s3:PutObject }] } } }
  after: { roles: { app: {} } }
  findings: [unknown ~role/app, access ~role/app]
  shows: [pass an export]

a new administrator:
  after: { roles: { app: { attached: ["arn:aws:iam::aws:policy/AdministratorAccess"] } } }
  findings: [administrator ~role/app, access lambda.amazonaws.com on ~role/app]
  shows: ["# it is an administrator"]

a boundary is removed:
  before:
    roles:
      app:
        policy: [{ Action: "*" }]
        boundary: arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess
  after: { roles: { app: { policy: [{ Action: "*" }] } } }
  findings: [administrator ~role/app]

a path through an existing role:
  both: { roles: { admin: { trust: [{ Principal: { AWS: ~root } }], policy: [{ Action: "*" }] } } }
  before: { roles: { app: {} } }
  after: { roles: { app: { policy: [{ Action: sts:AssumeRole, Resource: ~role/admin }] } } }
  findings: [administrator ~role/app]
  shows: ["# step 1: sts:AssumeRole on ~role/admin"]

more for a role that a vendor can assume:
  before: { roles: { app: { trust: &vendor [{ Principal: { AWS: "999999999999" } }] } } }
  after: { roles: { app: { trust: *vendor, policy: [{ Action: s3:GetObject }] } } }
  findings: [indirect ~role/app]
  shows: ["# 999999999999 can assume it"]

more than was accepted for a vendor:
  before: { roles: { app: { trust: *vendor } } }
  after: { roles: { app: { trust: *vendor, policy: [{ Action: "s3:Get*" }] } } }
  findings: [indirect ~role/app]
  accepted_in: { case: more for a role that a vendor can assume, still_holds: false }

more for a role behind one that a vendor can assume:
  both: { roles: { entry: { trust: *vendor } } }
  before: { roles: { app: { trust: &entry [{ Principal: { AWS: ~role/entry } }] } } }
  after: { roles: { app: { trust: *entry, policy: [{ Action: s3:GetObject }] } } }
  findings: [indirect ~role/app]
  shows: [can assume it through ~role/entry]

a tag that a policy tests:
  before:
    roles:
      app:
        policy: &by-tag
          - { Action: s3:GetObject, Condition: { StringEquals: { aws:PrincipalTag/Team: a } } }
  after: { roles: { app: { policy: *by-tag, tags: { team: a } } } }
  findings: [access ~role/app]
  shows: [a tag that a policy tests has changed]

a tag that no policy tests:
  before: { roles: { app: { policy: *by-tag } } }
  after: { roles: { app: { policy: *by-tag, tags: { owner: a } } } }

a sensitive value:
  sensitive: [hunter2]
  before: { roles: { app: {} } }
  after: { roles: { app: { policy: [{ Action: s3:GetObject, Resource: "arn:aws:s3:::hunter2/*" }] } } }
  findings: [access ~role/app]
  shows: ["arn:aws:s3:::(sensitive)/*"]
  hides: [hunter2]
