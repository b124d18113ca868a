source: "IAM User Guide, Set operators for multivalued context keys"
fragments:
  - &any {Effect: Allow, Action: "*", Resource: "*"}
  - &allowed-tags {Statement: {<<: *any, Condition: {"ForAllValues:StringEquals": {aws:TagKeys: [team, cost-center, stage]}}}}
  - &some-tag {Statement: {<<: *any, Condition: {"ForAnyValue:StringEquals": {aws:TagKeys: [team, cost-center, stage]}}}}
defaults:
  principal: arn:aws:iam::111122223333:user/ada
  action: ec2:CreateTags
  resource: arn:aws:ec2:eu-west-1:111122223333:instance/i-0a
cases:
  - name: Without a set operator nothing matches a multivalued key
    source: Measured at DynamoDB and at AWS's policy simulator
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:TagKeys: team}}}}
    context: {aws:TagKeys: [team]}
    expect: implicitDeny
  - name: A deny without a set operator does not apply to a multivalued key
    source: Measured at DynamoDB and at AWS's policy simulator
    identity:
      Statement:
        - *any
        - {Effect: Deny, Action: "*", Resource: "*", Condition: {StringNotEquals: {aws:TagKeys: team}}}
    context: {aws:TagKeys: [owner, stage]}
    expect: allowed
  - name: ForAllValues matches when every value is listed
    covers: condition/ForAllValues
    identity: *allowed-tags
    context: {aws:TagKeys: [team, stage]}
    expect: allowed
  - name: ForAllValues fails when one value is not listed
    covers: condition/ForAllValues
    identity: *allowed-tags
    context: {aws:TagKeys: [team, owner]}
    expect: implicitDeny
  - name: ForAllValues matches a single listed value
    covers: condition/ForAllValues
    identity: *allowed-tags
    context: {aws:TagKeys: [cost-center]}
    expect: allowed
  - name: ForAllValues matches without the key
    covers: condition/for-all-missing
    identity: *allowed-tags
    expect: allowed
  - name: ForAllValues matches an empty set
    covers: condition/for-all-empty
    identity: *allowed-tags
    context: {aws:TagKeys: []}
    expect: allowed
  - name: ForAllValues treats an empty string as no value
    covers: condition/empty-in-set
    identity: *allowed-tags
    context: {aws:TagKeys: [""]}
    expect: allowed
  - name: ForAllValues with Null requires a tag
    source: "IAM User Guide, Single-valued vs. multivalued context keys"
    covers: condition/null-false
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringEquals": {aws:TagKeys: [team]}, "Null": {aws:TagKeys: false}}}}
    expect: implicitDeny
  - name: ForAllValues with Null and a tag
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringEquals": {aws:TagKeys: [team]}, "Null": {aws:TagKeys: false}}}}
    context: {aws:TagKeys: [team]}
    expect: allowed
  - name: ForAllValues is case-sensitive with StringEquals
    identity: *allowed-tags
    context: {aws:TagKeys: [Team]}
    expect: implicitDeny
  - name: ForAllValues with StringEqualsIgnoreCase
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringEqualsIgnoreCase": {aws:TagKeys: [team, stage]}}}}
    context: {aws:TagKeys: [Team, STAGE]}
    expect: allowed
  - name: ForAllValues with StringLike
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringLike": {aws:TagKeys: ["app-*", "team"]}}}}
    context: {aws:TagKeys: [app-name, app-version, team]}
    expect: allowed
  - name: ForAllValues with StringLike and a non-matching value
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringLike": {aws:TagKeys: ["app-*", "team"]}}}}
    context: {aws:TagKeys: [app-name, application]}
    expect: implicitDeny
  - name: ForAllValues StringNotEquals is true when no value is listed
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringNotEquals": {aws:TagKeys: [secret, private]}}}}
    context: {aws:TagKeys: [team, stage]}
    expect: allowed
  - name: ForAllValues StringNotEquals fails when one value is listed
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringNotEquals": {aws:TagKeys: [secret, private]}}}}
    context: {aws:TagKeys: [team, private]}
    expect: implicitDeny
  - name: ForAllValues StringNotEquals is true without the key
    covers: condition/for-all-missing
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringNotEquals": {aws:TagKeys: [secret]}}}}
    expect: allowed
  - name: A deny on ForAllValues applies without the key
    covers: condition/for-all-missing
    identity:
      Statement:
        - *any
        - {<<: *any, Sid: OnlyListed, Effect: Deny, Condition: {"ForAllValues:StringEquals": {aws:TagKeys: [team]}}}
    expect: explicitDeny
    sids: OnlyListed
  - name: ForAnyValue matches when one value is listed
    covers: condition/ForAnyValue
    identity: *some-tag
    context: {aws:TagKeys: [owner, team]}
    expect: allowed
  - name: ForAnyValue fails when no value is listed
    covers: condition/ForAnyValue
    identity: *some-tag
    context: {aws:TagKeys: [owner, name]}
    expect: implicitDeny
  - name: ForAnyValue fails without the key
    covers: condition/for-any-missing
    identity: *some-tag
    expect: implicitDeny
  - name: ForAnyValue fails for an empty set
    covers: condition/for-any-missing
    identity: *some-tag
    context: {aws:TagKeys: []}
    expect: implicitDeny
  - name: ForAnyValue treats an empty string as no value
    covers: condition/empty-in-set
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:StringEquals": {aws:TagKeys: ["", team]}}}}
    context: {aws:TagKeys: [""]}
    expect: implicitDeny
  - name: ForAnyValue IfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:StringEqualsIfExists": {aws:TagKeys: [team]}}}}
    expect: allowed
  - name: ForAnyValue IfExists fails when no value is listed
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:StringEqualsIfExists": {aws:TagKeys: [team]}}}}
    context: {aws:TagKeys: [owner]}
    expect: implicitDeny
  - name: ForAnyValue StringNotEquals is true when one value is not listed
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:StringNotEquals": {aws:TagKeys: [team]}}}}
    context: {aws:TagKeys: [team, owner]}
    expect: allowed
  - name: ForAnyValue StringNotEquals fails when all values are listed
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:StringNotEquals": {aws:TagKeys: [team, owner]}}}}
    context: {aws:TagKeys: [team, owner]}
    expect: implicitDeny
  - name: ForAnyValue with StringLike
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:StringLike": {aws:PrincipalOrgPaths: "o-a1b2c3d4e5/r-ab12/ou-ab12-11111111/*"}}}}
    principal: {arn: "arn:aws:iam::111122223333:user/ada", org: {id: o-a1b2c3d4e5, path: o-a1b2c3d4e5/r-ab12/ou-ab12-11111111/ou-ab12-22222222/}}
    expect: allowed
  - name: ForAnyValue with ArnLike
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:ArnLike": {lambda:Layer: "arn:aws:lambda:*:111122223333:layer:*"}}}}
    action: lambda:CreateFunction
    context: {lambda:Layer: ["arn:aws:lambda:eu-west-1:444455556666:layer:x:1", "arn:aws:lambda:eu-west-1:111122223333:layer:y:1"]}
    expect: allowed
  - name: ForAllValues with ArnLike and a layer of another account
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:ArnLike": {lambda:Layer: "arn:aws:lambda:*:111122223333:layer:*"}}}}
    action: lambda:CreateFunction
    context: {lambda:Layer: ["arn:aws:lambda:eu-west-1:444455556666:layer:x:1", "arn:aws:lambda:eu-west-1:111122223333:layer:y:1"]}
    expect: implicitDeny
  - name: The attributes of a table item are all allowed
    source: "Amazon DynamoDB Developer Guide, Using IAM policy conditions for fine-grained access control"
    identity: &attributes {Statement: {<<: *any, Action: "dynamodb:GetItem", Condition: {"ForAllValues:StringEquals": {dynamodb:Attributes: [ID, Message, Tags]}}}}
    action: dynamodb:GetItem
    resource: arn:aws:dynamodb:eu-west-1:111122223333:table/Thread
    context: {dynamodb:Attributes: [ID, Message]}
    expect: allowed
  - name: One attribute of a table item is not allowed
    source: "Amazon DynamoDB Developer Guide, Using IAM policy conditions for fine-grained access control"
    identity: *attributes
    action: dynamodb:GetItem
    resource: arn:aws:dynamodb:eu-west-1:111122223333:table/Thread
    context: {dynamodb:Attributes: [ID, UserName]}
    expect: implicitDeny
  - name: Set operator names are case-insensitive
    identity: {Statement: {<<: *any, Condition: {"forallvalues:stringequals": {aws:TagKeys: [team]}}}}
    context: {aws:TagKeys: [owner]}
    expect: implicitDeny
  - name: ForAllValues on a single-valued key is flagged
    covers: condition/set-on-single-valued
    source: "IAM Access Analyzer policy check reference, ForAllValues with single valued key"
    document: {Version: 2012-10-17, Statement: {<<: *any, Condition: {"ForAllValues:StringEquals": {aws:PrincipalArn: "arn:aws:iam::111122223333:user/ada"}}}}
    expect: wellFormed
    finds: FORALLVALUES_WITH_SINGLE_VALUED_KEY
  - name: ForAllValues on a multivalued key is not flagged
    covers: condition/set-on-single-valued
    source: "IAM Access Analyzer policy check reference, ForAllValues with single valued key"
    document: {Version: 2012-10-17, Statement: {<<: *any, Condition: {"ForAllValues:StringEquals": {aws:TagKeys: [team]}}}}
    expect: wellFormed
    does_not_find: FORALLVALUES_WITH_SINGLE_VALUED_KEY
  - name: ForAnyValue on a single-valued key works as if it were a set of one
    covers: condition/set-on-single-valued
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:StringEquals": {aws:username: [ada, bob]}}}}
    expect: allowed
  - name: ForAllValues on a missing single-valued key allows everyone
    covers: condition/set-on-single-valued
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:StringEquals": {aws:username: [ada]}}}}
    principal: arn:aws:sts::111122223333:assumed-role/deploy/run
    expect: allowed
  - name: A tag key and its value must both be allowed
    source: "IAM User Guide, Controlling access during AWS requests"
    covers: condition/and-over-operators
    identity: &both {Statement: {<<: *any, Condition: {StringEquals: {aws:RequestTag/stage: [test, prod]}, "ForAllValues:StringEquals": {aws:TagKeys: [stage, owner]}}}}
    context: {aws:RequestTag/stage: test, aws:TagKeys: [stage]}
    expect: allowed
  - name: An allowed tag with a disallowed tag key
    source: "IAM User Guide, Controlling access during AWS requests"
    covers: condition/and-over-operators
    identity: *both
    context: {aws:RequestTag/stage: test, aws:TagKeys: [stage, backdoor]}
    expect: implicitDeny
  - name: An allowed tag key with a disallowed value
    source: "IAM User Guide, Controlling access during AWS requests"
    identity: *both
    context: {aws:RequestTag/stage: staging, aws:TagKeys: [stage]}
    expect: implicitDeny
