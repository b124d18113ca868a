//! The stored state of sign-in. Times are in milliseconds since the Unix epoch.

use prost::Message;

use super::Lockout;
use crate::resource::LoginProfile;

crate::resource::messages! {
    /// A user or root user who signs in. The resource is named by the unique id, or `root`.
    Person {
        /// The wrong tries.
        lockout: Lockout = (message, required, tag = "1");
        /// Sign-ins that wait for their next step.
        pending: Vec<Pending> = (message, repeated, tag = "2");
        /// Hashes of the cookies of known devices, the newest last.
        devices: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "3");
        /// The passkeys.
        passkeys: Vec<Passkey> = (message, repeated, tag = "4");
        /// Hashes of the unused recovery codes.
        recovery_codes: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "5");
        /// The time of the last sign-in; 0: never.
        signed_in: u64 = (uint64, tag = "6");
        /// The root user's password. A user has a login profile.
        root_password: Option<LoginProfile> = (message, optional, tag = "7");
        /// The last order to recover the root user.
        recovery: Recovery = (message, required, tag = "8");
        /// Sessions that descend from the root user are void if they are not younger than this.
        recovered: u64 = (uint64, tag = "9");
        /// The access keys that the recovery has deleted. Their sessions are void, however young.
        recovered_keys: Vec<String> = (string, repeated, tag = "10");
        /// The lineage of the caller who set the root user's password.
        password_makers: Vec<String> = (string, repeated, tag = "11");
    }
    /// A sign-in between two of its pages.
    Pending {
        /// The hash of the browser's ticket.
        ticket: Vec<u8> = (bytes = "vec", tag = "1");
        /// The time of its last step.
        time: u64 = (uint64, tag = "2");
        /// True if only a new password is missing.
        is_proven: bool = (bool, tag = "3");
        /// The second factor that was shown; empty: none.
        factor: String = (string, tag = "4");
        /// True if it began on a known device.
        is_known: bool = (bool, tag = "5");
    }
    /// A `WebAuthn` credential.
    Passkey {
        /// A short hash of the credential id.
        id: String = (string, tag = "1");
        /// The name that its owner gave it.
        label: String = (string, tag = "2");
        /// The public key with its properties, as JSON.
        credential: String = (string, tag = "3");
        /// The console's host name. Browsers offer the passkey to no other.
        console: String = (string, tag = "4");
        /// The time of its registration.
        created: u64 = (uint64, tag = "5");
        /// The time of the last challenge that it answered. It answers only later ones.
        challenged: u64 = (uint64, tag = "6");
        /// The authenticator's last signature counter.
        counter: u32 = (uint32, tag = "7");
        /// The lineage of the caller who added it.
        makers: Vec<String> = (string, repeated, tag = "8");
    }
    /// An order to recover the root user.
    Recovery {
        /// The time that the order names. A later order must name a later time.
        ordered: u64 = (uint64, tag = "1");
        /// The hash of the code that completes it; empty: it was completed or cancelled.
        code: Vec<u8> = (bytes = "vec", tag = "2");
        /// The end of the waiting time.
        due: u64 = (uint64, tag = "3");
    }
    /// A sign-in session. The resource is named `ENTITY/ID`.
    Session {
        /// The access key id of all its credentials.
        id: String = (string, tag = "1");
        /// The unique id of the user or role, or `root`.
        entity: String = (string, tag = "2");
        /// The provider's name for the person who has the role; empty for users.
        subject: String = (string, tag = "3");
        /// The name of the [`Provider`]; empty for users.
        provider: String = (string, tag = "4");
        /// The time of the sign-in.
        authenticated: u64 = (uint64, tag = "5");
        /// Its end.
        expires: u64 = (uint64, tag = "6");
        /// The second factor that was shown; empty: none.
        factor: String = (string, tag = "7");
        /// The browser's IP address.
        address: String = (string, tag = "8");
        /// The browser's own name.
        user_agent: String = (string, tag = "9");
        /// A browser's session token, encrypted with the secret in its cookie.
        sealed: Vec<u8> = (bytes = "vec", tag = "10");
        /// The state of a command line's session.
        grant: Option<Grant> = (message, optional, tag = "11");
        /// The id of the browser's session that has let a command line in.
        parent: String = (string, tag = "12");
        /// The browser's entry in [`Person::devices`]; empty for roles.
        device: Vec<u8> = (bytes = "vec", tag = "13");
    }
    /// The authorization code or the refresh token of a command line.
    Grant {
        /// The OAuth client id.
        client: String = (string, tag = "1");
        /// An expired session token. Each refresh gives a copy with a new secret and a new end.
        template: String = (string, tag = "2");
        /// The hash of the PKCE challenge and the redirect URI.
        challenge: Vec<u8> = (bytes = "vec", tag = "3");
        /// The thumbprint of the client's `DPoP` key; empty: the code is not redeemed yet.
        key: Vec<u8> = (bytes = "vec", tag = "4");
        /// The hash of the code, and later of the newest refresh token.
        current: Vec<u8> = (bytes = "vec", tag = "5");
        /// The hash of the refresh token before it.
        previous: Vec<u8> = (bytes = "vec", tag = "6");
        /// The time at which `current` was made.
        rotated: u64 = (uint64, tag = "7");
        /// The last answer, encrypted with the previous refresh token.
        answer: Vec<u8> = (bytes = "vec", tag = "8");
    }
    /// The account's set of rules. The resource is named by the account's number.
    Rules {
        /// True for `pci`, false for `modern`.
        is_pci: bool = (bool, tag = "1");
    }
    /// An identity provider that people may sign in with.
    Provider {
        /// The ARN of its OIDC or SAML provider in IAM.
        arn: String = (string, tag = "1");
        /// The page that the browser is sent to; empty: it has none.
        sign_in_url: String = (string, tag = "2");
        /// OIDC: its issuer.
        issuer: String = (string, tag = "3");
        /// OIDC: its token endpoint.
        token_url: String = (string, tag = "4");
        /// OIDC: the console's client id.
        client_id: String = (string, tag = "5");
        /// OIDC: the client secret, sealed for the resource's id; empty: a public client.
        sealed_secret: Vec<u8> = (bytes = "vec", tag = "6");
        /// SAML: true if it may send responses that nobody asked for.
        allows_unsolicited: bool = (bool, tag = "7");
    }
    /// An assertion or ID token that has begun a session. The resource is named `SUBJECT/ID`, both hashed.
    UsedAssertion {
        /// The time from which no node accepts it anyway.
        expires: u64 = (uint64, tag = "1");
    }
}
