//! The consistency tokens that a session has observed.
//!
//! Only the server can join tokens. Each request sends the session's tokens in
//! `x-tidegate-at-least`. If there are several, the response returns their join in
//! `x-tidegate-joined`, which replaces them. A session thus stores one joined token plus a few
//! recent ones, and never loses a position.
//!
//! Concurrent calls each add a token while sending the same old ones, so joining alone would not
//! bound the set. Most tokens refer to the same account, though, so the client decodes them and
//! drops any token that another one covers.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use prost::Message;

/// Maximum number of tokens per request. The server ignores any beyond this.
pub(crate) const MAX_SENT: usize = 32;
/// Maximum number of tokens stored before the oldest is dropped. Reached only by callers that never
/// apply joins.
const MAX_STORED: usize = 1_024;
/// Length of the authentication tag that precedes a token's payload.
const TAG_LEN: usize = 16;

/// A log position in one generation of a Raft group.
#[derive(Clone, PartialEq, Message)]
struct Position {
    #[prost(uint32, tag = "1")]
    group: u32,
    #[prost(uint32, tag = "2")]
    generation: u32,
    #[prost(uint64, tag = "3")]
    index: u64,
}

/// A token's payload. Duplicates `tidegate_service::Token` so that the client depends only on the
/// protocol. Both crates test the same token string to keep the formats in sync.
#[derive(Clone, PartialEq, Message)]
struct Payload {
    #[prost(string, tag = "1")]
    cluster: String,
    #[prost(message, repeated, tag = "2")]
    positions: Vec<Position>,
    #[prost(uint32, tag = "3")]
    salt: u32,
}

/// The cluster and log positions that a token covers.
#[derive(Clone, Debug, PartialEq)]
struct Coverage {
    cluster: String,
    positions: BTreeMap<(u32, u32), u64>,
}

impl Coverage {
    /// Returns `None` for an unrecognized format. Such a token is never compared by position.
    fn parse(token: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
        let Payload { cluster, positions, .. } = Payload::decode(bytes.get(TAG_LEN..)?).ok()?;
        if cluster.is_empty() || positions.is_empty() {
            return None;
        }
        let positions = positions.into_iter().map(|p| ((p.group, p.generation), p.index)).collect();
        Some(Self { cluster, positions })
    }

    fn covers(&self, other: &Self) -> bool {
        let reached = |(key, index)| self.positions.get(key).is_some_and(|ours| ours >= index);
        self.cluster == other.cluster && other.positions.iter().all(reached)
    }
}

/// Returns whether state that satisfies `token` also satisfies `other`. It verifies neither.
pub fn token_covers(token: &str, other: &str) -> bool {
    StoredToken::new(token).covers(&StoredToken::new(other))
}

#[derive(Clone, Debug)]
struct StoredToken {
    token: String,
    coverage: Option<Coverage>,
}

impl StoredToken {
    fn new(token: &str) -> Self {
        Self { token: token.to_owned(), coverage: Coverage::parse(token) }
    }

    /// Returns whether this token implies `other`.
    fn covers(&self, other: &Self) -> bool {
        let reached = match (&self.coverage, &other.coverage) {
            (Some(ours), Some(theirs)) => ours.covers(theirs),
            _ => false,
        };
        reached || self.token == other.token
    }
}

/// A session's tokens, oldest first. No token covers another.
#[derive(Clone, Debug, Default)]
pub(crate) struct TokenSet(Vec<StoredToken>);

impl TokenSet {
    /// Records a token.
    pub(crate) fn observe(&mut self, token: &str) {
        if !token.is_empty() {
            self.insert(StoredToken::new(token), false);
        }
    }

    fn insert(&mut self, new: StoredToken, at_front: bool) {
        if self.0.iter().any(|stored| stored.covers(&new)) {
            return;
        }
        self.0.retain(|stored| !new.covers(stored));
        if self.0.len() == MAX_STORED {
            self.0.remove(0);
        }
        self.0.insert(if at_front { 0 } else { self.0.len() }, new);
    }

    /// Returns all tokens.
    pub(crate) fn all(&self) -> Vec<String> {
        self.0.iter().map(|stored| stored.token.clone()).collect()
    }

    /// Returns the request header value, if there are any tokens. The oldest are sent so that they
    /// are joined first.
    pub(crate) fn to_send(&self) -> Option<String> {
        let sent: Vec<&str> = self.0.iter().take(MAX_SENT).map(|stored| &*stored.token).collect();
        if sent.is_empty() { None } else { Some(sent.join(",")) }
    }

    /// Replaces the `sent` tokens with the server's join of them.
    pub(crate) fn apply_join(&mut self, sent: &str, joined: &str) {
        if joined.is_empty() {
            return;
        }
        let before = self.0.len();
        self.0.retain(|stored| !sent.split(',').any(|token| token == stored.token));
        // If none of the sent tokens remain, a newer token already covers them.
        if self.0.len() < before {
            self.insert(StoredToken::new(joined), true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_replaces_only_sent_tokens() {
        let mut set = TokenSet::default();
        assert_eq!(set.to_send(), None);
        for token in ["a", "b", "", "a"] {
            set.observe(token);
        }
        let sent = set.to_send().unwrap();
        assert_eq!(sent, "a,b");
        set.observe("c");
        set.apply_join(&sent, "ab");
        assert_eq!(set.all(), ["ab", "c"], "tokens observed in the meantime are kept");
        set.apply_join("ab,c", "");
        assert_eq!(set.all(), ["ab", "c"], "an empty join changes nothing");
        set.apply_join(&sent, "ba");
        assert_eq!(set.all(), ["ab", "c"], "a duplicate join is ignored");
    }

    fn token(salt: u32, positions: &[(u32, u32, u64)]) -> String {
        let position = |(group, generation, index): &(u32, u32, u64)| Position {
            group: *group,
            generation: *generation,
            index: *index,
        };
        let positions = positions.iter().map(position).collect();
        let payload = Payload { cluster: "c".to_owned(), positions, salt };
        URL_SAFE_NO_PAD.encode([&[7; TAG_LEN][..], &payload.encode_to_vec()].concat())
    }

    #[test]
    fn drops_covered_tokens() {
        let mut set = TokenSet::default();
        let (early, late) = (token(0, &[(1, 0, 5)]), token(0, &[(1, 0, 6)]));
        for token in [&early, &late, &early, &token(1, &[(1, 0, 6)])] {
            set.observe(token);
        }
        assert_eq!(set.all(), [&*late]);
        // Tokens from other Raft groups, generations or clusters do not cover this one.
        let others = [token(0, &[(2, 0, 9)]), token(0, &[(1, 1, 9)]), "unread".to_owned()];
        for token in &others {
            set.observe(token);
        }
        assert_eq!(set.all().len(), 4);
        let both = token(0, &[(1, 0, 6), (2, 0, 9)]);
        set.observe(&both);
        assert_eq!(set.all(), [&*others[1], "unread", &*both]);
        let foreign = Payload {
            cluster: "d".to_owned(),
            positions: vec![Position { group: 1, generation: 0, index: 1 }],
            salt: 0,
        };
        set.observe(
            &URL_SAFE_NO_PAD.encode([&[7; TAG_LEN][..], &foreign.encode_to_vec()].concat()),
        );
        assert_eq!(set.all().len(), 4);
    }

    #[test]
    fn stays_small_under_concurrent_calls() {
        let mut set = TokenSet::default();
        let mut max_len = 0;
        for round in 0..50_u64 {
            // All calls send the same tokens. Each returns their join and a new token for one of
            // three accounts.
            let sent = set.to_send();
            for call in 0..64 {
                let (group, index) = (u32::try_from(call % 3).unwrap(), 64 * round + call);
                if let Some(sent) = &sent {
                    let coverages = sent.split(',').filter_map(Coverage::parse);
                    let mut joined = BTreeMap::new();
                    for ((group, _), index) in coverages.flat_map(|r| r.positions) {
                        let highest: &mut u64 = joined.entry(group).or_default();
                        *highest = index.max(*highest);
                    }
                    let joined: Vec<_> = joined.into_iter().map(|(g, n)| (g, 0, n)).collect();
                    set.apply_join(sent, &token(u32::try_from(call).unwrap(), &joined));
                }
                set.observe(&token(0, &[(group, 0, index)]));
                max_len = max_len.max(set.all().len());
            }
        }
        assert!(max_len <= 4, "{max_len}");
    }

    /// The service crate tests the same token string.
    #[test]
    fn parses_server_token() {
        let parsed = Coverage::parse("8s-4wItoFi9mptQU5Va1pAoBYxIECAMYCRIGCAQQAhgH").unwrap();
        assert_eq!(parsed.cluster, "c");
        assert_eq!(parsed.positions, BTreeMap::from([((3, 0), 9), ((4, 2), 7)]));
    }

    #[test]
    fn sends_oldest_tokens_up_to_limit() {
        let mut set = TokenSet::default();
        for n in 0..40 {
            set.observe(&n.to_string());
        }
        let sent = set.to_send().unwrap();
        assert_eq!(sent.split(',').count(), MAX_SENT);
        set.apply_join(&sent, "j");
        assert_eq!(set.all().len(), 40 - MAX_SENT + 1);
        assert_eq!(set.all().first().map(String::as_str), Some("j"));
    }
}
