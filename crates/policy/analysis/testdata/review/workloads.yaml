# Links from functions to their roles. src/review/tests/case.rs describes the format.

a function changes to an administrator role:
  both: &roles
    roles:
      admin: { policy: [{ Action: "*" }] }
      reader: { policy: [{ Action: s3:GetObject }] }
      writer: { policy: [{ Action: s3:GetObject }, { Action: s3:PutObject }] }
  before: { functions: { worker: [~role/reader] } }
  after: { functions: { worker: [~role/admin] } }
  findings: [administrator function/worker]
  shows: [it runs as ~role/admin instead of ~role/reader, at function.worker, + Allow * on *]

a new function has an administrator role:
  both: *roles
  after: { functions: { worker: [~role/admin] } }
  findings: [administrator function/worker]

another function than the accepted one:
  both: *roles
  after: { functions: { other: [~role/admin] } }
  findings: [administrator function/other]
  accepted_in: { case: a new function has an administrator role, still_holds: false }

a function changes to an ordinary role:
  both: *roles
  before: { functions: { worker: [~role/reader] } }
  after: { functions: { worker: [~role/writer] } }
  findings: [access function/worker]
  shows: [+ Allow s3:PutObject on *]
  hides: [s3:GetObject]

a function leaves an administrator role:
  both: *roles
  before: { functions: { worker: [~role/admin] } }
  after: { functions: { worker: [~role/reader] } }
  findings: [access function/worker]

a function is unchanged:
  both: *roles
  before: { functions: { worker: [~role/admin] } }
  after: { functions: { worker: [~role/admin] } }

a function is deleted:
  both: *roles
  before: { functions: { worker: [~role/admin] } }

a function loses its role:
  both: *roles
  before: { functions: { worker: [~role/reader] } }
  after: { functions: { worker: [] } }
  findings: [lost function/worker]

a role from outside the input:
  both: *roles
  before: { functions: { worker: [~role/reader] } }
  after: { functions: { worker: [~role/other] } }
  findings: [unknown function/worker]
  shows: [pass an export]

a role that may have more policies:
  both: *roles
  partial: [~role/writer]
  after: { functions: { worker: [~role/writer] } }
  findings: [unknown function/worker]

a role that is not known:
  both: *roles
  after: { functions: { worker: [<any>] } }
  findings: [unknown function/worker]
  accepted_in: { case: a role that is not known, still_holds: false }

a resource policy lets a role change the code of an administrator function:
  both:
    roles: { admin: { policy: [{ Action: "*" }] }, dev: {} }
    functions: { worker: [~role/admin] }
  after:
    resources:
      arn:aws:lambda:eu-west-1:111111111111:function:worker:
        - { Principal: { AWS: ~role/dev }, Action: lambda:UpdateFunctionCode }
  findings: [administrator ~role/dev on function/worker]

a resource policy lets a role invoke it:
  both:
    roles: { admin: { policy: [{ Action: "*" }] }, dev: {} }
    functions: { worker: [~role/admin] }
  after:
    resources:
      arn:aws:lambda:eu-west-1:111111111111:function:worker:
        - { Principal: { AWS: ~role/dev }, Action: lambda:InvokeFunction }
  findings: [access ~role/dev on function/worker]
