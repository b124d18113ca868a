//! Tests responses signed by another implementation, and tampered, wrapped, misdirected, expired
//! and malformed ones.

use std::sync::LazyLock;

use aws_lc_rs::{
    digest,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use proptest::{prelude::*, sample::Index};
use serde::Deserialize;
use tidegate_base::UnixMillis;

use super::{canonical::canonicalize, *};

const METADATA: &str = include_str!("../../testdata/saml/metadata.xml");
/// 2027-01-15T08:00:00Z, the issue time of all test responses.
const ISSUED: u64 = 1_800_000_000_000;

fn recipients() -> Vec<String> {
    ["https://signin.aws.amazon.com/saml", "urn:amazon:webservices"].map(str::to_owned).to_vec()
}

fn verify_at(response: &str, metadata: &SamlMetadata, now: u64) -> Result<SamlIdentity, SamlError> {
    let recipients = recipients();
    let expected =
        SamlExpected { recipients: &recipients, account: "000000000001", provider: "corp" };
    verify_saml(response, metadata, &expected, UnixMillis(now)).map_err(|rejection| rejection.error)
}

/// Covers each key type and both signature locations.
#[test]
fn accepts_responses_from_other_implementations() {
    let metadata = SamlMetadata::parse(METADATA).unwrap();
    assert_eq!(metadata.entity_id, "https://idp.example.com/saml");
    assert_eq!(metadata.valid_until, Some(UnixMillis(2_082_758_400_000)));
    assert_eq!(metadata.keys.len(), 2);
    for response in [
        include_str!("../../testdata/saml/assertion-rsa-sha256.txt"),
        include_str!("../../testdata/saml/response-rsa-sha512.txt"),
        include_str!("../../testdata/saml/both-ecdsa-sha256.txt"),
    ] {
        let result = verify_at(response, &metadata, ISSUED + 1000).unwrap();
        let identity = &result.identity;
        assert_eq!((&*identity.subject, &*result.subject_type), ("ada & sons", "persistent"));
        assert_eq!(identity.audience, "https://signin.aws.amazon.com/saml");
        assert_eq!(result.session_name, "ada@example.com");
        assert_eq!(result.session_seconds, Some(7_200));
        assert_eq!(result.session_until, Some(UnixMillis(ISSUED + 8 * 3_600_000)));
        assert_eq!(identity.tags, [("Team".to_owned(), "blue".to_owned())]);
        assert_eq!(identity.transitive_tag_keys, ["Team"]);
        assert_eq!(identity.source_identity.as_deref(), Some("ada"));
        let (role, provider) = (
            "arn:aws:iam::000000000001:role/staff",
            "arn:aws:iam::000000000001:saml-provider/corp",
        );
        assert!(result.offers_role(role, provider));
        assert!(!result.offers_role(role, role));
        let key =
            |name: &str| identity.claims.iter().find(|(k, _)| *k == name).map(|(_, v)| v.to_vec());
        assert_eq!(key("saml:edupersonaffiliation").unwrap(), ["staff", "member"]);
        assert_eq!(key("saml:doc").unwrap(), ["000000000001/corp"]);
        assert_eq!(key("saml:sub_type").unwrap(), ["persistent"]);
        // A base64-encoded SHA-1 hash (20 bytes).
        assert_eq!(key("saml:namequalifier").unwrap()[0].len(), 28);
        // Verification fails without the provider's keys.
        let without_keys = SamlMetadata { keys: vec![], ..metadata.clone() };
        assert_eq!(verify_at(response, &without_keys, ISSUED), Err(SamlError::Signature));
    }
}

#[test]
fn canonical_forms_match_other_implementation() {
    #[derive(Deserialize)]
    struct Case {
        document: String,
        element: String,
        prefixes: Vec<String>,
        form: String,
    }
    let forms: Vec<Case> =
        serde_json::from_str(include_str!("../../testdata/saml/canonical.json")).unwrap();
    assert!(forms.len() >= 7);
    for f in forms {
        let document = roxmltree::Document::parse(&f.document).unwrap();
        let node = document.descendants().find(|n| n.tag_name().name() == f.element).unwrap();
        let prefixes: Vec<&str> =
            f.prefixes.iter().map(|p| if p == "#default" { "" } else { p }).collect();
        let ours = String::from_utf8(canonicalize(node, None, &prefixes)).unwrap();
        assert_eq!(ours, f.form, "{}", f.document);
    }
}

/// A test provider that signs any document.
struct Provider {
    pair: EcdsaKeyPair,
    metadata: SamlMetadata,
}

const SIGNATURE: &str = concat!(
    r##"<ds:Signature xmlns:ds="http://www.w3.org/2000/09/xmldsig#"><ds:SignedInfo>"##,
    r##"<ds:CanonicalizationMethod Algorithm="http://www.w3.org/2001/10/xml-exc-c14n#"/>"##,
    r##"<ds:SignatureMethod Algorithm="http://www.w3.org/2001/04/xmldsig-more#ecdsa-sha256"/>"##,
    r##"<ds:Reference URI="#ID"><ds:Transforms><ds:Transform "##,
    r##"Algorithm="http://www.w3.org/2000/09/xmldsig#enveloped-signature"/><ds:Transform "##,
    r##"Algorithm="http://www.w3.org/2001/10/xml-exc-c14n#"/></ds:Transforms><ds:DigestMethod "##,
    r##"Algorithm="http://www.w3.org/2001/04/xmlenc#sha256"/>"##,
    "<ds:DigestValue>DIGEST</ds:DigestValue></ds:Reference></ds:SignedInfo>",
    "<ds:SignatureValue>VALUE</ds:SignatureValue></ds:Signature>",
);

/// Marks where an assertion's signature is inserted.
const SIGNATURE_PLACEHOLDER: &str = "<!--signature-->";

impl Provider {
    fn new() -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        let key = SamlKey::Ec(pair.public_key().as_ref().to_vec());
        let entity_id = "https://idp.example.com/saml".to_owned();
        let metadata =
            SamlMetadata { sign_in_url: None, entity_id, valid_until: None, keys: vec![key] };
        Self { pair, metadata }
    }

    /// Signs the element with the given id, using `template` as the signature element.
    fn sign_as(&self, document: &str, id: &str, template: &str) -> String {
        let form_of = |text: &str, pick: &dyn Fn(&roxmltree::Node<'_, '_>) -> bool, skip: bool| {
            let parsed = roxmltree::Document::parse(text).unwrap();
            let node = parsed.descendants().find(pick).unwrap();
            let own = node.children().find(|c| c.tag_name().name() == "Signature");
            canonicalize(node, own.filter(|_| skip), &[])
        };
        let template = template.replacen("#ID", &format!("#{id}"), 1);
        let empty = document.replacen(SIGNATURE_PLACEHOLDER, &template, 1);
        let form = form_of(&empty, &|n| n.attribute("ID") == Some(id), true);
        let digest = STANDARD.encode(digest::digest(&digest::SHA256, &form));
        let with_digest =
            document.replacen(SIGNATURE_PLACEHOLDER, &template.replacen("DIGEST", &digest, 1), 1);
        let signed = form_of(&with_digest, &|n| n.tag_name().name() == "SignedInfo", false);
        let value = self.pair.sign(&SystemRandom::new(), &signed).unwrap();
        with_digest.replacen("VALUE", &STANDARD.encode(value), 1)
    }

    fn sign(&self, document: &str) -> String {
        self.sign_as(document, "_a1", SIGNATURE)
    }

    fn verify(&self, document: &str) -> Result<SamlIdentity, SamlError> {
        verify_at(&STANDARD.encode(document), &self.metadata, ISSUED)
    }
}

fn assertion(id: &str, subject: &str, signature: &str) -> String {
    format!(
        concat!(
            r#"<saml:Assertion xmlns:saml="urn:oasis:names:tc:SAML:2.0:assertion" ID="{id}" "#,
            r#"Version="2.0" IssueInstant="2027-01-15T08:00:00Z">"#,
            "<saml:Issuer>https://idp.example.com/saml</saml:Issuer>{signature}<saml:Subject>",
            "<saml:NameID>{subject}</saml:NameID><saml:SubjectConfirmation ",
            r#"Method="urn:oasis:names:tc:SAML:2.0:cm:bearer"><saml:SubjectConfirmationData "#,
            r#"NotOnOrAfter="2027-01-15T08:05:00Z" "#,
            r#"Recipient="https://signin.aws.amazon.com/saml"/></saml:SubjectConfirmation>"#,
            r#"</saml:Subject><saml:Conditions NotBefore="2027-01-15T08:00:00Z" "#,
            r#"NotOnOrAfter="2027-01-15T08:05:00Z"><saml:AudienceRestriction>"#,
            "<saml:Audience>urn:amazon:webservices</saml:Audience></saml:AudienceRestriction>",
            "</saml:Conditions><saml:AttributeStatement><saml:Attribute ",
            r#"Name="https://aws.amazon.com/SAML/Attributes/Role">"#,
            "<saml:AttributeValue>arn:r,arn:p</saml:AttributeValue></saml:Attribute>",
            r#"<saml:Attribute Name="https://aws.amazon.com/SAML/Attributes/RoleSessionName">"#,
            "<saml:AttributeValue>ada</saml:AttributeValue></saml:Attribute>",
            "</saml:AttributeStatement></saml:Assertion>",
        ),
        id = id,
        signature = signature,
        subject = subject,
    )
}

fn response(content: &str) -> String {
    format!(
        concat!(
            r#"<samlp:Response xmlns:samlp="urn:oasis:names:tc:SAML:2.0:protocol" ID="_r1" "#,
            r#"Version="2.0" IssueInstant="2027-01-15T08:00:00Z"><samlp:Status><samlp:StatusCode "#,
            r#"Value="urn:oasis:names:tc:SAML:2.0:status:Success"/>"#,
            "</samlp:Status>{content}</samlp:Response>",
        ),
        content = content,
    )
}

fn unsigned_response() -> String {
    response(&assertion("_a1", "ada", SIGNATURE_PLACEHOLDER))
}

#[test]
fn rejects_tampered_response() {
    let provider = Provider::new();
    let signed = provider.sign(&unsigned_response());
    assert_eq!(provider.verify(&signed).unwrap().identity.subject, "ada");
    for (from, to) in [
        (">ada</saml:NameID>", ">eve</saml:NameID>"),
        ("arn:r,arn:p", "arn:admin,arn:p"),
        (
            "NotOnOrAfter=\"2027-01-15T08:05:00Z\" Recipient",
            "NotOnOrAfter=\"2099-01-15T08:05:00Z\" Recipient",
        ),
        ("<ds:DigestValue>", "<ds:DigestValue>A"),
        ("<ds:SignatureValue>", "<ds:SignatureValue>A"),
        ("#_a1", "#_r1"),
        ("xmlenc#sha256", "xmlenc#sha512"),
        ("ecdsa-sha256", "ecdsa-sha384"),
        ("<saml:NameID>", "<saml:NameID >"),
    ] {
        assert!(signed.contains(from), "{from}");
        let altered = signed.replacen(from, to, 1);
        let is_equivalent = from == "<saml:NameID>";
        assert_eq!(provider.verify(&altered).is_ok(), is_equivalent, "{from}");
    }
    let other = Provider::new();
    assert_eq!(other.verify(&signed), Err(SamlError::Signature));
    assert_eq!(provider.verify(&unsigned_response()), Err(SamlError::Signature), "unsigned");
}

#[test]
fn rejects_assertion_without_id() {
    let provider = Provider::new();
    let verify = |id| {
        let document = response(&format!("{SIGNATURE_PLACEHOLDER}{}", assertion(id, "ada", "")));
        provider.verify(&provider.sign_as(&document, "_r1", SIGNATURE))
    };
    assert_eq!(verify("_a1").unwrap().assertion_id, "_a1");
    assert_eq!(verify(""), Err(SamlError::Malformed("the assertion has no ID")));
}

/// The eight signature wrapping attacks (Somorovsky et al., "On Breaking SAML", 2012), plus
/// duplicate id and comment attacks.
#[test]
fn rejects_signature_wrapping() {
    let provider = Provider::new();
    let signed = provider.sign(&unsigned_response());
    let start = signed.find("<saml:Assertion").unwrap();
    let end = signed.find("</saml:Assertion>").unwrap() + "</saml:Assertion>".len();
    let (honest, before, after) = (&signed[start..end], &signed[..start], &signed[end..]);
    let signature_from = honest.find("<ds:Signature ").unwrap();
    let signature_to = honest.find("</ds:Signature>").unwrap() + "</ds:Signature>".len();
    let signature = &honest[signature_from..signature_to];
    let bare = honest.replacen(signature, "", 1);
    let evil = |content: &str| assertion("_evil", "eve", content);
    let object = |content: &str| {
        signature.replacen(
            "</ds:Signature>",
            &format!("<ds:Object>{content}</ds:Object></ds:Signature>"),
            1,
        )
    };
    let key_info = |content: &str| {
        signature.replacen(
            "</ds:Signature>",
            &format!("<ds:KeyInfo>{content}</ds:KeyInfo></ds:Signature>"),
            1,
        )
    };
    let in_response = |content: &str| format!("{before}{content}{after}");
    let extensions =
        |content: &str| format!("<samlp:Extensions>{content}</samlp:Extensions>{}", evil(""));
    let attacks = [
        in_response(&format!("{}{honest}", evil(""))),
        in_response(&format!("{honest}{}", evil(""))),
        in_response(&evil(honest)),
        in_response(&evil(&object(&bare))),
        in_response(&evil(&key_info(&bare))),
        in_response(&evil(signature)),
        in_response(&extensions(honest)),
        in_response(&honest.replacen("<saml:Subject>", &format!("{}<saml:Subject>", evil("")), 1)),
        in_response(&honest.replacen(signature, &object(&evil("")), 1)),
        // Duplicate ids: one element is signed and the other is read.
        in_response(&format!("{}{honest}", assertion("_a1", "eve", ""))),
        in_response(&assertion("_a1", "eve", &object(&bare))),
        // The genuine assertion inside a nested response.
        response(&format!("{}{}", evil(""), in_response(honest))),
        // A duplicated signature.
        in_response(&honest.replacen(signature, &format!("{signature}{signature}"), 1)),
    ];
    for (n, attack) in attacks.iter().enumerate() {
        assert!(provider.verify(attack).is_err(), "attack {n}: {attack}");
    }
    // An inserted comment does not truncate the name.
    let long =
        provider.sign(&response(&assertion("_a1", "ada@corp.com.evil.com", SIGNATURE_PLACEHOLDER)));
    let cut = long.replacen("ada@corp.com.evil.com", "ada@corp.com<!-- -->.evil.com", 1);
    assert_eq!(provider.verify(&cut).unwrap().identity.subject, "ada@corp.com.evil.com");
}

#[test]
fn rejects_unsupported_signature_forms() {
    let provider = Provider::new();
    let transforms = [
        // Transforms that could exclude content from the signature.
        (
            "http://www.w3.org/2000/09/xmldsig#enveloped-signature\"/><ds:Transform \
             Algorithm=\"http://www.w3.org/2001/10/xml-exc-c14n#",
            "http://www.w3.org/2001/10/xml-exc-c14n#",
        ),
        (
            "<ds:Transforms>",
            "<ds:Transforms><ds:Transform Algorithm=\"http://www.w3.org/TR/1999/\
             REC-xpath-19991116\"><ds:XPath>1</ds:XPath></ds:Transform>",
        ),
        (
            "<ds:CanonicalizationMethod Algorithm=\"http://www.w3.org/2001/10/xml-exc-c14n#\"",
            "<ds:CanonicalizationMethod \
             Algorithm=\"http://www.w3.org/TR/2001/REC-xml-c14n-20010315\"",
        ),
        ("xml-exc-c14n#\"/></ds:Transforms>", "xml-exc-c14n#WithComments\"/></ds:Transforms>"),
        (
            "http://www.w3.org/2001/04/xmldsig-more#ecdsa-sha256",
            "http://www.w3.org/2000/09/xmldsig#hmac-sha1",
        ),
        ("<ds:Reference URI=\"#ID\">", "<ds:Reference URI=\"\">"),
        ("</ds:Reference>", "</ds:Reference><ds:Reference URI=\"#ID\"/>"),
        ("</ds:SignedInfo>", "</ds:SignedInfo><ds:Object/>"),
    ];
    for (from, to) in transforms {
        assert!(SIGNATURE.contains(from), "{from}");
        let signed =
            provider.sign_as(&unsigned_response(), "_a1", &SIGNATURE.replacen(from, to, 1));
        assert_eq!(provider.verify(&signed), Err(SamlError::Signature), "{to}");
    }
    let inclusive = SIGNATURE.replacen(
        "xml-exc-c14n#\"/></ds:Transforms>",
        "xml-exc-c14n#\"><ec:InclusiveNamespaces \
         xmlns:ec=\"http://www.w3.org/2001/10/xml-exc-c14n#\" \
         PrefixList=\"xs\"/></ds:Transform></ds:Transforms>",
        1,
    );
    // The prefix is not in scope, so the canonical form is unchanged.
    assert!(provider.verify(&provider.sign_as(&unsigned_response(), "_a1", &inclusive)).is_ok());
}

#[test]
fn rejects_wrong_audience_recipient_time_or_issuer() {
    let provider = Provider::new();
    let rejected = |from: &str, to: &str| {
        let document = unsigned_response();
        assert!(document.contains(from), "{from}");
        provider.verify(&provider.sign(&document.replacen(from, to, 1))).unwrap_err()
    };
    let audience = "<saml:Audience>urn:amazon:webservices";
    assert_eq!(rejected(audience, "<saml:Audience>urn:other"), SamlError::Audience);
    let restriction = "<saml:AudienceRestriction><saml:Audience>urn:amazon:webservices</\
         saml:Audience></saml:AudienceRestriction>";
    assert_eq!(rejected(restriction, ""), SamlError::Audience);
    let both = restriction.to_owned() + &restriction.replace("urn:amazon:webservices", "urn:other");
    assert_eq!(rejected(restriction, &both), SamlError::Audience);
    let recipient = "Recipient=\"https://signin.aws.amazon.com/saml\"";
    assert_eq!(rejected(recipient, "Recipient=\"https://other/saml\""), SamlError::Recipient);
    assert_eq!(rejected("cm:bearer", "cm:holder-of-key"), SamlError::Recipient);
    assert_eq!(
        rejected("NotOnOrAfter=\"2027-01-15T08:05:00Z\" Recipient", "Recipient"),
        SamlError::Recipient
    );
    assert_eq!(
        rejected(" Version", " Destination=\"https://other/saml\" Version"),
        SamlError::Recipient
    );
    let expired = "NotOnOrAfter=\"2027-01-15T08:00:00Z\"";
    assert_eq!(
        rejected(
            "NotOnOrAfter=\"2027-01-15T08:05:00Z\" Recipient",
            &format!("{expired} Recipient")
        ),
        SamlError::Expired
    );
    assert_eq!(
        rejected("NotOnOrAfter=\"2027-01-15T08:05:00Z\">", &format!("{expired}>")),
        SamlError::Expired
    );
    assert_eq!(
        rejected("NotBefore=\"2027-01-15T08:00:00Z\"", "NotBefore=\"2027-01-15T08:02:00Z\""),
        SamlError::NotYetValid
    );
    let issued = "Version=\"2.0\" IssueInstant=\"2027-01-15T08:00:00Z\"><saml";
    assert_eq!(rejected(issued, &issued.replace("08:00", "07:54")), SamlError::Expired);
    assert_eq!(rejected(issued, &issued.replace("08:00", "08:02")), SamlError::NotYetValid);
    let issuer = "<saml:Issuer>https://idp.example.com/saml";
    assert_eq!(rejected(issuer, "<saml:Issuer>https://evil.example.com/saml"), SamlError::Issuer);
    assert_eq!(rejected("status:Success", "status:Responder"), SamlError::Rejected);
    let signed = provider.sign(&unsigned_response());
    let late = verify_at(&STANDARD.encode(&signed), &provider.metadata, ISSUED + 300_001);
    assert_eq!(late, Err(SamlError::Expired));
    let failed = unsigned_response().replacen("status:Success", "status:AuthnFailed", 1);
    let start = failed.find("<saml:Assertion").unwrap();
    let end = failed.find("</samlp:Response>").unwrap();
    assert_eq!(
        provider.verify(&failed.replacen(&failed[start..end], "", 1)),
        Err(SamlError::Rejected)
    );
}

#[test]
fn rejects_hostile_xml() {
    let provider = Provider::new();
    let rejected = |document: &str| {
        assert!(
            matches!(provider.verify(document), Err(SamlError::Malformed(_))),
            "{document:.80}"
        );
    };
    let signed = provider.sign(&unsigned_response());
    rejected("");
    rejected("<a>");
    rejected("<a/>");
    rejected(&format!("<!DOCTYPE r [<!ENTITY e \"x\">]>{signed}"));
    rejected(&format!("<!DOCTYPE r SYSTEM \"http://evil.example.com/d\">{signed}"));
    rejected(&signed.replacen("<saml:Subject>", "<?php 1?><saml:Subject>", 1));
    rejected(&format!("{}{}", "<a>".repeat(5_000), "</a>".repeat(5_000)));
    rejected(&format!("<a>{}</a>", "<b/>".repeat(25_000)));
    rejected(&response(
        "<saml:EncryptedAssertion xmlns:saml=\"urn:oasis:names:tc:SAML:2.0:assertion\"/>",
    ));
    rejected(&response(""));
    assert!(matches!(
        verify_at("%%%", &provider.metadata, ISSUED),
        Err(SamlError::Malformed("the response is not valid base64"))
    ));
    let huge = "A".repeat(100_004);
    assert!(verify_at(&huge, &provider.metadata, ISSUED).is_err());
}

#[test]
fn reports_invalid_attributes_like_aws() {
    let provider = Provider::new();
    let name = "<saml:AttributeValue>ada</saml:AttributeValue>";
    let error_message = |from: &str, to: &str| {
        provider
            .verify(&provider.sign(&unsigned_response().replacen(from, to, 1)))
            .unwrap_err()
            .to_string()
    };
    assert_eq!(
        error_message("Attributes/RoleSessionName", "Attributes/Other"),
        "RoleSessionName is required in AuthnResponse"
    );
    assert_eq!(
        error_message(name, "<saml:AttributeValue>a b</saml:AttributeValue>"),
        "RoleSessionName in AuthnResponse must match [a-zA-Z_0-9+=,.@-]{2,64}"
    );
    assert!(error_message(name, &name.repeat(2)).contains("one value"));
    assert_eq!(
        error_message("Attributes/Role\"", "Attributes/Roles\""),
        "Role is required in AuthnResponse"
    );
    assert!(error_message("arn:r,arn:p", "arn:r").contains("a role and a provider"));
    let with_attribute = |name: &str, value: &str| {
        let attribute = format!(
            "<saml:AttributeStatement><saml:Attribute Name=\"https://aws.amazon.com/SAML/\
             Attributes/{name}\"><saml:AttributeValue>{value}</saml:AttributeValue></\
             saml:Attribute>"
        );
        error_message("<saml:AttributeStatement>", &attribute)
    };
    for (name, value) in [
        ("SessionDuration", "899"),
        ("SessionDuration", "x"),
        ("SourceIdentity", "aws:x"),
        ("PrincipalTag:aws:x", "1"),
        ("TransitiveTagKeys", "Team"),
        ("RoleSessionName", "twice"),
    ] {
        assert!(!with_attribute(name, value).is_empty(), "{name}");
    }
}

#[test]
fn validates_metadata_and_uses_only_signing_keys() {
    let keys = |from: &str, to: &str| {
        assert!(METADATA.contains(from), "{from}");
        SamlMetadata::parse(&METADATA.replace(from, to)).map(|m| m.keys.len())
    };
    let rejected = |from: &str, to: &str| assert!(keys(from, to).is_err(), "{to}");
    assert_eq!(keys("use=\"signing\"", ""), Ok(2));
    assert_eq!(keys("use=\"signing\"", "use=\"encryption\""), Ok(0));
    assert_eq!(keys("X509Certificate>MII", "X509Certificate>AAA"), Ok(0));
    rejected("entityID=\"https://idp.example.com/saml\"", "");
    rejected("md:IDPSSODescriptor", "md:SPSSODescriptor");
    rejected("validUntil=\"2036-01-01T00:00:00Z\"", "validUntil=\"soon\"");
    rejected("EntityDescriptor", "EntitiesDescriptor");
    assert!(SamlMetadata::parse("<a/>").is_err());
    assert!(SamlMetadata::parse("").is_err());
}

/// A provider's metadata, a signed response, and the identity in it.
static SIGNED: LazyLock<(SamlMetadata, Vec<u8>, SamlIdentity)> = LazyLock::new(|| {
    let provider = Provider::new();
    let signed = provider.sign(&unsigned_response());
    let expected = provider.verify(&signed).unwrap();
    (provider.metadata, signed.into_bytes(), expected)
});

proptest! {
    #[test]
    fn mutation_never_changes_identity(
        index in any::<Index>(),
        byte in any::<u8>(),
        cut in any::<bool>(),
    ) {
        let (metadata, signed, expected) = &*SIGNED;
        let mut changed = signed.clone();
        let index = index.index(changed.len());
        if cut {
            changed.remove(index);
        } else {
            changed[index] = byte;
        }
        if let Ok(result) = verify_at(&STANDARD.encode(&changed), metadata, ISSUED) {
            prop_assert_eq!(&result, expected);
        }
    }

    #[test]
    fn hostile_bytes_never_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..300),
        text in "[<>/a-c:=\"'&;!\\[\\]\\-? ]{0,80}",
    ) {
        let (metadata, ..) = &*SIGNED;
        prop_assert!(verify_at(&STANDARD.encode(&bytes), metadata, ISSUED).is_err());
        prop_assert!(verify_at(&STANDARD.encode(&text), metadata, ISSUED).is_err());
        prop_assert!(SamlMetadata::parse(&text).is_err());
        prop_assert!(crate::IdentityToken::parse(&text).is_err());
        prop_assert!(crate::JwkSet::parse(&bytes).is_none());
    }
}

#[test]
fn accepts_regional_sign_in_url() {
    let aws = "https://signin.aws.amazon.com/saml";
    let is_accepted = |recipient, text| recipient::matches_recipient(recipient, text);
    assert!(
        is_accepted(aws, aws)
            && is_accepted(aws, "https://eu-central-1.signin.aws.amazon.com/saml")
    );
    assert!(is_accepted("https://ours.example.com", "https://ours.example.com"));
    for other in [
        "https://.signin.aws.amazon.com/saml",
        "https://evil.example/x.signin.aws.amazon.com/saml",
        "http://eu-central-1.signin.aws.amazon.com/saml",
        "https://eu-central-1.signin.aws.amazon.com/saml/",
    ] {
        assert!(!is_accepted(aws, other), "{other}");
    }
    assert!(!is_accepted(
        "urn:amazon:webservices",
        "https://eu-central-1.signin.aws.amazon.com/saml"
    ));
}

#[test]
fn accepts_partition_url_only_in_that_partition() {
    let is_accepted = |configured: &str, partition, text| {
        let all = saml_recipients(&[configured.to_owned()], "https://own", false, partition);
        all.iter().any(|one| recipient::matches_recipient(one, text))
    };
    let aws = "https://signin.aws.amazon.com/saml";
    for (partition, page) in [
        ("aws-cn", "https://signin.amazonaws.cn/saml"),
        ("aws-us-gov", "https://signin.amazonaws-us-gov.com/saml"),
        ("aws-us-gov", "https://us-gov-east-1.signin.amazonaws-us-gov.com/saml"),
    ] {
        assert!(is_accepted(aws, partition, page) && !is_accepted(aws, "aws", page), "{page}");
        assert!(!is_accepted("https://ours.example.com", partition, page), "{page}");
    }
}
