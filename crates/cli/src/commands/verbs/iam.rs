//! Commands that manage accounts and the resources in them.

use super::{ArgKind, NO_LIST, Verb, VerbField, f};

const ACCOUNT: VerbField = f("account_id", "ACCOUNT", ArgKind::Required, "12-digit account ID");
const ORGANIZATION: VerbField =
    f("organization_id", "ORGANIZATION", ArgKind::Required, "Organization ID, from `account get`");
const USER: VerbField = f("user_name", "USER", ArgKind::Required, "User name or ARN");
const USER_OR_CALLER: VerbField =
    f("user_name", "USER", ArgKind::Optional, "User name or ARN [default: the caller]");
const ROLE_OPTION: VerbField =
    f("role_name", "role", ArgKind::Option, "Select a role instead of a user");
const PROVIDER: VerbField = f("name", "NAME", ArgKind::Required, "Provider name shown at sign-in");
const GROUP: VerbField = f("group_name", "GROUP", ArgKind::Required, "Group name or ARN");
const ROLE: VerbField = f("role_name", "ROLE", ArgKind::Required, "Role name or ARN");
const ARN: VerbField = f("policy_arn", "POLICY", ArgKind::Required, "Managed policy name or ARN");
const INLINE: VerbField = f("policy_name", "POLICY", ArgKind::Required, "Policy name");
const DOCUMENT: VerbField =
    f("policy_document", "FILE", ArgKind::File, "Policy file, or - for stdin");
const PATH: VerbField =
    f("path", "path", ArgKind::Option, "IAM path, such as /engineering/ [default: /]");
const PREFIX: VerbField =
    f("path_prefix", "path-prefix", ArgKind::Option, "List only entities under this path");
const BOUNDARY: VerbField = f(
    "permissions_boundary",
    "permissions-boundary",
    ArgKind::Option,
    "Name or ARN of the boundary policy",
);
const BOUNDARY_ARN: VerbField =
    f("permissions_boundary", "POLICY", ArgKind::Required, "Name or ARN of the boundary policy");
const TAGS: VerbField = f("tags", "tag", ArgKind::Tags, "Tag (repeatable)");
const ETAG: VerbField =
    f("etag", "etag", ArgKind::Option, "Fail unless the entity still has this etag");
const DESCRIPTION: VerbField = f("description", "description", ArgKind::Option, "Description");
const VERSION: VerbField = f("version_id", "VERSION", ArgKind::Required, "Version ID, such as v1");
const KEY: VerbField = f("access_key_id", "KEY_ID", ArgKind::Required, "Access key ID");
const USER_OPTION: VerbField =
    f("user_name", "user", ArgKind::Option, "User that owns the key [default: the caller]");
const SERIAL: VerbField =
    f("serial_number", "SERIAL", ArgKind::Required, "Serial number of the token");

const RESOURCE: VerbField =
    f("arn", "ARN", ArgKind::Required, "ARN of the resource, such as arn:aws:s3:::photos");
const OWNER: VerbField = f("account_id", "ACCOUNT", ArgKind::Required, "12-digit ID of the owner");
const YES: VerbField = f("", "yes", ArgKind::LocalFlag, "Do not ask for confirmation");

const USERS: (&str, &[&str]) = ("users", &["user_name", "user_id", "arn", "create_date"]);
const GROUPS: (&str, &[&str]) = ("groups", &["group_name", "group_id", "arn", "create_date"]);
const ROLES: (&str, &[&str]) = ("roles", &["role_name", "role_id", "arn", "create_date"]);
const POLICIES: (&str, &[&str]) =
    ("policies", &["policy_name", "arn", "default_version_id", "attachment_count"]);
const ATTACHED: (&str, &[&str]) = ("attached_policies", &["policy_name", "policy_arn"]);
const NAMES: (&str, &[&str]) = ("policy_names", &["policy_name"]);
const VERSIONS: (&str, &[&str]) =
    ("versions", &["version_id", "is_default_version", "create_date"]);

verbs! {
    "account" "create" "Create an account (operators only)"
        Account/CreateAccount [
            f("name", "NAME", ArgKind::Required, "Account name"),
            f("email", "EMAIL", ArgKind::Required, "Email address of the root user"),
            f("account_id", "account-id", ArgKind::Option, "12-digit account ID [default: random]"),
            f("partition", "partition", ArgKind::Option,
                "aws, aws-cn or aws-us-gov [default: aws]"),
            f("home_region", "home", ArgKind::Option,
                "Region in which its writes are ordered [default: the directory's home region]"),
        ] NO_LIST;
    "account" "delete" "Delete an account and everything in it but its buckets (operators only)"
        Account/DeleteAccount [ACCOUNT, YES] NO_LIST;
    "account" "reopen" "Reopen an account that its organization has closed (operators only)"
        Account/ReopenAccount [ACCOUNT] NO_LIST;
    "account" "get" "Show an account"
        Account/GetAccount [ACCOUNT] NO_LIST;
    "account" "list" "List accounts (operators only)"
        Account/ListAccounts []
        ("accounts", &["id", "name", "email", "state", "partition", "group", "organization_id"]);
    "account" "join-organization" "Hand an account over to an organization (operators only)"
        Account/AddOrganizationMember [ACCOUNT, ORGANIZATION] NO_LIST;
    "account" "leave-organization" "Remove an account from its organization (operators only)"
        Account/RemoveOrganizationMember [ACCOUNT, ORGANIZATION] NO_LIST;
    "account" "quotas" "List an account's adjustable quotas"
        Account/ListQuotas [ACCOUNT]
        ("quotas", &["name", "value", "default_value", "max_value"]);
    "account" "set-quota" "Raise or reset an account quota (operators only)"
        Account/SetQuota [
            ACCOUNT,
            f("name", "QUOTA", ArgKind::Required, "Quota name, such as RolesPerAccount"),
            f("value", "VALUE", ArgKind::Required, "New value"),
        ] NO_LIST;

    "resource" "adopt" "Make an account the owner of an existing resource (operators only)"
        Resource/AdoptResource [RESOURCE, OWNER] NO_LIST;
    "resource" "get" "Show a resource and its policy" Resource/GetResource [RESOURCE] NO_LIST;
    "resource" "list" "List resources"
        Resource/ListResources [
            f("account_id", "account-id", ArgKind::Option, "List only this account's resources"),
            f("service", "service", ArgKind::Option, "List only this service, such as s3"),
            f("orphaned", "orphaned", ArgKind::Flag, "List only the buckets of closed accounts"),
        ] ("resources", &["arn", "account_id", "state", "claim_id"]);
    "resource" "put-policy" "Replace the policy of a registered resource (operators only)"
        Resource/PutResourcePolicy [
            RESOURCE,
            OWNER,
            f("claim_id", "CLAIM_ID", ArgKind::Required, "Claim ID, as shown by `resource get`"),
            f("policy", "FILE", ArgKind::File, "Policy file, or - for stdin"),
        ] NO_LIST;
    "resource" "release" "Remove a resource's owner and policy, but not its data (operators only)"
        Resource/ReleaseResource [
            RESOURCE,
            OWNER,
            f("claim_id", "CLAIM_ID", ArgKind::Required, "Claim ID, as shown by `resource get`"),
            YES,
        ] NO_LIST;

    "user" "create" "Create a user\n\nWith --save-profile, also creates an access key."
        Iam/CreateUser [
            USER,
            PATH,
            BOUNDARY,
            TAGS,
            f("", "attach", ArgKind::LocalOption, "Name or ARN of a managed policy to attach"),
        ] NO_LIST;
    "user" "get" "Show a user" Iam/GetUser [USER_OR_CALLER] NO_LIST;
    "user" "update" "Change a user's name or path"
        Iam/UpdateUser [
            USER,
            f("new_user_name", "new-name", ArgKind::Option, "New name"),
            f("new_path", "new-path", ArgKind::Option, "New path"),
            ETAG,
        ] NO_LIST;
    "user" "delete" "Delete a user that has no keys, policies or groups"
        Iam/DeleteUser [USER, ETAG] NO_LIST;
    "user" "list" "List users" Iam/ListUsers [PREFIX] USERS;
    "user" "disable" "Suspend a user's keys and password, and end their sessions"
        UserStatus/DisableUser [
            USER,
            f("reason", "reason", ArgKind::RequiredOption, "Reason, for the audit log"),
        ] NO_LIST;
    "user" "enable" "Restore a disabled user's keys and password"
        UserStatus/EnableUser [USER] NO_LIST;
    "user" "set" "Set a user's end date, type or third-party flag"
        UserStatus/UpdateUserStatus [
            USER,
            f("end_date", "end-date", ArgKind::Option,
                "When access ends, such as 2030-03-31 (at 00:00 UTC) or 2030-03-31T17:00Z"),
            f("clear_end_date", "no-end-date", ArgKind::Flag, "Remove the end date"),
            f("user_type", "type", ArgKind::Option,
                "human, or service for a user that cannot sign in"),
            f("third_party", "third-party", ArgKind::Option,
                "true for a vendor or contractor, who should have an end date; or false"),
        ] NO_LIST;
    "user" "require-mfa" "Require a second factor for a user's sign-ins"
        UserStatus/SetUserMfaRequirement [
            USER,
            f("clear", "clear", ArgKind::Flag, "Remove the requirement"),
        ] NO_LIST;
    "user" "status" "Show whether a user is disabled, their end date, type and MFA requirement"
        UserStatus/GetUserStatus [USER] NO_LIST;
    "user" "statuses" "List the status of all users"
        UserStatus/ListUserStatuses []
        ("statuses", &[
            "user_name", "state", "user_type", "require_mfa", "end_date", "disable_date", "reason",
        ]);
    "user" "groups" "List a user's groups" Iam/ListGroupsForUser [USER] GROUPS;
    "user" "attach" "Attach a managed policy" Iam/AttachUserPolicy [USER, ARN] NO_LIST;
    "user" "detach" "Detach a managed policy" Iam/DetachUserPolicy [USER, ARN] NO_LIST;
    "user" "attached" "List attached policies" Iam/ListAttachedUserPolicies [USER] ATTACHED;
    "user" "put-policy" "Create or replace an inline policy"
        Iam/PutUserPolicy [USER, INLINE, DOCUMENT] NO_LIST;
    "user" "get-policy" "Show an inline policy" Iam/GetUserPolicy [USER, INLINE] NO_LIST;
    "user" "delete-policy" "Delete an inline policy" Iam/DeleteUserPolicy [USER, INLINE] NO_LIST;
    "user" "policies" "List inline policies" Iam/ListUserPolicies [USER] NAMES;
    "user" "set-boundary" "Set the permissions boundary"
        Iam/PutUserPermissionsBoundary [USER, BOUNDARY_ARN] NO_LIST;
    "user" "clear-boundary" "Remove the permissions boundary"
        Iam/DeleteUserPermissionsBoundary [USER] NO_LIST;

    "group" "create" "Create a group" Iam/CreateGroup [GROUP, PATH] NO_LIST;
    "group" "get" "Show a group" Iam/GetGroup [GROUP] NO_LIST;
    "group" "delete" "Delete an empty group" Iam/DeleteGroup [GROUP, ETAG] NO_LIST;
    "group" "list" "List groups" Iam/ListGroups [PREFIX] GROUPS;
    "group" "add-user" "Add a user to a group" Iam/AddUserToGroup [GROUP, USER] NO_LIST;
    "group" "remove-user" "Remove a user from a group"
        Iam/RemoveUserFromGroup [GROUP, USER] NO_LIST;
    "group" "attach" "Attach a managed policy" Iam/AttachGroupPolicy [GROUP, ARN] NO_LIST;
    "group" "detach" "Detach a managed policy" Iam/DetachGroupPolicy [GROUP, ARN] NO_LIST;
    "group" "attached" "List attached policies" Iam/ListAttachedGroupPolicies [GROUP] ATTACHED;
    "group" "put-policy" "Create or replace an inline policy"
        Iam/PutGroupPolicy [GROUP, INLINE, DOCUMENT] NO_LIST;
    "group" "get-policy" "Show an inline policy" Iam/GetGroupPolicy [GROUP, INLINE] NO_LIST;
    "group" "delete-policy" "Delete an inline policy" Iam/DeleteGroupPolicy [GROUP, INLINE] NO_LIST;
    "group" "policies" "List inline policies" Iam/ListGroupPolicies [GROUP] NAMES;

    "role" "create" "Create a role"
        Iam/CreateRole [
            ROLE,
            f("assume_role_policy_document", "trust", ArgKind::FileOption, "Trust policy file"),
            PATH,
            DESCRIPTION,
            f("max_session_duration", "max-session-duration", ArgKind::Option,
                "Maximum session duration in seconds"),
            BOUNDARY,
            TAGS,
        ] NO_LIST;
    "role" "get" "Show a role" Iam/GetRole [ROLE] NO_LIST;
    "role" "set-trust" "Replace the trust policy"
        Iam/UpdateAssumeRolePolicy [ROLE, DOCUMENT, ETAG] NO_LIST;
    "role" "delete" "Delete a role that has no policies or instance profiles"
        Iam/DeleteRole [ROLE, ETAG] NO_LIST;
    "role" "list" "List roles" Iam/ListRoles [PREFIX] ROLES;
    "role" "attach" "Attach a managed policy" Iam/AttachRolePolicy [ROLE, ARN] NO_LIST;
    "role" "detach" "Detach a managed policy" Iam/DetachRolePolicy [ROLE, ARN] NO_LIST;
    "role" "attached" "List attached policies" Iam/ListAttachedRolePolicies [ROLE] ATTACHED;
    "role" "put-policy" "Create or replace an inline policy"
        Iam/PutRolePolicy [ROLE, INLINE, DOCUMENT] NO_LIST;
    "role" "get-policy" "Show an inline policy" Iam/GetRolePolicy [ROLE, INLINE] NO_LIST;
    "role" "delete-policy" "Delete an inline policy" Iam/DeleteRolePolicy [ROLE, INLINE] NO_LIST;
    "role" "policies" "List inline policies" Iam/ListRolePolicies [ROLE] NAMES;
    "role" "set-boundary" "Set the permissions boundary"
        Iam/PutRolePermissionsBoundary [ROLE, BOUNDARY_ARN] NO_LIST;
    "role" "clear-boundary" "Remove the permissions boundary"
        Iam/DeleteRolePermissionsBoundary [ROLE] NO_LIST;
    "role" "assume" "Get temporary credentials for a role"
        Sts/AssumeRole [
            f("role_arn", "ROLE", ArgKind::Required, "Role name or ARN"),
            f("role_session_name", "SESSION", ArgKind::Required, "Session name"),
            f("duration_seconds", "duration-seconds", ArgKind::Option,
                "Session duration in seconds"),
        ] NO_LIST;

    "policy" "create" "Create a managed policy"
        Iam/CreatePolicy [INLINE, DOCUMENT, PATH, DESCRIPTION] NO_LIST;
    "policy" "get" "Show a managed policy" Iam/GetPolicy [ARN] NO_LIST;
    "policy" "delete" "Delete an unattached managed policy" Iam/DeletePolicy [ARN, ETAG] NO_LIST;
    "policy" "list" "List managed policies"
        Iam/ListPolicies [f("scope", "scope", ArgKind::Option, "All, AWS or Local")] POLICIES;
    "policy" "add-version" "Create a policy version (up to five per policy)"
        Iam/CreatePolicyVersion [
            ARN,
            DOCUMENT,
            f("set_as_default", "set-as-default", ArgKind::Flag, "Make it the default version"),
        ] NO_LIST;
    "policy" "get-version" "Show a policy version" Iam/GetPolicyVersion [ARN, VERSION] NO_LIST;
    "policy" "versions" "List a policy's versions" Iam/ListPolicyVersions [ARN] VERSIONS;
    "policy" "set-default" "Set the default version"
        Iam/SetDefaultPolicyVersion [ARN, VERSION] NO_LIST;
    "policy" "delete-version" "Delete a non-default version"
        Iam/DeletePolicyVersion [ARN, VERSION] NO_LIST;
    "policy" "entities" "List the entities that a policy is attached to"
        Iam/ListEntitiesForPolicy [ARN] ("entities", &["entity"]);

    "key" "create" "Create an access key; the secret is shown only once"
        Iam/CreateAccessKey [USER_OR_CALLER] NO_LIST;
    "key" "import" "Give a user an access key from another system (operators only)"
        Account/ImportAccessKey [
            OWNER,
            USER,
            KEY,
            f("secret_access_key", "FILE", ArgKind::File,
                "File containing the secret, or - for stdin"),
            f("inactive", "inactive", ArgKind::Flag, "Import the key as inactive"),
            f("service_account", "service-account", ArgKind::Flag,
                "Import the key as a service account, which works only through a gateway"),
            f("policy_document", "policy", ArgKind::OptionalFileOption,
                "File containing a policy that restricts the service account"),
            f("end_date", "end-date", ArgKind::Option, "When the service account expires"),
        ] NO_LIST;
    "key" "set" "Activate or deactivate an access key"
        Iam/UpdateAccessKey [
            KEY,
            f("status", "STATUS", ArgKind::Required, "Active or Inactive"),
            USER_OPTION,
        ] NO_LIST;
    "key" "delete" "Delete an access key" Iam/DeleteAccessKey [KEY, USER_OPTION] NO_LIST;
    "key" "list" "List access keys"
        Iam/ListAccessKeys [USER_OR_CALLER]
        ("access_keys", &[
            "access_key_id", "user_name", "status", "create_date", "last_used", "service_account",
        ]);
    "key" "token" "Print a bearer token, with which grpcurl or an AuthZEN client requests decisions"
        Sts/GetWebIdentityToken [
            f("duration_seconds", "duration-seconds", ArgKind::Option,
                "Lifetime in seconds, from 60 to 3600 [default: 300]"),
            f("", "enable-issuer", ArgKind::Flag,
                "Enable the account's token issuer (outbound federation) if it is disabled"),
        ] NO_LIST;

    "sign-in" "show" "Show a user's MFA devices and lockout status"
        SignIn/GetSignInProfile [USER_OR_CALLER] NO_LIST;
    "sign-in" "sessions" "List browser and CLI sessions"
        SignIn/ListSessions [USER_OR_CALLER, ROLE_OPTION]
        ("sessions", &["session_id", "client", "subject", "display_name", "device", "address",
            "signed_in", "expires"]);
    "sign-in" "revoke" "Revoke sessions and all credentials derived from them"
        SignIn/RevokeSessions [
            USER_OR_CALLER,
            ROLE_OPTION,
            f("session_id", "session", ArgKind::Option, "Session ID [default: all sessions]"),
        ] NO_LIST;
    "sign-in" "unlock" "Clear a user's failed sign-in attempts"
        SignIn/UnlockUser [USER_OR_CALLER] NO_LIST;
    "sign-in" "root-password" "Set the root user's password (root user only)"
        SignIn/SetRootPassword [
            f("password", "FILE", ArgKind::File, "File containing the password, or - for stdin"),
        ] NO_LIST;
    "sign-in" "cancel-recovery" "Cancel a pending recover-root request (root user only)"
        SignIn/CancelRootRecovery [] NO_LIST;
    "sign-in" "settings" "Show the account's sign-in rules and identity providers"
        SignIn/GetSignInSettings [] NO_LIST;
    "sign-in" "set-rules" "Set the account's sign-in rules"
        SignIn/SetSignInRules [f("rules", "RULES", ArgKind::Required, "Rule set: modern or pci")]
        NO_LIST;
    "sign-in" "put-provider" "Enable sign-in with an OIDC or SAML provider"
        SignIn/PutSignInProvider [
            PROVIDER,
            f("provider_arn", "PROVIDER_ARN", ArgKind::Required,
                "ARN of the IAM identity provider"),
            f("client_id", "client-id", ArgKind::Option, "OIDC: the console's client ID"),
            f("client_secret", "client-secret", ArgKind::OptionalFileOption,
                "OIDC: file containing the client secret"),
            f("scopes", "scopes", ArgKind::Option,
                "OIDC: scopes to request besides openid, separated by spaces"),
            f("userinfo", "userinfo", ArgKind::Flag,
                "OIDC: also read groups from the provider's userinfo endpoint"),
            f("allow_unsolicited", "allow-unsolicited", ArgKind::Flag,
                "SAML: allow IdP-initiated sign-in after the user confirms"),
        ] NO_LIST;
    "sign-in" "delete-provider" "Disable sign-in with a provider and revoke its sessions"
        SignIn/DeleteSignInProvider [PROVIDER] NO_LIST;

    "hardware-token" "import" "Import a hardware token so that a user can enable it"
        Iam/ImportHardwareToken [
            SERIAL,
            f("base32_seed", "FILE", ArgKind::File,
                "File containing the Base32 seed, or - for stdin"),
        ] NO_LIST;
    "hardware-token" "delete" "Delete an unassigned hardware token"
        Iam/DeleteHardwareToken [SERIAL] NO_LIST;

    "instance" "register" "Register an instance; the secret is shown only once"
        Instance/RegisterInstance [
            f("instance_profile_name", "profile-name", ArgKind::Option,
                "Instance profile that provides the role"),
            f("role_name", "role-name", ArgKind::Option,
                "Role to use instead of an instance profile"),
            f("region", "region", ArgKind::Option, "Instance region [default: the node's region]"),
        ] NO_LIST;
    "instance" "list" "List instances"
        Instance/ListInstances []
        ("instances", &["instance_id", "region", "instance_profile_name", "role_name",
            "create_date"]);
    "instance" "deregister" "Deregister an instance and invalidate its secret"
        Instance/DeregisterInstance [
            f("instance_id", "INSTANCE", ArgKind::Required, "Instance ID (i-…)"),
        ] NO_LIST;

    "sink" "create" "Deliver new audit events to an S3 bucket or a webhook"
        Audit/CreateSink [
            f("sink_name", "NAME", ArgKind::Required, "Sink name"),
            f("kind", "KIND", ArgKind::Required, "s3 or webhook"),
            f("address", "URL", ArgKind::Required, "Webhook URL, or https://HOST/BUCKET/PREFIX"),
            f("region", "region", ArgKind::Option, "Bucket region [default: us-east-1]"),
            f("access_key_id", "access-key-id", ArgKind::Option,
                "Access key ID for writing to the bucket"),
            f("secret", "secret-file", ArgKind::OptionalFileOption,
                "File containing the secret key or the webhook's bearer token"),
            f("alarms_only", "alarms-only", ArgKind::Flag, "Send only alarms to the webhook"),
        ] NO_LIST;
    "sink" "list" "List the account's sinks and their delivery status"
        Audit/ListSinks [
            f("account_id", "account", ArgKind::Option, "Account to query (operators only)"),
        ] ("sinks", &["sink_name", "kind", "owner", "destination", "node", "last_delivery",
            "error"]);
    "sink" "resume" "Resume delivery to all sinks after a restore (operators only)"
        Audit/ResumeSinks [] NO_LIST;
    "sink" "delete" "Delete a sink"
        Audit/DeleteSink [f("sink_name", "NAME", ArgKind::Required, "Sink name")] NO_LIST;
}
