source: "IAM User Guide, IAM JSON policy elements: Condition operators, Numeric and Date condition operators"
fragments:
  - &any {Effect: Allow, Action: "*", Resource: "*"}
defaults:
  principal: arn:aws:iam::111122223333:user/ada
  action: s3:ListBucket
  resource: arn:aws:s3:::photos
cases:
  - name: NumericEquals matches the same number
    covers: condition/NumericEquals
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {s3:max-keys: 10}}}}
    context: {s3:max-keys: 10}
    expect: allowed
  - name: NumericEquals fails for another number
    covers: condition/NumericEquals
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {s3:max-keys: 10}}}}
    context: {s3:max-keys: 11}
    expect: implicitDeny
  - name: NumericEquals compares numbers, not their text
    covers: condition/NumericEquals
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {s3:max-keys: "10"}}}}
    context: {s3:max-keys: "10.0"}
    expect: allowed
  - name: NumericEquals accepts a number in quotes
    covers: language/value-types
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {s3:max-keys: "10"}}}}
    context: {s3:max-keys: "10"}
    expect: allowed
  - name: NumericEquals with one of several numbers
    covers: condition/or-over-values
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {s3:max-keys: [1, 10, 100]}}}}
    context: {s3:max-keys: 100}
    expect: allowed
  - name: NumericEquals fails for a non-numeric value
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {s3:max-keys: 10}}}}
    context: {s3:max-keys: ten}
    expect: implicitDeny
  - name: NumericEquals fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {s3:max-keys: 10}}}}
    expect: implicitDeny
  - name: NumericEquals compares decimals
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {aws:RequestTag/weight: "0.5"}}}}
    context: {aws:RequestTag/weight: "0.50"}
    expect: allowed
  - name: NumericEquals compares negative numbers
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {aws:RequestTag/offset: -3}}}}
    context: {aws:RequestTag/offset: "-3"}
    expect: allowed
  - name: NumericNotEquals is true for another number
    covers: condition/NumericNotEquals
    identity: {Statement: {<<: *any, Condition: {NumericNotEquals: {s3:max-keys: 0}}}}
    context: {s3:max-keys: 5}
    expect: allowed
  - name: NumericNotEquals fails for the same number
    covers: condition/NumericNotEquals
    identity: {Statement: {<<: *any, Condition: {NumericNotEquals: {s3:max-keys: 5}}}}
    context: {s3:max-keys: "5.00"}
    expect: implicitDeny
  - name: NumericNotEquals is true without the key
    covers: condition/missing-negated
    identity: {Statement: {<<: *any, Condition: {NumericNotEquals: {s3:max-keys: 5}}}}
    expect: allowed
  - name: NumericNotEquals fails when any listed number matches
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {NumericNotEquals: {s3:max-keys: [5, 6]}}}}
    context: {s3:max-keys: 6}
    expect: implicitDeny
  - name: NumericLessThan matches below
    covers: condition/NumericLessThan
    identity: {Statement: {<<: *any, Condition: {NumericLessThan: {s3:max-keys: 100}}}}
    context: {s3:max-keys: 99}
    expect: allowed
  - name: NumericLessThan fails at the bound
    covers: condition/NumericLessThan
    identity: {Statement: {<<: *any, Condition: {NumericLessThan: {s3:max-keys: 100}}}}
    context: {s3:max-keys: 100}
    expect: implicitDeny
  - name: NumericLessThan compares numbers, not their digits
    covers: condition/NumericLessThan
    identity: {Statement: {<<: *any, Condition: {NumericLessThan: {s3:max-keys: 100}}}}
    context: {s3:max-keys: 9}
    expect: allowed
  - name: NumericLessThan fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {NumericLessThan: {aws:MultiFactorAuthAge: 3600}}}}
    expect: implicitDeny
  - name: NumericLessThanIfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {NumericLessThanIfExists: {s3:max-keys: 10}}}}
    expect: allowed
  - name: NumericLessThanEquals matches at the bound
    covers: condition/NumericLessThanEquals
    identity: {Statement: {<<: *any, Condition: {NumericLessThanEquals: {s3:max-keys: 10}}}}
    context: {s3:max-keys: 10}
    expect: allowed
  - name: NumericLessThanEquals fails above
    covers: condition/NumericLessThanEquals
    identity: {Statement: {<<: *any, Condition: {NumericLessThanEquals: {s3:max-keys: 10}}}}
    context: {s3:max-keys: "10.01"}
    expect: implicitDeny
  - name: NumericGreaterThan matches above
    covers: condition/NumericGreaterThan
    identity: {Statement: {<<: *any, Condition: {NumericGreaterThan: {s3:max-keys: 10}}}}
    context: {s3:max-keys: 1000}
    expect: allowed
  - name: NumericGreaterThan fails at the bound
    covers: condition/NumericGreaterThan
    identity: {Statement: {<<: *any, Condition: {NumericGreaterThan: {s3:max-keys: 10}}}}
    context: {s3:max-keys: 10}
    expect: implicitDeny
  - name: NumericGreaterThanEquals matches at the bound
    covers: condition/NumericGreaterThanEquals
    identity: {Statement: {<<: *any, Condition: {NumericGreaterThanEquals: {s3:max-keys: 10}}}}
    context: {s3:max-keys: 10}
    expect: allowed
  - name: NumericGreaterThanEquals fails below
    covers: condition/NumericGreaterThanEquals
    identity: {Statement: {<<: *any, Condition: {NumericGreaterThanEquals: {s3:max-keys: 10}}}}
    context: {s3:max-keys: 9}
    expect: implicitDeny
  - name: NumericGreaterThanEqualsIfExists fails below
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {NumericGreaterThanEqualsIfExists: {s3:max-keys: 10}}}}
    context: {s3:max-keys: 9}
    expect: implicitDeny
  - name: Two bounds make a range
    covers: condition/and-over-operators
    identity: {Statement: {<<: *any, Condition: {NumericGreaterThanEquals: {s3:max-keys: 10}, NumericLessThanEquals: {s3:max-keys: 20}}}}
    context: {s3:max-keys: 15}
    expect: allowed
  - name: A number outside the range
    covers: condition/and-over-operators
    identity: {Statement: {<<: *any, Condition: {NumericGreaterThanEquals: {s3:max-keys: 10}, NumericLessThanEquals: {s3:max-keys: 20}}}}
    context: {s3:max-keys: 21}
    expect: implicitDeny
  - name: Numbers do not support wildcards
    identity: {Statement: {<<: *any, Condition: {NumericEquals: {s3:max-keys: "1*"}}}}
    context: {s3:max-keys: 10}
    expect: implicitDeny
  - name: A deny on signature age
    source: "Amazon S3 User Guide, Bucket policy examples using condition keys"
    identity:
      Statement:
        - *any
        - {<<: *any, Effect: Deny, Sid: OldSignatures, Condition: {NumericGreaterThan: {s3:signatureAge: 600000}}}
    context: {s3:signatureAge: 600001}
    expect: explicitDeny
    sids: OldSignatures
  - name: A signature just within the age limit
    source: "Amazon S3 User Guide, Bucket policy examples using condition keys"
    identity:
      Statement:
        - *any
        - {<<: *any, Effect: Deny, Condition: {NumericGreaterThan: {s3:signatureAge: 600000}}}
    context: {s3:signatureAge: 600000}
    expect: allowed

  - name: DateEquals matches the same timestamp
    covers: condition/DateEquals
    identity: {Statement: {<<: *any, Condition: {DateEquals: {aws:CurrentTime: "2026-11-25T12:00:00Z"}}}}
    context: {aws:CurrentTime: "2026-11-25T12:00:00Z"}
    expect: allowed
  - name: DateEquals fails a second later
    covers: condition/DateEquals
    identity: {Statement: {<<: *any, Condition: {DateEquals: {aws:CurrentTime: "2026-11-25T12:00:00Z"}}}}
    context: {aws:CurrentTime: "2026-11-25T12:00:01Z"}
    expect: implicitDeny
  - name: DateEquals compares timestamps in two zones
    covers: condition/date-formats
    identity: {Statement: {<<: *any, Condition: {DateEquals: {aws:CurrentTime: "2026-11-25T13:00:00+01:00"}}}}
    context: {aws:CurrentTime: "2026-11-25T12:00:00Z"}
    expect: allowed
  - name: DateEquals compares a date and an epoch
    covers: condition/date-formats
    identity: {Statement: {<<: *any, Condition: {DateEquals: {aws:CurrentTime: "2026-01-01T00:00:00Z"}}}}
    context: {aws:CurrentTime: 1767225600}
    expect: allowed
  - name: DateNotEquals is true for another timestamp
    covers: condition/DateNotEquals
    identity: {Statement: {<<: *any, Condition: {DateNotEquals: {aws:CurrentTime: "2026-01-01T00:00:00Z"}}}}
    context: {aws:CurrentTime: "2026-01-02T00:00:00Z"}
    expect: allowed
  - name: DateNotEquals fails for the same timestamp
    covers: condition/DateNotEquals
    identity: {Statement: {<<: *any, Condition: {DateNotEquals: {aws:CurrentTime: "2026-01-01"}}}}
    context: {aws:CurrentTime: "2026-01-01T00:00:00Z"}
    expect: implicitDeny
  - name: DateNotEquals is true without the key
    covers: condition/missing-negated
    identity: {Statement: {<<: *any, Condition: {DateNotEquals: {aws:TokenIssueTime: "2026-01-01"}}}}
    expect: allowed
  - name: DateLessThan matches before the timestamp
    covers: condition/DateLessThan
    identity: {Statement: {<<: *any, Condition: {DateLessThan: {aws:CurrentTime: "2026-06-30T23:59:59Z"}}}}
    context: {aws:CurrentTime: "2026-06-30T23:59:58Z"}
    expect: allowed
  - name: DateLessThan fails at the timestamp
    covers: condition/DateLessThan
    identity: {Statement: {<<: *any, Condition: {DateLessThan: {aws:CurrentTime: "2026-06-30T23:59:59Z"}}}}
    context: {aws:CurrentTime: "2026-06-30T23:59:59Z"}
    expect: implicitDeny
  - name: DateLessThanEquals matches at the timestamp
    covers: condition/DateLessThanEquals
    identity: {Statement: {<<: *any, Condition: {DateLessThanEquals: {aws:CurrentTime: "2026-06-30T23:59:59Z"}}}}
    context: {aws:CurrentTime: "2026-06-30T23:59:59Z"}
    expect: allowed
  - name: DateLessThanEquals fails after the timestamp
    covers: condition/DateLessThanEquals
    identity: {Statement: {<<: *any, Condition: {DateLessThanEquals: {aws:CurrentTime: "2026-06-30T23:59:59Z"}}}}
    context: {aws:CurrentTime: "2026-07-01T00:00:00Z"}
    expect: implicitDeny
  - name: DateGreaterThan matches after the timestamp
    covers: condition/DateGreaterThan
    identity: {Statement: {<<: *any, Condition: {DateGreaterThan: {aws:CurrentTime: "2026-04-01T00:00:00Z"}}}}
    context: {aws:CurrentTime: "2026-04-01T00:00:01Z"}
    expect: allowed
  - name: DateGreaterThan fails at the timestamp
    covers: condition/DateGreaterThan
    identity: {Statement: {<<: *any, Condition: {DateGreaterThan: {aws:CurrentTime: "2026-04-01T00:00:00Z"}}}}
    context: {aws:CurrentTime: "2026-04-01T00:00:00Z"}
    expect: implicitDeny
  - name: DateGreaterThanEquals matches at the timestamp
    covers: condition/DateGreaterThanEquals
    identity: {Statement: {<<: *any, Condition: {DateGreaterThanEquals: {aws:CurrentTime: "2026-04-01T00:00:00Z"}}}}
    context: {aws:CurrentTime: "2026-04-01T00:00:00Z"}
    expect: allowed
  - name: DateGreaterThanEquals fails before the timestamp
    covers: condition/DateGreaterThanEquals
    identity: {Statement: {<<: *any, Condition: {DateGreaterThanEquals: {aws:CurrentTime: "2026-04-01T00:00:00Z"}}}}
    context: {aws:CurrentTime: "2026-03-31T23:59:59Z"}
    expect: implicitDeny
  - name: A request within a time window
    source: "IAM User Guide, AWS: Allows access based on date and time"
    covers: condition/and-over-operators
    identity: &window {Statement: {<<: *any, Condition: {DateGreaterThan: {aws:CurrentTime: "2026-04-01T00:00:00Z"}, DateLessThan: {aws:CurrentTime: "2026-06-30T23:59:59Z"}}}}
    context: {aws:CurrentTime: "2026-05-15T08:30:00Z"}
    expect: allowed
  - name: A request before a time window
    source: "IAM User Guide, AWS: Allows access based on date and time"
    identity: *window
    context: {aws:CurrentTime: "2026-03-15T08:30:00Z"}
    expect: implicitDeny
  - name: A request after a time window
    source: "IAM User Guide, AWS: Allows access based on date and time"
    identity: *window
    context: {aws:CurrentTime: "2026-07-15T08:30:00Z"}
    expect: implicitDeny
  - name: A year alone means the start of the year
    covers: condition/date-formats
    identity: {Statement: {<<: *any, Condition: {DateLessThan: {aws:CurrentTime: "2026"}}}}
    context: {aws:CurrentTime: "2025-12-31T23:59:59Z"}
    expect: allowed
  - name: A month alone means the start of the month
    covers: condition/date-formats
    identity: {Statement: {<<: *any, Condition: {DateGreaterThanEquals: {aws:CurrentTime: "2026-11"}}}}
    context: {aws:CurrentTime: "2026-11-01T00:00:00Z"}
    expect: allowed
  - name: Fractional seconds are compared
    covers: condition/date-formats
    identity: {Statement: {<<: *any, Condition: {DateLessThan: {aws:CurrentTime: "2026-11-25T12:00:00.500Z"}}}}
    context: {aws:CurrentTime: "2026-11-25T12:00:00.499Z"}
    expect: allowed
  - name: Fractional seconds are compared just past the bound
    covers: condition/date-formats
    identity: {Statement: {<<: *any, Condition: {DateLessThan: {aws:CurrentTime: "2026-11-25T12:00:00.500Z"}}}}
    context: {aws:CurrentTime: "2026-11-25T12:00:00.501Z"}
    expect: implicitDeny
  - name: Dates do not support wildcards
    covers: condition/date-wildcards
    identity: {Statement: {<<: *any, Condition: {DateEquals: {aws:CurrentTime: "2026-11-*"}}}}
    context: {aws:CurrentTime: "2026-11-25T12:00:00Z"}
    expect: implicitDeny
  - name: A nonexistent date matches nothing
    covers: condition/date-formats
    identity: {Statement: {<<: *any, Condition: {DateGreaterThan: {aws:CurrentTime: "2026-02-30"}}}}
    context: {aws:CurrentTime: "2026-11-25T12:00:00Z"}
    expect: implicitDeny
  - name: Leap days are valid
    covers: condition/date-formats
    identity: {Statement: {<<: *any, Condition: {DateEquals: {aws:CurrentTime: "2028-02-29"}}}}
    context: {aws:CurrentTime: "2028-02-29T00:00:00Z"}
    expect: allowed
  - name: DateLessThanIfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {DateLessThanIfExists: {aws:TokenIssueTime: "2026-01-01"}}}}
    expect: allowed
  - name: DateGreaterThanIfExists fails before the timestamp
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {DateGreaterThanIfExists: {aws:CurrentTime: "2026-01-01"}}}}
    context: {aws:CurrentTime: "2025-01-01"}
    expect: implicitDeny
  - name: Sessions issued before the cutoff are revoked
    source: "IAM User Guide, Revoking IAM role temporary security credentials"
    principal:
      arn: arn:aws:sts::111122223333:assumed-role/deploy/run-1
      session: {aws:TokenIssueTime: "2026-11-25T10:00:00Z"}
    identity: &revoked
      Statement:
        - *any
        - {<<: *any, Sid: RevokeOlder, Effect: Deny, Condition: {DateLessThan: {aws:TokenIssueTime: "2026-11-25T11:00:00Z"}}}
    expect: explicitDeny
    sids: RevokeOlder
  - name: Sessions issued after the cutoff remain valid
    source: "IAM User Guide, Revoking IAM role temporary security credentials"
    principal:
      arn: arn:aws:sts::111122223333:assumed-role/deploy/run-2
      session: {aws:TokenIssueTime: "2026-11-25T11:00:01Z"}
    identity: *revoked
    expect: allowed
  - name: A revocation does not affect long-term keys
    covers: condition/token-issue-time-absent
    source: "IAM User Guide, AWS global condition context keys: aws:TokenIssueTime"
    identity: *revoked
    expect: allowed
