//! Verifies an enveloped XML signature. Only the form in the SAML profile is accepted (SAML core,
//! section 5.4).

use aws_lc_rs::digest;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use roxmltree::Node;

use super::{
    SamlError, SamlKey,
    canonical::canonicalize,
    xml::{self, DSIG},
};

const EXCLUSIVE: &str = "http://www.w3.org/2001/10/xml-exc-c14n#";
const ENVELOPED: &str = "http://www.w3.org/2000/09/xmldsig#enveloped-signature";
/// Maximum length of an `InclusiveNamespaces` prefix list.
const PREFIXES_MAX: usize = 16;

/// Returns the `InclusiveNamespaces` prefixes of an exclusive canonicalization method or transform.
/// Returns `None` for any other algorithm or content.
fn inclusive_prefixes<'a>(method: Node<'a, '_>) -> Option<Vec<&'a str>> {
    if xml::attribute(method, "Algorithm") != Some(EXCLUSIVE) {
        return None;
    }
    let mut children = method.children().filter(Node::is_element);
    let Some(inclusive) = children.next() else { return Some(Vec::new()) };
    let is_expected =
        xml::is_element(inclusive, EXCLUSIVE, "InclusiveNamespaces") && children.next().is_none();
    let list = xml::attribute(inclusive, "PrefixList").filter(|_| is_expected)?;
    let prefixes: Vec<&str> =
        list.split_whitespace().map(|p| if p == "#default" { "" } else { p }).collect();
    (prefixes.len() <= PREFIXES_MAX).then_some(prefixes)
}

fn decode_base64(node: Node<'_, '_>) -> Option<Vec<u8>> {
    let text: String = xml::text(node).split_whitespace().collect();
    STANDARD.decode(text).ok()
}

fn digest_of(algorithm: &str, message: &[u8]) -> Option<digest::Digest> {
    let hash_algorithm = match algorithm {
        "http://www.w3.org/2001/04/xmlenc#sha256" => &digest::SHA256,
        "http://www.w3.org/2001/04/xmldsig-more#sha384" => &digest::SHA384,
        "http://www.w3.org/2001/04/xmlenc#sha512" => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(hash_algorithm, message))
}

/// Checks that the signature references `element` and that its digest matches the element without
/// the signature.
fn verify_reference(
    signed_info: Node<'_, '_>,
    element: Node<'_, '_>,
    signature: Node<'_, '_>,
) -> Option<()> {
    let reference = xml::only_child(signed_info, DSIG, "Reference")?;
    let id = xml::attribute(element, "ID").filter(|id| !id.is_empty())?;
    let uri = xml::attribute(reference, "URI")?.strip_prefix('#')?;
    let transforms = xml::only_child(reference, DSIG, "Transforms")?;
    let steps: Vec<Node<'_, '_>> = transforms.children().filter(Node::is_element).collect();
    let [enveloped, last] = steps.as_slice() else { return None };
    let are_transforms =
        xml::is_element(*enveloped, DSIG, "Transform") && xml::is_element(*last, DSIG, "Transform");
    if uri != id || !are_transforms || xml::attribute(*enveloped, "Algorithm") != Some(ENVELOPED) {
        return None;
    }
    if enveloped.children().any(|child| child.is_element()) {
        return None;
    }
    let canonical_form = canonicalize(element, Some(signature), &inclusive_prefixes(*last)?);
    let method = xml::attribute(xml::only_child(reference, DSIG, "DigestMethod")?, "Algorithm")?;
    let expected_digest = decode_base64(xml::only_child(reference, DSIG, "DigestValue")?)?;
    (digest_of(method, &canonical_form)?.as_ref() == expected_digest.as_slice()).then_some(())
}

fn verify(element: Node<'_, '_>, signature: Node<'_, '_>, keys: &[SamlKey]) -> Option<()> {
    let mut parts = signature.children().filter(Node::is_element);
    let (signed_info, value) = (parts.next()?, parts.next()?);
    // `KeyInfo` is ignored; only the keys from the provider's metadata are trusted.
    let rest: Vec<Node<'_, '_>> = parts.collect();
    let is_well_formed = xml::is_element(signed_info, DSIG, "SignedInfo")
        && xml::is_element(value, DSIG, "SignatureValue")
        && rest.iter().all(|n| xml::is_element(*n, DSIG, "KeyInfo"))
        && rest.len() <= 1;
    if !is_well_formed {
        return None;
    }
    let prefixes =
        inclusive_prefixes(xml::only_child(signed_info, DSIG, "CanonicalizationMethod")?)?;
    let method =
        xml::attribute(xml::only_child(signed_info, DSIG, "SignatureMethod")?, "Algorithm")?;
    let message = canonicalize(signed_info, None, &prefixes);
    let value = decode_base64(value)?;
    if !keys.iter().any(|key| key.verifies(method, &message, &value)) {
        return None;
    }
    verify_reference(signed_info, element, signature)
}

/// Returns true if `element` has a valid signature, and false if it has none.
///
/// # Errors
///
/// [`SamlError::Signature`] if its signature is not from one of `keys`, does not cover this
/// element, or is not in the accepted form.
pub(super) fn is_signed(element: Node<'_, '_>, keys: &[SamlKey]) -> Result<bool, SamlError> {
    let mut signatures = xml::children(element, DSIG, "Signature");
    let Some(signature) = signatures.next() else { return Ok(false) };
    if signatures.next().is_some() {
        return Err(SamlError::Signature);
    }
    verify(element, signature, keys).map(|()| true).ok_or(SamlError::Signature)
}
