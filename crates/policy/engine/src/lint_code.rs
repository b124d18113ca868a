//! Stable lint codes, with their severity and description.
//!
//! Codes and levels follow AWS's "IAM policy validation check reference" where it has an equivalent
//! check. The remaining codes are specific to Tidegate.

use core::fmt;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LintLevel {
    /// The policy is invalid or does not work as written.
    Error,
    /// The policy is likely to be overly permissive.
    SecurityWarning,
    /// The policy probably contains a mistake.
    Warning,
    /// The policy could be shorter or clearer.
    Suggestion,
}

impl LintLevel {
    /// Returns the level as spelled in AWS's API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Error => "ERROR",
            Self::SecurityWarning => "SECURITY_WARNING",
            Self::Warning => "WARNING",
            Self::Suggestion => "SUGGESTION",
        }
    }
}

impl fmt::Display for LintLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Error => "error",
            Self::SecurityWarning => "security warning",
            Self::Warning => "warning",
            Self::Suggestion => "suggestion",
        })
    }
}

macro_rules! codes {
    ($($level:ident { $($code:ident $text:literal $doc:literal,)* })*) => {
        /// The kind of a finding. Displays as its stable code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum LintCode {
            $($(#[doc = $doc] $code,)*)*
        }

        impl LintCode {
            /// All codes, most severe first.
            pub const ALL: &[Self] = &[$($(Self::$code,)*)*];

            /// Returns the severity.
            pub fn level(self) -> LintLevel {
                match self {
                    $($(Self::$code)|* => LintLevel::$level,)*
                }
            }

            /// Returns the stable code, such as `INVALID_ACTION`.
            pub fn as_str(self) -> &'static str {
                match self {
                    $($(Self::$code => $text,)*)*
                }
            }

            /// Returns a description of the check.
            pub fn description(self) -> &'static str {
                match self {
                    $($(Self::$code => $doc,)*)*
                }
            }
        }
    };
}

codes! {
    Error {
        // Rejected by the parser.
        JsonSyntaxError "JSON_SYNTAX_ERROR" "The policy is not valid JSON or is nested too deeply.",
        DuplicateKeys "DUPLICATE_KEYS" "A JSON object contains the same key more than once.",
        DocumentTooLarge "DOCUMENT_TOO_LARGE" "The policy exceeds the maximum document size.",
        UnsupportedCharacter "UNSUPPORTED_CHARACTER"
            "The policy contains a control character or a character above U+00FF.",
        DataTypeMismatch "DATA_TYPE_MISMATCH"
            "An element does not have the expected JSON data type.",
        InvalidVersion "INVALID_VERSION" "The version must be `2012-10-17` or `2008-10-17`.",
        InvalidPolicyElement "INVALID_POLICY_ELEMENT"
            "The element is not valid, or is not supported in this policy type.",
        MissingStatement "MISSING_STATEMENT" "The policy must include at least one statement.",
        MissingEffect "MISSING_EFFECT" "The statement must include an `Effect` element.",
        InvalidEffect "INVALID_EFFECT"
            "The effect must be `Allow` or `Deny`. The value is case sensitive.",
        MissingAction "MISSING_ACTION"
            "The statement must include an `Action` or `NotAction` element.",
        MissingPrincipal "MISSING_PRINCIPAL"
            "This policy type requires a `Principal` element in each statement.",
        MissingResource "MISSING_RESOURCE"
            "This policy type requires a `Resource` or `NotResource` element in each statement.",
        UnsupportedElementCombination "UNSUPPORTED_ELEMENT_COMBINATION"
            "A statement can't include both an element and its `Not` form.",
        UnsupportedPrincipal "UNSUPPORTED_PRINCIPAL"
            "This policy type does not support the `Principal` element.",
        UnsupportedSid "UNSUPPORTED_SID" "The `Sid` element can contain only letters and digits.",
        UniqueSidsRequired "UNIQUE_SIDS_REQUIRED" "Each `Sid` must be unique within the policy.",
        InvalidArnPrefix "INVALID_ARN_PREFIX"
            "A resource must be `*` or an ARN that begins with `arn:`.",
        MissingArnField "MISSING_ARN_FIELD"
            "An ARN must have six fields, unless it ends with a wildcard (`*`).",
        InvalidPrincipalFormat "INVALID_PRINCIPAL_FORMAT"
            "A principal must be `*`, an account ID, an ARN, a unique ID, or an identity \
             provider.",
        InvalidPrincipalKey "INVALID_PRINCIPAL_KEY"
            "The principal key must be `AWS`, `Service`, `Federated`, or `CanonicalUser`.",
        InvalidServicePrincipalFormat "INVALID_SERVICE_PRINCIPAL_FORMAT"
            "A service principal must be a domain name, such as `ec2.amazonaws.com`.",
        UnsupportedWildcardInPrincipal "UNSUPPORTED_WILDCARD_IN_PRINCIPAL"
            "You can't use a wildcard to match part of a principal name or ARN.",
        InvalidConditionOperator "INVALID_CONDITION_OPERATOR"
            "The condition operator is not valid.",
        NullWithIfExists "NULL_WITH_IF_EXISTS"
            "You can't use the `IfExists` suffix with the `Null` operator.",
        DuplicateKeysWithDifferentCase "DUPLICATE_KEYS_WITH_DIFFERENT_CASE"
            "A condition key or operator appears more than once with different capitalization.",
        InvalidConditionKeyFormat "INVALID_CONDITION_KEY_FORMAT"
            "A condition key must use the format `service:name`.",
        RoleTrustPolicySyntaxErrorNotPrincipal "ROLE_TRUST_POLICY_SYNTAX_ERROR_NOTPRINCIPAL"
            "Role trust policies do not support the `NotPrincipal` element.",
        RoleTrustPolicySyntaxErrorResource "ROLE_TRUST_POLICY_SYNTAX_ERROR_RESOURCE"
            "Role trust policies do not support the `Resource` or `NotResource` element.",
        RoleTrustPolicyUnsupportedWildcardInPrincipal
            "ROLE_TRUST_POLICY_UNSUPPORTED_WILDCARD_IN_PRINCIPAL"
            "Role trust policies do not support a bare `*` principal or a wildcard service \
             principal. To specify all principals, use `*` with the `AWS` key.",
        ScpSyntaxErrorPrincipal "SCP_SYNTAX_ERROR_PRINCIPAL"
            "Service control policies (SCPs) do not support the `Principal` element.",
        RcpSyntaxErrorAllow "RCP_SYNTAX_ERROR_ALLOW"
            "Resource control policies (RCPs) do not support `Allow`, except in the default \
             full-access policy.",
        RcpSyntaxErrorPrincipal "RCP_SYNTAX_ERROR_PRINCIPAL"
            "The principal in a resource control policy (RCP) must be `*`.",
        RcpSyntaxErrorAction "RCP_SYNTAX_ERROR_ACTION"
            "A `Deny` statement in a resource control policy (RCP) must specify service actions \
             instead of `*`.",
        RcpSyntaxErrorNotAction "RCP_SYNTAX_ERROR_NOTACTION"
            "Resource control policies (RCPs) do not support the `NotAction` element.",

        // Accepted by the parser, but does not work as written.
        InvalidServiceInAction "INVALID_SERVICE_IN_ACTION"
            "The service in the action does not exist and appears to be a misspelling of a known \
             service.",
        InvalidAction "INVALID_ACTION"
            "The action does not use the format `service:Name`, appears to be a misspelling of a \
             known action, or names an API operation that is not an action.",
        InvalidGlobalConditionKey "INVALID_GLOBAL_CONDITION_KEY"
            "The key begins with `aws:` but is not an AWS global condition key.",
        InvalidServiceConditionKey "INVALID_SERVICE_CONDITION_KEY"
            "The condition key does not exist in the service and appears to be a misspelling of a \
             known key.",
        InvalidService "INVALID_SERVICE"
            "The service in the resource or condition key does not exist and appears to be a \
             misspelling of a known service.",
        MissingTagKeyInCondition "MISSING_TAG_KEY_IN_CONDITION"
            "A tag condition key must include a tag key after the slash.",
        InvalidPartition "INVALID_PARTITION" "The partition in the resource ARN is not valid.",
        InvalidArnServiceCase "INVALID_ARN_SERVICE_CASE"
            "The service name in an ARN must be lowercase.",
        InvalidArnRegion "INVALID_ARN_REGION" "The Region in the resource ARN is not valid.",
        InvalidArnAccount "INVALID_ARN_ACCOUNT" "The account ID in an ARN must have 12 digits.",
        MissingArnRegion "MISSING_ARN_REGION" "ARNs for this resource type must include a Region.",
        ArnRegionNotAllowed "ARN_REGION_NOT_ALLOWED"
            "ARNs for this resource type can't include a Region.",
        ArnAccountNotAllowed "ARN_ACCOUNT_NOT_ALLOWED"
            "ARNs for this resource type can't include an account ID.",
        InvalidRegion "INVALID_REGION" "The value of `aws:RequestedRegion` is not a valid Region.",
        InvalidConditionMultipleBoolean "INVALID_CONDITION_MULTIPLE_BOOLEAN"
            "The condition specifies both `true` and `false`.",
        MissingQualifier "MISSING_QUALIFIER"
            "A multivalued condition key requires the `ForAllValues` or `ForAnyValue` qualifier.",
        MissingBraceInVariable "MISSING_BRACE_IN_VARIABLE"
            "The policy variable is missing a closing curly brace.",
        MissingQuoteInVariable "MISSING_QUOTE_IN_VARIABLE"
            "The default value of a policy variable must be enclosed in single quotes.",
        UnsupportedSpaceInVariable "UNSUPPORTED_SPACE_IN_VARIABLE"
            "A policy variable name can't contain spaces.",
        EmptyVariable "EMPTY_VARIABLE" "The policy variable `${}` is empty.",
        VariableUnsupportedInElement "VARIABLE_UNSUPPORTED_IN_ELEMENT"
            "Policy variables are not supported in actions, principals, or the first five fields \
             of an ARN.",
        VariableUnsupportedInVersion "VARIABLE_UNSUPPORTED_IN_VERSION"
            "Policy variables require version `2012-10-17`. In version `2008-10-17`, they are \
             treated as literal text.",
        InvalidVariableForOperator "INVALID_VARIABLE_FOR_OPERATOR"
            "Policy variables can be used only with string and ARN condition operators.",
        MultivaluedKeyInVariable "MULTIVALUED_KEY_IN_VARIABLE"
            "A multivalued condition key can't be used as a policy variable.",
        NotPrincipalWithoutAccount "NOT_PRINCIPAL_WITHOUT_ACCOUNT"
            "When you use `Deny` with `NotPrincipal`, also list the account of each user or role, \
             and the role of each session. Otherwise, the principal is still denied.",
        MismatchedActionForTrustPolicy "MISMATCHED_ACTION_FOR_TRUST_POLICY"
            "The action is not valid in a role trust policy.",
        MismatchedActionForPrincipal "MISMATCHED_ACTION_FOR_PRINCIPAL"
            "The principal type can't call this action. Federated principals must use SAML or web \
             identity actions, and other principals can't use them.",
        InvalidFederatedPrincipalSyntaxInRoleTrustPolicy
            "INVALID_FEDERATED_PRINCIPAL_SYNTAX_IN_ROLE_TRUST_POLICY"
            "A `Federated` principal must be an identity provider ARN or the domain of a built-in \
             provider.",
        PolicySizeExceedsScpQuota "POLICY_SIZE_EXCEEDS_SCP_QUOTA"
            "The service control policy exceeds 10,240 characters, including white space.",
        PolicySizeExceedsRcpQuota "POLICY_SIZE_EXCEEDS_RCP_QUOTA"
            "The resource control policy exceeds 5,120 characters, including white space.",
    }

    SecurityWarning {
        AllowWithNotPrincipal "ALLOW_WITH_NOT_PRINCIPAL"
            "Using `Allow` with `NotPrincipal` grants access to all other principals, including \
             anonymous users.",
        AllowWithNotAction "ALLOW_WITH_NOT_ACTION"
            "Using `Allow` with `NotAction` on all resources grants all other actions, including \
             actions that AWS adds later.",
        AllowWithNotResource "ALLOW_WITH_NOT_RESOURCE"
            "Using `Allow` with `NotResource` grants access to all other resources.",
        PassRoleWithStarInResource "PASS_ROLE_WITH_STAR_IN_RESOURCE"
            "The statement allows `iam:PassRole` on all roles without restricting the destination \
             service.",
        PassRoleWithStarInActionAndResource "PASS_ROLE_WITH_STAR_IN_ACTION_AND_RESOURCE"
            "Through an action with a wildcard, the statement allows `iam:PassRole` on all roles \
             without restricting the destination service.",
        PassRoleWithStarInResourceAndNotAction "PASS_ROLE_WITH_STAR_IN_RESOURCE_AND_NOT_ACTION"
            "Through `NotAction`, the statement allows `iam:PassRole` on all roles without \
             restricting the destination service.",
        PassRoleWithNotResource "PASS_ROLE_WITH_NOT_RESOURCE"
            "The statement allows `iam:PassRole` on all roles outside `NotResource` without \
             restricting the destination service.",
        PassRoleWithStarInActionAndNotResource "PASS_ROLE_WITH_STAR_IN_ACTION_AND_NOT_RESOURCE"
            "Through an action with a wildcard, the statement allows `iam:PassRole` on all roles \
             outside `NotResource` without restricting the destination service.",
        PassRoleWithNotActionAndNotResource "PASS_ROLE_WITH_NOT_ACTION_AND_NOT_RESOURCE"
            "Through `NotAction`, the statement allows `iam:PassRole` on all roles outside \
             `NotResource` without restricting the destination service.",
        DenyWithUnsupportedTagConditionKeyForService
            "DENY_WITH_UNSUPPORTED_TAG_CONDITION_KEY_FOR_SERVICE"
            "The action is never denied, because its service does not support the tag condition \
             key.",
        StringLikeOperatorWithArnConditionKeys "STRING_LIKE_OPERATOR_WITH_ARN_CONDITION_KEYS"
            "With `StringLike`, a wildcard can match across ARN fields. Use `ArnLike` to compare \
             each field separately.",
        ForAllValuesWithSingleValuedKey "FORALLVALUES_WITH_SINGLE_VALUED_KEY"
            "Using `ForAllValues` with a single-valued key can be overly permissive, because the \
             condition is true when the key is missing.",
        AnyonePrincipalWithoutCondition "ANYONE_PRINCIPAL_WITHOUT_CONDITION"
            "The statement allows any principal to assume the role or access the resource, \
             without any condition.",
        RestrictAccessToServicePrincipal "RESTRICT_ACCESS_TO_SERVICE_PRINCIPAL"
            "Granting access to a service principal without specifying a source can cause the \
             confused deputy problem.",
        MissingConditionKeyForOidcPrincipal "MISSING_CONDITION_KEY_FOR_OIDC_PRINCIPAL"
            "The statement trusts a shared identity provider without a condition that restricts \
             which identities are allowed.",
        MfaConditionWithoutIfExists "MFA_CONDITION_WITHOUT_IF_EXISTS"
            "This `Deny` does not apply to long-term credentials, which don't include \
             `aws:MultiFactorAuthPresent`. Use `BoolIfExists` instead.",
        MissingPairedConditionKeys "MISSING_PAIRED_CONDITION_KEYS"
            "Private IP addresses are not unique across VPCs. Add a condition that specifies the \
             VPC.",
        UserEditableClaim "USER_EDITABLE_CLAIM"
            "Many identity providers let users edit this claim, so it does not identify them. Use \
             `sub`, or a claim that only administrators can set.",
    }

    Warning {
        MissingVersion "MISSING_VERSION"
            "Specify version `2012-10-17`. Otherwise, policy variables are not supported.",
        UnknownService "UNKNOWN_SERVICE"
            "The service is not in the AWS Service Authorization Reference. It might be new, \
             custom, or misspelled.",
        UnknownAction "UNKNOWN_ACTION"
            "The action is not in the AWS Service Authorization Reference.",
        RcpActionWithoutEffect "RCP_ACTION_WITHOUT_EFFECT"
            "Resource control policies (RCPs) do not apply to this action at AWS.",
        UnknownResourceType "UNKNOWN_RESOURCE_TYPE"
            "The ARN does not match any resource type in the AWS Service Authorization Reference.",
        // AWS managed policies use ARNs that differ from the formats in the reference.
        InvalidArnResource "INVALID_ARN_RESOURCE"
            "The ARN does not match the format of its resource type.",
        MissingArnAccount "MISSING_ARN_ACCOUNT"
            "ARNs for this resource type must include an account ID.",
        UnknownConditionKey "UNKNOWN_CONDITION_KEY"
            "The condition key is not in the AWS Service Authorization Reference.",
        ClaimNotInSession "CLAIM_NOT_IN_SESSION"
            "Role sessions do not carry this claim of an identity provider. Test it in the trust \
             policy, or send it as a session tag.",
        ResourceMismatch "RESOURCE_MISMATCH"
            "The action does not support any of the statement's resources, so the statement has \
             no effect on it.",
        IrrelevantConditionKey "IRRELEVANT_CONDITION_KEY"
            "None of the statement's actions support the condition key, so the key is never \
             present in the request.",
        UnsupportedActionForConditionKey "UNSUPPORTED_ACTION_FOR_CONDITION_KEY"
            "The action is never allowed, because it does not support a condition key that the \
             statement requires. Other actions in the statement do support the key.",
        AllowWithUnsupportedTagConditionKeyForService
            "ALLOW_WITH_UNSUPPORTED_TAG_CONDITION_KEY_FOR_SERVICE"
            "The action is never allowed, because its service does not support the tag condition \
             key.",
        CreateSlrWithStarInResource "CREATE_SLR_WITH_STAR_IN_RESOURCE"
            "The statement allows `iam:CreateServiceLinkedRole` on all roles without restricting \
             the service.",
        CreateSlrWithStarInActionAndResource "CREATE_SLR_WITH_STAR_IN_ACTION_AND_RESOURCE"
            "Through an action with a wildcard, the statement allows \
             `iam:CreateServiceLinkedRole` on all roles without restricting the service.",
        CreateSlrWithStarInResourceAndNotAction "CREATE_SLR_WITH_STAR_IN_RESOURCE_AND_NOT_ACTION"
            "Through `NotAction`, the statement allows `iam:CreateServiceLinkedRole` on all \
             roles without restricting the service.",
        CreateSlrWithNotResource "CREATE_SLR_WITH_NOT_RESOURCE"
            "The statement allows `iam:CreateServiceLinkedRole` on all roles outside \
             `NotResource` without restricting the service.",
        CreateSlrWithStarInActionAndNotResource "CREATE_SLR_WITH_STAR_IN_ACTION_AND_NOT_RESOURCE"
            "Through an action with a wildcard, the statement allows \
             `iam:CreateServiceLinkedRole` on all roles outside `NotResource` without \
             restricting the service.",
        CreateSlrWithNotActionAndNotResource "CREATE_SLR_WITH_NOT_ACTION_AND_NOT_RESOURCE"
            "Through `NotAction`, the statement allows `iam:CreateServiceLinkedRole` on all \
             roles outside `NotResource` without restricting the service.",
        InvalidRoleReference "INVALID_ROLE_REFERENCE"
            "The principal is the unique ID of a role, which usually means that the role was \
             deleted.",
        InvalidUserReference "INVALID_USER_REFERENCE"
            "The principal is the unique ID of a user, which usually means that the user was \
             deleted.",
        WildcardWithoutLikeOperator "WILDCARD_WITHOUT_LIKE_OPERATOR"
            "The condition value includes `*` or `?`, but the operator does not support \
             wildcards.",
        ForAnyValueWithSingleValuedKey "FORANYVALUE_WITH_SINGLE_VALUED_KEY"
            "The `ForAnyValue` qualifier has no effect on a single-valued key.",
        UnusualComparison "UNUSUAL_COMPARISON"
            "The value might not be evaluated as you expect. It is an incomplete ARN pattern, a \
             variable that contains a quote, a brace, or an escape, or a key that can have several \
             values.",
        TypeMismatch "TYPE_MISMATCH"
            "The operator type does not match the data type of the condition key.",
        TypeMismatchBoolean "TYPE_MISMATCH_BOOLEAN"
            "A `Bool` or `Null` value must be `true` or `false`. With an invalid value, an \
             `Allow` does not apply, but a `Deny` does.",
        TypeMismatchDate "TYPE_MISMATCH_DATE"
            "A date operator requires a valid date. With an invalid value, an `Allow` does not \
             apply, but a `Deny` does.",
        TypeMismatchIpRange "TYPE_MISMATCH_IP_RANGE"
            "An IP address operator requires an IP address or CIDR block. With an invalid value, \
             an `Allow` does not apply, but a `Deny` does.",
        TypeMismatchNumber "TYPE_MISMATCH_NUMBER"
            "A numeric operator requires a number. With an invalid value, an `Allow` does not \
             apply, but a `Deny` does.",
        TypeMismatchString "TYPE_MISMATCH_STRING"
            "`BinaryEquals` requires a base64-encoded value. With an invalid value, an `Allow` \
             does not apply, but a `Deny` does.",
        PolicySizeExceedsIdentityPolicyQuota "POLICY_SIZE_EXCEEDS_IDENTITY_POLICY_QUOTA"
            "The identity-based policy or permissions boundary exceeds 6,144 characters, \
             excluding white space.",
        PolicySizeExceedsRoleTrustPolicyQuota "POLICY_SIZE_EXCEEDS_ROLE_TRUST_POLICY_QUOTA"
            "The role trust policy exceeds 2,048 characters, excluding white space.",
        PolicySizeExceedsSessionPolicyQuota "POLICY_SIZE_EXCEEDS_SESSION_POLICY_QUOTA"
            "The session policy exceeds 2,048 characters, excluding white space.",
    }

    Suggestion {
        EmptyArrayAction "EMPTY_ARRAY_ACTION"
            "The list of actions is empty, so the statement matches no actions (or all actions, \
             with `NotAction`).",
        EmptyArrayResource "EMPTY_ARRAY_RESOURCE"
            "The list of resources is empty, so the statement matches no resources (or all \
             resources, with `NotResource`).",
        EmptyArrayPrincipal "EMPTY_ARRAY_PRINCIPAL" "The list of principals is empty.",
        EmptyArrayCondition "EMPTY_ARRAY_CONDITION" "The list of condition values is empty.",
        EmptyObjectCondition "EMPTY_OBJECT_CONDITION"
            "The `Condition` element or one of its operators has no condition keys.",
        EmptyObjectPrincipal "EMPTY_OBJECT_PRINCIPAL" "The `Principal` element is empty.",
        EmptySidValue "EMPTY_SID_VALUE" "The `Sid` element is empty.",
        NullWithQualifier "NULL_WITH_QUALIFIER"
            "The `ForAllValues` and `ForAnyValue` qualifiers have no effect on the `Null` \
             operator.",
        EquivalentToNullFalse "EQUIVALENT_TO_NULL_FALSE"
            "`StringLike` with `*` checks only that the key is present. Use `Null` with `false` \
             instead.",
        ResourceWithoutAction "RESOURCE_WITHOUT_ACTION"
            "None of the statement's actions support this resource.",
        RedundantAction "REDUNDANT_ACTION"
            "The action is already covered by another action in the list.",
        RedundantResource "REDUNDANT_RESOURCE"
            "The resource is already covered by another resource in the list.",
        RedundantPrincipal "REDUNDANT_PRINCIPAL"
            "The principal is already covered by another principal in the list.",
        RedundantConditionValue "REDUNDANT_CONDITION_VALUE"
            "The condition value appears more than once in the list.",
        RedundantStatement "REDUNDANT_STATEMENT" "The statement duplicates an earlier statement.",
        ImproveIpRange "IMPROVE_IP_RANGE" "The CIDR block has nonzero bits after its prefix.",
    }
}

impl fmt::Display for LintCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
