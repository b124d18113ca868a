# Requests to explain. The expected explanation of each case is in the file with its name.
source: IAM User Guide, Troubleshoot access denied error messages
policies:
  # Written as text, so that lines and columns are those of the policy.
  "arn:aws:iam::111122223333:policy/photos": |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "ReadPhotos",
          "Effect": "Allow",
          "Action": ["s3:GetObject", "s3:GetObjectVersion"],
          "Resource": "arn:aws:s3:::example-phtos/*"
        },
        {
          "Sid": "ReadFilms",
          "Effect": "Allow",
          "Action": "s3:GetObject",
          "Resource": "arn:aws:s3:::example-films/*"
        }
      ]
    }
  uploads: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "Uploads",
          "Effect": "Allow",
          "Action": ["s3:PutObject", "s3:GetObject"],
          "Resource": "arn:aws:s3:::example-uploads/${aws:username}/*"
        }
      ]
    }
  mfa-or-nothing: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "DenyWithoutMfa",
          "Effect": "Deny",
          "NotAction": ["iam:ChangePassword", "sts:GetSessionToken"],
          "Resource": "*",
          "Condition": {"BoolIfExists": {"aws:MultiFactorAuthPresent": "false"}}
        }
      ]
    }
  full-access: |
    {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}
  "arn:aws:organizations::999988887777:policy/o-exampleorg/service_control_policy/p-europe": |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "OnlyEurope",
          "Effect": "Deny",
          "NotAction": ["iam:*", "organizations:*", "support:*"],
          "Resource": "*",
          "Condition": {"StringNotEquals": {"aws:RequestedRegion": ["eu-west-1", "eu-central-1"]}}
        }
      ]
    }
  p-storage-only: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {"Sid": "Storage", "Effect": "Allow", "Action": ["s3:*", "ec2:Describe*"], "Resource": "*"}
      ]
    }
  p-rcpfull: |
    {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}]}
  p-our-people: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "OnlyOurOrganization",
          "Effect": "Deny",
          "Principal": "*",
          "Action": "s3:*",
          "Resource": "*",
          "Condition": {
            "StringNotEqualsIfExists": {"aws:PrincipalOrgID": "o-exampleorg"},
            "BoolIfExists": {"aws:PrincipalIsAWSService": "false"}
          }
        }
      ]
    }
  developer-boundary: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "Developers",
          "Effect": "Allow",
          "Action": ["s3:*", "lambda:*", "logs:*"],
          "Resource": "*"
        }
      ]
    }
  one-report: |
    {
      "Version": "2012-10-17",
      "Statement": {
        "Effect": "Allow",
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::example-reports/2026/q1.pdf"
      }
    }
  others-photos: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "Partners",
          "Effect": "Allow",
          "Principal": {"AWS": "arn:aws:iam::444455556666:root"},
          "Action": "s3:GetObject",
          "Resource": "arn:aws:s3:::partner-photos/*"
        }
      ]
    }
  trust-partner: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "Partner",
          "Effect": "Allow",
          "Principal": {"AWS": "111122223333"},
          "Action": "sts:AssumeRole",
          "Condition": {"StringEquals": {"sts:ExternalId": "example-corp-7f3a"}}
        }
      ]
    }
  assume: |
    {
      "Version": "2012-10-17",
      "Statement": [{"Effect": "Allow", "Action": "sts:AssumeRole", "Resource": "arn:aws:iam::777788889999:role/audit"}]
    }
  encrypted-uploads: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "EncryptedUploads",
          "Effect": "Allow",
          "Action": "s3:PutObject",
          "Resource": "arn:aws:s3:::example-vault/*",
          "Condition": {"StringEquals": {"s3:x-amz-server-side-encryption": "aws:kms"}}
        }
      ]
    }
  bucket-only: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "Reports",
          "Effect": "Allow",
          "Action": ["s3:ListBucket", "s3:GetObject"],
          "Resource": "arn:aws:s3:::example-reports"
        }
      ]
    }
  key-of-another-role: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "Administration",
          "Effect": "Allow",
          "Principal": {"AWS": "arn:aws:iam::111122223333:role/key-admin"},
          "Action": "kms:*",
          "Resource": "*"
        },
        {
          "Sid": "Use",
          "Effect": "Allow",
          "Principal": {"AWS": "arn:aws:iam::111122223333:role/billing"},
          "Action": ["kms:Decrypt", "kms:GenerateDataKey"],
          "Resource": "*"
        }
      ]
    }
  kms-use: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {"Effect": "Allow", "Action": ["kms:Decrypt", "kms:GenerateDataKey"], "Resource": "*"}
      ]
    }
  team-instances: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "OwnInstances",
          "Effect": "Allow",
          "Action": ["ec2:StartInstances", "ec2:StopInstances"],
          "Resource": "arn:aws:ec2:*:111122223333:instance/*",
          "Condition": {"StringEquals": {"aws:ResourceTag/team": "${aws:PrincipalTag/team}"}}
        }
      ]
    }
  office-hours: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {"Sid": "All", "Effect": "Allow", "Action": "s3:*", "Resource": "*"},
        {
          "Sid": "NoDeletes",
          "Effect": "Deny",
          "Action": ["s3:DeleteObject", "s3:DeleteBucket"],
          "Resource": "*"
        },
        {
          "Sid": "OnlyFromTheOffice",
          "Effect": "Deny",
          "Action": "*",
          "Resource": "*",
          "Condition": {"NotIpAddress": {"aws:SourceIp": ["203.0.113.0/24", "2001:db8::/32"]}}
        }
      ]
    }
  our-buckets: |
    {
      "Version": "2012-10-17",
      "Statement": [
        {
          "Sid": "OurBuckets",
          "Effect": "Allow",
          "Principal": "*",
          "Action": "s3:*",
          "Resource": ["arn:aws:s3:::example-photos", "arn:aws:s3:::example-photos/*"]
        }
      ]
    }
principals:
  ada: {arn: "arn:aws:iam::111122223333:user/ada", org: {id: o-exampleorg, path: o-exampleorg/r-ab12/ou-ab12-photos/}}
  deploy: {arn: "arn:aws:sts::111122223333:assumed-role/deploy/build-1", org: {id: o-exampleorg, path: o-exampleorg/r-ab12/ou-ab12-photos/}}
  eve: {arn: "arn:aws:iam::444455556666:user/eve", org: {id: o-otherorg, path: o-otherorg/r-cd34/}}
  red: {arn: "arn:aws:iam::111122223333:user/ada", tags: {team: red}}
defaults:
  principal: ada
cases:
  - {name: typo-in-arn, identity: "arn:aws:iam::111122223333:policy/photos", action: s3:GetObject, resource: "arn:aws:s3:::example-photos/cat.jpg", expect: implicitDeny, decided_by: identity}
  - {name: missing-action, identity: [uploads, one-report], action: s3:DeleteObject, resource: "arn:aws:s3:::example-uploads/ada/cat.jpg", expect: implicitDeny, decided_by: identity}
  - {name: no-mfa, identity: ["arn:aws:iam::aws:policy/AdministratorAccess"], groups: {everyone: mfa-or-nothing}, action: ec2:TerminateInstances, resource: "arn:aws:ec2:eu-west-1:111122223333:instance/i-0abc", expect: explicitDeny, decided_by: identity}
  - {name: scp-explicit-deny, identity: "arn:aws:iam::aws:policy/AdministratorAccess", scp: [[full-access], [full-access, "arn:aws:organizations::999988887777:policy/o-exampleorg/service_control_policy/p-europe"], [full-access]], action: lambda:CreateFunction, resource: "arn:aws:lambda:us-east-1:111122223333:function:resize", context: {aws:RequestedRegion: us-east-1}, expect: explicitDeny, decided_by: scp}
  - {name: scp-implicit-deny, identity: uploads, scp: [[full-access], [p-storage-only], [full-access]], action: ec2:RunInstances, resource: "arn:aws:ec2:eu-west-1:111122223333:instance/*", expect: implicitDeny, decided_by: scp}
  - {name: rcp-explicit-deny, principal: eve, resource_account: "111122223333", identity: "arn:aws:iam::aws:policy/AdministratorAccess", resource_policy: others-photos, rcp: [[p-rcpfull], [p-rcpfull, p-our-people]], action: s3:GetObject, resource: "arn:aws:s3:::partner-photos/cat.jpg", expect: explicitDeny, decided_by: rcp}
  - {name: permissions-boundary, principal: deploy, identity: "arn:aws:iam::aws:policy/AdministratorAccess", boundary: developer-boundary, action: iam:CreateUser, resource: "arn:aws:iam::111122223333:user/carol", expect: implicitDeny, decided_by: boundary}
  - {name: session-policy, principal: deploy, identity: "arn:aws:iam::aws:policy/AmazonS3FullAccess", session_policies: one-report, action: s3:GetObject, resource: "arn:aws:s3:::example-reports/2026/q2.pdf", expect: implicitDeny, decided_by: session}
  - {name: cross-account, principal: eve, resource_account: "111122223333", identity: one-report, resource_policy: {Version: 2012-10-17, Statement: {Sid: Ada, Effect: Allow, Principal: {AWS: "arn:aws:iam::111122223333:user/ada"}, Action: s3:GetObject, Resource: "arn:aws:s3:::example-photos/*"}}, action: s3:GetObject, resource: "arn:aws:s3:::example-photos/cat.jpg", expect: implicitDeny, decided_by: resource}
  - {name: wrong-external-id, resource_account: "777788889999", identity: assume, trust_policy: trust-partner, action: sts:AssumeRole, resource: "arn:aws:iam::777788889999:role/audit", context: {sts:ExternalId: example-corp}, expect: implicitDeny, decided_by: trust}
  - {name: missing-header, identity: encrypted-uploads, action: s3:PutObject, resource: "arn:aws:s3:::example-vault/secret.txt", expect: implicitDeny, decided_by: identity}
  - {name: bucket-arn-without-objects, identity: bucket-only, action: s3:GetObject, resource: "arn:aws:s3:::example-reports/2026/q1.pdf", expect: implicitDeny, decided_by: identity}
  - {name: key-of-another-role, principal: deploy, identity: kms-use, resource_policy: key-of-another-role, resource_policy_must_allow: true, action: kms:Decrypt, resource: "arn:aws:kms:eu-west-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab", expect: implicitDeny, decided_by: resource}
  - {name: another-teams-instance, principal: red, identity: team-instances, action: ec2:StopInstances, resource: "arn:aws:ec2:eu-west-1:111122223333:instance/i-0abc", resource_tags: {team: blue}, expect: implicitDeny, decided_by: identity}
  - {name: no-policies, action: s3:ListAllMyBuckets, expect: implicitDeny, decided_by: identity}
  - {name: two-denies, identity: office-hours, action: s3:DeleteObject, resource: "arn:aws:s3:::example-photos/cat.jpg", context: {aws:SourceIp: 198.51.100.7}, expect: explicitDeny, decided_by: identity}
  - {name: endpoint-policy, identity: "arn:aws:iam::aws:policy/AmazonS3FullAccess", endpoint_policy: our-buckets, action: s3:PutObject, resource: "arn:aws:s3:::partner-photos/cat.jpg", expect: implicitDeny, decided_by: endpoint}
  - {name: anonymous, principal: anonymous, resource_policy: others-photos, action: s3:GetObject, resource: "arn:aws:s3:::partner-photos/cat.jpg", expect: implicitDeny, decided_by: resource}
  - {name: power-user, identity: ["arn:aws:iam::aws:policy/PowerUserAccess", "arn:aws:iam::aws:policy/ReadOnlyAccess"], action: iam:CreateUser, resource: "arn:aws:iam::111122223333:user/carol", expect: implicitDeny, decided_by: identity}
  - {name: allowed, identity: [uploads, one-report], scp: [[full-access], [p-storage-only]], action: s3:GetObject, resource: "arn:aws:s3:::example-uploads/ada/cat.jpg", expect: allowed}
