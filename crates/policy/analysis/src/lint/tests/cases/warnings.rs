//! Cases for warnings and suggestions.

use super::{Case, LintCode, PolicyKind};

cases! {
    AllowWithNotPrincipal Resource {
        r#"{"Effect":"Allow","NotPrincipal":{"AWS":"123456789012"},"Action":"s3:GetObject",
            "Resource":"arn:aws:s3:::b/*"}"#
        r#"{"Effect":"Deny","NotPrincipal":{"AWS":"123456789012"},"Action":"s3:GetObject",
            "Resource":"arn:aws:s3:::b/*"}"#
    }
    AllowWithNotAction Identity {
        r#"{"Effect":"Allow","NotAction":"iam:*","Resource":"*"}"#
        r#"{"Effect":"Allow","NotAction":"s3:*","Resource":"arn:aws:s3:::b/*"}"#
    }
    AllowWithNotResource Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject","NotResource":"arn:aws:s3:::b/*"}"#
        r#"{"Effect":"Deny","Action":"s3:GetObject","NotResource":"arn:aws:s3:::b/*"}"#
    }
    PassRoleWithStarInResource Identity {
        r#"{"Effect":"Allow","Action":"iam:PassRole","Resource":"*"}"#
        r#"{"Effect":"Allow","Action":"iam:PassRole","Resource":"*",
            "Condition":{"StringEquals":{"iam:PassedToService":"ec2.amazonaws.com"}}}"#
    }
    DenyWithUnsupportedTagConditionKeyForService Identity {
        r#"{"Effect":"Deny","Action":"polly:GetLexicon","Resource":"*",
            "Condition":{"StringEquals":{"aws:ResourceTag/team":"a"}}}"#
        r#"{"Effect":"Deny","Action":"ec2:StartInstances","Resource":"*",
            "Condition":{"StringEquals":{"aws:ResourceTag/team":"a"}}}"#
    }
    ForAllValuesWithSingleValuedKey Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject","Resource":"*",
            "Condition":{"ForAllValues:StringEquals":{"aws:SourceVpc":"vpc-1"}}}"#
        r#"{"Effect":"Allow","Action":"ec2:CreateTags","Resource":"*",
            "Condition":{"ForAllValues:StringEquals":{"aws:TagKeys":"team"}}}"#
    }
    AnyonePrincipalWithoutCondition Resource {
        r#"{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",
            "Resource":"arn:aws:s3:::b/*"}"#
        r#"{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*",
            "Condition":{"StringEquals":{"aws:PrincipalOrgID":"o-abcdefghij"}}}"#
    }
    RestrictAccessToServicePrincipal Resource {
        r#"{"Effect":"Allow","Principal":{"Service":"sns.amazonaws.com"},"Action":"s3:GetObject",
            "Resource":"arn:aws:s3:::b/*"}"#
        r#"{"Effect":"Allow","Principal":{"Service":"sns.amazonaws.com"},
            "Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*",
            "Condition":{"StringEquals":{"AWS:SourceAccount":"123456789012"}}}"#
    }
    MissingConditionKeyForOidcPrincipal Trust {
        r#"{"Effect":"Allow","Principal":{"Federated":
            "arn:aws:iam::123456789012:oidc-provider/token.actions.githubusercontent.com"},
            "Action":"sts:AssumeRoleWithWebIdentity"}"#
        r#"{"Effect":"Allow","Principal":{"Federated":
            "arn:aws:iam::123456789012:oidc-provider/token.actions.githubusercontent.com"},
            "Action":"sts:AssumeRoleWithWebIdentity",
            "Condition":{"StringLike":{"token.actions.githubusercontent.com:sub":"repo:a/b:*"}}}"#
    }
    MissingConditionKeyForOidcPrincipal Trust {
        r#"{"Effect":"Allow","Principal":{"Federated":
            "arn:aws:iam::123456789012:oidc-provider/token.actions.githubusercontent.com"},
            "Action":"sts:AssumeRoleWithWebIdentity",
            "Condition":{"StringLike":{"token.actions.githubusercontent.com:sub":"repo:*"}}}"#
        r#"{"Effect":"Allow",
            "Principal":{"Federated":"arn:aws:iam::123456789012:oidc-provider/idp.example.com"},
            "Action":"sts:AssumeRoleWithWebIdentity"}"#
    }
    UserEditableClaim Trust {
        r#"{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
            "Principal":{"Federated":"arn:aws:iam::123456789012:oidc-provider/idp.example.com"},
            "Condition":{"StringEquals":{"idp.example.com:email":"ada@example.com"}}}"#
        r#"{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
            "Principal":{"Federated":"arn:aws:iam::123456789012:oidc-provider/idp.example.com"},
            "Condition":{"StringEquals":{"idp.example.com:email":"ada@example.com",
                "idp.example.com:email_verified":"true"}}}"#
    }
    ClaimNotInSession Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject",
            "Resource":"arn:aws:s3:::b/${idp.example.com:team}/*"}"#
        r#"{"Effect":"Allow","Action":"s3:GetObject",
            "Resource":"arn:aws:s3:::b/${idp.example.com:sub}/*"}"#
    }
    MfaConditionWithoutIfExists Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"Bool":{"aws:MultiFactorAuthPresent":"false"}}}"#
        r#"{"Effect":"Allow","Action":"s3:*","Resource":"*",
            "Condition":{"Bool":{"aws:MultiFactorAuthPresent":"true"}}}"#
    }
    MissingPairedConditionKeys Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject","Resource":"*",
            "Condition":{"IpAddress":{"aws:VpcSourceIp":"10.0.0.0/8"}}}"#
        r#"{"Effect":"Allow","Action":"s3:GetObject","Resource":"*","Condition":{"IpAddress":
            {"aws:VpcSourceIp":"10.0.0.0/8"},"StringEquals":{"aws:SourceVpc":"vpc-1"}}}"#
    }

    MissingVersion Identity {
        r#"{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#
        r#"{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"},"Version":"2012-10-17"}"#
    }
    UnknownService Identity {
        r#"{"Effect":"Allow","Action":"photos:GetAlbum","Resource":"*"}"#
        r#"{"Effect":"Allow","Action":"*:GetAlbum","Resource":"*"}"#
    }
    UnknownService Identity {
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:photos:eu-west-1:123456789012:album/a"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:*:eu-west-1:123456789012:album/a"}"#
    }
    UnknownAction Identity {
        r#"{"Effect":"Allow","Action":"s3:GetAlbum","Resource":"*"}"#
        r#"{"Effect":"Allow","Action":"s3:GetA*","Resource":"*"}"#
    }
    RcpActionWithoutEffect ResourceControl {
        r#"{"Effect":"Deny","Principal":"*","Action":"lambda:*","Resource":"*"}"#
        r#"{"Effect":"Deny","Principal":"*","Action":"kms:*","Resource":"*"}"#
    }
    UnknownResourceType Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:iam::123456789012:album/a"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:iam::123456789012:role/a"}"#
    }
    UnknownConditionKey Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:album":"a"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:ExistingObjectTag/album":"a"}}}"#
    }
    StringLikeOperatorWithArnConditionKeys Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject","Resource":"*",
            "Condition":{"StringLike":{"aws:PrincipalArn":"arn:aws:iam::*:role/r"}}}"#
        r#"{"Effect":"Allow","Action":"s3:GetObject","Resource":"*",
            "Condition":{"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:role/r"}}}"#
    }
    EquivalentToNullFalse Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject","Resource":"*",
            "Condition":{"StringLike":{"aws:SourceVpc":"*"}}}"#
        r#"{"Effect":"Allow","Action":"s3:GetObject","Resource":"*",
            "Condition":{"StringLike":{"aws:SourceVpc":"vpc-*"}}}"#
    }
    AllowWithUnsupportedTagConditionKeyForService Identity {
        r#"{"Effect":"Allow","Action":"polly:GetLexicon","Resource":"*",
            "Condition":{"StringEquals":{"aws:ResourceTag/team":"a"}}}"#
        r#"{"Effect":"Allow","Action":"ec2:StartInstances","Resource":"*",
            "Condition":{"StringEquals":{"aws:ResourceTag/team":"a"}}}"#
    }
    PassRoleWithStarInResource Identity {
        r#"{"Effect":"Allow","Action":"iam:PassRole","Resource":"*",
            "Condition":{"StringEqualsIfExists":{"iam:PassedToService":"ec2.amazonaws.com"}}}"#
        r#"{"Effect":"Allow","Action":"iam:PassRole","Resource":"*",
            "Condition":{"StringLike":{"iam:PassedToService":"ec2.*"}}}"#
    }
    InvalidServicePrincipalFormat Identity {
        r#"{"Effect":"Allow","Action":"iam:PassRole","Resource":"*",
            "Condition":{"StringEquals":{"iam:PassedToService":"ec2"}}}"#
        r#"{"Effect":"Allow","Action":"iam:PassRole","Resource":"*",
            "Condition":{"StringEquals":{"iam:PassedToService":"ec2.amazonaws.com"}}}"#
    }
    InvalidServicePrincipalFormat Identity {
        r#"{"Effect":"Allow","Action":"iam:PassRole","Resource":"*",
            "Condition":{"StringEquals":{"iam:PassedToService":"EC2.amazonaws.com"}}}"#
        r#"{"Effect":"Allow","Action":"iam:PassRole","Resource":"*",
            "Condition":{"StringEqualsIgnoreCase":{"iam:PassedToService":"EC2.amazonaws.com"}}}"#
    }
    ResourceMismatch Identity {
        r#"{"Effect":"Allow","Action":["s3:GetObject","s3:ListBucket"],
            "Resource":"arn:aws:s3:::b/*"}"#
        r#"{"Effect":"Allow","Action":["s3:GetObject","s3:ListBucket"],
            "Resource":["arn:aws:s3:::b","arn:aws:s3:::b/*"]}"#
    }
    IrrelevantConditionKey Identity {
        r#"{"Effect":"Allow","Action":["s3:GetObject","s3:PutObject"],"Resource":"*",
            "Condition":{"StringEquals":{"s3:prefix":"a"}}}"#
        r#"{"Effect":"Allow","Action":"s3:List*","Resource":"*",
            "Condition":{"StringEquals":{"s3:prefix":"a"}}}"#
    }
    IrrelevantConditionKey Identity {
        r#"{"Effect":"Deny","Action":"ec2:DescribeInstances","Resource":"*",
            "Condition":{"StringEquals":{"aws:RequestTag/team":"a"}}}"#
        r#"{"Effect":"Deny","Action":"ec2:CreateTags","Resource":"*",
            "Condition":{"StringEquals":{"aws:RequestTag/team":"a"}}}"#
    }
    UnsupportedActionForConditionKey Identity {
        r#"{"Effect":"Allow","Action":["ec2:StartInstances","ec2:DescribeInstances"],"Resource":"*",
            "Condition":{"StringEquals":{"ec2:ResourceTag/team":"a"}}}"#
        r#"{"Effect":"Allow","Action":["ec2:StartInstances","ec2:DescribeInstances"],"Resource":"*",
            "Condition":{"StringEqualsIfExists":{"ec2:ResourceTag/team":"a"}}}"#
    }
    CreateSlrWithStarInResource Identity {
        r#"{"Effect":"Allow","Action":"iam:CreateServiceLinkedRole","Resource":"*"}"#
        r#"{"Effect":"Allow","Action":"iam:CreateServiceLinkedRole","Resource":"*",
            "Condition":{"StringEquals":{"iam:AWSServiceName":"ec2.amazonaws.com"}}}"#
    }
    InvalidRoleReference Trust {
        r#"{"Effect":"Allow","Principal":{"AWS":"AROA1234567890EXAMPLE"},
            "Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Allow","Principal":{"AWS":
            "arn:aws:iam::123456789012:role/AROA1234567890EXAMPLE"},"Action":"sts:AssumeRole"}"#
    }
    InvalidUserReference Trust {
        r#"{"Effect":"Allow","Principal":{"AWS":"AIDA1234567890EXAMPLE"},
            "Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Allow","Principal":{"AWS":
            "arn:aws:iam::123456789012:user/AIDA1234567890EXAMPLE"},"Action":"sts:AssumeRole"}"#
    }
    WildcardWithoutLikeOperator Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringNotEqualsIfExists":{"s3:prefix":"${aws:username}/*"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringNotEqualsIfExists":{"s3:prefix":"${aws:username}/${*}"}}}"#
    }
    ForAnyValueWithSingleValuedKey Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"ForAnyValue:StringEquals":{"aws:SourceVpc":"vpc-1"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"ForAnyValue:StringEquals":{"aws:CalledVia":"athena.amazonaws.com"}}}"#
    }
    TypeMismatch Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:SecureTransport":"false"}}}"#
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"*","Condition":{"NumericLessThan":{"aws:EpochTime":"1700000000",
            "aws:ResourceTag/amount":"100"},"DateLessThan":{"aws:PrincipalTag/ends":"2030-01-01"},
            "StringEquals":{"aws:PrincipalArn":"arn:aws:iam::123456789012:role/r"}}}"#
    }
    TypeMismatchBoolean Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"Bool":{"aws:SecureTransport":"no"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"Bool":{"aws:SecureTransport":"False"}}}"#
    }
    TypeMismatchDate Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"DateLessThan":{"aws:CurrentTime":"tomorrow"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"DateLessThan":{"aws:CurrentTime":"2026-01-01"}}}"#
    }
    TypeMismatchIpRange Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"IpAddress":{"aws:SourceIp":"203.0.113.0/99"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"IpAddress":{"aws:SourceIp":"203.0.113.0/24"}}}"#
    }
    TypeMismatchNumber Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"NumericLessThan":{"s3:max-keys":"inf"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"NumericLessThan":{"s3:max-keys":"1e3"}}}"#
    }
    TypeMismatchString Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"BinaryEquals":{"s3:prefix":"not base64"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"BinaryEquals":{"s3:prefix":"QmluYXJ5"}}}"#
    }

    EmptyArrayAction Identity {
        r#"{"Effect":"Deny","NotAction":[],"Resource":"*"}"#
        r#"{"Effect":"Deny","NotAction":["sts:*"],"Resource":"*"}"#
    }
    EmptyArrayResource Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":[]}"#
        r#"{"Effect":"Deny","Action":"*","Resource":["*"]}"#
    }
    EmptyArrayPrincipal Resource {
        r#"{"Effect":"Deny","Principal":{"AWS":[]},"Action":"*"}"#
        r#"{"Effect":"Deny","Principal":{"AWS":["*"]},"Action":"*"}"#
    }
    EmptyArrayCondition Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:prefix":[]}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:prefix":[""]}}}"#
    }
    EmptyObjectCondition Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*","Condition":{"StringEquals":{}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#
    }
    EmptyObjectCondition Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*","Condition":{}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#
    }
    EmptyObjectPrincipal Resource {
        r#"{"Effect":"Deny","Principal":{},"Action":"*"}"#
        r#"{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"*"}"#
    }
    EmptySidValue Identity {
        r#"{"Sid":"","Effect":"Deny","Action":"*","Resource":"*"}"#
        r#"{"Sid":"A","Effect":"Deny","Action":"*","Resource":"*"}"#
    }
    ResourceWithoutAction Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject",
            "Resource":["arn:aws:s3:::b/*","arn:aws:s3:::b"]}"#
        r#"{"Effect":"Allow","Action":["s3:GetObject","s3:GetBucketLocation"],
            "Resource":["arn:aws:s3:::b/*","arn:aws:s3:::b"]}"#
    }
    RedundantAction Identity {
        r#"{"Effect":"Allow","Action":["s3:GetObject","S3:get*"],"Resource":"arn:aws:s3:::b/*"}"#
        r#"{"Effect":"Allow","Action":["s3:GetObject","s3:PutObject"],
            "Resource":"arn:aws:s3:::b/*"}"#
    }
    RedundantResource Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject",
            "Resource":["arn:aws:s3:::b/*","arn:aws:s3:::b/a"]}"#
        r#"{"Effect":"Allow","Action":"s3:GetObject",
            "Resource":["arn:aws:s3:::b/?","arn:aws:s3:::b/${aws:username}"]}"#
    }
    RedundantResource Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObject","Resource":["arn:aws:s3:::b/${aws:userid}",
            "arn:aws:s3:::b/${aws:userid}"]}"#
        r#"{"Effect":"Allow","Action":"s3:GetObject",
            "Resource":["arn:aws:s3:::b/*}","arn:aws:s3:::b/${aws:userid}"]}"#
    }
    RedundantPrincipal Trust {
        r#"{"Effect":"Allow","Principal":{"AWS":["123456789012","arn:aws:iam::123456789012:root"]},
            "Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Allow","Principal":{"AWS":["123456789012",
            "arn:aws:iam::123456789012:role/r"]},"Action":"sts:AssumeRole"}"#
    }
    RedundantConditionValue Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:prefix":["a","b","a"]}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:prefix":["a","b","A"]}}}"#
    }
    RedundantStatement Identity {
        r#"[{"Sid":"A","Effect":"Deny","Action":"s3:*","Resource":"*"},
            {"Sid":"B","Effect":"Deny","Action":"s3:*","Resource":"*"}]"#
        r#"[{"Sid":"A","Effect":"Deny","Action":"s3:*","Resource":"*"},
            {"Sid":"B","Effect":"Allow","Action":"s3:*","Resource":"*"}]"#
    }
    ImproveIpRange Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"IpAddress":{"aws:SourceIp":"203.0.113.9/24"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"IpAddress":{"aws:SourceIp":"203.0.113.9/32"}}}"#
    }
}
