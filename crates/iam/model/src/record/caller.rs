//! A caller's identity, as stored in the Raft log and in session tokens.

use super::{Tag, federation::Federation};

messages! {
    /// A caller's identity, as stored in the Raft log.
    CallerRef {
        /// One of [`caller_kind`].
        kind: u32 = (uint32, tag = "1");
        /// The caller's account ID.
        account: u64 = (uint64, tag = "2");
        /// For a session, the unique ID of its role (`AROA...`) or user (`AIDA...`). Empty for the
        /// root user.
        id: String = (string, tag = "3");
        /// ID of the access key that signed the request. For a session, this is the temporary key.
        access_key: String = (string, tag = "4");
        /// Session name.
        session: String = (string, tag = "5");
        /// Session expiry, in milliseconds since the Unix epoch.
        expires: u64 = (uint64, tag = "6");
        /// Session policies, as JSON.
        session_policies: Vec<String> = (string, repeated, tag = "7");
        /// `true` if the session is restricted by session policies.
        has_session_policies: bool = (bool, tag = "8");
        /// The principals and access keys that the session derives from, as unique IDs or `root`.
        lineage: Vec<String> = (string, repeated, tag = "20");
        /// Session issue time, in milliseconds since the Unix epoch.
        issued: u64 = (uint64, tag = "21");
        /// The identity provider's claims, if the session is federated.
        federation: Option<Federation> = (message, optional, tag = "45");
        /// Session tags, including inherited ones.
        session_tags: Vec<Tag> = (message, repeated, tag = "40");
        /// Keys of the session tags that are passed on through role chaining.
        transitive_tag_keys: Vec<String> = (string, repeated, tag = "41");
        /// Source identity, which is passed on through role chaining. Empty if not set.
        source_identity: String = (string, tag = "42");
        /// Time of the session's MFA authentication, in milliseconds since the Unix epoch.
        mfa_at: Option<u64> = (uint64, optional, tag = "43");
        /// Milliseconds by which `issued` was moved forward to fall after a session revocation
        /// time.
        issued_ahead: u64 = (uint64, tag = "191");
        /// The length of `record::Account::time_resets` when the session was issued.
        time_resets: u64 = (uint64, tag = "192");
        /// The `record::AccessKey::import_id` of the long-term key that signed the request.
        import_id: u64 = (uint64, tag = "193");
        /// The node that signed the session's token.
        issuer: Option<SessionIssuer> = (message, optional, tag = "46");
    }

    /// The verified signer of a session token.
    SessionIssuer {
        node: u64 = (uint64, tag = "1");
        /// The `SigningKey::number` of its key.
        key: u32 = (uint32, tag = "2");
        /// `true` if the same node authenticated the request.
        is_local: bool = (bool, tag = "3");
    }

    /// A condition key and its values, as captured by the serving node.
    ContextEntry {
        key: String = (string, tag = "1");
        values: Vec<String> = (string, repeated, tag = "2");
    }
}

/// Values of [`CallerRef::kind`].
pub mod caller_kind {
    /// The root user.
    pub const ROOT: u32 = 1;
    /// An IAM user.
    pub const USER: u32 = 2;
    /// A role session.
    pub const SESSION: u32 = 3;
    /// The cluster itself. Only nodes can use this kind.
    pub const SYSTEM: u32 = 4;
    /// A cluster member acting on node records. It has no permissions in any account.
    pub const NODE: u32 = 5;
    /// A voter's sign-in endpoint. It can propose only [`crate::sign_in::SignIn`].
    pub const SIGN_IN_ENDPOINT: u32 = 6;
    /// A session that acts as the IAM user or root user who requested it.
    pub const USER_SESSION: u32 = 40;
    /// A federated user session issued by an IAM user or the root user.
    pub const FEDERATED_SESSION: u32 = 41;
}
