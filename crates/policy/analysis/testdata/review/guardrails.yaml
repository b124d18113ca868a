# Changes to SCPs, RCPs and Block Public Access. src/review/tests/case.rs describes the format.

an SCP denies more:
  exported: true
  both: { roles: { app: { policy: [{ Action: s3:DeleteBucket }] } } }
  before: { scp: &protect-trail [{ Effect: Deny, Action: cloudtrail:StopLogging }] }
  after: { scp: [{ Effect: Deny, Action: [cloudtrail:StopLogging, s3:DeleteBucket] }] }
  findings: ["lost ~role/app, ~root", lost account 111111111111]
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

an SCP stops denying:
  before: { scp: [{ Effect: Deny, Action: [cloudtrail:StopLogging, s3:DeleteBucket] }] }
  after: { scp: [{ Effect: Deny, Action: s3:DeleteBucket }] }
  findings: [guardrail account 111111111111]
  shows: ["- Deny cloudtrail:StopLogging, s3:DeleteBucket on *"]

an SCP stops denying in an exported account:
  exported: true
  before: { scp: [{ Effect: Deny, Action: [cloudtrail:StopLogging, s3:DeleteBucket] }] }
  after: { scp: [{ Effect: Deny, Action: s3:DeleteBucket }] }
  findings: [guardrail account 111111111111]

an RCP is detached:
  before: { rcp: [{ Effect: Deny, Principal: "*", Action: s3:DeleteBucket }] }
  findings: [guardrail account 111111111111]

an SCP for accounts outside the input is deleted:
  before: { unplaced_scp: *protect-trail }
  findings: [guardrail a unit]

Block Public Access is switched off:
  disabled_blocks: [block_public_policy]
  findings: ["guardrail on arn:aws:s3:::data"]
  shows: [at block, "switched off: block_public_policy"]

more of Block Public Access is switched off than was accepted:
  disabled_blocks: [block_public_policy, restrict_public_buckets]
  findings: ["guardrail on arn:aws:s3:::data"]
  accepted_in: { case: Block Public Access is switched off, still_holds: false }
