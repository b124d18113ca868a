# Changes to SCPs, RCPs and Block Public Access. src/review/tests/case.rs describes the format.

an SCP denies more:
  exported: true
  both: { roles: { app: { policy: [{ Action: s3:DeleteBucket }] } } }
  before: { scp: &protect-trail [{ Effect: Deny, Action: cloudtrail:StopLogging }] }
  after: { scp: [{ Effect: Deny, Action: [cloudtrail:StopLogging, s3:DeleteBucket] }] }
  findings: [lost ~role/app, lost ~root, lost account 111111111111]
  shows: [its guardrails are tightened, loses s3:DeleteBucket]

an SCP is rewritten:
  before: { scp: [{ Effect: Deny, Action: [s3:DeleteBucket, s3:DeleteObject] }] }
  after: { scp: [{ Effect: Deny, Action: s3:DeleteBucket }, { Effect: Deny, Action: s3:DeleteObject }] }

a new SCP for accounts outside the input:
  after: { unplaced_scp: *protect-trail }
  findings: [lost a unit]
  shows: [at scp]

an invalid SCP for accounts outside the input:
  after: { unplaced_scp: [{ Effect: Forbid, Action: "*" }] }
  findings: [unknown]
  shows: [invalid or known only after apply]

a Deny gets a condition that is not known:
  before: { scp: *protect-trail }
  after:
    scp:
      - Effect: Deny
        Action: cloudtrail:StopLogging
        Condition: { StringNotLike: { aws:PrincipalArn: <any> } }
  findings: [unknown account 111111111111]
