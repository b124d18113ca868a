//! Stored sign-in state: passwords, passkeys, lockouts and sessions. All times are in milliseconds
//! since the Unix epoch.
//!
//! This state is part of the account, so the Raft log orders all sign-in attempts. A session's
//! credentials name the session in their lineage. Deleting its record invalidates them, along with
//! every session derived from them. See `docs/adr/0019-commit-sign-in-attempts-through-raft.md`.

pub(crate) mod lockout;
pub(crate) mod refresh;

use self::lockout::Lockout;
use super::resource::{LoginProfile, credentials::owned_name};

/// Maximum lifetime of a sign-in and its sessions, in milliseconds.
pub const SIGN_IN_SESSION_MILLIS_MAX: u64 = 12 * 3_600_000;
/// Milliseconds for which a sign-in counts as recent. Also the lifetime of tickets, challenges and
/// authorization codes.
pub const FRESH_MILLIS: u64 = 5 * 60_000;
/// One day in milliseconds, which is the waiting period for root user recovery.
pub const DAY_MILLIS: u64 = 86_400_000;
/// Maximum length of the root user's reason for signing in.
pub const SIGN_IN_REASON_CHARS_MAX: usize = 256;
/// Prefix of the lineage entry that names a sign-in session.
const LINEAGE_PREFIX: &str = "signin:";

messages! {
    /// The sign-in state of a user or the root user. The resource name is the unique ID, or `root`.
    SignInState {
        lockout: Lockout = (message, required, tag = "1");
        /// Sign-ins that are waiting for their next step.
        pending: Vec<PendingSignIn> = (message, repeated, tag = "2");
        /// Cookie hashes of known devices, newest last.
        devices: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "3");
        passkeys: Vec<Passkey> = (message, repeated, tag = "4");
        /// Hashes of the unused recovery codes.
        recovery_codes: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "5");
        /// Time of the last sign-in, or 0 for never.
        signed_in: u64 = (uint64, tag = "6");
        /// The root user's password. Other users have a login profile instead.
        root_password: Option<LoginProfile> = (message, optional, tag = "7");
        /// The latest root user recovery.
        recovery: RootRecovery = (message, required, tag = "8");
        /// Time of the last recovery. Sessions derived from the root user at or before it are
        /// revoked.
        recovered: u64 = (uint64, tag = "9");
        /// Access keys that the recovery deleted. Their sessions are revoked regardless of issue
        /// time.
        recovered_keys: Vec<String> = (string, repeated, tag = "10");
        /// The lineage of the caller who set the root user's password.
        password_creators: Vec<String> = (string, repeated, tag = "11");
        /// The names of MFA devices and the IDs of passkeys that a restore has brought back. They
        /// are rejected until the user is unlocked.
        blocked_factors: Vec<String> = (string, repeated, tag = "12");
    }

    /// A sign-in that has completed some of its steps.
    PendingSignIn {
        /// The hash of the browser's ticket.
        ticket: Vec<u8> = (bytes = "vec", tag = "1");
        /// Time of the last completed step.
        time: u64 = (uint64, tag = "2");
        /// `true` if the user is authenticated, and only a reason or a password change remains.
        is_authenticated: bool = (bool, tag = "3");
        /// The second authentication factor that was used, or empty for none.
        factor: String = (string, tag = "4");
        /// `true` if the sign-in started on a known device.
        is_known_device: bool = (bool, tag = "5");
        /// `true` if the next step is a password change.
        needs_new_password: bool = (bool, tag = "6");
        /// The root user's reason for signing in, once it has been given.
        reason: String = (string, tag = "7");
    }

    /// A `WebAuthn` credential.
    Passkey {
        /// A short hash of the credential ID.
        id: String = (string, tag = "1");
        /// The name that the user gave the passkey.
        label: String = (string, tag = "2");
        /// The public key with its properties, as JSON.
        credential: String = (string, tag = "3");
        /// The console's host name. Browsers offer the passkey only to this host.
        console: String = (string, tag = "4");
        /// Registration time.
        created: u64 = (uint64, tag = "5");
        /// Time of the last challenge that the passkey signed. Only later challenges are accepted.
        challenged_at: u64 = (uint64, tag = "6");
        /// The authenticator's last signature counter.
        counter: u32 = (uint32, tag = "7");
        /// The lineage of the caller who added it.
        creators: Vec<String> = (string, repeated, tag = "8");
    }

    /// A root user recovery, started by a signed admin command.
    RootRecovery {
        /// Timestamp in the signed command. It must increase with each command, which prevents
        /// replay.
        requested_at: u64 = (uint64, tag = "1");
        /// Hash of the code that completes the recovery. Empty once it is completed or canceled.
        code: Vec<u8> = (bytes = "vec", tag = "2");
        /// End of the waiting period.
        due: u64 = (uint64, tag = "3");
    }

    /// A sign-in session. The resource name is `ENTITY/ID`.
    SignInSession {
        /// The access key ID shared by all of the session's credentials. A brokered session's
        /// credentials keep their own.
        id: String = (string, tag = "1");
        /// The unique ID of the user or role, or `root`.
        entity: String = (string, tag = "2");
        /// The provider's identifier for the federated user. Empty for IAM users.
        subject: String = (string, tag = "3");
        /// Name of the [`SignInProvider`]. Empty for IAM users.
        provider: String = (string, tag = "4");
        /// The time of the sign-in.
        authenticated: u64 = (uint64, tag = "5");
        expires: u64 = (uint64, tag = "6");
        /// The second authentication factor that was used, or empty for none.
        factor: String = (string, tag = "7");
        /// The browser's IP address.
        address: String = (string, tag = "8");
        /// The browser's `User-Agent` header.
        user_agent: String = (string, tag = "9");
        /// A browser's session token, encrypted with the secret in its cookie.
        sealed: Vec<u8> = (bytes = "vec", tag = "10");
        /// The OAuth grant, for a CLI session.
        grant: Option<CliGrant> = (message, optional, tag = "11");
        /// For a CLI session, the ID of the browser session that authorized it.
        parent: String = (string, tag = "12");
        /// The browser's entry in [`SignInState::devices`]. Empty for roles.
        device: Vec<u8> = (bytes = "vec", tag = "13");
        /// The root user's reason for signing in, or empty if none was required.
        reason: String = (string, tag = "14");
        /// The session token of the role that the browser has switched to, encrypted with the
        /// secret in its role cookie. Empty if there is none.
        role: Vec<u8> = (bytes = "vec", tag = "15");
        /// For a brokered session, the principals and access keys that its credentials derive from,
        /// including their own. Empty for all other sessions.
        lineage: Vec<String> = (string, repeated, tag = "20");
        /// The provider's name for the user, for display only. Since apply version 2.
        display_name: String = (string, tag = "21");
    }

    /// The OAuth authorization code or refresh token of a CLI session.
    CliGrant {
        /// The OAuth client ID.
        client: String = (string, tag = "1");
        /// An expired session token. Each refresh returns a copy with a new secret and expiry.
        template: String = (string, tag = "2");
        /// The hash of the PKCE challenge and the redirect URI.
        challenge: Vec<u8> = (bytes = "vec", tag = "3");
        /// Thumbprint of the client's `DPoP` key. Empty until the code is redeemed.
        key: Vec<u8> = (bytes = "vec", tag = "4");
        /// Hash of the authorization code and, after it is redeemed, of the latest refresh token.
        current: Vec<u8> = (bytes = "vec", tag = "5");
        /// Hash of the refresh token that `current` was issued for. Empty if that was the code.
        previous: Vec<u8> = (bytes = "vec", tag = "6");
        /// Time at which `current` was issued.
        rotated: u64 = (uint64, tag = "7");
        /// The last token response, encrypted with the previous refresh token.
        last_response: Vec<u8> = (bytes = "vec", tag = "8");
    }

    /// The account's sign-in rules. The resource name is the account ID.
    SignInRules {
        /// `true` for `pci`, `false` for `modern`.
        is_pci: bool = (bool, tag = "1");
    }

    /// An identity provider that users can sign in with.
    SignInProvider {
        /// The ARN of its OIDC or SAML provider in IAM.
        arn: String = (string, tag = "1");
        /// URL that the browser is redirected to, or empty for none.
        sign_in_url: String = (string, tag = "2");
        /// OIDC: the issuer.
        issuer: String = (string, tag = "3");
        /// OIDC: the token endpoint.
        token_url: String = (string, tag = "4");
        /// OIDC: the console's client ID.
        client_id: String = (string, tag = "5");
        /// OIDC: the client secret, sealed and bound to the resource's ID. Empty for a public
        /// client.
        sealed_secret: Vec<u8> = (bytes = "vec", tag = "6");
        /// SAML: `true` to accept unsolicited responses, which the provider initiates.
        allows_unsolicited: bool = (bool, tag = "7");
        /// OIDC: the scopes to request in addition to `openid`.
        scopes: Vec<String> = (string, repeated, tag = "8");
        /// OIDC: the userinfo endpoint, or empty if a sign-in does not call it. Since apply
        /// version 2.
        userinfo_url: String = (string, tag = "9");
        /// OIDC: how the client secret is sent. Since apply version 2.
        secret_method: i32 = (enumeration = "SecretMethod", tag = "10");
    }

    /// An assertion or ID token that has been used to create a session. The resource name is
    /// `SUBJECT/ID`, both hashed.
    UsedAssertion {
        /// Time after which every node rejects it as expired, so the record can be deleted.
        expires: u64 = (uint64, tag = "1");
    }
}

/// The way in which a token endpoint receives the client secret (RFC 6749, section 2.3.1). The
/// numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum SecretMethod {
    /// In the `Authorization` header (`client_secret_basic`).
    Basic = 0,
    /// In the form (`client_secret_post`).
    Post = 1,
    /// The provider offers both, but may have registered the client for only one of them.
    BasicOrPost = 2,
}

impl SignInSession {
    /// Returns the session's resource name.
    pub fn name(&self) -> String {
        owned_name(&self.entity, &self.id)
    }

    /// Returns the session's entry in the lineage of its credentials. It avoids `/`, which marks
    /// another account in a lineage.
    pub fn lineage_entry(&self) -> String {
        format!("{LINEAGE_PREFIX}{}:{}", self.entity, self.id)
    }

    /// Returns `true` if the session uses existing temporary credentials, which an identity broker
    /// presented at the federation endpoint. They stay valid after the session has ended.
    pub fn is_brokered(&self) -> bool {
        !self.lineage.is_empty()
    }

    /// Returns `true` if both sessions belong to the same user.
    pub fn has_same_owner(&self, other: &Self) -> bool {
        (&self.entity, &self.provider, &self.subject, self.is_brokered())
            == (&other.entity, &other.provider, &other.subject, other.is_brokered())
    }

    /// Returns `true` unless the session, or its unredeemed authorization code, has expired.
    pub fn is_active(&self, now: u64) -> bool {
        let is_unclaimed =
            |grant: &CliGrant| grant.key.is_empty() && now >= grant.rotated + FRESH_MILLIS;
        now < self.expires && !self.grant.as_ref().is_some_and(is_unclaimed)
    }

    /// Returns `true` if the sign-in is recent enough to change authentication factors.
    pub fn is_fresh(&self, now: u64) -> bool {
        now < self.authenticated.saturating_add(FRESH_MILLIS)
    }
}

impl RootRecovery {
    /// Returns `true` during the waiting period and for one week after it, unless the recovery was
    /// used or canceled.
    pub fn is_open(&self, now: u64) -> bool {
        !self.code.is_empty() && now < self.due.saturating_add(7 * DAY_MILLIS)
    }
}

impl SignInState {
    /// Returns `true` if the user has signed in from the device with this cookie hash.
    pub fn is_known_device(&self, device: &[u8]) -> bool {
        self.devices.iter().any(|known| known == device)
    }

    /// Returns `true` if a restore has blocked the MFA device with this name, or the passkey with
    /// this ID.
    pub fn is_factor_blocked(&self, factor: &str) -> bool {
        self.blocked_factors.iter().any(|blocked| blocked == factor)
    }

    /// Returns the unexpired pending sign-in with this ticket hash.
    pub fn pending_sign_in(&self, ticket: &[u8], now: u64) -> Option<&PendingSignIn> {
        self.pending.iter().find(|p| p.ticket == ticket && now < p.time + FRESH_MILLIS)
    }
}

/// Returns the resource name of the sign-in session that a lineage derives from.
pub fn sign_in_session_name(lineage: &[String]) -> Option<String> {
    lineage
        .iter()
        .find_map(|entry| entry.strip_prefix(LINEAGE_PREFIX))
        .map(|name| name.replace(':', "/"))
}
