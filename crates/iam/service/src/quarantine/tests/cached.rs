//! Tests that nothing cached outlives a revocation, an expiry, a quarantine or a key rotation.

use serde_json::json;
use tidegate_authn::{ClusterKey, JwsAlgorithm, TokenKey};
use tidegate_model::{
    federation::{Outbound, OutboundKey},
    record::SigningKey,
};
use tidegate_policy::WorkLimit;

use super::*;
use crate::{
    AuthenticationError, CALLER_CLAIM, STS_CLAIM, authenticate_bearer, seal_caller_token,
    supplied_policy_steps,
};

const INVALID: Option<Reason> = Some(Reason::InvalidClientTokenId);

/// A node that has cached a session of `worker`, and a bearer token that the session requested.
struct Warm {
    fixture: Fixture,
    cache: CredentialCache,
    cluster_key: ClusterKey,
    now: UnixMillis,
    signed: RequestSignature,
    bearer: String,
}

fn token_key() -> TokenKey {
    TokenKey::generate(JwsAlgorithm::Es384).unwrap()
}

impl Fixture {
    fn put_issuer(&mut self, enabled: bool, id: &str, key: &TokenKey) {
        let (algorithm, jwk) = ("ES384".to_owned(), key.jwk(id).to_string());
        let keys = vec![OutboundKey { id: id.into(), algorithm, jwk, ..OutboundKey::default() }];
        self.put_group(&Key::Outbound(ACCOUNT), &Outbound { enabled, keys, ..Outbound::default() });
    }

    fn put_voter_key(&mut self, seed: u8, barred: bool) {
        let public = tidegate_authn::NodeKey::from_seed(&[seed; 32]).unwrap().public().to_vec();
        let key = SigningKey {
            node: VOTER.0,
            public: public.into(),
            barred,
            everywhere: true,
            ..SigningKey::default()
        };
        self.put_directory(&Key::SigningKey(VOTER.0, 0), &key);
    }
}

impl Warm {
    fn new() -> Self {
        let mut fixture = Fixture::new();
        let issuer = token_key();
        fixture.put_issuer(true, "k1", &issuer);
        fixture.put_voter_key(7, false);
        let assumed = fixture.assume(&fixture.caller(ACCOUNT, "ada")).unwrap();
        let mut signed = signed_request(&assumed.session.access_key_id);
        signed.session_token = Some(assumed.token);
        let mut warm = Self {
            fixture,
            cache: CredentialCache::default(),
            cluster_key: cluster_key(),
            now: NOW,
            signed,
            bearer: String::new(),
        };
        let session = warm.session().unwrap().reference;
        let caller = seal_caller_token(&session, &warm.cluster_key, [1; 12]);
        let issued = NOW.0 / 1000;
        let claims = json!({
            "aud": "app", "iat": issued, "exp": issued + 300, STS_CLAIM: { CALLER_CLAIM: caller },
        });
        warm.bearer = issuer.sign("k1", &claims).unwrap();
        assert_eq!(warm.failures(), [None, None]);
        assert!(warm.cache.session(&warm.cluster_key, &warm.signed).is_some());
        assert!(warm.cache.bearer(&warm.cluster_key, &warm.bearer, "app").is_some());
        assert_eq!(warm.session().unwrap().reference, session);
        assert_eq!(warm.bearer(&warm.bearer, "app").unwrap().reference, session);
        warm
    }

    fn session(&self) -> Result<Caller, ServiceError> {
        let Self { fixture, cache, cluster_key, now, signed, .. } = self;
        let context = Context::default();
        let result =
            authenticate(&fixture.view, cluster_key, cache, signed, *now, context, |_| Ok(()));
        result.map_err(|error| match error {
            AuthenticationError::Credentials(error) => error,
            AuthenticationError::Signature(error) => error.into(),
        })
    }

    fn bearer(&self, token: &str, audience: &str) -> Result<Caller, ServiceError> {
        let Self { fixture, cache, cluster_key, now, .. } = self;
        let context = Context::default();
        authenticate_bearer(&fixture.view, cluster_key, cache, token, audience, *now, context)
    }

    /// Returns why the session and the bearer token are rejected.
    fn failures(&self) -> [Option<Reason>; 2] {
        let results = [self.session(), self.bearer(&self.bearer, "app")];
        results.map(|result| result.err().map(|error| error.reason))
    }
}

#[test]
fn cached_tokens_are_valid_only_within_their_lifetime() {
    let mut warm = Warm::new();
    warm.now = UnixMillis(NOW.0 + 300_000);
    assert_eq!(warm.failures(), [None, Some(Reason::ExpiredToken)]);
    warm.now = UnixMillis(NOW.0 + 3_600_000);
    assert_eq!(warm.failures(), [Some(Reason::ExpiredToken); 2]);
    warm.now = UnixMillis(NOW.0 - 3_600_000);
    assert_eq!(warm.failures(), [INVALID; 2]);
}

#[test]
fn cached_tokens_end_with_a_quarantine() {
    for target in [arn(ROLE), arn(ADA), QuarantineTarget::AccessKey(key_id(ACCOUNT, "ada"))] {
        let mut warm = Warm::new();
        warm.fixture.quarantine(target);
        assert_eq!(warm.failures(), [Some(Reason::Quarantined); 2]);
    }
}

#[test]
fn cached_tokens_end_with_a_revocation() {
    let mut warm = Warm::new();
    let ada = warm.fixture.caller(ACCOUNT, "ada");
    let (_, revocation) =
        revoke_sessions_before(&warm.fixture.view, &ada, ROLE, None, NODE, NOW).unwrap();
    let key = NodeLocalKey::SessionRevocation(ACCOUNT, revocation.role.clone());
    warm.fixture.put_local(&key, &revocation);
    assert_eq!(warm.failures(), [Some(Reason::SessionRevoked); 2]);

    let mut warm = Warm::new();
    warm.fixture.put_voter_key(7, true);
    assert_eq!(warm.failures(), [INVALID; 2]);
}

#[test]
fn cached_tokens_end_with_a_key_rotation() {
    let mut warm = Warm::new();
    warm.cluster_key = ClusterKey::new(&[8; 32]).unwrap();
    assert_eq!(warm.failures(), [INVALID; 2]);

    let mut warm = Warm::new();
    for (enabled, id) in [(false, "k1"), (true, "k2"), (true, "k1")] {
        warm.fixture.put_issuer(enabled, id, &token_key());
        assert_eq!(warm.failures(), [None, INVALID], "{enabled} {id}");
    }
    warm.fixture.put_voter_key(8, false);
    assert_eq!(warm.failures(), [INVALID; 2]);
}

#[test]
fn a_cached_token_does_not_stand_for_another_request() {
    let mut warm = Warm::new();
    let (signed, _) = warm.bearer.rsplit_once('.').unwrap();
    let forged = format!("{signed}.{}", "A".repeat(128));
    for (token, audience) in [(&warm.bearer, "other"), (&forged, "app")] {
        assert_eq!(error_reason(warm.bearer(token, audience)), Reason::InvalidClientTokenId);
    }
    let Warm { fixture, cache, cluster_key, signed, .. } = &warm;
    let reject = |_: &_| Err(tidegate_authn::AuthnError::SignatureDoesNotMatch);
    let context = Context::default();
    let result = authenticate(&fixture.view, cluster_key, cache, signed, NOW, context, reject);
    assert!(matches!(result, Err(AuthenticationError::Signature(_))));
    warm.signed.access_key_id = ids::session_key_id(ACCOUNT, &[9; 16]);
    assert_eq!(warm.failures(), [INVALID, None]);
}

#[test]
fn each_account_compiles_a_supplied_policy_once() {
    let fixture = Fixture::new();
    let run = |account: u64, effect: &str| {
        let text = format!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"{effect}","Principal":"*",
                "Action":"s3:*","Resource":"*"}}}}"#
        );
        let request = AuthorizationRequest {
            action: "s3:GetObject",
            resource: "arn:aws:s3:::bucket/key",
            resource_policy: &text,
            ..AuthorizationRequest::default()
        };
        let (root, limit) = (fixture.caller(account, ""), WorkLimit::new(u64::MAX));
        let response =
            decide(&fixture.view, &root, DetailLevel::Reasons, &request, NOW, limit.budget());
        (response.unwrap().decision.effect, limit.spent() >= supplied_policy_steps(&text) as u64)
    };
    for is_compiled in [true, false] {
        assert_eq!(run(ACCOUNT, "Allow"), (Effect::Allow, is_compiled));
        assert_eq!(run(ACCOUNT, "Deny"), (Effect::ExplicitDeny, is_compiled));
    }
    assert_eq!(run(OPERATOR, "Deny"), (Effect::ExplicitDeny, true));
}
