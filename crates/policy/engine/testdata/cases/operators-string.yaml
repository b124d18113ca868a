source: "IAM User Guide, IAM JSON policy elements: Condition operators, String condition operators"
fragments:
  - &any {Effect: Allow, Action: "*", Resource: "*"}
defaults:
  principal: arn:aws:iam::111122223333:user/ada
  action: s3:ListBucket
  resource: arn:aws:s3:::photos
cases:
  - name: StringEquals matches the same string
    covers: condition/StringEquals
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: home/ada}}}}
    context: {s3:prefix: home/ada}
    expect: allowed
  - name: StringEquals fails for another string
    covers: condition/StringEquals
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: home/ada}}}}
    context: {s3:prefix: home/bob}
    expect: implicitDeny
  - name: StringEquals is case-sensitive
    covers: [condition/StringEquals, language/case-of-values]
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: home/ada}}}}
    context: {s3:prefix: Home/Ada}
    expect: implicitDeny
  - name: StringEquals does not expand an asterisk
    covers: condition/StringEquals
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: "home/*"}}}}
    context: {s3:prefix: home/ada}
    expect: implicitDeny
  - name: StringEquals treats an asterisk as a literal
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: "home/*"}}}}
    context: {s3:prefix: "home/*"}
    expect: allowed
  - name: StringEquals does not expand a question mark
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:delimiter: "?"}}}}
    context: {s3:delimiter: "/"}
    expect: implicitDeny
  - name: StringEquals matches one of several listed values
    covers: condition/or-over-values
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: [home/ada, home/bob, home/eve]}}}}
    context: {s3:prefix: home/bob}
    expect: allowed
  - name: StringEquals fails when no listed value matches
    covers: condition/or-over-values
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: [home/ada, home/bob]}}}}
    context: {s3:prefix: home/mallory}
    expect: implicitDeny
  - name: StringEquals fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: home/ada}}}}
    expect: implicitDeny
  - name: StringEquals does not trim whitespace
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: "home "}}}}
    context: {s3:prefix: home}
    expect: implicitDeny
  - name: StringEquals compares a listed number as text
    covers: language/value-types
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:ResourceTag/floor: 12}}}}
    resource_tags: {floor: "12"}
    expect: allowed
  - name: StringEquals distinguishes 12.0 from 12
    covers: language/value-types
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:ResourceTag/floor: 12}}}}
    resource_tags: {floor: "12.0"}
    expect: implicitDeny
  - name: StringEquals compares a listed boolean as text
    covers: language/value-types
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:ResourceTag/public: true}}}}
    resource_tags: {public: "true"}
    expect: allowed
  - name: StringEquals with an empty string matches an empty tag
    covers: condition/empty-elsewhere
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:ResourceTag/team: ""}}}}
    resource_tags: {team: ""}
    expect: allowed
  - name: StringEquals with an empty string fails where there is no tag
    covers: condition/empty-elsewhere
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:ResourceTag/team: ""}}}}
    resource_tags: {owner: ada}
    expect: implicitDeny
  - name: StringEquals compares non-ASCII characters
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: été}}}}
    context: {s3:prefix: été}
    expect: allowed
  - name: A deny on StringEquals applies when it matches
    identity:
      Statement:
        - *any
        - {<<: *any, Effect: Deny, Sid: NoSecrets, Condition: {StringEquals: {s3:prefix: secret}}}
    context: {s3:prefix: secret}
    expect: explicitDeny
    decided_by: identity
    sids: NoSecrets
  - name: A deny on StringEquals does not apply without the key
    covers: condition/missing-positive
    identity:
      Statement:
        - *any
        - {<<: *any, Effect: Deny, Condition: {StringEquals: {s3:prefix: secret}}}
    expect: allowed
  - name: StringNotEquals is true for another string
    covers: condition/StringNotEquals
    identity: {Statement: {<<: *any, Condition: {StringNotEquals: {s3:prefix: secret}}}}
    context: {s3:prefix: public}
    expect: allowed
  - name: StringNotEquals fails for the same string
    covers: condition/StringNotEquals
    identity: {Statement: {<<: *any, Condition: {StringNotEquals: {s3:prefix: secret}}}}
    context: {s3:prefix: secret}
    expect: implicitDeny
  - name: StringNotEquals is case-sensitive
    identity: {Statement: {<<: *any, Condition: {StringNotEquals: {s3:prefix: secret}}}}
    context: {s3:prefix: Secret}
    expect: allowed
  - name: StringNotEquals fails when any listed value matches
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {StringNotEquals: {s3:prefix: [secret, private, internal]}}}}
    context: {s3:prefix: private}
    expect: implicitDeny
  - name: StringNotEquals is true when no listed value matches
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {StringNotEquals: {s3:prefix: [secret, private]}}}}
    context: {s3:prefix: public}
    expect: allowed
  - name: StringNotEquals is true without the key
    covers: condition/missing-negated
    identity: {Statement: {<<: *any, Condition: {StringNotEquals: {s3:prefix: secret}}}}
    expect: allowed
  - name: A deny on StringNotEquals applies without the key
    covers: condition/missing-negated
    identity:
      Statement:
        - *any
        - {<<: *any, Effect: Deny, Sid: OnlyPublic, Condition: {StringNotEquals: {s3:prefix: public}}}
    expect: explicitDeny
    sids: OnlyPublic
  - name: A deny on StringNotEqualsIfExists applies without the key
    covers: [condition/missing-if-exists, condition/IfExists]
    identity:
      Statement:
        - *any
        - {<<: *any, Effect: Deny, Condition: {StringNotEqualsIfExists: {s3:prefix: public}}}
    expect: explicitDeny
  - name: StringEqualsIgnoreCase matches another case
    covers: condition/StringEqualsIgnoreCase
    identity: {Statement: {<<: *any, Condition: {StringEqualsIgnoreCase: {aws:ResourceTag/team: Red}}}}
    resource_tags: {team: rED}
    expect: allowed
  - name: StringEqualsIgnoreCase fails for another word
    covers: condition/StringEqualsIgnoreCase
    identity: {Statement: {<<: *any, Condition: {StringEqualsIgnoreCase: {aws:ResourceTag/team: red}}}}
    resource_tags: {team: redder}
    expect: implicitDeny
  - name: StringEqualsIgnoreCase does not expand an asterisk
    identity: {Statement: {<<: *any, Condition: {StringEqualsIgnoreCase: {aws:ResourceTag/team: "r*"}}}}
    resource_tags: {team: red}
    expect: implicitDeny
  - name: StringEqualsIgnoreCase fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {StringEqualsIgnoreCase: {aws:ResourceTag/team: red}}}}
    expect: implicitDeny
  - name: StringEqualsIgnoreCaseIfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {StringEqualsIgnoreCaseIfExists: {aws:ResourceTag/team: red}}}}
    expect: allowed
  - name: StringNotEqualsIgnoreCase fails for another case
    covers: condition/StringNotEqualsIgnoreCase
    identity: {Statement: {<<: *any, Condition: {StringNotEqualsIgnoreCase: {aws:ResourceTag/team: red}}}}
    resource_tags: {team: RED}
    expect: implicitDeny
  - name: StringNotEqualsIgnoreCase is true for another word
    covers: condition/StringNotEqualsIgnoreCase
    identity: {Statement: {<<: *any, Condition: {StringNotEqualsIgnoreCase: {aws:ResourceTag/team: red}}}}
    resource_tags: {team: BLUE}
    expect: allowed
  - name: StringNotEqualsIgnoreCase is true without the key
    covers: condition/missing-negated
    identity: {Statement: {<<: *any, Condition: {StringNotEqualsIgnoreCase: {aws:ResourceTag/team: red}}}}
    expect: allowed
  - name: StringNotEqualsIgnoreCase fails when any listed value matches
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {StringNotEqualsIgnoreCase: {aws:ResourceTag/team: [red, blue]}}}}
    resource_tags: {team: Blue}
    expect: implicitDeny
  - name: StringLike with a trailing wildcard
    covers: condition/StringLike
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "home/ada/*"}}}}
    context: {s3:prefix: home/ada/2026/cats}
    expect: allowed
  - name: StringLike requires the prefix before the wildcard
    covers: condition/StringLike
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "home/ada/*"}}}}
    context: {s3:prefix: home/ada}
    expect: implicitDeny
  - name: An asterisk in StringLike matches zero characters
    covers: condition/StringLike
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "home/ada*"}}}}
    context: {s3:prefix: home/ada}
    expect: allowed
  - name: A question mark in StringLike matches one character
    covers: condition/StringLike
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "day-??"}}}}
    context: {s3:prefix: day-07}
    expect: allowed
  - name: A question mark in StringLike does not match zero characters
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "day-??"}}}}
    context: {s3:prefix: day-7}
    expect: implicitDeny
  - name: StringLike is case-sensitive
    covers: language/case-of-values
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "home/*"}}}}
    context: {s3:prefix: HOME/ada}
    expect: implicitDeny
  - name: StringLike without wildcards matches the whole string
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: home}}}}
    context: {s3:prefix: home/ada}
    expect: implicitDeny
  - name: StringLike with several wildcards
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "*/logs/*/2026-*"}}}}
    context: {s3:prefix: web/logs/eu/2026-11-25}
    expect: allowed
  - name: StringLike with several wildcards in the wrong order
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "*/logs/*/2026-*"}}}}
    context: {s3:prefix: web/eu/logs/2026-11-25}
    expect: implicitDeny
  - name: StringLike with a wildcard alone matches an empty string
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "*"}}}}
    context: {s3:prefix: ""}
    expect: allowed
  - name: StringLike with a wildcard alone fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "*"}}}}
    expect: implicitDeny
  - name: StringLike crosses slashes
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: "home/*.jpg"}}}}
    context: {s3:prefix: home/ada/cats/tom.jpg}
    expect: allowed
  - name: StringLike with one of several patterns
    covers: condition/or-over-values
    identity: {Statement: {<<: *any, Condition: {StringLike: {s3:prefix: ["", "home/", "home/ada/*"]}}}}
    context: {s3:prefix: home/}
    expect: allowed
  - name: StringNotLike fails for a matching value
    covers: condition/StringNotLike
    identity: {Statement: {<<: *any, Condition: {StringNotLike: {s3:prefix: "secret/*"}}}}
    context: {s3:prefix: secret/plans}
    expect: implicitDeny
  - name: StringNotLike is true for a non-matching value
    covers: condition/StringNotLike
    identity: {Statement: {<<: *any, Condition: {StringNotLike: {s3:prefix: "secret/*"}}}}
    context: {s3:prefix: secrets}
    expect: allowed
  - name: StringNotLike is true without the key
    covers: condition/missing-negated
    identity: {Statement: {<<: *any, Condition: {StringNotLike: {s3:prefix: "*"}}}}
    expect: allowed
  - name: StringNotLike fails when any pattern matches
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {StringNotLike: {s3:prefix: ["a*", "b*"]}}}}
    context: {s3:prefix: berlin}
    expect: implicitDeny
  - name: StringEqualsIfExists matches without the key
    covers: [condition/IfExists, condition/missing-if-exists]
    identity: {Statement: {<<: *any, Condition: {StringEqualsIfExists: {s3:prefix: home}}}}
    expect: allowed
  - name: StringEqualsIfExists fails for another string
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {StringEqualsIfExists: {s3:prefix: home}}}}
    context: {s3:prefix: secret}
    expect: implicitDeny
  - name: StringEqualsIfExists matches the same string
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {StringEqualsIfExists: {s3:prefix: home}}}}
    context: {s3:prefix: home}
    expect: allowed
  - name: StringLikeIfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {StringLikeIfExists: {ec2:InstanceType: ["t1.*", "t2.*", "m3.*"]}}}}
    action: ec2:RunInstances
    resource: arn:aws:ec2:eu-west-1:111122223333:subnet/subnet-0a
    expect: allowed
  - name: StringLikeIfExists fails for another instance type
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {StringLikeIfExists: {ec2:InstanceType: ["t1.*", "t2.*", "m3.*"]}}}}
    action: ec2:RunInstances
    resource: arn:aws:ec2:eu-west-1:111122223333:instance/i-0a
    context: {ec2:InstanceType: p5.48xlarge}
    expect: implicitDeny
  - name: StringNotLikeIfExists fails for a matching value
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {StringNotLikeIfExists: {s3:prefix: "secret/*"}}}}
    context: {s3:prefix: secret/x}
    expect: implicitDeny
  - name: An empty list of values matches nothing
    identity: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: []}}}}
    context: {s3:prefix: home}
    expect: implicitDeny
  - name: An empty list of values satisfies a negated operator
    identity: {Statement: {<<: *any, Condition: {StringNotEquals: {s3:prefix: []}}}}
    context: {s3:prefix: home}
    expect: allowed
  - name: Operator names are case-insensitive
    identity: {Statement: {<<: *any, Condition: {stringequals: {s3:prefix: home}}}}
    context: {s3:prefix: home}
    expect: allowed
