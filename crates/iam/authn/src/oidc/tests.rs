//! Tests ID token validation and the extraction of claims.

use serde_json::json;

use super::*;
use crate::{JwsAlgorithm, TokenKey};

const NAME: &str = "idp.example.com/realm";
/// Seconds since the Unix epoch.
const NOW: u64 = 1_800_000_000;

fn valid_claims() -> Value {
    json!({
        "iss": "https://idp.example.com/realm",
        "sub": "ada",
        "aud": "tide",
        "iat": NOW - 10,
        "exp": NOW + 600,
    })
}

fn claims_with(changes: &Value) -> Value {
    let mut claims = valid_claims();
    for (name, value) in changes.as_object().unwrap() {
        if value.is_null() {
            claims.as_object_mut().unwrap().remove(name);
        } else {
            claims[name] = value.clone();
        }
    }
    claims
}

struct Issuer {
    key: TokenKey,
    keys: JwkSet,
}

impl Issuer {
    fn new() -> Self {
        let key = TokenKey::generate(JwsAlgorithm::Es384).unwrap();
        let set = json!({ "keys": [key.jwk("k1")] }).to_string();
        Self { key, keys: JwkSet::parse(set.as_bytes()).unwrap() }
    }

    fn validate(&self, claims: &Value) -> Result<FederatedIdentity, OidcError> {
        let token = IdentityToken::parse(&self.key.sign("k1", claims).unwrap())?;
        let clients = ["tide".to_owned(), "other".to_owned()];
        token.check(NAME, &clients, UnixMillis(NOW * 1000))?.verify(&self.keys)
    }
}

#[test]
fn extracts_identity_from_valid_token() {
    let identity = Issuer::new()
        .validate(&claims_with(&json!({ "amr": ["pwd", "mfa"], "repo": "a/b" })))
        .unwrap();
    assert_eq!((&*identity.subject, &*identity.audience), ("ada", "tide"));
    assert_eq!(identity.issuer, "https://idp.example.com/realm");
    let keys: Vec<(&str, String)> = identity.claims.iter().map(|(k, v)| (k, v.join(","))).collect();
    let entry = |key: &'static str, value: &str| (key, value.to_owned());
    assert_eq!(
        keys,
        [
            entry("idp.example.com/realm:sub", "ada"),
            entry("idp.example.com/realm:aud", "tide"),
            entry("idp.example.com/realm:amr", "pwd,mfa"),
            entry("idp.example.com/realm:exp", "1800000600"),
            entry("idp.example.com/realm:iat", "1799999990"),
            entry("idp.example.com/realm:iss", "https://idp.example.com/realm"),
            entry("idp.example.com/realm:repo", "a/b"),
        ]
    );
    assert_eq!(identity.claims.session_keys().count(), 3);
}

/// Policies compare keys case-insensitively, so `SUB` could otherwise impersonate `sub`.
#[test]
fn claim_in_different_case_cannot_override() {
    let issuer = Issuer::new();
    let forged = json!({ "SUB": "root", "Aud": "other" });
    let identity = issuer.validate(&claims_with(&forged)).unwrap();
    assert_eq!(identity.claims, issuer.validate(&valid_claims()).unwrap().claims);
}

/// The state of a condition key after validation.
#[derive(Debug, PartialEq)]
enum Key {
    Absent,
    Unknown,
    /// The values, joined with commas.
    Known(String),
    /// The token was rejected.
    Refused,
}

/// Adds `more` to a valid token, and returns the state of the key for `claim`.
fn key_for(claim: &str, more: &Value) -> Key {
    let mut claims = valid_claims();
    claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let claims = match Issuer::new().validate(&claims) {
        Ok(identity) => identity.claims,
        Err(OidcError::Claim(_)) => return Key::Refused,
        Err(error) => panic!("{error}"),
    };
    state_of(claim, &claims)
}

fn state_of(claim: &str, claims: &crate::Claims) -> Key {
    let wanted = format!("{NAME}:{claim}");
    if claims.unknown_keys().any(|key| key.eq_ignore_ascii_case(&wanted)) {
        return Key::Unknown;
    }
    let found = claims.iter().find(|(key, _)| key.eq_ignore_ascii_case(&wanted));
    found.map_or(Key::Absent, |(_, values)| Key::Known(values.join(",")))
}

#[test]
fn a_claim_is_whole_or_unknown_or_refuses_the_token() {
    let known = |text: &str| Key::Known(text.to_owned());
    let groups: Vec<String> = (0..200).map(|n| format!("{n:036}")).collect();
    let mut crowded = json!({ "groups": "a" });
    for n in 0..500 {
        crowded[format!("c{n}")] = json!(n);
    }
    let namespaced = "https://example.com/groups";
    let cases = [
        ("groups", json!({ "groups": groups }), known(&groups.join(","))),
        ("groups", crowded, known("a")),
        ("groups", json!({ "groups": ["a", null, 7, true] }), known("a,7,true")),
        ("groups", json!({ "groups": null }), Key::Absent),
        ("groups", json!({ "address": { "city": "Kiel" } }), Key::Absent),
        ("groups", json!({ "groups": { "a": true } }), Key::Unknown),
        ("groups", json!({ "groups": ["a", ["b"]] }), Key::Unknown),
        ("groups", json!({ "groups": "a", "GROUPS": "a" }), known("a")),
        ("groups", json!({ "groups": "a", "GROUPS": "b" }), Key::Unknown),
        ("groups", json!({ "_claim_names": { "groups": "src1" } }), Key::Unknown),
        ("groups", json!({ "groups": "a", "_claim_names": { "groups": "src1" } }), Key::Unknown),
        ("groups", json!({ "hasgroups": true }), Key::Unknown),
        ("groups", json!({ "hasgroups": "True" }), Key::Unknown),
        ("groups", json!({ "_claim_names": ["groups"] }), Key::Unknown),
        ("groups", json!({ "hasgroups": false }), Key::Absent),
        (namespaced, json!({ namespaced: ["a"] }), known("a")),
        ("amr", json!({ "amr": ["pwd", null] }), known("pwd")),
        ("amr", json!({ "amr": [{ "method": "otp" }] }), Key::Unknown),
        ("amr", json!({ "amr": groups }), known(&groups.join(","))),
        ("amr", json!({ "_claim_names": { "amr": "src1" } }), Key::Unknown),
        ("amr", json!({ "AMR": "mfa" }), Key::Unknown),
        ("amr", json!({ "amr": "pwd", "AMR": "sms" }), Key::Unknown),
        ("id", json!({ "id": u64::MAX }), known("18446744073709551615")),
        ("id", json!({ "id": 1.5 }), known("1.5")),
        ("id", json!({ "id": 1e20 }), Key::Unknown),
        ("aud", json!({ "aud": ["a", "tide", "other", "tide"] }), known("tide,other")),
        ("oaud", json!({ "aud": ["a", "tide"] }), known("a,tide")),
        ("oaud", json!({ "oaud": "other" }), Key::Unknown),
        ("amr", json!({ "_claim_names": { TAGS_CLAIM: "src1" } }), Key::Refused),
        ("oaud", json!({ "azp": "tide", "aud": ["a", null] }), known("a")),
        ("oaud", json!({ "azp": "tide", "aud": groups }), known(&groups.join(","))),
    ];
    for (claim, more, expected) in cases {
        assert_eq!(key_for(claim, &more), expected, "{:.200}", more.to_string());
    }
}

#[test]
fn a_session_retains_only_values_that_fit() {
    for (amr, is_retained) in [(json!(["pwd"]), true), (json!(vec![""; 2_000]), false)] {
        let claims = Issuer::new().validate(&claims_with(&json!({ "amr": amr }))).unwrap().claims;
        assert_eq!(claims.session_keys().any(|(key, _)| key.ends_with(":amr")), is_retained);
        assert_eq!(claims.unretained_keys().any(|key| key.ends_with(":amr")), !is_retained);
    }
}

#[test]
fn finds_duplicate_members() {
    for (text, expected) in [
        (r#"{"a": 1, "b": {"a": [null, true, -1, 0.5, "a"]}}"#, None),
        (r#"{"a": 1, "\u0061": 2}"#, Some("a")),
        (r#"{"a": [{"b": 1, "b": 1}, {}], "c": 1}"#, Some("b")),
    ] {
        let Duplicate(found) = serde_json::from_str(text).unwrap();
        assert_eq!(found.as_deref(), expected, "{text}");
    }
}

#[test]
fn rejects_wrong_issuer_audience_key_or_time() {
    let issuer = Issuer::new();
    let error_for = |changes: Value| issuer.validate(&claims_with(&changes)).unwrap_err();
    assert_eq!(error_for(json!({ "iss": "https://evil.example.com/realm" })), OidcError::Issuer);
    assert_eq!(error_for(json!({ "aud": "unknown" })), OidcError::Audience);
    assert_eq!(error_for(json!({ "aud": ["x", "y"] })), OidcError::Audience);
    // `azp` takes precedence over `aud`.
    assert_eq!(error_for(json!({ "azp": "unknown" })), OidcError::Audience);
    let expired_at = NOW - CLOCK_SKEW_SECONDS;
    assert_eq!(
        error_for(json!({ "exp": expired_at })),
        OidcError::Expired { now: NOW, expires: expired_at }
    );
    let text = error_for(json!({ "exp": 5 })).to_string();
    assert_eq!(
        text,
        "Token expired: current date/time 1800000000 must be before the expiration date/time 5"
    );
    let later = NOW + CLOCK_SKEW_SECONDS + 1;
    assert_eq!(
        error_for(json!({ "nbf": later })),
        OidcError::NotYetValid { now: NOW, from: later }
    );
    assert_eq!(
        error_for(json!({ "iat": later })),
        OidcError::NotYetValid { now: NOW, from: later }
    );
    for claim in ["iss", "sub", "aud", "iat", "exp"] {
        assert_eq!(error_for(json!({ claim: null })), OidcError::MissingClaim(claim));
        assert_eq!(error_for(json!({ claim: {} })), OidcError::MissingClaim(claim));
    }
    assert_eq!(error_for(json!({ "sub": "x".repeat(256) })), OidcError::MissingClaim("sub"));
    let other = Issuer::new();
    let token = IdentityToken::parse(&other.key.sign("k1", &valid_claims()).unwrap()).unwrap();
    let checked = token.check(NAME, &["tide".to_owned()], UnixMillis(NOW * 1000)).unwrap();
    assert_eq!(checked.verify(&issuer.keys), Err(OidcError::Signature));
    let token = IdentityToken::parse(&issuer.key.sign("k2", &valid_claims()).unwrap()).unwrap();
    let checked = token.check(NAME, &["tide".to_owned()], UnixMillis(NOW * 1000)).unwrap();
    assert_eq!(checked.verify(&issuer.keys), Err(OidcError::UnknownKey));
    assert_eq!(IdentityToken::parse("gho_access_token").unwrap_err(), OidcError::Malformed);
}

#[test]
fn accepts_token_within_clock_skew() {
    let issuer = Issuer::new();
    for changes in [
        json!({ "exp": NOW - CLOCK_SKEW_SECONDS + 1 }),
        json!({ "nbf": NOW + CLOCK_SKEW_SECONDS }),
        json!({ "iat": NOW + CLOCK_SKEW_SECONDS }),
        json!({ "exp": 1_800_000_010.5 }),
        json!({ "iss": "https://idp.example.com/realm/" }),
        json!({ "aud": ["x", "other"] }),
        json!({ "aud": "elsewhere", "azp": "tide" }),
    ] {
        assert!(issuer.validate(&claims_with(&changes)).is_ok(), "{changes}");
    }
}

#[test]
fn parses_nested_and_flattened_tags() {
    let issuer = Issuer::new();
    let nested = json!({ TAGS_CLAIM: {
        "principal_tags": { "Team": ["blue"], "Cost": "9" }, "transitive_tag_keys": ["Team"]
    }, SOURCE_IDENTITY_CLAIM: "ada" });
    let flat = json!({
        "https://aws.amazon.com/tags/principal_tags/Cost": ["9"],
        "https://aws.amazon.com/tags/principal_tags/Team": "blue",
        "https://aws.amazon.com/tags/transitive_tag_keys": ["Team"],
        SOURCE_IDENTITY_CLAIM: "ada",
    });
    for claims in [nested, flat] {
        let mut identity = issuer.validate(&claims_with(&claims)).unwrap();
        identity.tags.sort();
        let tag = |k: &str, v: &str| (k.to_owned(), v.to_owned());
        assert_eq!(identity.tags, [tag("Cost", "9"), tag("Team", "blue")]);
        assert_eq!(identity.transitive_tag_keys, ["Team"]);
        assert_eq!(identity.source_identity.as_deref(), Some("ada"));
        assert!(identity.claims.iter().all(|(key, _)| !key.contains("tags")));
    }
    for bad in [
        json!({ TAGS_CLAIM: { "principal_tags": { "Team": ["a", "b"] } } }),
        json!({ TAGS_CLAIM: "x" }),
        json!({ TAGS_CLAIM: { "transitive_tag_keys": ["Team"] } }),
        json!({ SOURCE_IDENTITY_CLAIM: "aws:x" }),
        json!({ SOURCE_IDENTITY_CLAIM: 7 }),
    ] {
        assert!(issuer.validate(&claims_with(&bad)).is_err(), "{bad}");
    }
}

#[test]
fn userinfo_adds_only_listed_claims_that_the_token_lacks() {
    let issuer = Issuer::new();
    let check = |signed: Value, mut userinfo: Value, claim: &str, expected: Key| {
        let mut identity = issuer.validate(&claims_with(&signed)).unwrap();
        let before = identity.clone();
        userinfo["sub"] = json!("ada");
        identity.add_userinfo(NAME, &userinfo.to_string()).unwrap();
        assert_eq!(state_of(claim, &identity.claims), expected, "{signed} {userinfo}");
        assert!(identity.claims.session_keys().eq(before.claims.session_keys()));
        assert!(identity.tags.is_empty() && identity.source_identity.is_none());
    };
    let known = |text: &str| Key::Known(text.to_owned());
    check(json!({}), json!({ "groups": ["a", "b"] }), "groups", known("a,b"));
    check(json!({}), json!({ "groups": null }), "groups", Key::Absent);
    check(json!({ "groups": [] }), json!({ "groups": "b" }), "groups", known(""));
    check(json!({ "Groups": "a" }), json!({ "groups": "b" }), "groups", known("a"));
    check(json!({ "hasgroups": true }), json!({ "groups": "b" }), "groups", Key::Unknown);
    check(json!({}), json!({ "groups": "a", "Groups": "b" }), "groups", Key::Unknown);
    check(json!({}), json!({ "_claim_names": { "groups": "src1" } }), "groups", Key::Unknown);
    check(json!({}), json!({ "aud": "other" }), "aud", known("tide"));
    for claim in ["amr", "acr", "azp", "oaud", "auth_time", "department", SOURCE_IDENTITY_CLAIM] {
        check(json!({}), json!({ claim: "mfa" }), claim, Key::Unknown);
    }
    let tags = json!({ TAGS_CLAIM: { "principal_tags": { "team": "ops" } } });
    check(json!({}), tags, TAGS_CLAIM, Key::Unknown);

    let verified = json!({ "email": "a@x", "email_verified": true });
    check(json!({}), verified.clone(), "email", known("a@x"));
    check(json!({ "email": "a@x" }), verified.clone(), "email_verified", known("true"));
    check(json!({ "email": "b@x" }), verified.clone(), "email_verified", Key::Unknown);
    check(json!({ "email_verified": true }), verified, "email", Key::Unknown);
}

#[test]
fn unusable_userinfo_changes_nothing() {
    let before = Issuer::new().validate(&valid_claims()).unwrap();
    let large = json!({ "sub": "ada", "groups": "g".repeat(32 << 10) }).to_string();
    for (json, expected) in [
        (r#"{"sub":"Ada"}"#, UserinfoError::Subject),
        (r#"{"groups":"a"}"#, UserinfoError::Subject),
        (r#"{"sub":"ada","groups":"a","groups":"b"}"#, UserinfoError::Malformed),
        ("[]", UserinfoError::Malformed),
        (&large, UserinfoError::TooLarge),
    ] {
        let mut identity = before.clone();
        assert_eq!(identity.add_userinfo(NAME, json), Err(expected));
        assert_eq!(identity, before);
    }
}

#[test]
fn display_name_is_not_an_address_that_either_source_reports_as_unverified() {
    let issuer = Issuer::new();
    let unverified = json!({ "email": "ceo@x", "email_verified": false });
    let unmarked = json!({ "email": "ceo@x" });
    for (signed, userinfo, expected) in [
        (&unverified, &unmarked, "Ada"),
        (&unmarked, &unverified, "Ada"),
        (&unmarked, &unmarked, "ceo@x"),
    ] {
        let mut identity = issuer.validate(&claims_with(signed)).unwrap();
        let mut userinfo = userinfo.clone();
        userinfo["sub"] = json!("ada");
        userinfo["name"] = json!("Ada");
        identity.add_userinfo(NAME, &userinfo.to_string()).unwrap();
        assert_eq!(identity.display_name, expected, "{signed} {userinfo}");
    }
}

#[test]
fn display_name_is_one_short_printable_line() {
    let check = |claims: Value, expected: &str| {
        assert_eq!(display_name(claims.as_object().unwrap()), expected);
    };
    check(json!({}), "");
    check(json!({ "email": "a@x", "preferred_username": "a", "name": "A" }), "a@x");
    check(json!({ "email": 7, "preferred_username": "\u{200b}", "name": "Åsa" }), "Åsa");
    for verified in [json!(false), json!("false")] {
        let claims = json!({
            "email": "a@x", "email_verified": verified, "preferred_username": "a@x", "name": "A",
        });
        check(claims, "A");
    }
    check(json!({ "name": " a\r\n\u{1b}b\u{202e}”\"\u{e0041} " }), "a b");
    check(json!({ "name": "é".repeat(65) }), &format!("{}…", "é".repeat(64)));
}

#[test]
fn discovery_document_must_match_issuer() {
    let read = |text: &str| Discovery::parse(text.as_bytes(), "https://idp.example.com");
    let document =
        r#"{"issuer":"https://idp.example.com/","jwks_uri":"https://idp.example.com/k"}"#;
    assert_eq!(read(document).unwrap().jwks_uri, "https://idp.example.com/k");
    assert_eq!(read(&document.replace("idp.example.com/\"", "evil.example.com\"")), None);
    assert_eq!(read("{}"), None);
    assert_eq!(read("<html>"), None);
}
