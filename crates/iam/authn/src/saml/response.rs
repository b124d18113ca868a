//! Validates a SAML response's signature, audience and times, and reads its subject and attributes.

use aws_lc_rs::digest;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use roxmltree::{Document, Node};
use tidegate_base::{UnixMillis, session_claims, text::trim_credential};

use super::{
    SamlError, SamlMetadata, SamlRejection,
    recipient::matches_recipient,
    signature::is_signed,
    xml::{self, ASSERTION, PROTOCOL},
};
use crate::{
    Claims, FederatedIdentity,
    federated::{SESSION_KEY_BYTES_MAX, is_session_name},
};

/// Maximum length of a base64-encoded response (AWS, `AssumeRoleWithSAML`).
const RESPONSE_CHARS_MAX: usize = 100_000;
/// Maximum age of a response, as in AWS.
const REDEEM_MILLIS_MAX: u64 = 300_000;
/// How far ahead the provider's clock can be.
const CLOCK_SKEW_MILLIS: u64 = 60_000;
/// Maximum number of roles in a response.
const ROLES_MAX: usize = 500;
/// Maximum number of namespace declarations. Real responses have about ten.
const NAMESPACES_MAX: usize = 128;

const SUCCESS: &str = "urn:oasis:names:tc:SAML:2.0:status:Success";
const BEARER: &str = "urn:oasis:names:tc:SAML:2.0:cm:bearer";
const NAME_FORMAT: &str = "urn:oasis:names:tc:SAML:2.0:nameid-format:";
const AWS_ATTRIBUTE_PREFIX: &str = "https://aws.amazon.com/SAML/Attributes/";

/// Maps attribute names (OIDs and URLs) to condition keys (IAM User Guide, "Available keys for
/// SAML-based AWS STS federation").
const ATTRIBUTES: [(&str, &str); 30] = [
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.1", "edupersonaffiliation"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.2", "edupersonnickname"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.3", "edupersonorgdn"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.4", "edupersonorgunitdn"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.5", "edupersonprimaryaffiliation"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.6", "edupersonprincipalname"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.7", "edupersonentitlement"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.8", "edupersonprimaryorgunitdn"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.9", "edupersonscopedaffiliation"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.10", "edupersontargetedid"),
    ("urn:oid:1.3.6.1.4.1.5923.1.1.1.11", "edupersonassurance"),
    ("urn:oid:1.3.6.1.4.1.5923.1.2.1.2", "eduorghomepageuri"),
    ("urn:oid:1.3.6.1.4.1.5923.1.2.1.3", "eduorgidentityauthnpolicyuri"),
    ("urn:oid:1.3.6.1.4.1.5923.1.2.1.4", "eduorglegalname"),
    ("urn:oid:1.3.6.1.4.1.5923.1.2.1.5", "eduorgsuperioruri"),
    ("urn:oid:1.3.6.1.4.1.5923.1.2.1.6", "eduorgwhitepagesuri"),
    ("urn:oid:2.5.4.3", "cn"),
    ("http://schemas.xmlsoap.org/ws/2005/05/identity/claims/name", "name"),
    ("http://schemas.xmlsoap.org/claims/CommonName", "commonName"),
    ("http://schemas.xmlsoap.org/ws/2005/05/identity/claims/givenname", "givenName"),
    ("http://schemas.xmlsoap.org/ws/2005/05/identity/claims/surname", "surname"),
    ("http://schemas.xmlsoap.org/ws/2005/05/identity/claims/emailaddress", "mail"),
    ("http://schemas.microsoft.com/ws/2008/06/identity/claims/primarygroupsid", "primaryGroupSID"),
    ("urn:oid:2.5.4.41", "name"),
    ("urn:oid:2.5.4.42", "givenName"),
    ("urn:oid:2.5.4.4", "surname"),
    ("urn:oid:2.5.4.45", "x500UniqueIdentifier"),
    ("urn:oid:0.9.2342.19200300.100.1.1", "uid"),
    ("urn:oid:0.9.2342.19200300.100.1.3", "mail"),
    ("urn:oid:0.9.2342.19200300.100.1.45", "organizationStatus"),
];

/// The context that a response is validated against.
#[derive(Clone, Copy, Debug)]
pub struct SamlExpected<'a> {
    /// The recipient URLs and audiences that identify this cluster.
    pub recipients: &'a [String],
    /// The provider's 12-digit account id.
    pub account: &'a str,
    /// The provider's name in that account.
    pub provider: &'a str,
}

/// The contents of a verified response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SamlIdentity {
    /// The subject, condition keys, tags and source identity.
    pub identity: FederatedIdentity,
    /// `persistent`, `transient`, or the full name of another format.
    pub subject_type: String,
    /// A hash of the issuer, account and provider name. It distinguishes equal subjects from
    /// different providers.
    pub name_qualifier: String,
    /// The role and provider pairs in the `Role` attribute, in their original order.
    pub roles: Vec<(String, String)>,
    /// The session's name.
    pub session_name: String,
    /// The maximum session duration in seconds, if specified.
    pub session_seconds: Option<u32>,
    /// The time by which the session must end, regardless of the requested duration.
    pub session_until: Option<UnixMillis>,
    /// The id of the assertion.
    pub assertion_id: String,
    /// The signed `InResponseTo` id; `None` for an unsolicited response.
    pub in_response_to: Option<String>,
}

impl SamlIdentity {
    /// Returns true if the response lists this role with this provider, in either order.
    pub fn offers_role(&self, role: &str, provider: &str) -> bool {
        self.roles.iter().any(|(a, b)| (a == role && b == provider) || (a == provider && b == role))
    }
}

const fn malformed(reason: &'static str) -> SamlError {
    SamlError::Malformed(reason)
}

fn time(node: Node<'_, '_>, name: &str) -> Result<Option<u64>, SamlError> {
    let Some(text) = xml::attribute(node, name) else { return Ok(None) };
    UnixMillis::parse(text).map(|time| Some(time.0)).ok_or(malformed("invalid timestamp"))
}

/// Verifies a base64-encoded response and returns its contents. The identity is read only from
/// signed elements.
///
/// # Errors
///
/// A [`SamlRejection`] for the first check that fails.
pub fn verify_saml(
    response: &str,
    metadata: &SamlMetadata,
    expected: &SamlExpected<'_>,
    now: UnixMillis,
) -> Result<SamlIdentity, SamlRejection> {
    if response.len() > RESPONSE_CHARS_MAX {
        return Err(malformed("the response is too long").into());
    }
    let compact: String = trim_credential(response).split_ascii_whitespace().collect();
    let bytes =
        STANDARD.decode(compact).map_err(|_| malformed("the response is not valid base64"))?;
    let text =
        String::from_utf8(bytes).map_err(|_| malformed("the response is not valid UTF-8"))?;
    let document = xml::parse(&text, NAMESPACES_MAX).map_err(SamlError::from)?;
    let assertion = signed_assertion(&document, metadata)?;
    read_assertion(assertion, document.root_element(), metadata, expected, now).map_err(|error| {
        SamlRejection { error, subject: name_id(assertion).ok().map(|(_, subject)| subject) }
    })
}

/// Validates a signed assertion and returns its contents.
fn read_assertion(
    assertion: Node<'_, '_>,
    response: Node<'_, '_>,
    metadata: &SamlMetadata,
    expected: &SamlExpected<'_>,
    now: UnixMillis,
) -> Result<SamlIdentity, SamlError> {
    check_status(response)?;
    if issuer_of(response).is_some_and(|issuer| issuer != metadata.entity_id)
        || issuer_of(assertion).as_deref() != Some(&metadata.entity_id)
    {
        return Err(SamlError::Issuer);
    }
    let mut result = SamlIdentity::default();
    check_times(assertion, response, now)?;
    let (recipient, request) = check_audience_and_recipient(assertion, response, expected, now)?;
    result.in_response_to = request.filter(|id| !id.is_empty()).map(str::to_owned);
    // The ID is what detects a replayed assertion.
    let id = xml::attribute(assertion, "ID").filter(|id| !id.is_empty());
    id.ok_or(malformed("the assertion has no ID"))?.clone_into(&mut result.assertion_id);
    read_subject(assertion, metadata, expected, recipient, &mut result)?;
    read_attributes(assertion, &mut result)?;
    for statement in xml::children(assertion, ASSERTION, "AuthnStatement") {
        let until = time(statement, "SessionNotOnOrAfter")?.map(UnixMillis);
        if until.is_some_and(|until| until <= now) {
            return Err(SamlError::Expired);
        }
        result.session_until = result.session_until.into_iter().chain(until).min();
    }
    if let Some(message) = result.identity.validation_error() {
        return Err(SamlError::Attribute(message));
    }
    Ok(result)
}

/// Returns the response's only assertion if the provider signed either it or the whole response.
fn signed_assertion<'a>(
    document: &'a Document<'_>,
    metadata: &SamlMetadata,
) -> Result<Node<'a, 'a>, SamlError> {
    let root = document.root_element();
    if !xml::is_element(root, PROTOCOL, "Response")
        || xml::attribute(root, "Version") != Some("2.0")
    {
        return Err(malformed("the document is not a SAML 2.0 response"));
    }
    let mut ids: Vec<&str> = document
        .descendants()
        .flat_map(|node| node.attributes())
        .filter(|a| a.name().eq_ignore_ascii_case("id"))
        .map(|a| a.value())
        .collect();
    ids.sort_unstable();
    if ids.windows(2).any(|pair| matches!(pair, [a, b] if a == b)) {
        return Err(malformed("duplicate id"));
    }
    let count_elements =
        |name: &str| document.descendants().filter(|n| n.tag_name().name() == name).count();
    if count_elements("EncryptedAssertion") > 0 {
        return Err(malformed("encrypted assertions are not supported"));
    }
    // Ignoring one could hide a tag or a condition key from a `Deny`.
    if count_elements("EncryptedAttribute") > 0 {
        return Err(malformed("encrypted attributes are not supported"));
    }
    let assertion = xml::only_child(root, ASSERTION, "Assertion");
    let is_response_signed = is_signed(root, &metadata.keys)?;
    let Some(assertion) = assertion.filter(|_| count_elements("Assertion") == 1) else {
        // A failed authentication has no assertion, so report the status first.
        check_status(root)?;
        return Err(malformed("expected exactly one assertion"));
    };
    let is_assertion_signed = is_signed(assertion, &metadata.keys)?;
    if !(is_response_signed || is_assertion_signed) {
        return Err(SamlError::Signature);
    }
    Ok(assertion)
}

fn issuer_of(node: Node<'_, '_>) -> Option<String> {
    xml::only_child(node, ASSERTION, "Issuer").map(xml::text)
}

/// Returns the format and the value of the subject's `NameID`.
fn name_id<'a>(assertion: Node<'a, 'a>) -> Result<(&'a str, String), SamlError> {
    let name = xml::only_child(assertion, ASSERTION, "Subject")
        .and_then(|subject| xml::only_child(subject, ASSERTION, "NameID"))
        .ok_or(malformed("the subject has no NameID"))?;
    let subject = xml::text(name);
    if subject.is_empty() || subject.len() > SESSION_KEY_BYTES_MAX {
        return Err(malformed("the subject's NameID is empty or too long"));
    }
    Ok((xml::attribute(name, "Format").unwrap_or_default(), subject))
}

fn check_status(response: Node<'_, '_>) -> Result<(), SamlError> {
    let code = xml::only_child(response, PROTOCOL, "Status")
        .and_then(|status| xml::only_child(status, PROTOCOL, "StatusCode"))
        .and_then(|code| xml::attribute(code, "Value"));
    match code {
        Some(SUCCESS) => Ok(()),
        Some(_) => Err(SamlError::Rejected),
        None => Err(malformed("the status is missing")),
    }
}

fn check_times(
    assertion: Node<'_, '_>,
    response: Node<'_, '_>,
    now: UnixMillis,
) -> Result<(), SamlError> {
    let latest_allowed = now.0.saturating_add(CLOCK_SKEW_MILLIS);
    for node in [assertion, response] {
        let issued = time(node, "IssueInstant")?.ok_or(malformed("IssueInstant is missing"))?;
        if issued > latest_allowed {
            return Err(SamlError::NotYetValid);
        }
        if now.0 > issued.saturating_add(REDEEM_MILLIS_MAX) {
            return Err(SamlError::Expired);
        }
    }
    let conditions = xml::only_child(assertion, ASSERTION, "Conditions");
    let conditions = conditions.ok_or(malformed("the assertion has no conditions"))?;
    if time(conditions, "NotBefore")?.is_some_and(|from| from > latest_allowed) {
        return Err(SamlError::NotYetValid);
    }
    if time(conditions, "NotOnOrAfter")?.is_some_and(|until| until <= now.0) {
        return Err(SamlError::Expired);
    }
    Ok(())
}

/// Checks that the assertion is a bearer assertion for this cluster. Returns its recipient and its
/// `InResponseTo` id.
fn check_audience_and_recipient<'a>(
    assertion: Node<'a, 'a>,
    response: Node<'_, '_>,
    expected: &SamlExpected<'_>,
    now: UnixMillis,
) -> Result<(&'a str, Option<&'a str>), SamlError> {
    let is_accepted = |text: &str| expected.recipients.iter().any(|r| matches_recipient(r, text));
    if xml::attribute(response, "Destination").is_some_and(|d| !d.is_empty() && !is_accepted(d)) {
        return Err(SamlError::Recipient);
    }
    let conditions =
        xml::only_child(assertion, ASSERTION, "Conditions").ok_or(SamlError::Audience)?;
    let mut restrictions = xml::children(conditions, ASSERTION, "AudienceRestriction").peekable();
    restrictions.peek().ok_or(SamlError::Audience)?;
    let includes_us = |restriction: Node<'_, '_>| {
        xml::children(restriction, ASSERTION, "Audience").any(|a| is_accepted(&xml::text(a)))
    };
    // Every restriction must be satisfied independently (SAML core, section 2.5.1.4).
    if !restrictions.all(includes_us) {
        return Err(SamlError::Audience);
    }
    let subject = xml::only_child(assertion, ASSERTION, "Subject");
    let subject = subject.ok_or(malformed("the assertion has no subject"))?;
    let mut error = SamlError::Recipient;
    for confirmation in xml::children(subject, ASSERTION, "SubjectConfirmation") {
        let data = xml::only_child(confirmation, ASSERTION, "SubjectConfirmationData");
        let (Some(BEARER), Some(data)) = (xml::attribute(confirmation, "Method"), data) else {
            continue;
        };
        let Some(recipient) = xml::attribute(data, "Recipient").filter(|r| is_accepted(r)) else {
            continue;
        };
        match time(data, "NotOnOrAfter")? {
            Some(until) if until > now.0 => {
                return Ok((recipient, xml::attribute(data, "InResponseTo")));
            }
            Some(_) => error = SamlError::Expired,
            None => {}
        }
    }
    Err(error)
}

fn read_subject(
    assertion: Node<'_, '_>,
    metadata: &SamlMetadata,
    expected: &SamlExpected<'_>,
    recipient: &str,
    result: &mut SamlIdentity,
) -> Result<(), SamlError> {
    let (format, subject) = name_id(assertion)?;
    format.strip_prefix(NAME_FORMAT).unwrap_or(format).clone_into(&mut result.subject_type);
    let qualified = format!("{}{}/{}", metadata.entity_id, expected.account, expected.provider);
    let hash = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, qualified.as_bytes());
    result.name_qualifier = STANDARD.encode(hash);
    let identity = &mut result.identity;
    let [aud, iss, sub, sub_type, namequalifier, doc] = session_claims::SAML;
    let keys = [
        (aud, recipient),
        (iss, &metadata.entity_id),
        (sub, &subject),
        (sub_type, &result.subject_type),
        (namequalifier, &result.name_qualifier),
        (doc, &format!("{}/{}", expected.account, expected.provider)),
    ];
    let keys = keys.into_iter().filter(|(_, value)| !value.is_empty());
    let keys = keys.map(|(name, value)| (format!("saml:{name}"), vec![value.to_owned()]));
    identity.claims = Claims::verified(keys);
    identity.issuer.clone_from(&metadata.entity_id);
    recipient.clone_into(&mut identity.audience);
    identity.subject = subject;
    Ok(())
}

fn read_attributes(assertion: Node<'_, '_>, result: &mut SamlIdentity) -> Result<(), SamlError> {
    let statements = xml::children(assertion, ASSERTION, "AttributeStatement");
    let mut names: Vec<String> = Vec::new();
    for attribute in statements.flat_map(|s| xml::children(s, ASSERTION, "Attribute")) {
        let Some(name) = xml::attribute(attribute, "Name") else { continue };
        let values = attribute_values(attribute);
        if let Some(aws_name) = name.strip_prefix(AWS_ATTRIBUTE_PREFIX) {
            if names.iter().any(|n| n == aws_name) && aws_name != "Role" {
                return Err(SamlError::Attribute(format!(
                    "{aws_name} is duplicated in AuthnResponse"
                )));
            }
            names.push(aws_name.to_owned());
            let values = values.ok_or_else(|| {
                SamlError::Attribute(format!("{aws_name:.128} must be text in AuthnResponse"))
            })?;
            read_aws_attribute(aws_name, values, result)?;
            continue;
        }
        let has_no_value = values.as_ref().is_some_and(Vec::is_empty);
        if let Some((_, key)) = ATTRIBUTES.iter().find(|(known, _)| *known == name)
            && !has_no_value
        {
            result.identity.claims.add(format!("saml:{key}"), values);
        }
    }
    if result.roles.is_empty() {
        return Err(SamlError::Attribute("Role is required in AuthnResponse".to_owned()));
    }
    if result.session_name.is_empty() {
        return Err(SamlError::Attribute(
            "RoleSessionName is required in AuthnResponse".to_owned(),
        ));
    }
    if !is_session_name(&result.session_name) {
        let message = "RoleSessionName in AuthnResponse must match [a-zA-Z_0-9+=,.@-]{2,64}";
        return Err(SamlError::Attribute(message.to_owned()));
    }
    Ok(())
}

/// Returns an attribute's values, or `None` if one of them is not text.
fn attribute_values(attribute: Node<'_, '_>) -> Option<Vec<String>> {
    let mut values = Vec::new();
    for value in xml::children(attribute, ASSERTION, "AttributeValue") {
        // `eduPersonTargetedID` wraps its text in a `NameID`.
        let is_wrapped =
            value.children().filter(Node::is_element).count() == 1 && xml::text(value).is_empty();
        let element = match xml::only_child(value, ASSERTION, "NameID") {
            Some(name_id) if is_wrapped => name_id,
            _ => value,
        };
        if element.first_element_child().is_some() {
            return None;
        }
        values.push(xml::text(element));
    }
    Some(values)
}

/// Reads an attribute that AWS defines.
fn read_aws_attribute(
    name: &str,
    values: Vec<String>,
    result: &mut SamlIdentity,
) -> Result<(), SamlError> {
    let one = || match values.as_slice() {
        [one] => Ok(one.clone()),
        _ => Err(SamlError::Attribute(format!("{name:.128} must have one value in AuthnResponse"))),
    };
    match name {
        "Role" => {
            for pair in &values {
                let (a, b) = pair.split_once(',').ok_or_else(|| {
                    SamlError::Attribute(
                        "Role in AuthnResponse must name a role and a provider".to_owned(),
                    )
                })?;
                result.roles.push((a.trim().to_owned(), b.trim().to_owned()));
            }
            if result.roles.len() > ROLES_MAX {
                return Err(malformed("too many roles"));
            }
        }
        "RoleSessionName" => result.session_name = one()?,
        "SessionDuration" => {
            let seconds = one()?.parse().ok().filter(|s| (900..=43_200).contains(s));
            let out_of_range = || {
                SamlError::Attribute(
                    "SessionDuration in AuthnResponse must be between 900 and 43200".to_owned(),
                )
            };
            result.session_seconds = Some(seconds.ok_or_else(out_of_range)?);
        }
        "SourceIdentity" => result.identity.source_identity = Some(one()?),
        "TransitiveTagKeys" => result.identity.transitive_tag_keys = values,
        tag => {
            if let Some(key) = tag.strip_prefix("PrincipalTag:") {
                result.identity.tags.push((key.to_owned(), one()?));
            }
        }
    }
    Ok(())
}
