//! `DPoP` proofs of key possession (RFC 9449) and PKCE (RFC 7636), for command-line sign-in.

use aws_lc_rs::{
    digest::{SHA256, digest},
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::{CLOCK_SKEW_SECONDS, JwkSet, Jws, JwsAlgorithm, merkle};

/// Returns the S256 PKCE challenge for a verifier.
pub fn pkce_challenge(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes()))
}

/// Verifies a `DPoP` proof for a POST to `url` and returns a hash of its public key. `now` is in
/// seconds since the Unix epoch.
pub fn verify_dpop(proof: &str, url: &str, now: u64) -> Option<merkle::Hash> {
    let jws = Jws::parse(proof).ok().filter(|jws| jws.algorithm == JwsAlgorithm::Es256)?;
    let header: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(proof.split('.').next()?).ok()?).ok()?;
    let (claims, key): (Value, _) = (jws.claims().ok()?, header.get("jwk")?);
    let matches_request = header.get("typ")? == "dpop+jwt"
        && claims.get("htm")? == "POST"
        && claims.get("htu")? == url;
    if !matches_request || claims.get("iat")?.as_u64()?.abs_diff(now) > CLOCK_SKEW_SECONDS {
        return None;
    }
    let (x, y) = (coordinate(key.get("x")?)?, coordinate(key.get("y")?)?);
    let key = json!({ "kty": key.get("kty")?, "crv": key.get("crv")?, "x": x, "y": y });
    JwkSet::parse(json!({ "keys": [key] }).to_string().as_bytes())?.verify(&jws).ok()?;
    Some(merkle::leaf([x.as_bytes(), y.as_bytes()]))
}

/// Pads a base64url P-256 coordinate to 32 bytes. The AWS CLI omits leading zeros when it signs in,
/// and includes them when it refreshes with the same key.
fn coordinate(value: &Value) -> Option<String> {
    let bytes = URL_SAFE_NO_PAD.decode(value.as_str()?).ok()?;
    let padding = vec![0; 32_usize.checked_sub(bytes.len())?];
    Some(URL_SAFE_NO_PAD.encode([padding, bytes].concat()))
}

/// Signs a `DPoP` proof whose `jti` is `id` with a PKCS #8 P-256 key. Returns `None` for any other
/// key type.
pub fn sign_dpop(pkcs8: &[u8], url: &str, id: &str, now: u64) -> Option<String> {
    let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8).ok()?;
    let (x, y) = pair.public_key().as_ref().get(1..)?.split_at_checked(32)?;
    sign_proof(&pair, x, y, (url, id, now))
}

fn sign_proof(
    pair: &EcdsaKeyPair,
    x: &[u8],
    y: &[u8],
    (url, id, now): (&str, &str, u64),
) -> Option<String> {
    let key = json!({
        "kty": "EC",
        "crv": "P-256",
        "x": URL_SAFE_NO_PAD.encode(x),
        "y": URL_SAFE_NO_PAD.encode(y),
    });
    let header = json!({ "typ": "dpop+jwt", "alg": "ES256", "jwk": key });
    let claims = json!({ "htm": "POST", "htu": url, "iat": now, "jti": id });
    let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = pair.sign(&SystemRandom::new(), signed.as_bytes()).ok()?;
    Some(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_zeros_of_a_coordinate_are_optional() {
        let pair = core::iter::repeat_with(|| {
            EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
        })
        .find(|pair| pair.public_key().as_ref()[1] == 0)
        .unwrap();
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        let [padded, short, long] = [x, &x[1..], &[&[0], x].concat()]
            .map(|x| verify_dpop(&sign_proof(&pair, x, y, ("u", "1", 1_000)).unwrap(), "u", 1_000));
        assert!(padded.is_some());
        assert_eq!((short, long), (padded, None));
    }

    #[test]
    fn proof_is_bound_to_key_url_and_time() {
        let [ours, other] = [(); 2].map(|()| {
            sign_dpop(
                &rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                    .unwrap()
                    .serialize_der(),
                "u",
                "1",
                1_000,
            )
            .unwrap()
        });
        assert_ne!(verify_dpop(&ours, "u", 1_300).unwrap(), verify_dpop(&other, "u", 700).unwrap());
        assert_eq!(verify_dpop(&ours, "v", 1_000), None);
        assert_eq!(verify_dpop(&ours, "u", 1_301), None);
        let forged =
            [ours.rsplit_once('.').unwrap().0, other.rsplit_once('.').unwrap().1].join(".");
        assert_eq!(verify_dpop(&forged, "u", 1_000), None);
    }
}
