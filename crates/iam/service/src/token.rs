//! Consistency tokens: the log positions that a client has observed, so that later reads can be at
//! least as recent.

use prost::Message;
use tidegate_authn::{ClusterKey, Mac};
use tidegate_replica::{Clock, GroupId, Origin};

use crate::{Reason, ServiceError, View};

/// Maximum number of positions in a token. Exceeding it is an error; a token is never truncated.
pub const TOKEN_POSITIONS_MAX: usize = 16;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PositionV1 {
    #[prost(uint32, tag = "1")]
    group: u32,
    #[prost(uint32, tag = "2")]
    generation: u32,
    #[prost(uint64, tag = "3")]
    index: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TokenV1 {
    #[prost(string, tag = "1")]
    cluster: String,
    #[prost(message, repeated, tag = "2")]
    positions: Vec<PositionV1>,
    /// Has no meaning. It is varied until the encoded token does not start with a hyphen.
    #[prost(uint32, tag = "3")]
    salt: u32,
}

/// The log positions that a client has observed in one cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Token {
    /// The cluster's id.
    pub cluster: String,
    /// Positions of the Raft groups that were read or written.
    pub positions: Clock,
}

fn invalid_token(reason: &str) -> ServiceError {
    ServiceError::new(Reason::InvalidToken, format!("invalid consistency token: {reason}"))
}

impl Token {
    /// Encodes and authenticates the token for a client.
    pub fn encode(&self, key: &ClusterKey) -> Result<String, ServiceError> {
        let mut positions = Vec::new();
        for (origin, index) in self.positions.iter() {
            if let Origin::Group { group, generation } = origin {
                positions.push(PositionV1 { group: group.0, generation, index });
            }
        }
        if positions.len() > TOKEN_POSITIONS_MAX {
            return Err(invalid_token(
                "it would cover more than 16 Raft groups; query fewer accounts per request",
            ));
        }
        let wire = TokenV1 { cluster: self.cluster.clone(), positions, salt: 0 };
        let salted = |salt| TokenV1 { salt, ..wire.clone() }.encode_to_vec();
        Ok(Mac::new(key, "consistency token v1").encode_without_leading_hyphen(salted))
    }

    /// Decodes a token for the view's cluster and checks that its positions can still be reached.
    ///
    /// # Errors
    ///
    /// As for [`Token::decode`], and if a position was permanently lost in a recovery.
    pub fn decode_in_view(key: &ClusterKey, view: &View, text: &str) -> Result<Self, ServiceError> {
        let token = Self::decode(key, view.cluster_id(), text)?;
        view.check_positions(&token.positions)?;
        Ok(token)
    }

    /// Verifies and decodes a token that `cluster` issued.
    pub fn decode(key: &ClusterKey, cluster: &str, text: &str) -> Result<Self, ServiceError> {
        let payload = Mac::new(key, "consistency token v1")
            .decode(text)
            .map_err(|e| invalid_token(&e.to_string()))?;
        let wire = TokenV1::decode(&*payload).map_err(|_| invalid_token("it is malformed"))?;
        if wire.cluster != cluster {
            return Err(invalid_token("it belongs to another cluster"));
        }
        let position = |p: PositionV1| {
            (Origin::Group { group: GroupId(p.group), generation: p.generation }, p.index)
        };
        Ok(Self {
            cluster: wire.cluster,
            positions: wire.positions.into_iter().map(position).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_rejects_forgeries() {
        let key = ClusterKey::new(&[7; 32]).unwrap();
        let origin = Origin::Group { group: GroupId(3), generation: 0 };
        let token = Token { cluster: "c".into(), positions: Clock::from_iter([(origin, 9)]) };
        let text = token.encode(&key).unwrap();
        assert_eq!(Token::decode(&key, "c", &text).unwrap(), token);
        assert_eq!(Token::decode(&key, "d", &text).unwrap_err().reason, Reason::InvalidToken);
        let other = ClusterKey::new(&[8; 32]).unwrap();
        assert_eq!(Token::decode(&other, "c", &text).unwrap_err().reason, Reason::InvalidToken);
        let many =
            (0..17).map(|g| (Origin::Group { group: GroupId(g), generation: 0 }, 1)).collect();
        assert!(Token { cluster: "c".into(), positions: many }.encode(&key).is_err());
    }

    /// The client library parses tokens to compare them, and one of its tests uses the same string.
    #[test]
    fn encoding_is_stable() {
        let key = ClusterKey::new(&[7; 32]).unwrap();
        let position =
            |group, generation, index| (Origin::Group { group: GroupId(group), generation }, index);
        let positions = Clock::from_iter([position(3, 0, 9), position(4, 2, 7)]);
        let token = Token { cluster: "c".into(), positions };
        assert_eq!(token.encode(&key).unwrap(), "8s-4wItoFi9mptQU5Va1pAoBYxIECAMYCRIGCAQQAhgH");
    }

    #[test]
    fn never_starts_with_hyphen() {
        let key = ClusterKey::new(&[7; 32]).unwrap();
        let origin = Origin::Group { group: GroupId(3), generation: 0 };
        for index in 0..2_000 {
            let token =
                Token { cluster: "c".into(), positions: Clock::from_iter([(origin, index)]) };
            let text = token.encode(&key).unwrap();
            assert!(!text.starts_with('-'), "{text}");
            assert_eq!(Token::decode(&key, "c", &text).unwrap(), token);
        }
    }
}
