source: "IAM User Guide, IAM JSON policy elements: Condition operators"
fragments:
  - &any {Effect: Allow, Action: "*", Resource: "*"}
defaults:
  principal: arn:aws:iam::111122223333:user/ada
  action: s3:GetObject
  resource: arn:aws:s3:::photos/cat.jpg
cases:
  - name: Bool true matches true
    covers: condition/Bool
    identity: {Statement: {<<: *any, Condition: {Bool: {aws:SecureTransport: true}}}}
    context: {aws:SecureTransport: true}
    expect: allowed
  - name: Bool true fails for false
    covers: condition/Bool
    identity: {Statement: {<<: *any, Condition: {Bool: {aws:SecureTransport: true}}}}
    context: {aws:SecureTransport: false}
    expect: implicitDeny
  - name: Bool false matches false
    covers: condition/Bool
    identity: {Statement: {<<: *any, Condition: {Bool: {aws:ViaAWSService: "false"}}}}
    context: {aws:ViaAWSService: false}
    expect: allowed
  - name: Bool accepts quoted and unquoted booleans
    covers: language/value-types
    identity: {Statement: [{<<: *any, Condition: {Bool: {aws:SecureTransport: "true"}}}]}
    context: {aws:SecureTransport: "true"}
    expect: allowed
  - name: Bool is case-insensitive
    identity: {Statement: {<<: *any, Condition: {Bool: {aws:SecureTransport: "TRUE"}}}}
    context: {aws:SecureTransport: true}
    expect: allowed
  - name: Bool does not match a number
    identity: {Statement: {<<: *any, Condition: {Bool: {aws:SecureTransport: 1}}}}
    context: {aws:SecureTransport: true}
    expect: implicitDeny
  - name: Bool true fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {Bool: {aws:SecureTransport: true}}}}
    expect: implicitDeny
  - name: Bool false fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {Bool: {aws:SecureTransport: false}}}}
    expect: implicitDeny
  - name: BoolIfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {BoolIfExists: {aws:SecureTransport: true}}}}
    expect: allowed
  - name: BoolIfExists fails for the other value
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {BoolIfExists: {aws:SecureTransport: true}}}}
    context: {aws:SecureTransport: false}
    expect: implicitDeny
  - name: Plain HTTP is denied by a bucket that requires TLS
    source: "Amazon S3 User Guide, Security best practices for Amazon S3"
    identity: {Statement: *any}
    resource_policy:
      Statement: {Sid: OnlyTls, Effect: Deny, Principal: "*", Action: "s3:*", Resource: "*", Condition: {Bool: {aws:SecureTransport: false}}}
    context: {aws:SecureTransport: false}
    expect: explicitDeny
    decided_by: resource
    sids: OnlyTls
  - name: TLS is allowed by a bucket that requires TLS
    source: "Amazon S3 User Guide, Security best practices for Amazon S3"
    identity: {Statement: *any}
    resource_policy:
      Statement: {Sid: OnlyTls, Effect: Deny, Principal: "*", Action: "s3:*", Resource: "*", Condition: {Bool: {aws:SecureTransport: false}}}
    context: {aws:SecureTransport: true}
    expect: allowed

  - name: BinaryEquals matches the same bytes
    covers: condition/BinaryEquals
    identity: {Statement: {<<: *any, Condition: {BinaryEquals: {kms:EncryptedData: QmluYXJ5VmFsdWVJbkJhc2U2NA==}}}}
    context: {kms:EncryptedData: QmluYXJ5VmFsdWVJbkJhc2U2NA==}
    expect: allowed
  - name: BinaryEquals fails for other bytes
    covers: condition/BinaryEquals
    identity: {Statement: {<<: *any, Condition: {BinaryEquals: {kms:EncryptedData: QmluYXJ5VmFsdWVJbkJhc2U2NA==}}}}
    context: {kms:EncryptedData: QmluYXJ5VmFsdWVJbkJhc2U2NQ==}
    expect: implicitDeny
  - name: BinaryEquals is case-sensitive, like base64
    covers: condition/BinaryEquals
    identity: {Statement: {<<: *any, Condition: {BinaryEquals: {kms:EncryptedData: AAAA}}}}
    context: {kms:EncryptedData: aaaa}
    expect: implicitDeny
  - name: BinaryEquals fails for a part of the bytes
    covers: condition/BinaryEquals
    identity: {Statement: {<<: *any, Condition: {BinaryEquals: {kms:EncryptedData: QUJD}}}}
    context: {kms:EncryptedData: QUJDRA==}
    expect: implicitDeny
  - name: BinaryEquals fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {BinaryEquals: {kms:EncryptedData: AAAA}}}}
    expect: implicitDeny
  - name: BinaryEqualsIfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {BinaryEqualsIfExists: {kms:EncryptedData: AAAA}}}}
    expect: allowed

  - name: Null true matches a missing key
    covers: condition/null-true
    identity: {Statement: {<<: *any, Condition: {"Null": {aws:TokenIssueTime: true}}}}
    expect: allowed
  - name: Null true fails for a key that is present
    covers: condition/null-true
    principal: {arn: "arn:aws:sts::111122223333:assumed-role/deploy/run", session: {aws:TokenIssueTime: "2026-11-25T10:00:00Z"}}
    identity: {Statement: {<<: *any, Condition: {"Null": {aws:TokenIssueTime: true}}}}
    expect: implicitDeny
  - name: Null false matches a key that is present
    covers: condition/null-false
    identity: {Statement: {<<: *any, Condition: {"Null": {aws:RequestTag/team: false}}}}
    context: {aws:RequestTag/team: red}
    expect: allowed
  - name: Null false fails for a missing key
    covers: condition/null-false
    identity: {Statement: {<<: *any, Condition: {"Null": {aws:RequestTag/team: false}}}}
    context: {aws:RequestTag/owner: ada}
    expect: implicitDeny
  - name: Null false matches a key with an empty value
    covers: [condition/null-false, condition/empty-elsewhere]
    identity: {Statement: {<<: *any, Condition: {"Null": {aws:RequestTag/team: false}}}}
    context: {aws:RequestTag/team: ""}
    expect: allowed
  - name: Null true matches an empty set
    covers: condition/null-true
    identity: {Statement: {<<: *any, Condition: {"Null": {aws:TagKeys: true}}}}
    context: {aws:TagKeys: []}
    expect: allowed
  - name: Null of two keys needs both
    covers: condition/and-over-keys
    identity: {Statement: {<<: *any, Condition: {"Null": {aws:RequestTag/team: false, aws:RequestTag/cost: false}}}}
    context: {aws:RequestTag/team: red}
    expect: implicitDeny
  - name: Null of two keys with both
    covers: condition/and-over-keys
    identity: {Statement: {<<: *any, Condition: {"Null": {aws:RequestTag/team: false, aws:RequestTag/cost: false}}}}
    context: {aws:RequestTag/team: red, aws:RequestTag/cost: "7"}
    expect: allowed
  - name: NullIfExists is not a valid operator
    covers: condition/null-if-exists
    document: {Statement: {<<: *any, Condition: {NullIfExists: {aws:TokenIssueTime: true}}}}
    expect: malformed
    error: {text: "expected a condition operator, found `NullIfExists`"}
  - name: Null with a set operator is accepted and flagged
    source: "IAM Access Analyzer policy check reference, Null with qualifier"
    document: {Statement: {<<: *any, Condition: {"ForAllValues:Null": {aws:TagKeys: true}}}}
    expect: wellFormed
    finds: NULL_WITH_QUALIFIER
  - name: Null without a set operator is not flagged
    source: "IAM Access Analyzer policy check reference, Null with qualifier"
    document: {Statement: {<<: *any, Condition: {"Null": {aws:TagKeys: true}}}}
    expect: wellFormed
    does_not_find: NULL_WITH_QUALIFIER
  - name: ForAnyValue has no effect on Null
    source: "IAM Access Analyzer policy check reference, Null with qualifier"
    identity: {Statement: {<<: *any, Condition: {"ForAnyValue:Null": {aws:TagKeys: true}}}}
    expect: allowed
  - name: ForAllValues with Null is not vacuously true
    source: "IAM Access Analyzer policy check reference, Null with qualifier"
    identity: {Statement: {<<: *any, Condition: {"ForAllValues:Null": {aws:TagKeys: false}}}}
    expect: implicitDeny
  - name: An unknown operator
    document: {Statement: {<<: *any, Condition: {StringMatches: {s3:prefix: a}}}}
    expect: malformed
    error: {text: "`StringMatches`"}
  - name: An unknown operator prefix
    document: {Statement: {<<: *any, Condition: {"ForSomeValues:StringLike": {aws:TagKeys: a}}}}
    expect: malformed
    error: {text: "`ForSomeValues:StringLike`"}

  - name: IpAddress matches within the block
    covers: condition/IpAddress
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 203.0.113.0/24}}}}
    context: {aws:SourceIp: 203.0.113.255}
    expect: allowed
  - name: IpAddress fails just outside the block
    covers: condition/IpAddress
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 203.0.113.0/24}}}}
    context: {aws:SourceIp: 203.0.114.0}
    expect: implicitDeny
  - name: IpAddress with one of several blocks
    covers: condition/or-over-values
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: [203.0.113.0/24, 198.51.100.0/24]}}}}
    context: {aws:SourceIp: 198.51.100.9}
    expect: allowed
  - name: IpAddress without a prefix is one address
    covers: condition/ip-default-prefix
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 203.0.113.5}}}}
    context: {aws:SourceIp: 203.0.113.5}
    expect: allowed
  - name: IpAddress without a prefix does not match the next address
    covers: condition/ip-default-prefix
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 203.0.113.5}}}}
    context: {aws:SourceIp: 203.0.113.6}
    expect: implicitDeny
  - name: IpAddress ignores the bits after the prefix
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 203.0.113.77/24}}}}
    context: {aws:SourceIp: 203.0.113.5}
    expect: allowed
  - name: IpAddress of all addresses
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 0.0.0.0/0}}}}
    context: {aws:SourceIp: 8.8.8.8}
    expect: allowed
  - name: IpAddress for all of IPv4 does not match an IPv6 address
    covers: condition/ip-version-6
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 0.0.0.0/0}}}}
    context: {aws:SourceIp: "2001:db8::1"}
    expect: implicitDeny
  - name: IpAddress within an IPv6 block
    covers: condition/ip-version-6
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: "2001:db8:1234:5678::/64"}}}}
    context: {aws:SourceIp: "2001:db8:1234:5678:ffff::1"}
    expect: allowed
  - name: IpAddress outside an IPv6 block
    covers: condition/ip-version-6
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: "2001:db8:1234:5678::/64"}}}}
    context: {aws:SourceIp: "2001:db8:1234:5679::1"}
    expect: implicitDeny
  - name: IPv6 addresses match in any notation
    covers: condition/ip-version-6
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: "2001:db8::1"}}}}
    context: {aws:SourceIp: "2001:0DB8:0000:0000:0000:0000:0000:0001"}
    expect: allowed
  - name: IpAddress fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 203.0.113.0/24}}}}
    expect: implicitDeny
  - name: IpAddressIfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {IpAddressIfExists: {aws:SourceIp: 203.0.113.0/24}}}}
    expect: allowed
  - name: Addresses do not support wildcards
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: "203.0.113.*"}}}}
    context: {aws:SourceIp: 203.0.113.5}
    expect: implicitDeny
  - name: NotIpAddress fails within the block
    covers: condition/NotIpAddress
    identity: {Statement: {<<: *any, Condition: {NotIpAddress: {aws:SourceIp: 203.0.113.0/24}}}}
    context: {aws:SourceIp: 203.0.113.5}
    expect: implicitDeny
  - name: NotIpAddress is true outside the block
    covers: condition/NotIpAddress
    identity: {Statement: {<<: *any, Condition: {NotIpAddress: {aws:SourceIp: 203.0.113.0/24}}}}
    context: {aws:SourceIp: 192.0.2.5}
    expect: allowed
  - name: NotIpAddress fails within any of several blocks
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {NotIpAddress: {aws:SourceIp: [203.0.113.0/24, 192.0.2.0/24]}}}}
    context: {aws:SourceIp: 192.0.2.5}
    expect: implicitDeny
  - name: A deny outside the office applies when the address is unknown
    covers: [condition/missing-negated, condition/source-ip-absent]
    source: "IAM User Guide, AWS: Denies access to AWS based on the source IP"
    identity:
      Statement:
        - *any
        - {<<: *any, Sid: Office, Effect: Deny, Condition: {NotIpAddress: {aws:SourceIp: [192.0.2.0/24, 203.0.113.0/24]}}}
    context: {aws:SourceVpce: vpce-1a2b3c4d}
    expect: explicitDeny
    sids: Office
  - name: A deny outside the office exempts calls through services
    covers: condition/source-ip-absent
    source: "IAM User Guide, AWS: Denies access to AWS based on the source IP"
    identity:
      Statement:
        - *any
        - {<<: *any, Effect: Deny, Condition: {NotIpAddress: {aws:SourceIp: [192.0.2.0/24]}, Bool: {aws:ViaAWSService: false}}}
    context: {aws:ViaAWSService: true}
    expect: allowed
  - name: A private range on aws:SourceIp matches a private address
    covers: condition/private-addresses
    identity: {Statement: {<<: *any, Condition: {IpAddress: {aws:SourceIp: 10.0.0.0/8}}}}
    context: {aws:SourceIp: 10.1.2.3}
    expect: allowed
  - name: A private range on aws:VpcSourceIp is valid
    covers: condition/private-addresses
    source: "IAM User Guide, AWS global condition context keys: aws:VpcSourceIp"
    document: {Version: 2012-10-17, Statement: {<<: *any, Condition: {IpAddress: {aws:VpcSourceIp: 10.0.0.0/8}, StringEquals: {aws:SourceVpc: vpc-0a}}}}
    expect: wellFormed
    does_not_find: MISSING_PAIRED_CONDITION_KEYS

  - name: ArnEquals matches the same ARN
    covers: condition/ArnEquals
    identity: {Statement: {<<: *any, Condition: {ArnEquals: {aws:SourceArn: arn:aws:sns:eu-west-1:111122223333:orders}}}}
    context: {aws:SourceArn: arn:aws:sns:eu-west-1:111122223333:orders}
    expect: allowed
  - name: ArnEquals fails for another ARN
    covers: condition/ArnEquals
    identity: {Statement: {<<: *any, Condition: {ArnEquals: {aws:SourceArn: arn:aws:sns:eu-west-1:111122223333:orders}}}}
    context: {aws:SourceArn: arn:aws:sns:eu-west-1:111122223333:invoices}
    expect: implicitDeny
  - name: ArnEquals supports wildcards
    covers: [condition/ArnEquals, language/arn-equals-is-arn-like]
    identity: {Statement: {<<: *any, Condition: {ArnEquals: {aws:SourceArn: "arn:aws:sns:*:111122223333:ord*"}}}}
    context: {aws:SourceArn: arn:aws:sns:eu-west-1:111122223333:orders}
    expect: allowed
  - name: ArnLike supports the same wildcards
    covers: [condition/ArnLike, language/arn-equals-is-arn-like]
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "arn:aws:sns:*:111122223333:ord*"}}}}
    context: {aws:SourceArn: arn:aws:sns:eu-west-1:111122223333:orders}
    expect: allowed
  - name: ArnLike fails for another account
    covers: condition/ArnLike
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "arn:aws:sns:*:111122223333:*"}}}}
    context: {aws:SourceArn: arn:aws:sns:eu-west-1:444455556666:orders}
    expect: implicitDeny
  - name: ArnLike compares part by part
    covers: [language/arn-parts, trap/arn-colons]
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "arn:aws:athena:*:111122223333:finance/*"}}}}
    context: {aws:SourceArn: "arn:aws:athena:us-east-1:444455556666:store/abc:111122223333:finance/document.txt"}
    expect: implicitDeny
  - name: StringLike crosses the colons that ArnLike does not
    covers: language/string-like-crosses
    identity: {Statement: {<<: *any, Condition: {StringLike: {aws:SourceArn: "arn:aws:athena:*:111122223333:finance/*"}}}}
    context: {aws:SourceArn: "arn:aws:athena:us-east-1:444455556666:store/abc:111122223333:finance/document.txt"}
    expect: allowed
  - name: A resource pattern crosses the colons that ArnLike does not
    covers: [trap/arn-colons/near, language/wildcards-resource]
    source: "IAM User Guide, IAM JSON policy elements: Resource"
    identity: {Statement: {<<: *any, Resource: "arn:aws:athena:*:111122223333:finance/*"}}
    principal: arn:aws:iam::444455556666:user/ada
    action: athena:GetWorkGroup
    resource: arn:aws:athena:us-east-1:444455556666:store/abc:111122223333:finance/document.txt
    expect: allowed
  - name: ArnLike allows colons in the last part
    covers: language/arn-parts
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "arn:aws:lambda:eu-west-1:111122223333:function:*"}}}}
    context: {aws:SourceArn: "arn:aws:lambda:eu-west-1:111122223333:function:resize:live"}
    expect: allowed
  - name: ArnLike compares only the specified parts
    source: Measured at AWS's policy simulator
    covers: language/arn-parts
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "arn:aws:s3:*"}}}}
    context: {aws:SourceArn: arn:aws:s3:::photos}
    expect: allowed
  - name: A short ArnLike pattern fails on a specified part
    source: Measured at AWS's policy simulator
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "arn:aws:sns:*"}}}}
    context: {aws:SourceArn: arn:aws:s3:::photos}
    expect: implicitDeny
  - name: ArnLike with a wildcard in every part
    covers: language/arn-parts
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "arn:*:*:*:*:*"}}}}
    context: {aws:SourceArn: arn:aws:s3:::photos}
    expect: allowed
  - name: ArnLike is case-sensitive
    covers: language/case-of-values
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: arn:aws:sns:eu-west-1:111122223333:Orders}}}}
    context: {aws:SourceArn: arn:aws:sns:eu-west-1:111122223333:orders}
    expect: implicitDeny
  - name: ArnLike does not match a string that is not an ARN
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "*"}}}}
    context: {aws:SourceArn: orders}
    expect: implicitDeny
  - name: ArnLike fails without the key
    covers: condition/missing-positive
    identity: {Statement: {<<: *any, Condition: {ArnLike: {aws:SourceArn: "arn:*:*:*:*:*"}}}}
    expect: implicitDeny
  - name: ArnNotEquals fails for the same ARN
    covers: condition/ArnNotEquals
    identity: {Statement: {<<: *any, Condition: {ArnNotEquals: {aws:SourceArn: arn:aws:s3:::photos}}}}
    context: {aws:SourceArn: arn:aws:s3:::photos}
    expect: implicitDeny
  - name: ArnNotEquals is true for another ARN
    covers: condition/ArnNotEquals
    identity: {Statement: {<<: *any, Condition: {ArnNotEquals: {aws:SourceArn: arn:aws:s3:::photos}}}}
    context: {aws:SourceArn: arn:aws:s3:::videos}
    expect: allowed
  - name: ArnNotEquals supports wildcards
    covers: language/arn-equals-is-arn-like
    identity: {Statement: {<<: *any, Condition: {ArnNotEquals: {aws:SourceArn: "arn:aws:s3:::ph*"}}}}
    context: {aws:SourceArn: arn:aws:s3:::photos}
    expect: implicitDeny
  - name: ArnNotLike fails for a matching value
    covers: condition/ArnNotLike
    identity: {Statement: {<<: *any, Condition: {ArnNotLike: {aws:PrincipalArn: "arn:aws:iam::*:user/ad?"}}}}
    expect: implicitDeny
  - name: ArnNotLike is true for a non-matching value
    covers: condition/ArnNotLike
    identity: {Statement: {<<: *any, Condition: {ArnNotLike: {aws:PrincipalArn: "arn:aws:iam::*:role/*"}}}}
    expect: allowed
  - name: ArnNotLike is true without the key
    covers: condition/missing-negated
    identity: {Statement: {<<: *any, Condition: {ArnNotLike: {aws:SourceArn: "arn:*:*:*:*:*"}}}}
    expect: allowed
  - name: ArnNotLike fails when any pattern matches
    covers: condition/nor-of-negated
    identity: {Statement: {<<: *any, Condition: {ArnNotLike: {aws:SourceArn: ["arn:aws:sqs:*:*:*", "arn:aws:s3:::*"]}}}}
    context: {aws:SourceArn: arn:aws:s3:::photos}
    expect: implicitDeny
  - name: ArnLikeIfExists matches without the key
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {ArnLikeIfExists: {aws:SourceArn: "arn:aws:s3:::*"}}}}
    expect: allowed
  - name: ArnEqualsIfExists fails for another ARN
    covers: condition/IfExists
    identity: {Statement: {<<: *any, Condition: {ArnEqualsIfExists: {aws:SourceArn: "arn:aws:s3:::photos"}}}}
    context: {aws:SourceArn: arn:aws:s3:::videos}
    expect: implicitDeny
  - name: StringEquals on an ARN does not support wildcards
    identity: {Statement: {<<: *any, Condition: {StringEquals: {aws:PrincipalArn: "arn:aws:iam::111122223333:user/*"}}}}
    expect: implicitDeny
