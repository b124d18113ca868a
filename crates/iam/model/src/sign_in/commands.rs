//! Sign-in commands.

use prost::{Message, Oneof};

use super::{CliGrant, Passkey, PendingSignIn, RootRecovery, SignInProvider, SignInSession};
use crate::mfa::UseMfaCode;

crate::resource::messages! {
    /// A sign-in step by an unauthenticated client. Only a voter's sign-in endpoint can propose it.
    SignIn {
        step: Option<SignInStep> = (oneof = "SignInStep", tags = "16, 17, 18, 19, 20, 21, 22, 23");
    }
    /// One sign-in attempt. The voter has already checked the secrets, and applying the command
    /// decides whether the attempt is accepted.
    SignInAttempt {
        /// The user's unique ID, or `root`.
        entity: String = (string, tag = "1");
        /// The hash of the browser's device cookie.
        device: Vec<u8> = (bytes = "vec", tag = "2");
        /// Ticket hash of the [`PendingSignIn`] that this attempt continues.
        ticket: Vec<u8> = (bytes = "vec", tag = "3");
        /// `true` if the password or code was wrong.
        is_failure: bool = (bool, tag = "4");
        /// The stored hash that the password matched, or empty if no password was given.
        password: String = (string, tag = "5");
        /// Hash of the new password, if a change was required.
        new_password: String = (string, tag = "6");
        /// The pending sign-in to store if the attempt succeeds and another step is needed.
        pending: Option<PendingSignIn> = (message, optional, tag = "7");
        /// The session to create if the attempt succeeds.
        session: Option<SignInSession> = (message, optional, tag = "8");
        /// The second authentication factor, if any.
        factor: Option<Factor> = (oneof = "Factor", tags = "16, 17, 18, 19, 20");
    }
    /// A verified passkey assertion.
    PasskeyAssertion {
        /// See [`Passkey::id`].
        id: String = (string, tag = "1");
        /// Time the challenge was issued, in milliseconds since the Unix epoch.
        challenged_at: u64 = (uint64, tag = "2");
        /// The signature counter.
        counter: u32 = (uint32, tag = "3");
        /// `true` if the authenticator verified the user with biometrics or a PIN.
        is_user_verified: bool = (bool, tag = "4");
    }
    /// Creates a session from an identity provider's assertion or a broker's sign-in token.
    FederatedSignIn {
        /// Resource name of the [`super::UsedAssertion`].
        assertion: String = (string, tag = "1");
        session: SignInSession = (message, required, tag = "2");
    }
    /// Creates a CLI session from a browser session.
    AuthorizeCli {
        /// Resource name of the browser session.
        browser: String = (string, tag = "1");
        session: SignInSession = (message, required, tag = "2");
    }
    /// Replaces an authorization code or refresh token, unless a concurrent request already has.
    RotateGrant {
        /// Resource name of the session.
        session: String = (string, tag = "1");
        /// Hash of the code or token to replace, which must still be [`CliGrant::current`].
        from: Vec<u8> = (bytes = "vec", tag = "2");
        /// The new grant.
        grant: CliGrant = (message, required, tag = "3");
    }
    /// Stores or deletes the role that a browser session has switched to.
    SetSessionRole {
        /// Resource name of the session.
        session: String = (string, tag = "1");
        /// The new [`SignInSession::role`].
        role: Vec<u8> = (bytes = "vec", tag = "2");
    }
    /// Completes the recovery of the root user.
    RecoverRoot {
        /// Hash of the recovery code from the signed admin command.
        code: Vec<u8> = (bytes = "vec", tag = "1");
        /// The hash of the new password.
        password: String = (string, tag = "2");
    }
    /// A change to sign-in state by an authenticated caller.
    ChangeSignIn {
        /// Name of the affected user. Empty for the root user and for account-wide changes.
        user: String = (string, tag = "1");
        change: Option<SignInChange> = (
            oneof = "SignInChange",
            tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26"
        );
    }
    /// A virtual MFA device that is created and enabled in one step.
    NewDevice {
        name: String = (string, tag = "1");
        /// The TOTP seed, sealed and bound to the device's ARN.
        sealed_seed: Vec<u8> = (bytes = "vec", tag = "2");
        /// Time step of the code that the user entered.
        step: u64 = (uint64, tag = "3");
    }
    /// New recovery codes.
    RecoveryCodes {
        /// Hashes of the codes.
        hashes: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "1");
    }
    /// Selects the sign-in sessions to end.
    RevokeSignIns {
        /// Name of the role whose sessions to end. If empty, ends the affected user's sessions.
        role: String = (string, tag = "1");
        /// `true` if a signed-in caller is ending its own sessions, which requires no permission.
        is_own: bool = (bool, tag = "2");
        /// ID of one session, or empty for all.
        id: String = (string, tag = "3");
    }
    /// A sign-in provider to add or replace.
    NewProvider {
        /// The name that users select at sign-in.
        name: String = (string, tag = "1");
        /// The ID that the client secret is bound to.
        id: String = (string, tag = "2");
        provider: SignInProvider = (message, required, tag = "3");
    }
}

/// The payload of a [`SignIn`] command.
#[expect(clippy::large_enum_variant, reason = "the whole command is boxed")]
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum SignInStep {
    #[prost(message, tag = "16")]
    SignInAttempt(SignInAttempt),
    #[prost(message, tag = "17")]
    FederatedSignIn(FederatedSignIn),
    #[prost(message, tag = "18")]
    AuthorizeCli(AuthorizeCli),
    #[prost(message, tag = "19")]
    RotateGrant(RotateGrant),
    /// Ends the session with this resource name.
    #[prost(string, tag = "20")]
    End(String),
    /// Starts root user recovery. The voter has verified the admin command's signature.
    #[prost(message, tag = "21")]
    StartRecovery(RootRecovery),
    #[prost(message, tag = "22")]
    RecoverRoot(RecoverRoot),
    #[prost(message, tag = "23")]
    SetSessionRole(SetSessionRole),
}

/// A second authentication factor that the voter has verified.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Factor {
    /// A code from an MFA device.
    #[prost(message, tag = "16")]
    Code(UseMfaCode),
    /// The hash of a recovery code.
    #[prost(bytes = "vec", tag = "17")]
    RecoveryCode(Vec<u8>),
    /// A passkey.
    #[prost(message, tag = "18")]
    Passkey(PasskeyAssertion),
    /// The first code from a new device, for a user who must use MFA but has no device yet.
    #[prost(message, tag = "19")]
    Enrollment(NewDevice),
    /// Like [`Self::Enrollment`], with a passkey that the browser has just created.
    #[prost(message, tag = "20")]
    PasskeyEnrollment(Passkey),
}

/// The payload of a [`ChangeSignIn`] command.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum SignInChange {
    /// Registers a passkey.
    #[prost(message, tag = "16")]
    AddPasskey(Passkey),
    /// Removes the passkey with this ID.
    #[prost(string, tag = "17")]
    RemovePasskey(String),
    #[prost(message, tag = "18")]
    AddDevice(NewDevice),
    /// Replaces all recovery codes.
    #[prost(message, tag = "19")]
    SetRecoveryCodes(RecoveryCodes),
    /// Sets the hash of the root user's password.
    #[prost(string, tag = "20")]
    SetRootPassword(String),
    /// Clears all failed attempts.
    #[prost(bool, tag = "21")]
    Unlock(bool),
    /// Ends sessions.
    #[prost(message, tag = "22")]
    RevokeSignIns(RevokeSignIns),
    /// Selects the `pci` sign-in rules if `true`, and the `modern` rules otherwise.
    #[prost(bool, tag = "23")]
    SetPci(bool),
    #[prost(message, tag = "24")]
    PutProvider(NewProvider),
    /// Deletes the named provider and ends its sessions.
    #[prost(string, tag = "25")]
    DeleteProvider(String),
    /// Cancels root user recovery.
    #[prost(bool, tag = "26")]
    CancelRecovery(bool),
}
