//! Tests with certificates from a generated CA.

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use super::*;

struct TestChain {
    leaf: String,
    key: String,
    intermediate: String,
    root: String,
}

fn params_for(name: &str, is_ca: bool) -> CertificateParams {
    let mut params = CertificateParams::new(vec![]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    if is_ca {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    params
}

fn test_chain() -> TestChain {
    let (root_key, middle_key, key) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let root_params = params_for("root", true);
    let root = root_params.self_signed(&root_key).unwrap();
    let root_issuer = Issuer::new(root_params, root_key);
    let middle_params = params_for("middle", true);
    let middle = middle_params.signed_by(&middle_key, &root_issuer).unwrap();
    let middle_issuer = Issuer::new(middle_params, middle_key);
    let leaf = params_for("leaf", false).signed_by(&key, &middle_issuer).unwrap();
    TestChain {
        leaf: leaf.pem(),
        key: key.serialize_pem(),
        intermediate: middle.pem(),
        root: root.pem(),
    }
}

#[test]
fn parses_validity_and_checks_key() {
    let certs = test_chain();
    let leaf = Certificate::parse(&certs.leaf).unwrap();
    assert!(leaf.not_before < leaf.not_after, "{leaf:?}");
    assert_eq!(leaf.fingerprint.len(), 64);
    assert_eq!(leaf.check_key(&certs.key), Ok(()));
    let other = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem();
    assert_eq!(leaf.check_key(&other), Err(CertificateError::KeyMismatch));
    for broken in ["", "none", &certs.leaf, &certs.key.replace("PRIVATE", "ENCRYPTED PRIVATE")] {
        assert_eq!(leaf.check_key(broken), Err(CertificateError::MalformedKey), "{broken}");
    }
}

#[test]
fn rejects_anything_but_one_certificate() {
    let certs = test_chain();
    let twice = format!("{}{}", certs.leaf, certs.leaf);
    let corrupted = certs.leaf.replace("MII", "AII");
    for text in ["", "-----BEGIN CERTIFICATE-----", &certs.key, &twice, &corrupted] {
        assert_eq!(Certificate::parse(text), Err(CertificateError::Malformed), "{text}");
    }
}

#[test]
fn chain_must_be_ordered_from_issuer_to_root() {
    let certs = test_chain();
    let leaf = Certificate::parse(&certs.leaf).unwrap();
    let chain = |parts: &[&str]| leaf.check_chain(&parts.concat());
    assert_eq!(chain(&[&certs.intermediate]), Ok(()));
    assert_eq!(chain(&[&certs.intermediate, &certs.root]), Ok(()));
    assert_eq!(chain(&[&certs.root, &certs.intermediate]), Err(CertificateError::BrokenChain(0)));
    assert_eq!(chain(&[&certs.intermediate, &certs.leaf]), Err(CertificateError::BrokenChain(1)));
    assert_eq!(chain(&[]), Err(CertificateError::Malformed));
    assert_eq!(chain(&["x"]), Err(CertificateError::Malformed));
    // A matching issuer name is not enough; the signature must verify.
    let forged = params_for("middle", true)
        .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
        .unwrap()
        .pem();
    assert_eq!(chain(&[&forged]), Err(CertificateError::BrokenChain(0)));
}
