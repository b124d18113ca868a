//! Tests of metadata with several entities, and of the reasons for rejecting metadata.

use super::*;

const PROVIDER: &str = include_str!("../../../testdata/saml/metadata.xml");
const VALID_UNTIL: &str = r#"validUntil="2036-01-01T00:00:00Z""#;

fn wrap(attributes: &str, content: &str) -> String {
    format!(r#"<EntitiesDescriptor xmlns="{METADATA}" {attributes}>{content}</EntitiesDescriptor>"#)
}

/// Returns a service provider with the same keys and endpoints as [`PROVIDER`].
fn service_provider() -> String {
    PROVIDER.replace("IDPSSODescriptor", "SPSSODescriptor").replace("idp.example", "sp.example")
}

#[test]
fn wrappers_and_other_entities_do_not_change_the_provider() {
    let expected = SamlMetadata::parse(PROVIDER).unwrap();
    let service = service_provider();
    let expired = wrap(r#"validUntil="2001-01-01T00:00:00Z""#, &service);
    for content in [
        PROVIDER.to_owned(),
        format!("{service}{PROVIDER}{service}"),
        format!("{expired}{}", wrap("", PROVIDER)),
        format!("<Extensions>{}</Extensions>{PROVIDER}", PROVIDER.replace("idp.", "evil.")),
    ] {
        assert_eq!(SamlMetadata::parse(&wrap("", &content)).as_ref(), Ok(&expected), "{content}");
    }
}

#[test]
fn keys_and_endpoints_of_other_roles_are_ignored() {
    let both_roles = service_provider()
        .replace("</md:EntityDescriptor>", "<md:IDPSSODescriptor/></md:EntityDescriptor>");
    let metadata = SamlMetadata::parse(&wrap("", &format!("{}{both_roles}", service_provider())));
    let metadata = metadata.unwrap();
    assert_eq!((metadata.keys, metadata.sign_in_url), (Vec::new(), None));
}

#[test]
fn keys_in_extensions_are_ignored() {
    let nested = PROVIDER
        .replace("<ds:KeyInfo", "<md:Extensions><ds:KeyInfo")
        .replace("</ds:KeyInfo>", "</ds:KeyInfo></md:Extensions>");
    assert_eq!(SamlMetadata::parse(&nested).unwrap().keys, Vec::new());
}

#[test]
fn the_earliest_expiration_applies() {
    let until = |year: u32| format!(r#"validUntil="{year}-01-01T00:00:00Z""#);
    for (outer, inner, expected) in [(2030, 2040, 2030), (2040, 2031, 2031), (2040, 2041, 2036)] {
        let document = wrap(&until(outer), &wrap(&until(inner), PROVIDER));
        let valid_until = SamlMetadata::parse(&document).unwrap().valid_until;
        assert_eq!(valid_until, UnixMillis::parse(&expected.to_string()), "{outer} {inner}");
    }
}

#[test]
fn every_rejection_has_its_own_reason() {
    let nested = (0..xml::DEPTH_MAX).fold(PROVIDER.to_owned(), |inner, _| wrap("", &inner));
    for (document, reason) in [
        (wrap("", ""), "no entity has an IDPSSODescriptor"),
        (service_provider(), "no entity has an IDPSSODescriptor"),
        (wrap("", &format!("<Extensions>{PROVIDER}</Extensions>")), "no entity has"),
        (wrap("", &format!("{PROVIDER}{}", wrap("", PROVIDER))), "2 identity providers"),
        (wrap(r#"validUntil="soon""#, PROVIDER), "validUntil must be a date"),
        (PROVIDER.replace(VALID_UNTIL, r#"validUntil="""#), "validUntil must be a date"),
        (PROVIDER.replace("entityID", "id"), "entityID"),
        (PROVIDER.replace("2.0:metadata", "1.0:metadata"), "the root element must be"),
        (format!("<!DOCTYPE a [<!ENTITY b 'c'>]>{PROVIDER}"), "DTD"),
        (format!("<?style a?>{PROVIDER}"), "processing instructions"),
        (wrap("", &"<a/>".repeat(20_000)), "too many nodes"),
        (nested, "nested too deeply"),
        ("<a>\n</b>".to_owned(), "not well-formed: expected 'a' tag, not 'b' at 2:1"),
    ] {
        let message = SamlMetadata::parse(&document).unwrap_err().to_string();
        assert!(message.contains(reason), "{reason}: {message}");
    }
}
