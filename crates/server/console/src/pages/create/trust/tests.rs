//! Checks the conditions that each template produces, and the input that it rejects.

use super::*;

const REPOSITORY: &str = "owner=acme&repository=app";
const ISSUER: &str = "provider=arn:aws:iam::111122223333:oidc-provider/id.example&audience=app";

/// Returns the statement's conditions, or the error message. The first value of a field counts.
fn conditions(trust: Trust, form: &str) -> Result<Value, String> {
    let saml_recipients = vec!["https://iam.example/saml".to_owned()];
    let scope = Scope { partition: "aws", account: "111122223333", saml_recipients };
    let field = |name: &str| {
        let mut pairs = form.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| *key == name).map_or("", |(_, value)| value)
    };
    let (policy, _) = trust.policy(&scope, &field).map_err(|error| error.message)?;
    let policy: Value = serde_json::from_str(&policy).unwrap();
    Ok(policy.pointer("/Statement/0/Condition").cloned().unwrap_or_default())
}

#[test]
fn templates_restrict_audience_and_subject() {
    let (aud, sub) = (format!("{GITHUB_HOST}:aud"), format!("{GITHUB_HOST}:sub"));
    let exact = |subject: &str| json!({"StringEquals": {&aud: DEFAULT_AUDIENCE, &sub: subject}});
    for (trust, form, expected) in [
        (
            Trust::GitHub,
            format!("{REPOSITORY}&branch=main&wildcards=true"),
            exact("repo:acme/app:ref:refs/heads/main"),
        ),
        (
            Trust::GitHub,
            "owner=acme@1&repository=app@2&environment=eu:prod".to_owned(),
            exact("repo:acme@1/app@2:environment:eu%3Aprod"),
        ),
        (
            Trust::GitHub,
            format!("{REPOSITORY}&branch=v*&wildcards=true"),
            json!({
                "StringEquals": {&aud: DEFAULT_AUDIENCE},
                "StringLike": {&sub: "repo:acme/app:ref:refs/heads/v*"},
            }),
        ),
        (
            Trust::Oidc,
            format!(r#"{ISSUER}&subject=a"}},\"#),
            json!({"StringEquals": {"id.example:aud": "app", "id.example:sub": "a\"},\\"}}),
        ),
        (
            Trust::Saml,
            "provider=arn:aws:iam::111122223333:saml-provider/okta".to_owned(),
            json!({"StringLike": {"SAML:aud": ["https://iam.example/saml"]}}),
        ),
        (
            Trust::OtherAccount,
            "account=4444-5555-6666&mfa=true&external_id=x-1".to_owned(),
            json!({
                "Bool": {"aws:MultiFactorAuthPresent": "true"},
                "StringEquals": {"sts:ExternalId": "x-1"},
            }),
        ),
    ] {
        assert_eq!(conditions(trust, &form), Ok(expected), "{form}");
    }
}

#[test]
fn templates_reject_input_that_widens_trust() {
    let github = format!("provider=arn:aws:iam::111122223333:oidc-provider/{GITHUB_HOST}");
    for (trust, form, message) in [
        (Trust::OtherAccount, "account=*".to_owned(), "12 digits"),
        (Trust::GitHub, REPOSITORY.to_owned(), "either a branch"),
        (Trust::GitHub, format!("{REPOSITORY}&branch=a&environment=b"), "either a branch"),
        (Trust::GitHub, format!("{REPOSITORY}&branch=*"), "wildcard"),
        (Trust::GitHub, format!("{REPOSITORY}&branch=${{aws:userid}}"), "policy variables"),
        (Trust::GitHub, format!("owner=ac*&{REPOSITORY}&branch=a&wildcards=true"), "one GitHub"),
        (Trust::GitHub, "owner=acme&repository=a:b&branch=a".to_owned(), "without its owner"),
        (Trust::Oidc, ISSUER.to_owned(), "subject is required"),
        (Trust::Oidc, format!("audience=&{ISSUER}&subject=a"), "audience is required"),
        (Trust::Oidc, format!("{ISSUER}&subject=*:*&wildcards=true"), "more specific"),
        (Trust::Oidc, format!("{github}&{ISSUER}&subject=repo:*&wildcards=true"), "repo:OWNER/"),
        (Trust::Saml, "provider=*".to_owned(), "Choose a provider"),
    ] {
        let error = conditions(trust, &form).unwrap_err();
        assert!(error.contains(message), "{form}: {error}");
    }
}
