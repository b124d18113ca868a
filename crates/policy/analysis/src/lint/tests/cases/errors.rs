//! Cases for errors.

use super::{Case, LintCode, PolicyKind};

cases! {
    JsonSyntaxError Identity {
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"},]}"#
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}"#
    }
    DuplicateKeys Identity {
        r#"{"Effect":"Deny","Effect":"Allow","Action":"*","Resource":"*"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#
    }
    UnsupportedCharacter Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::ā"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::ä"}"#
    }
    DataTypeMismatch Identity {
        r#"{"Effect":"Deny","Action":7,"Resource":"*"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"NumericLessThan":{"s3:max-keys":7}}}"#
    }
    InvalidVersion Identity {
        r#"{"Version":"2012-10-18","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#
    }
    InvalidPolicyElement Identity {
        r#"{"Effect":"Deny","Actions":"*","Resource":"*"}"#
        r#"{"Effect":"Deny","NotAction":"sts:*","Resource":"*"}"#
    }
    MissingStatement Identity {
        r#"{"Version":"2012-10-17","Statement":[]}"#
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#
    }
    MissingEffect Identity {
        r#"{"Action":"*","Resource":"*"}"#
        r#"{"Action":"*","Resource":"*","Effect":"Deny"}"#
    }
    InvalidEffect Identity {
        r#"{"Effect":"deny","Action":"*","Resource":"*"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#
    }
    MissingAction Identity {
        r#"{"Effect":"Deny","Resource":"*"}"#
        r#"{"Effect":"Deny","NotAction":"sts:*","Resource":"*"}"#
    }
    MissingPrincipal Trust {
        r#"{"Effect":"Allow","Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Allow","Principal":{"AWS":"123456789012"},"Action":"sts:AssumeRole"}"#
    }
    MissingResource Identity {
        r#"{"Effect":"Deny","Action":"*"}"#
        r#"{"Effect":"Deny","Action":"*","NotResource":"arn:aws:s3:::b"}"#
    }
    UnsupportedElementCombination Identity {
        r#"{"Effect":"Deny","Action":"*","NotAction":"sts:*","Resource":"*"}"#
        r#"{"Effect":"Deny","NotAction":"sts:*","Resource":"*"}"#
    }
    UnsupportedPrincipal Identity {
        r#"{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#
    }
    UnsupportedSid Identity {
        r#"{"Sid":"No no","Effect":"Deny","Action":"*","Resource":"*"}"#
        r#"{"Sid":"No1","Effect":"Deny","Action":"*","Resource":"*"}"#
    }
    UniqueSidsRequired Identity {
        r#"[{"Sid":"A","Effect":"Deny","Action":"s3:*","Resource":"*"},
            {"Sid":"A","Effect":"Deny","Action":"sqs:*","Resource":"*"}]"#
        r#"[{"Sid":"A","Effect":"Deny","Action":"s3:*","Resource":"*"},
            {"Sid":"a","Effect":"Deny","Action":"sqs:*","Resource":"*"}]"#
    }
    InvalidArnPrefix Identity {
        r#"{"Effect":"Deny","Action":"s3:GetObject","Resource":"aws:s3:::b/*"}"#
        r#"{"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"}"#
    }
    MissingArnField Identity {
        r#"{"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3::b"}"#
        r#"{"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3*"}"#
    }
    InvalidPrincipalFormat Trust {
        r#"{"Effect":"Allow","Principal":{"AWS":"12345678901"},"Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Allow","Principal":{"AWS":"123456789012"},"Action":"sts:AssumeRole"}"#
    }
    InvalidPrincipalKey Trust {
        r#"{"Effect":"Allow","Principal":{"User":"123456789012"},"Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Allow","Principal":{"AWS":"123456789012"},"Action":"sts:AssumeRole"}"#
    }
    InvalidServicePrincipalFormat Trust {
        r#"{"Effect":"Allow","Principal":{"Service":"ec2"},"Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Allow","Principal":{"Service":"ec2.amazonaws.com"},
            "Action":"sts:AssumeRole"}"#
    }
    UnsupportedWildcardInPrincipal Trust {
        r#"{"Effect":"Deny","Principal":{"AWS":"arn:aws:iam::123456789012:role/*"},
            "Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}"#
    }
    InvalidConditionOperator Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEqual":{"aws:username":"a"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:username":"a"}}}"#
    }
    NullWithIfExists Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"NullIfExists":{"aws:username":"true"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"Null":{"aws:username":"true"}}}"#
    }
    NullWithQualifier Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"ForAnyValue:Null":{"aws:TagKeys":"true"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"Null":{"aws:TagKeys":"true"}}}"#
    }
    DuplicateKeysWithDifferentCase Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:username":"a","aws:UserName":"b"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:username":"a"},"StringLike":{"aws:UserName":"b*"}}}"#
    }
    InvalidConditionKeyFormat Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"username":"a"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:username":"a"}}}"#
    }
    RoleTrustPolicySyntaxErrorNotPrincipal Trust {
        r#"{"Effect":"Deny","NotPrincipal":{"AWS":"123456789012"},"Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Deny","Principal":{"AWS":"123456789012"},"Action":"sts:AssumeRole"}"#
    }
    RoleTrustPolicySyntaxErrorResource Trust {
        r#"{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole","Resource":"*"}"#
        r#"{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}"#
    }
    ScpSyntaxErrorPrincipal ServiceControl {
        r#"{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"*","Resource":"*"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#
    }

    InvalidServiceInAction Identity {
        r#"{"Effect":"Allow","Action":"lamda:InvokeFunction","Resource":"*"}"#
        r#"{"Effect":"Allow","Action":"lambda:InvokeFunction","Resource":"*"}"#
    }
    InvalidAction Identity {
        r#"{"Effect":"Allow","Action":"s3:GetObjects","Resource":"*"}"#
        r#"{"Effect":"Allow","Action":"s3:getobject*","Resource":"*"}"#
    }
    InvalidGlobalConditionKey Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:RequestedRegions":"eu-west-1"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"AWS:requestedRegion":"eu-west-1"}}}"#
    }
    InvalidServiceConditionKey Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:prefixs":"a"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:Prefix":"a"}}}"#
    }
    InvalidService Identity {
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:lamda:eu-west-1:123456789012:function:f"}"#
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:lambda:eu-west-1:123456789012:function:f"}"#
    }
    InvalidService Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"lamda:Principal":"a"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"lambda:Principal":"a"}}}"#
    }
    MissingTagKeyInCondition Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:ResourceTag":"a"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:ResourceTag/team":"a"}}}"#
    }
    InvalidPartition Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:amazon:s3:::b/*"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws-cn:s3:::b/*"}"#
    }
    InvalidArnServiceCase Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:S3:::b/*"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::B/*"}"#
    }
    InvalidArnRegion Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs:ireland:123456789012:q"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs:us-gov-east-1:123456789012:q"}"#
    }
    InvalidArnRegion Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs:europe-1:123456789012:q"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs:eu-*-1:123456789012:q"}"#
    }
    InvalidArnAccount Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs:eu-west-1:12345678901:q"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs:eu-west-1:1234567890*:q"}"#
    }
    MissingArnRegion Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs::123456789012:q"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs:*:123456789012:q"}"#
    }
    MissingArnAccount Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:iam:::role/r"}"#
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:ssm:eu-west-1::document/AWS-RunShellScript"}"#
    }
    ArnRegionNotAllowed Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:iam:eu-west-1:123456789012:role/r"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:iam:*:123456789012:role/r"}"#
    }
    ArnAccountNotAllowed Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3::123456789012:b/*"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3::*:b/*"}"#
    }
    InvalidArnResource Identity {
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:states:*:123456789012:statemachine:m"}"#
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:states:*:123456789012:stateMachine:m"}"#
    }
    InvalidConditionMultipleBoolean Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"Bool":{"aws:SecureTransport":[true,false]}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"Bool":{"aws:SecureTransport":[false]}}}"#
    }
    InvalidRegion Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringNotEquals":{"aws:RequestedRegion":"eu-west1"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringNotLike":{"aws:RequestedRegion":["eu-west-1","us-*"]}}}"#
    }
    MissingQualifier Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"aws:TagKeys":"team"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"ForAnyValue:StringEquals":{"aws:TagKeys":"team"}}}"#
    }
    MissingQualifier Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringNotEquals":{"aws:TagKeys":"team"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"ForAllValues:StringNotEquals":{"aws:TagKeys":"team"}}}"#
    }
    MissingBraceInVariable Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws:username"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws:username}"}"#
    }
    MissingQuoteInVariable Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws:username, 'all}"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws:username, 'all'}"}"#
    }
    UnsupportedSpaceInVariable Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws: username}"}"#
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:s3:::b/${aws:PrincipalTag/Cost Center}"}"#
    }
    EmptyVariable Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${}"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${*}"}"#
    }
    VariableUnsupportedInElement Identity {
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:sqs:${aws:RequestedRegion}:123456789012:q"}"#
        r#"{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:sqs:*:123456789012:${aws:RequestedRegion}"}"#
    }
    VariableUnsupportedInVersion Identity {
        r#"{"Version":"2008-10-17","Statement":{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:s3:::b/${aws:username}"}}"#
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*",
            "Resource":"arn:aws:s3:::b/${aws:username}"}}"#
    }
    InvalidVariableForOperator Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"NumericEquals":{"s3:max-keys":"${aws:username}"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"StringEquals":{"s3:prefix":"${aws:username}"}}}"#
    }
    UnusualComparison Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"ArnLike":{"aws:SourceArn":"arn:aws:sns"}}}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{"ArnLike":{"aws:SourceArn":"arn:aws:sns:*:*:*"}}}"#
    }
    MultivaluedKeyInVariable Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws:TagKeys}"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws:CalledViaFirst}"}"#
    }
    InvalidGlobalConditionKey Identity {
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws:user}"}"#
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3:::b/${aws:userid}"}"#
    }
    NotPrincipalWithoutAccount Resource {
        r#"{"Effect":"Deny","NotPrincipal":{"AWS":"arn:aws:iam::123456789012:user/a"},
            "Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"}"#
        r#"{"Effect":"Deny","NotPrincipal":{"AWS":["arn:aws:iam::123456789012:user/a",
            "123456789012"]},"Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"}"#
    }
    NotPrincipalWithoutAccount Resource {
        r#"{"Effect":"Deny","NotPrincipal":{"AWS":["arn:aws:sts::123456789012:assumed-role/r/s",
            "arn:aws:iam::123456789012:root"]},"Action":"s3:GetObject",
            "Resource":"arn:aws:s3:::b/*"}"#
        r#"{"Effect":"Deny","NotPrincipal":{"AWS":["arn:aws:sts::123456789012:assumed-role/r/s",
            "arn:aws:iam::123456789012:role/team/r","arn:aws:iam::123456789012:root"]},
            "Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"}"#
    }
    MismatchedActionForTrustPolicy Trust {
        r#"{"Effect":"Allow","Principal":{"AWS":"123456789012"},
            "Action":["sts:AssumeRole","s3:GetObject"]}"#
        r#"{"Effect":"Allow","Principal":{"AWS":"123456789012"},
            "Action":["sts:AssumeRole","sts:TagSession"]}"#
    }
    MismatchedActionForPrincipal Trust {
        r#"{"Effect":"Allow","Principal":{"Federated":"arn:aws:iam::123456789012:saml-provider/p"},
            "Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Allow","Principal":{"Federated":"arn:aws:iam::123456789012:saml-provider/p"},
            "Action":"sts:AssumeRoleWithSAML"}"#
    }
    MismatchedActionForPrincipal Trust {
        r#"{"Effect":"Allow","Principal":{"AWS":"123456789012"},
            "Action":"sts:AssumeRoleWithWebIdentity"}"#
        r#"{"Effect":"Allow","Principal":{"AWS":"123456789012"},"Action":["sts:AssumeRole*"]}"#
    }
    InvalidFederatedPrincipalSyntaxInRoleTrustPolicy Trust {
        r#"{"Effect":"Allow","Principal":{"Federated":"idp.example.com"},
            "Action":"sts:AssumeRoleWithWebIdentity"}"#
        r#"{"Effect":"Allow",
            "Principal":{"Federated":"arn:aws:iam::123456789012:oidc-provider/idp.example.com"},
            "Action":"sts:AssumeRoleWithWebIdentity"}"#
    }
    RoleTrustPolicyUnsupportedWildcardInPrincipal Trust {
        r#"{"Effect":"Deny","Principal":"*","Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}"#
    }
    RoleTrustPolicyUnsupportedWildcardInPrincipal Trust {
        r#"{"Effect":"Deny","Principal":{"Service":"*"},"Action":"sts:AssumeRole"}"#
        r#"{"Effect":"Deny","Principal":{"Service":"ec2.amazonaws.com"},"Action":"sts:AssumeRole"}"#
    }
    RcpSyntaxErrorAllow ResourceControl {
        r#"{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"*",
            "Condition":{"Bool":{"aws:SecureTransport":true}}}"#
        r#"{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"*",
            "Condition":{"Bool":{"aws:SecureTransport":false}}}"#
    }
    RcpSyntaxErrorPrincipal ResourceControl {
        r#"{"Effect":"Deny","Principal":{"AWS":"123456789012"},"Action":"s3:*","Resource":"*"}"#
        r#"{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"*"}"#
    }
    RcpSyntaxErrorAction ResourceControl {
        r#"{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}"#
        r#"{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"*"}"#
    }
    RcpSyntaxErrorNotAction ResourceControl {
        r#"{"Effect":"Deny","Principal":"*","NotAction":"s3:*","Resource":"*"}"#
        r#"{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"*"}"#
    }
}
