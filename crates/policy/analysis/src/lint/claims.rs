//! Lints for claims of identity providers that sessions do not carry, or that users can edit.

use std::collections::BTreeSet;

use tidegate_base::session_claims;
use tidegate_policy::{PolicyKind, catalog, internals::Comparison};

use super::{
    Diagnostics, LintCode, variables,
    view::{SpannedStr, StatementView},
};

/// The parts of a user's profile (`OpenID` Connect Core, sections 5.1 and 5.7).
const EDITABLE_OIDC_CLAIMS: [&str; 8] = [
    "email",
    "family_name",
    "given_name",
    "middle_name",
    "name",
    "nickname",
    "phone_number",
    "preferred_username",
];
/// The SAML attributes that correspond to them.
const EDITABLE_SAML_CLAIMS: [&str; 7] =
    ["cn", "commonName", "eduPersonNickname", "givenName", "mail", "name", "surname"];
/// AWS documents this key, and Google's service accounts cannot change their addresses.
const GOOGLE_EMAIL: &str = "accounts.google.com:email";

/// A condition key that refers to a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Claim<'a> {
    /// The key without the provider.
    name: &'a str,
    pub(super) is_saml: bool,
}

impl<'a> Claim<'a> {
    /// Parses `saml:NAME` or `HOST[:PORT][/PATH]:NAME`. The name can contain colons.
    pub(super) fn parse(key: &'a str) -> Option<Self> {
        // An IPv6 address in brackets has colons of its own.
        let after_ipv6 = key.strip_prefix('[').and_then(|rest| rest.split_once(']'));
        let (prefix, rest) = after_ipv6.map_or(key, |(_, rest)| rest).split_once(':')?;
        if let Some((port_and_path, name)) = rest.split_once(':')
            && port_and_path.split('/').next().is_some_and(|port| port.parse::<u16>().is_ok())
        {
            return Some(Self { name, is_saml: false });
        }

        let is_saml = prefix.eq_ignore_ascii_case("saml");
        let is_url = after_ipv6.is_some() || prefix.contains(['.', '/']);
        // A host without a dot looks like a service, but this name is specific to OIDC.
        let is_oidc_name = rest.eq_ignore_ascii_case("preferred_username");
        (is_saml || is_url || is_oidc_name).then_some(Self { name: rest, is_saml })
    }

    /// Returns the claims that a session keeps from this kind of provider.
    pub(super) fn session_claims(self) -> &'static [&'static str] {
        if self.is_saml { &session_claims::SAML } else { &session_claims::OIDC }
    }

    fn is_among(self, names: &[&str]) -> bool {
        names.iter().any(|name| name.eq_ignore_ascii_case(self.name))
    }
}

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let sees_all_claims = is_about_federation(view);
    let mut reported = BTreeSet::new();
    let mut report_once = |code: LintCode, key: SpannedStr<'_>| {
        if reported.insert((code, key.text.to_ascii_lowercase())) {
            diagnostics.add(code, key);
        }
    };

    for KeyUse { key, reads_value } in key_uses(view) {
        let Some(claim) = Claim::parse(key.text) else { continue };
        // The reference has keys of AWS's built-in providers, such as `graph.facebook.com:id`, and
        // an account's services can define keys with any name.
        if !claim.is_saml && view.catalog.condition_key(key.text).is_some() {
            continue;
        }

        // A misspelled SAML key has a finding of its own.
        let exists = !claim.is_saml || catalog::condition_key(key.text).is_some();
        if exists && !sees_all_claims && !claim.is_among(claim.session_claims()) {
            report_once(LintCode::ClaimNotInSession, key);
        }
        if reads_value && is_editable(view, claim, key.text) {
            report_once(LintCode::UserEditableClaim, key);
        }
    }
}

/// One occurrence of a condition key in a statement.
struct KeyUse<'a> {
    key: SpannedStr<'a>,
    /// False if only the key's presence is tested.
    reads_value: bool,
}

fn key_uses<'a>(view: &'a StatementView<'a>) -> impl Iterator<Item = KeyUse<'a>> {
    let in_variables = variables::keys(view).map(|key| KeyUse { key, reads_value: true });
    let in_conditions = view.conditions.iter().map(|condition| KeyUse {
        key: condition.key,
        reads_value: condition.entry.operator.comparison != Comparison::Null,
    });
    in_variables.chain(in_conditions)
}

/// Returns `true` if the statement is meant for the exchange of a token or an assertion, which sees
/// every claim. The caller of `sts:AssumeRole` already has a session.
fn is_about_federation(view: &StatementView<'_>) -> bool {
    let Some(actions) = view.positive_actions() else { return view.kind == PolicyKind::Trust };
    let is_chaining =
        actions.iter().all(|action| action.text.eq_ignore_ascii_case("sts:AssumeRole"));
    let is_sts = actions.iter().all(|action| action.text.to_ascii_lowercase().starts_with("sts:"));
    match view.kind {
        PolicyKind::Trust => !is_chaining,
        PolicyKind::Resource | PolicyKind::ResourceControl => is_sts && !is_chaining,
        PolicyKind::Identity
        | PolicyKind::Boundary
        | PolicyKind::Session
        | PolicyKind::ServiceControl => false,
    }
}

/// Returns `true` if users can often choose the claim's value, and the statement does not test
/// whether the provider verified it, as with `email_verified`.
fn is_editable(view: &StatementView<'_>, claim: Claim<'_>, key: &str) -> bool {
    if claim.is_saml {
        return claim.is_among(&EDITABLE_SAML_CLAIMS);
    }
    if !claim.is_among(&EDITABLE_OIDC_CLAIMS) || key.eq_ignore_ascii_case(GOOGLE_EMAIL) {
        return false;
    }
    let verified = format!("{key}_verified");
    !view.conditions.iter().any(|condition| condition.key.text.eq_ignore_ascii_case(&verified))
}

#[cfg(test)]
mod tests;
