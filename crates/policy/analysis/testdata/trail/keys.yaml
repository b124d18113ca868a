# The condition keys that an event determines. `src/trail/tests.rs` describes the format.

- name: the address is in the new range
  new: &office
    policy:
      - {Effect: Allow, Action: "*", Resource: "*",
         Condition: {IpAddress: {aws:SourceIp: 203.0.113.0/24}}}
  expect: unaffected

- name: the address is outside of the new range
  new: *office
  event: {sourceIPAddress: 198.51.100.1}
  expect: broken

- name: a call through an endpoint has no public address
  new: *office
  event: {sourceIPAddress: 10.0.0.1, vpcEndpointId: vpce-1}
  expect: broken

- name: the console has a public address and an endpoint
  new: *office
  event: {vpcEndpointId: vpce-1}
  expect: missing_detail

- name: a call through the required endpoint
  new: &endpoint
    policy:
      - {Effect: Allow, Action: "*", Resource: "*",
         Condition: {StringEquals: {aws:SourceVpce: vpce-1}}}
  event: {sourceIPAddress: 10.0.0.1, vpcEndpointId: vpce-1}
  expect: unaffected

- name: a public address rules out an endpoint
  new: *endpoint
  expect: broken

- name: a private address does not
  new: *endpoint
  event: {sourceIPAddress: 10.0.0.1}
  expect: missing_detail

- name: a session without MFA
  new: &mfa
    policy:
      - {Effect: Allow, Action: "*", Resource: "*",
         Condition: {Bool: {aws:MultiFactorAuthPresent: "true"}}}
  expect: broken

- name: an access key never has MFA
  new: *mfa
  event: {userIdentity: {arn: &ada "arn:aws:iam::111111111111:user/ada", accessKeyId: AKIA1}}
  expect: broken

- name: unknown credentials may have MFA
  new: *mfa
  event: {userIdentity: {arn: *ada}}
  expect: missing_detail

- name: a service forwards a user's call
  new: &via
    policy:
      - {Effect: Allow, Action: "*", Resource: "*",
         Condition: {StringEquals: {aws:CalledViaLast: athena.amazonaws.com}}}
  event: {userIdentity: {type: IAMUser, arn: *ada, invokedBy: athena.amazonaws.com}}
  expect: unaffected

- name: a direct call has no calling service
  new: *via
  expect: broken

- name: an old version of TLS
  new: &tls
    policy:
      - {Effect: Allow, Action: "*", Resource: "*",
         Condition: {NumericGreaterThan: {s3:TlsVersion: "1.2"}}}
  event: {tlsDetails: {tlsVersion: TLSv1.2}}
  expect: broken

- name: an event without TLS details
  new: *tls
  expect: missing_detail

- name: a key from a parameter
  new: &prefix
    policy:
      - {Effect: Allow, Action: "*", Resource: "*", Condition: {StringLike: {s3:prefix: "a/*"}}}
  call: s3:ListObjects
  parameters: {bucketName: data, prefix: b/}
  expect: broken

- name: a redacted parameter
  new: *prefix
  call: s3:ListObjects
  parameters: {bucketName: data, prefix: "***"}
  expect: missing_detail

- name: the subject of a web identity
  old:
    trust:
      - Effect: Allow
        Action: sts:AssumeRoleWithWebIdentity
        Principal: {Federated: &idp "arn:aws:iam::111111111111:oidc-provider/idp.example"}
  new:
    trust:
      - Effect: Allow
        Action: sts:AssumeRoleWithWebIdentity
        Principal: {Federated: *idp}
        Condition: {StringEquals: {idp.example:sub: main}}
  call: sts:AssumeRoleWithWebIdentity
  parameters: {roleArn: "arn:aws:iam::111111111111:role/app"}
  event: {userIdentity: {type: WebIdentityUser, identityProvider: *idp, userName: branch}}
  expect: broken
