//! Caller tokens: a sealed identity, including session policies, tags and lineage, that a caller
//! passes to a service. An ARN is not enough, because all sessions of a role with the same name
//! share it.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use prost::Message as _;
use tidegate_authn::ClusterKey;
use tidegate_model::CallerRef;

/// Distinguishes a caller token from an ARN.
const PREFIX: &str = "caller:";
/// Maximum token length, so that it fits in a header.
const CHARS_MAX: usize = 6_000;
/// Domain separation label for sealing.
const SEAL_LABEL: &str = "shown caller v1";

/// Creates a token with which services can request decisions about `caller`. It cannot be used to
/// sign requests. `nonce` must be random and never reused. Returns `None` if the session data is
/// too large.
pub fn seal_caller_token(caller: &CallerRef, key: &ClusterKey, nonce: [u8; 12]) -> Option<String> {
    let sealed = key.seal(SEAL_LABEL, &caller.encode_to_vec(), nonce).ok()?;
    let token = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(sealed));
    (token.len() <= CHARS_MAX).then_some(token)
}

/// Returns true if `text` has the caller token prefix.
pub(crate) fn is_caller_token(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// Decodes a caller token. Returns `None` unless this cluster sealed it.
pub fn open_caller_token(text: &str, key: &ClusterKey) -> Option<CallerRef> {
    let sealed = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
    let mut caller = CallerRef::decode(key.open(SEAL_LABEL, &sealed).ok()?.as_slice()).ok()?;
    if let Some(issuer) = &mut caller.issuer {
        // A token is valid only at the nodes that accept its session.
        issuer.is_local = key.node() == Some(issuer.node);
    }
    Some(caller)
}

#[cfg(test)]
mod tests {
    use tidegate_model::SessionIssuer;

    use super::*;

    #[test]
    fn a_session_is_not_local_to_another_node() {
        let key = ClusterKey::new(&[7; 32]).unwrap();
        let issuer = Some(SessionIssuer { node: 5, key: 0, is_local: true });
        let caller = CallerRef { issuer, ..CallerRef::default() };
        let text = seal_caller_token(&caller, &key, [1; 12]).unwrap();
        assert!(!open_caller_token(&text, &key).unwrap().issuer.unwrap().is_local);
    }

    #[test]
    fn opens_only_tokens_sealed_by_cluster() {
        let key = ClusterKey::new(&[7; 32]).unwrap();
        let ada = CallerRef { account: 7, session: "work".to_owned(), ..CallerRef::default() };
        let text = seal_caller_token(&ada, &key, [1; 12]).unwrap();
        assert!(is_caller_token(&text) && text.bytes().all(|b| b.is_ascii_graphic()));
        assert_eq!(open_caller_token(&text, &key), Some(ada));
        let other = ClusterKey::new(&[8; 32]).unwrap();
        for wrong in ["", "caller:", "arn:aws:iam::7:root", &text[..text.len() - 4]] {
            assert_eq!(open_caller_token(wrong, &key), None, "{wrong}");
        }
        assert_eq!(open_caller_token(&text, &other), None);
    }
}
