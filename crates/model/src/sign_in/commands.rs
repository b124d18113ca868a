//! The commands of sign-in.

use prost::{Message, Oneof};

use super::{Grant, Passkey, Pending, Provider, Recovery, Session};
use crate::mfa::UseMfaCode;

crate::resource::messages! {
    /// A step of somebody who has no credentials yet. Only a voter's sign-in door brings it.
    SignIn {
        /// The step.
        step: Option<SignInStep> = (oneof = "SignInStep", tags = "16, 17, 18, 19, 20, 21, 22");
    }
    /// One try. The voter has checked the secrets, and the log decides if that counts.
    Attempt {
        /// The user's unique id, or `root`.
        entity: String = (string, tag = "1");
        /// The hash of the browser's device cookie.
        device: Vec<u8> = (bytes = "vec", tag = "2");
        /// The hash of the ticket of the [`Pending`] sign-in that this goes on with.
        ticket: Vec<u8> = (bytes = "vec", tag = "3");
        /// True if the password or code was wrong.
        is_wrong: bool = (bool, tag = "4");
        /// The stored hash that the password matched; empty: none was given.
        password: String = (string, tag = "5");
        /// The hash of a new password, where the old one had to be changed.
        new_password: String = (string, tag = "6");
        /// The sign-in that waits for its next page, if the try is right.
        pending: Option<Pending> = (message, optional, tag = "7");
        /// The session that begins, if the try is right.
        session: Option<Session> = (message, optional, tag = "8");
        /// The second factor.
        factor: Option<Factor> = (oneof = "Factor", tags = "16, 17, 18");
    }
    /// A verified answer of a passkey.
    PasskeyUse {
        /// See [`Passkey::id`].
        id: String = (string, tag = "1");
        /// The time of the challenge.
        challenged: u64 = (uint64, tag = "2");
        /// The signature counter.
        counter: u32 = (uint32, tag = "3");
        /// True if the authenticator asked for a finger, a face or a PIN.
        is_user_verified: bool = (bool, tag = "4");
    }
    /// Begins a session on the word of an identity provider.
    Federated {
        /// The name of the [`super::UsedAssertion`].
        assertion: String = (string, tag = "1");
        /// The session.
        session: Session = (message, required, tag = "2");
    }
    /// Begins a command line's session from a browser's.
    Authorize {
        /// The name of the browser's session.
        browser: String = (string, tag = "1");
        /// The new session.
        session: Session = (message, required, tag = "2");
    }
    /// Replaces a code or refresh token, unless another call was first.
    Rotate {
        /// The session's name.
        session: String = (string, tag = "1");
        /// The hash of the code or token that was shown.
        from: Vec<u8> = (bytes = "vec", tag = "2");
        /// The grant from now on.
        grant: Grant = (message, required, tag = "3");
    }
    /// Completes the recovery of the root user.
    Recover {
        /// The hash of the order's code.
        code: Vec<u8> = (bytes = "vec", tag = "1");
        /// The hash of the new password.
        password: String = (string, tag = "2");
    }
    /// A change by a known caller.
    ChangeSignIn {
        /// The user that it is about; empty: the root user, or the account.
        user: String = (string, tag = "1");
        /// The change.
        change: Option<SignInChange> = (oneof = "SignInChange", tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26");
    }
    /// A virtual MFA device that is made and enabled in one step.
    NewDevice {
        /// Its name.
        name: String = (string, tag = "1");
        /// Its seed, sealed for its ARN.
        sealed_seed: Vec<u8> = (bytes = "vec", tag = "2");
        /// The time step of the code that the user showed.
        step: u64 = (uint64, tag = "3");
    }
    /// New recovery codes.
    RecoveryCodes {
        /// Their hashes.
        hashes: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "1");
    }
    /// Chooses sessions to end.
    Revoke {
        /// The role that has them; empty: the command's user has.
        role: String = (string, tag = "1");
        /// True if the caller has signed in and means its own. That needs no permission.
        is_own: bool = (bool, tag = "2");
        /// The id of one session; empty: all of them.
        id: String = (string, tag = "3");
    }
    /// A provider to add or replace.
    NewProvider {
        /// The name that people choose it by.
        name: String = (string, tag = "1");
        /// The id that its secret is sealed for.
        id: String = (string, tag = "2");
        /// Its settings.
        provider: Provider = (message, required, tag = "3");
    }
}

/// See [`SignIn`].
#[expect(clippy::large_enum_variant, reason = "the whole command is boxed")]
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum SignInStep {
    /// See [`Attempt`].
    #[prost(message, tag = "16")]
    Attempt(Attempt),
    /// See [`Federated`].
    #[prost(message, tag = "17")]
    Federated(Federated),
    /// See [`Authorize`].
    #[prost(message, tag = "18")]
    Authorize(Authorize),
    /// See [`Rotate`].
    #[prost(message, tag = "19")]
    Rotate(Rotate),
    /// Ends the session of this name.
    #[prost(string, tag = "20")]
    End(String),
    /// Notes an order whose signature the voter has verified.
    #[prost(message, tag = "21")]
    OrderRecovery(Recovery),
    /// See [`Recover`].
    #[prost(message, tag = "22")]
    Recover(Recover),
}

/// A second factor that the voter found right.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Factor {
    /// A code of an MFA device.
    #[prost(message, tag = "16")]
    Code(UseMfaCode),
    /// The hash of a recovery code.
    #[prost(bytes = "vec", tag = "17")]
    RecoveryCode(Vec<u8>),
    /// A passkey.
    #[prost(message, tag = "18")]
    Passkey(PasskeyUse),
}

/// See [`ChangeSignIn`].
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum SignInChange {
    /// Registers a passkey.
    #[prost(message, tag = "16")]
    AddPasskey(Passkey),
    /// Removes the passkey with this id.
    #[prost(string, tag = "17")]
    RemovePasskey(String),
    /// See [`NewDevice`].
    #[prost(message, tag = "18")]
    AddDevice(NewDevice),
    /// Replaces all recovery codes.
    #[prost(message, tag = "19")]
    SetRecoveryCodes(RecoveryCodes),
    /// Sets the hash of the root user's password.
    #[prost(string, tag = "20")]
    SetRootPassword(String),
    /// Forgets all wrong tries.
    #[prost(bool, tag = "21")]
    Unlock(bool),
    /// Ends sessions.
    #[prost(message, tag = "22")]
    Revoke(Revoke),
    /// Chooses the account's rules.
    #[prost(bool, tag = "23")]
    SetPci(bool),
    /// See [`NewProvider`].
    #[prost(message, tag = "24")]
    PutProvider(NewProvider),
    /// Deletes the provider of this name, and ends its sessions.
    #[prost(string, tag = "25")]
    DeleteProvider(String),
    /// Cancels the order to recover the root user.
    #[prost(bool, tag = "26")]
    CancelRecovery(bool),
}
