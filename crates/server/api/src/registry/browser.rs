//! Operations that a browser performs without a signature: console reads and sign-in steps.
//!
//! The sign-in handlers are in [`sign_in`](crate::sign_in). The console's reads are codecs in
//! `tidegate-frontend`.

use super::operation;
use crate::operation::Operation;
pub(crate) use crate::operation::PASSWORD_UPDATED;

/// Reads the account for a list of users.
pub const LIST_USERS: Operation = operation!(Iam, ListUsers, Read);
/// Reads the account for a list of groups.
pub const LIST_GROUPS: Operation = operation!(Iam, ListGroups, Read);
/// Reads the account for a list of roles.
pub const LIST_ROLES: Operation = operation!(Iam, ListRoles, Read);
/// Reads the account for a list of managed policies.
pub const LIST_POLICIES: Operation = operation!(Iam, ListPolicies, Read);
/// Reads the account for the credential columns of the user list.
pub const GET_CREDENTIAL_REPORT: Operation = operation!(Iam, GetCredentialReport, Read);
/// Reads the account for the services that an entity last used.
pub const GET_SERVICE_LAST_ACCESSED_DETAILS: Operation =
    operation!(Iam, GetServiceLastAccessedDetails, Read);
/// Reads the account to analyze the impact of a policy change.
pub const GET_ACCOUNT_AUTHORIZATION_DETAILS: Operation =
    operation!(Iam, GetAccountAuthorizationDetails, Read);
/// Explains a decision. The required permission depends on the principal in question.
pub const EXPLAIN: Operation =
    operation!(Tidegate, Explain, Read, CustomAuthorization, Expensive(Simulations));

/// Renders a sign-in or self-service form. It is not recorded.
pub(crate) const GET_SIGN_IN_PAGE: Operation = operation!(SignIn, GetSignInPage, Read, Unsigned);
/// Checks a password, MFA code, passkey or identity provider response, and creates a session.
pub(crate) const CONSOLE_LOGIN: Operation = operation!(SignIn, ConsoleLogin, Session, Unsigned);
/// The record of a [`CONSOLE_LOGIN`] that accepted the password and requires an MFA device.
pub(crate) const CHECK_MFA: Operation = operation!(SignIn, CheckMfa, Write, Unsigned);
/// The record of a [`CONSOLE_LOGIN`] that accepted all credentials, but requires a new password or
/// the choice of a role.
pub(crate) const CREDENTIAL_VERIFICATION: Operation =
    operation!(SignIn, CredentialVerification, Write, Unsigned);
/// Exchanges temporary credentials for a token that a [`CONSOLE_LOGIN`] accepts once.
pub(crate) const GET_SIGNIN_TOKEN: Operation =
    operation!(SignIn, GetSigninToken, Session, Unsigned, NoPermission);
/// Ends a browser's session.
pub(crate) const CONSOLE_LOGOUT: Operation = operation!(SignIn, ConsoleLogout, Write, Unsigned);
/// Switches a browser's session to a role. The handler calls `AssumeRole`.
pub(crate) const SWITCH_ROLE: Operation =
    operation!(SignIn, SwitchRole, Session, Unsigned, CrossAccount);
/// Switches a browser's session back to the principal that signed in.
pub(crate) const EXIT_ROLE: Operation = operation!(SignIn, ExitRole, Write, Unsigned, CrossAccount);
/// Adds a passkey or an authenticator app for the signed-in user.
pub(crate) const ENABLE_MFA_DEVICE: Operation = operation!(Iam, EnableMFADevice, Write, Unsigned);
/// Removes a passkey or an authenticator app of the signed-in user.
pub(crate) const DEACTIVATE_MFA_DEVICE: Operation =
    operation!(Iam, DeactivateMFADevice, Write, Unsigned);
/// Replaces the signed-in user's recovery codes.
pub(crate) const RECOVERY_CODES_UPDATED: Operation =
    operation!(SignIn, RecoveryCodesUpdated, Write, Unsigned);
/// Changes the signed-in user's password.
pub(crate) const CHANGE_PASSWORD: Operation = operation!(Iam, ChangePassword, Write, Unsigned);
/// Issues an authorization code for `aws login`.
pub(crate) const AUTHORIZE_OAUTH2_ACCESS: Operation =
    operation!(SignIn, AuthorizeOAuth2Access, Write, Unsigned);
/// Exchanges an authorization code or a refresh token for credentials.
pub(crate) const CREATE_OAUTH2_TOKEN: Operation =
    operation!(SignIn, CreateOAuth2Token, Session, Unsigned);
/// Starts the recovery of a root user. Raises the `RootRecovery` alarm.
pub(crate) const PASSWORD_RECOVERY_REQUESTED: Operation =
    operation!(SignIn, PasswordRecoveryRequested, Write, Unsigned);
/// Completes the recovery of a root user. Raises the `RootRecovery` alarm.
pub(crate) const PASSWORD_RECOVERY_COMPLETED: Operation =
    operation!(SignIn, PasswordRecoveryCompleted, Write, Unsigned);

/// Every browser operation.
pub static OPERATIONS: &[Operation] = &[
    LIST_USERS,
    LIST_GROUPS,
    LIST_ROLES,
    LIST_POLICIES,
    GET_CREDENTIAL_REPORT,
    GET_SERVICE_LAST_ACCESSED_DETAILS,
    GET_ACCOUNT_AUTHORIZATION_DETAILS,
    EXPLAIN,
    GET_SIGN_IN_PAGE,
    CONSOLE_LOGIN,
    CHECK_MFA,
    CREDENTIAL_VERIFICATION,
    GET_SIGNIN_TOKEN,
    CONSOLE_LOGOUT,
    SWITCH_ROLE,
    EXIT_ROLE,
    ENABLE_MFA_DEVICE,
    DEACTIVATE_MFA_DEVICE,
    RECOVERY_CODES_UPDATED,
    CHANGE_PASSWORD,
    PASSWORD_UPDATED,
    AUTHORIZE_OAUTH2_ACCESS,
    CREATE_OAUTH2_TOKEN,
    PASSWORD_RECOVERY_REQUESTED,
    PASSWORD_RECOVERY_COMPLETED,
];
