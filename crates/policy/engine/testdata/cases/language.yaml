source: "IAM User Guide, IAM JSON policy elements reference; Grammar of the IAM JSON policy language"
fragments:
  - &any {Effect: Allow, Action: "*", Resource: "*"}
defaults:
  principal: arn:aws:iam::111122223333:user/ada
  action: s3:GetObject
  resource: arn:aws:s3:::photos/cat.jpg
cases:
  - name: Without a version a variable is text
    covers: [language/version-absent, trap/version-absent]
    identity: {Statement: {Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::photos/${aws:username}"}}
    resource: arn:aws:s3:::photos/ada
    expect: implicitDeny
  - name: Without a version a variable matches its literal text
    covers: [language/version-absent, trap/version-absent]
    identity: {Statement: {Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::photos/${aws:username}"}}
    resource: arn:aws:s3:::photos/${aws:username}
    expect: allowed
  - name: With the old version a variable is text
    covers: [language/version-values, trap/version-absent]
    identity: {Version: 2008-10-17, Statement: {Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::photos/${aws:username}"}}
    resource: arn:aws:s3:::photos/ada
    expect: implicitDeny
  - name: With the new version a variable is substituted
    covers: [language/version-values, trap/version-absent/near]
    identity: {Version: 2012-10-17, Statement: {Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::photos/${aws:username}"}}
    resource: arn:aws:s3:::photos/ada
    expect: allowed
  - name: The version may follow the statements
    covers: language/any-order
    identity: '{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/${aws:username}"}, "Version": "2012-10-17"}'
    resource: arn:aws:s3:::photos/ada
    expect: allowed
  - name: The elements of a statement in another order
    covers: language/any-order
    identity: '{"Statement": {"Condition": {}, "Resource": "*", "Action": "s3:*", "Sid": "Last", "Effect": "Allow"}}'
    expect: allowed
    sids: Last
  - name: One statement as an object
    covers: language/single-statement
    identity: '{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}'
    expect: allowed
  - name: Statements as a list
    covers: language/single-statement
    identity: '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}'
    expect: allowed
  - name: Actions and resources as lists of one
    covers: language/single-string
    identity: {Statement: {Effect: Allow, Action: ["s3:GetObject"], Resource: ["*"]}}
    expect: allowed
  - name: Actions and resources as single strings
    covers: language/single-string
    identity: {Statement: {Effect: Allow, Action: "s3:GetObject", Resource: "*"}}
    expect: allowed
  - name: An unknown version is invalid
    covers: language/version-values
    document: {Version: 2012-10-18, Statement: *any}
    expect: malformed
    error: {text: "expected `2012-10-17` or `2008-10-17`, found `2012-10-18`"}
  - name: The version must be a string
    covers: language/version-values
    document: {Version: 2012, Statement: *any}
    expect: malformed
    error: {text: found a number}
  - name: A missing version is flagged
    covers: language/version-absent
    document: {Statement: *any}
    expect: wellFormed
    finds: MISSING_VERSION
  - name: The new version is not flagged
    covers: language/version-values
    document: {Version: 2012-10-17, Statement: *any}
    expect: wellFormed
    does_not_find: MISSING_VERSION
  - name: No statement at all
    document: {Version: 2012-10-17}
    expect: malformed
    error: {text: expected a `Statement`}
  - name: An empty list of statements
    document: {Version: 2012-10-17, Statement: []}
    expect: malformed
    error: {text: at least one statement}
  - name: An unknown policy element
    document: {Version: 2012-10-17, Statement: *any, Statements: []}
    expect: malformed
    error: {text: "found `Statements`"}
  - name: An unknown statement element
    document: {Version: 2012-10-17, Statement: {<<: *any, Actions: "*"}}
    expect: malformed
    error: {text: "`Actions`"}
  - name: Element names are case-sensitive
    document: {version: 2012-10-17, Statement: *any}
    expect: malformed
    error: {text: "`version`"}
  - name: An unknown effect
    document: |
      {
        "Version": "2012-10-17",
        "Statement": [
          {"Effect": "allow", "Action": "*", "Resource": "*"}
        ]
      }
    expect: malformed
    error: {line: 4, column: 16, text: "expected `Allow` or `Deny`, found `allow`"}
  - name: A statement without an effect
    document: {Statement: {Action: "*", Resource: "*"}}
    expect: malformed
    error: {text: "an `Effect` in the statement"}
  - name: A statement without an action
    document: {Statement: {Effect: Allow, Resource: "*"}}
    expect: malformed
    error: {text: "an `Action` or `NotAction`"}
  - name: A statement without a resource
    document: {Statement: {Effect: Allow, Action: "*"}}
    expect: malformed
    error: {text: "a `Resource` or `NotResource`"}
  - name: Action and NotAction together
    document: {Statement: {<<: *any, NotAction: "iam:*"}}
    expect: malformed
    error: {text: "either `Action` or `NotAction`"}
  - name: Resource and NotResource together
    document: {Statement: {<<: *any, NotResource: "arn:aws:s3:::photos"}}
    expect: malformed
    error: {text: "either `Resource` or `NotResource`"}
  - name: A duplicate key
    covers: language/duplicate-key
    document: |
      {"Version": "2012-10-17",
       "Statement": {"Effect": "Allow", "Action": "s3:*", "Action": "iam:*", "Resource": "*"}}
    expect: malformed
    error: {line: 2, text: "`Action`"}
  - name: A duplicate version
    covers: language/duplicate-key
    document: '{"Version": "2008-10-17", "Version": "2012-10-17", "Statement": []}'
    expect: malformed
    error: {line: 1, column: 27}
  - name: Duplicate condition keys that differ in case
    covers: language/duplicate-key
    source: "IAM Access Analyzer policy check reference, Duplicate condition keys"
    document: {Statement: {<<: *any, Condition: {StringEquals: {aws:username: ada, AWS:UserName: bob}}}}
    expect: malformed
    error: {text: "unique condition keys (ignoring case)"}
  - name: One condition key under two operators
    covers: [language/duplicate-key, condition/and-over-operators]
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:username: ada}, StringNotEquals: {aws:username: bob}}}}
    expect: allowed
  - name: A duplicate operator
    covers: language/duplicate-key
    document: '{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*", "Condition": {"StringEquals": {"aws:username": "a"}, "stringequals": {"aws:userid": "b"}}}}'
    expect: malformed
    error: {text: "`StringEquals` again"}
  - name: An Id in an identity policy
    covers: language/id
    document: {Version: 2012-10-17, Id: mine, Statement: *any}
    expect: wellFormed
  - name: An Id in a resource policy
    covers: language/id
    document: {Version: 2012-10-17, Id: mine, Statement: {<<: *any, Principal: "*"}}
    kind: resource
    expect: wellFormed
  - name: A resource policy without a principal
    covers: language/principal-required
    document: {Version: 2012-10-17, Statement: *any}
    kind: resource
    expect: malformed
    error: {text: "a `Principal` in the statement"}
  - name: An identity policy with a principal
    covers: language/principal-forbidden
    document: {Version: 2012-10-17, Statement: {<<: *any, Principal: "*"}}
    expect: malformed
    error: {text: no principal in this kind of policy}
  - name: A session policy with a principal
    covers: language/principal-forbidden
    document: {Version: 2012-10-17, Statement: {<<: *any, Principal: {AWS: "111122223333"}}}
    kind: session
    expect: malformed
  - name: A boundary with a principal
    covers: language/principal-forbidden
    document: {Version: 2012-10-17, Statement: {<<: *any, Principal: {AWS: "111122223333"}}}
    kind: boundary
    expect: malformed
  - name: NotPrincipal in an identity policy
    covers: language/not-principal-forbidden
    document: {Version: 2012-10-17, Statement: {Effect: Deny, NotPrincipal: {AWS: "111122223333"}, Action: "*", Resource: "*"}}
    expect: malformed
    error: {text: "`NotPrincipal`"}
  - name: A Sid with a hyphen
    covers: language/sid-characters
    document: {Statement: {<<: *any, Sid: all-of-it}}
    expect: malformed
    error: {text: "a `Sid` of letters and digits, found `all-of-it`"}
  - name: A Sid with a space
    covers: language/sid-characters
    document: {Statement: {<<: *any, Sid: "All of it"}}
    expect: malformed
  - name: A Sid of letters and digits
    covers: language/sid-characters
    document: {Statement: {<<: *any, Sid: AllOfIt2}}
    expect: wellFormed
  - name: A duplicate Sid
    covers: language/sid-unique
    document: {Statement: [{<<: *any, Sid: One}, {<<: *any, Sid: One}]}
    expect: malformed
    error: {text: "a unique `Sid`, found `One` again"}
  - name: Sids that differ in case are distinct
    covers: language/sid-unique
    document: {Statement: [{<<: *any, Sid: One}, {<<: *any, Sid: one}]}
    expect: wellFormed
  - name: Statements without Sids
    covers: language/sid-unique
    document: {Statement: [*any, *any]}
    expect: wellFormed
  - name: Condition values of three types
    covers: language/value-types
    identity: {Statement: {<<: *any, Condition: {Bool: {aws:SecureTransport: true}, NumericLessThan: {s3:max-keys: 10}, StringEquals: {s3:prefix: a}}}}
    context: {aws:SecureTransport: true, s3:max-keys: 9, s3:prefix: a}
    expect: allowed
  - name: A condition value that is an object
    covers: language/value-types
    document: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: {a: b}}}}}
    expect: malformed
    error: {text: "a string, number or boolean, found an object"}
  - name: A condition value that is null
    covers: language/value-types
    document: {Statement: {<<: *any, Condition: {StringEquals: {s3:prefix: null}}}}
    expect: malformed
    error: {text: found null}
  - name: Latin-1 characters are allowed
    covers: language/characters
    document: {Statement: {<<: *any, Resource: "arn:aws:s3:::photos/Zürich/façade ÿ.jpg"}}
    expect: wellFormed
  - name: Characters outside Latin-1 are rejected
    covers: language/characters
    document: '{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "arn:aws:s3:::photos/Łódź"}}'
    expect: malformed
    error: {line: 1, column: 83, text: "characters up to U+00FF"}
  - name: Control characters are rejected
    covers: language/characters
    document: "{\"Statement\": {\"Effect\": \"Allow\", \"Action\": \"*\", \"Resource\": \"arn:aws:s3:::photos/\u0007\"}}"
    expect: malformed
  - name: Tabs and line breaks are allowed
    covers: language/characters
    document: "{\r\n\t\"Statement\": {\"Effect\": \"Allow\", \"Action\": \"*\", \"Resource\": \"*\"}\r\n}"
    expect: wellFormed
  - name: A truncated policy
    document: |
      {"Version": "2012-10-17",
       "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}
    expect: malformed
    error: {line: 3}
  - name: An extra comma
    document: '{"Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"},]}'
    expect: malformed
    error: {line: 1, column: 68}
  - name: Single quotes are invalid
    document: "{'Statement': []}"
    expect: malformed
    error: {line: 1, column: 2}
  - name: Trailing text after the policy
    document: '{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}} x'
    expect: malformed
    error: {column: 68, text: the end of the document}

  - name: Actions are case-insensitive
    covers: language/case-of-actions
    identity: {Statement: {<<: *any, Action: "S3:getOBJECT"}}
    expect: allowed
  - name: Service prefixes are case-insensitive
    covers: language/case-of-actions
    identity: {Statement: {<<: *any, Action: "IAM:*"}}
    action: [iam:CreateUser, IAM:createuser]
    expect: allowed
  - name: Actions with a wildcard are case-insensitive
    covers: [language/case-of-actions, language/wildcards-action]
    identity: {Statement: {<<: *any, Action: "iam:*accesskey*"}}
    action: [iam:CreateAccessKey, iam:ListAccessKeys, iam:DeleteAccessKey]
    expect: allowed
  - name: A wildcard in the middle of an action
    covers: language/wildcards-action
    identity: {Statement: {<<: *any, Action: "iam:*AccessKey*"}}
    action: iam:CreateUser
    expect: implicitDeny
  - name: A question mark in an action
    covers: language/wildcards-action
    identity: {Statement: {<<: *any, Action: "s3:?etObject"}}
    action: [s3:GetObject, s3:GetObject]
    expect: allowed
  - name: A question mark matches exactly one character
    covers: language/wildcards-action
    identity: {Statement: {<<: *any, Action: "s3:G?Object"}}
    expect: implicitDeny
  - name: A lone wildcard matches every action
    covers: language/wildcards-action
    identity: {Statement: *any}
    action: [iam:CreateUser, "sts:AssumeRole", "made-up:DoIt"]
    expect: allowed
  - name: An action requires a service prefix
    document: {Statement: {<<: *any, Action: GetObject}}
    expect: malformed
    error: {text: "an action as `service:Name`, or `*`"}
  - name: An action with two colons
    document: {Statement: {<<: *any, Action: "s3:Get:Object"}}
    expect: malformed
  - name: A wildcard cannot replace the colon in an action
    covers: language/wildcards-action
    document: {Statement: {<<: *any, Action: "s3*"}}
    expect: malformed
  - name: Resources are case-sensitive
    covers: language/case-of-resources
    identity: {Statement: {<<: *any, Resource: "arn:aws:s3:::Photos/*"}}
    expect: implicitDeny
  - name: A wildcard in a resource
    covers: language/wildcards-resource
    identity: {Statement: {<<: *any, Resource: "arn:aws:s3:::*/cat.jpg"}}
    expect: allowed
  - name: A wildcard in a resource crosses slashes
    covers: language/wildcards-resource
    identity: {Statement: {<<: *any, Resource: "arn:aws:s3:::photos/*.jpg"}}
    resource: arn:aws:s3:::photos/2026/11/cat.jpg
    expect: allowed
  - name: A question mark in a resource
    covers: language/wildcards-resource
    identity: {Statement: {<<: *any, Resource: "arn:aws:ec2:*:*:instance/i-000000000?"}}
    action: ec2:StartInstances
    resource: [arn:aws:ec2:eu-west-1:111122223333:instance/i-0000000001, arn:aws:ec2:eu-west-1:111122223333:instance/i-000000000a]
    expect: allowed
  - name: A bucket ARN does not match its objects
    covers: language/wildcards-resource
    source: "Amazon S3 User Guide, Policy resources for Amazon S3"
    identity: {Statement: {<<: *any, Resource: "arn:aws:s3:::photos"}}
    expect: implicitDeny
  - name: An object pattern does not match the bucket
    covers: language/wildcards-resource
    source: "Amazon S3 User Guide, Policy resources for Amazon S3"
    identity: {Statement: {<<: *any, Resource: "arn:aws:s3:::photos/*"}}
    action: s3:ListBucket
    resource: arn:aws:s3:::photos
    expect: implicitDeny
  - name: An action without a resource needs a wildcard
    source: "Service Authorization Reference, Actions that do not support resource types"
    identity: {Statement: {<<: *any, Action: "kms:ListKeys", Resource: "arn:aws:kms:*:*:*"}}
    action: kms:ListKeys
    resource: "*"
    expect: implicitDeny
  - name: Listing buckets matches the ARN of all buckets
    source: "AWS Managed Policy Reference, policies that allow s3:ListAllMyBuckets"
    identity: {Statement: {<<: *any, Action: "s3:ListAllMyBuckets", Resource: "arn:aws:s3:::*"}}
    action: s3:ListAllMyBuckets
    resource: "*"
    expect: allowed
  - name: An action without a resource and a wildcard
    source: "Service Authorization Reference, Actions that do not support resource types"
    identity: {Statement: {<<: *any, Action: "s3:ListAllMyBuckets"}}
    action: s3:ListAllMyBuckets
    resource: "*"
    expect: allowed
  - name: A resource that is not an ARN
    document: {Statement: {<<: *any, Resource: photos}}
    expect: malformed
    error: {text: "a resource as an ARN, or `*`"}
  - name: A resource in another partition
    identity: {Statement: {<<: *any, Resource: "arn:aws-cn:s3:::photos/*"}}
    expect: implicitDeny
  - name: Any partition
    identity: {Statement: {<<: *any, Resource: "arn:*:s3:::photos/*"}}
    resource: [arn:aws-cn:s3:::photos/cat.jpg, arn:aws:s3:::photos/cat.jpg]
    expect: allowed

  - name: Condition keys are case-insensitive
    covers: language/case-of-keys
    identity: {Statement: {<<: *any, Condition: {StringEquals: {AWS:USERNAME: ada}}}}
    expect: allowed
  - name: Condition keys of the request are case-insensitive
    covers: language/case-of-keys
    identity: {Statement: {<<: *any, Condition: {StringEquals: {S3:Prefix: home}}}}
    context: {s3:prefix: home}
    expect: allowed
  - name: Tag keys in condition keys are case-insensitive
    covers: [language/case-of-keys, trap/tag-key-case]
    source: "IAM User Guide, Controlling access to AWS resources using tags"
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:ResourceTag/TEAM: red}}}}
    resource_tags: {Team: red}
    expect: allowed
  - name: Tag keys of the caller are case-insensitive
    covers: trap/tag-key-case
    principal: {arn: "arn:aws:iam::111122223333:user/ada", tags: {CostCenter: "42"}}
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:PrincipalTag/costcenter: "42"}}}}
    expect: allowed
  - name: Tag values are case-sensitive
    covers: trap/tag-key-case/near
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:ResourceTag/team: red}}}}
    resource_tags: {team: Red}
    expect: implicitDeny
  - name: User names are case-sensitive
    covers: language/case-of-names
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:username: Ada}}}}
    expect: implicitDeny
  - name: A path in a resource is case-sensitive
    covers: language/case-of-names
    identity: {Statement: {<<: *any, Action: "iam:*", Resource: "arn:aws:iam::111122223333:user/Team/*"}}
    action: iam:GetUser
    resource: arn:aws:iam::111122223333:user/team/ada
    expect: implicitDeny
  - name: An empty condition always matches
    identity: {Statement: {<<: *any, Condition: {}}}
    expect: allowed
  - name: Two keys of one operator must both match
    covers: condition/and-over-keys
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:username: ada, s3:prefix: home}}}}
    context: {s3:prefix: away}
    expect: implicitDeny
  - name: Two keys of one operator both match
    covers: condition/and-over-keys
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:username: ada, s3:prefix: home}}}}
    context: {s3:prefix: home}
    expect: allowed
  - name: Two statements are combined with OR
    identity: {Statement: [{<<: *any, Condition: {StringEquals: {s3:prefix: a}}}, {<<: *any, Condition: {StringEquals: {s3:prefix: b}}}]}
    context: {s3:prefix: b}
    expect: allowed

  - name: A wildcard within a principal is rejected
    covers: trap/principal-wildcard
    source: "IAM User Guide, AWS JSON policy elements: Principal"
    document: {Statement: {<<: *any, Principal: {AWS: "arn:aws:iam::111122223333:user/*"}}}
    kind: resource
    expect: malformed
    error: {text: an ARN without wildcards}
  - name: A question mark within a principal is rejected
    covers: trap/principal-wildcard
    source: "IAM User Guide, AWS JSON policy elements: Principal"
    document: {Statement: {Effect: Allow, Principal: {AWS: "arn:aws:iam::111122223333:role/app-?"}, Action: "sts:AssumeRole"}}
    kind: trust
    expect: malformed
  - name: A wildcard cannot name all sessions of a role
    covers: [trap/principal-wildcard, language/session-principal]
    source: "IAM User Guide, AWS JSON policy elements: Principal, Role session principals"
    document: {Statement: {<<: *any, Principal: {AWS: "arn:aws:sts::111122223333:assumed-role/deploy/*"}}}
    kind: resource
    expect: malformed
  - name: A lone wildcard is a valid principal
    covers: trap/principal-wildcard/near
    source: "IAM User Guide, AWS JSON policy elements: Principal"
    resource_policy: {Statement: {<<: *any, Principal: {AWS: "*"}}}
    expect: allowed
  - name: An unknown principal type
    document: {Statement: {<<: *any, Principal: {User: ada}}}
    kind: resource
    expect: malformed
    error: {text: "`User`"}
  - name: A bare string is not a valid principal
    document: {Statement: {<<: *any, Principal: "111122223333"}}
    kind: resource
    expect: malformed
  - name: An 11-digit account ID is not a valid principal
    document: {Statement: {<<: *any, Principal: {AWS: "11112222333"}}}
    kind: resource
    expect: malformed
  - name: A service is named with its domain
    document: {Statement: {Effect: Allow, Principal: {Service: ec2}, Action: "sts:AssumeRole"}}
    kind: trust
    expect: malformed
    error: {text: "a service such as `ec2.amazonaws.com`"}
  - name: Several principals of several types
    resource_policy: {Statement: {<<: *any, Principal: {AWS: ["444455556666", "arn:aws:iam::111122223333:user/ada"], Service: [ec2.amazonaws.com]}}}
    expect: allowed

  - name: NotPrincipal with Deny exempts a principal listed with its account
    covers: language/not-principal-deny
    source: "IAM User Guide, AWS JSON policy elements: NotPrincipal"
    identity: {Statement: *any}
    resource_policy: &spare {Statement: {Sid: AllBut, Effect: Deny, NotPrincipal: {AWS: ["arn:aws:iam::111122223333:user/ada", "arn:aws:iam::111122223333:root"]}, Action: "s3:*", Resource: "*"}}
    expect: allowed
  - name: NotPrincipal with Deny applies to all other principals
    covers: language/not-principal-deny
    source: "IAM User Guide, AWS JSON policy elements: NotPrincipal"
    principal: arn:aws:iam::111122223333:user/bob
    identity: {Statement: *any}
    resource_policy: *spare
    expect: explicitDeny
    sids: AllBut
  - name: NotPrincipal with Deny applies to a user listed without its account
    covers: language/not-principal-deny
    source: "IAM User Guide, AWS JSON policy elements: NotPrincipal"
    identity: {Statement: *any}
    resource_policy: {Statement: {Effect: Deny, NotPrincipal: {AWS: "arn:aws:iam::111122223333:user/ada"}, Action: "s3:*", Resource: "*"}}
    expect: explicitDeny
  - name: NotPrincipal with Deny needs role, session and account
    covers: language/not-principal-deny
    source: "IAM User Guide, AWS JSON policy elements: NotPrincipal"
    principal: arn:aws:sts::111122223333:assumed-role/deploy/run-1
    identity: {Statement: *any}
    resource_policy: {Statement: {Effect: Deny, NotPrincipal: {AWS: ["arn:aws:iam::111122223333:role/deploy", "arn:aws:sts::111122223333:assumed-role/deploy/run-1", "111122223333"]}, Action: "s3:*", Resource: "*"}}
    expect: allowed
  - name: NotPrincipal with Deny for role and account applies to its sessions
    covers: language/not-principal-deny
    source: "IAM User Guide, AWS JSON policy elements: NotPrincipal"
    principal: arn:aws:sts::111122223333:assumed-role/deploy/run-1
    identity: {Statement: *any}
    resource_policy: {Statement: {Effect: Deny, NotPrincipal: {AWS: ["arn:aws:iam::111122223333:role/deploy", "111122223333"]}, Action: "s3:*", Resource: "*"}}
    expect: explicitDeny
  - name: NotPrincipal with Deny applies to any principal with a boundary
    covers: language/not-principal-deny
    source: "IAM User Guide, AWS JSON policy elements: NotPrincipal"
    identity: {Statement: *any}
    boundary: {Statement: *any}
    resource_policy: *spare
    expect: explicitDeny
    sids: AllBut
  - name: NotPrincipal with Allow allows all other principals
    source: "IAM User Guide, AWS JSON policy elements: NotPrincipal"
    principal: anonymous
    resource_policy: {Statement: {Effect: Allow, NotPrincipal: {AWS: "arn:aws:iam::111122223333:user/bob"}, Action: "s3:*", Resource: "*"}}
    expect: allowed
  - name: NotPrincipal with Allow is flagged
    covers: language/analyzer-flags-not
    source: "IAM Access Analyzer policy check reference, Allow with NotPrincipal"
    document: {Version: 2012-10-17, Statement: {Effect: Allow, NotPrincipal: {AWS: "arn:aws:iam::111122223333:user/bob"}, Action: "s3:*", Resource: "*"}}
    kind: resource
    expect: wellFormed
    finds: ALLOW_WITH_NOT_PRINCIPAL
  - name: NotAction with Allow grants everything else
    covers: language/not-action-allow
    source: "IAM User Guide, IAM JSON policy elements: NotAction"
    identity: {Statement: {Effect: Allow, NotAction: "iam:*", Resource: "*"}}
    action: [s3:DeleteBucket, ec2:RunInstances, organizations:LeaveOrganization]
    resource: "*"
    expect: allowed
  - name: NotAction with Allow does not deny what it excludes
    covers: language/not-action-allow
    source: "IAM User Guide, IAM JSON policy elements: NotAction"
    identity: [{Statement: {Effect: Allow, NotAction: "iam:*", Resource: "*"}}, {Statement: {Effect: Allow, Action: "iam:ListUsers", Resource: "*"}}]
    action: iam:ListUsers
    resource: "*"
    expect: allowed
  - name: NotAction with Allow does not grant what it excludes
    covers: language/not-action-allow
    source: "IAM User Guide, IAM JSON policy elements: NotAction"
    identity: {Statement: {Effect: Allow, NotAction: "iam:*", Resource: "*"}}
    action: IAM:createUser
    resource: "*"
    expect: implicitDeny
  - name: NotAction with Deny denies unlisted actions
    source: "IAM User Guide, IAM JSON policy elements: NotAction"
    identity: [{Statement: *any}, {Statement: {Sid: OnlyWithMfa, Effect: Deny, NotAction: ["iam:ChangePassword", "sts:GetSessionToken"], Resource: "*", Condition: {BoolIfExists: {aws:MultiFactorAuthPresent: false}}}}]
    expect: explicitDeny
    sids: OnlyWithMfa
  - name: NotAction with Deny exempts listed actions
    source: "IAM User Guide, IAM JSON policy elements: NotAction"
    identity: [{Statement: *any}, {Statement: {Effect: Deny, NotAction: ["iam:ChangePassword", "sts:GetSessionToken"], Resource: "*", Condition: {BoolIfExists: {aws:MultiFactorAuthPresent: false}}}}]
    action: iam:ChangePassword
    resource: "*"
    expect: allowed
  - name: NotResource with Allow grants everything else
    covers: language/not-resource-allow
    source: "IAM User Guide, IAM JSON policy elements: NotResource"
    identity: {Statement: {Effect: Allow, Action: "s3:*", NotResource: ["arn:aws:s3:::hr", "arn:aws:s3:::hr/*"]}}
    expect: allowed
  - name: NotResource with Allow does not grant what it excludes
    covers: language/not-resource-allow
    source: "IAM User Guide, IAM JSON policy elements: NotResource"
    identity: {Statement: {Effect: Allow, Action: "s3:*", NotResource: ["arn:aws:s3:::hr", "arn:aws:s3:::hr/*"]}}
    resource: arn:aws:s3:::hr/salaries.csv
    expect: implicitDeny
  - name: NotResource with Deny denies unlisted resources
    source: "IAM User Guide, IAM JSON policy elements: NotResource"
    identity: [{Statement: *any}, {Statement: {Sid: OnlyHr, Effect: Deny, Action: "s3:*", NotResource: ["arn:aws:s3:::hr", "arn:aws:s3:::hr/*"]}}]
    expect: explicitDeny
    sids: OnlyHr
  - name: NotResource with Deny exempts listed resources
    source: "IAM User Guide, IAM JSON policy elements: NotResource"
    identity: [{Statement: *any}, {Statement: {Effect: Deny, Action: "s3:*", NotResource: ["arn:aws:s3:::hr", "arn:aws:s3:::hr/*"]}}]
    resource: arn:aws:s3:::hr/salaries.csv
    expect: allowed
  - name: NotAction with Allow is flagged
    covers: language/analyzer-flags-not
    source: "IAM Access Analyzer policy check reference, Allow NotAction with star"
    document: {Version: 2012-10-17, Statement: {Effect: Allow, NotAction: "iam:*", Resource: "*"}}
    expect: wellFormed
    finds: ALLOW_WITH_NOT_ACTION
  - name: NotAction with Deny is not flagged
    covers: language/analyzer-flags-not
    source: "IAM Access Analyzer policy check reference, Allow NotAction with star"
    document: {Version: 2012-10-17, Statement: {Effect: Deny, NotAction: "iam:*", Resource: "*"}}
    expect: wellFormed
    does_not_find: ALLOW_WITH_NOT_ACTION
  - name: NotResource with Allow is flagged
    covers: language/analyzer-flags-not
    source: "IAM Access Analyzer policy check reference, Allow with NotResource"
    document: {Version: 2012-10-17, Statement: {Effect: Allow, Action: "s3:*", NotResource: "arn:aws:s3:::hr/*"}}
    expect: wellFormed
    finds: ALLOW_WITH_NOT_RESOURCE
  - name: Passing any role to any service is flagged
    source: "IAM Access Analyzer policy check reference, PassRole with star in resource"
    document: {Version: 2012-10-17, Statement: {Effect: Allow, Action: "iam:PassRole", Resource: "*"}}
    expect: wellFormed
    finds: PASS_ROLE_WITH_STAR_IN_RESOURCE
  - name: A managed policy of more than 6144 characters is flagged
    source: "IAM User Guide, IAM and AWS STS quotas: character limits"
    document: {file: documents/managed-too-long.json}
    expect: wellFormed
    finds: POLICY_SIZE_EXCEEDS_IDENTITY_POLICY_QUOTA
  - name: Whitespace does not count in a managed policy
    covers: trap/scp-size/near
    source: "IAM User Guide, IAM and AWS STS quotas: character limits"
    document: {file: documents/long-with-white-space.json}
    expect: wellFormed
    does_not_find: POLICY_SIZE_EXCEEDS_IDENTITY_POLICY_QUOTA
  - name: Whitespace counts in a service control policy
    covers: trap/scp-size
    source: "AWS Organizations User Guide, Quotas: maximum size of a service control policy document"
    document: {file: documents/long-with-white-space.json}
    kind: scp
    expect: wellFormed
    finds: POLICY_SIZE_EXCEEDS_SCP_QUOTA
