//! Identity providers from which anyone can obtain a token (AWS, "Identity-provider controls for
//! shared OIDC providers").

/// Each provider's issuer, with the claims that identify a tenant.
const PROVIDERS: [(&str, &[&str]); 17] = [
    // Any service account can request a token with any `oaud`.
    ("accounts.google.com", &["aud", "sub"]),
    ("agent.buildkite.com", &["sub"]),
    ("api.pulumi.com/oidc", &["aud", "sub"]),
    ("app.terraform.io", &["sub"]),
    ("cognito-identity.amazonaws.com", &["aud", "sub"]),
    ("gitlab.com", &["sub"]),
    ("graph.facebook.com", &["app_id", "id"]),
    ("oidc.codefresh.io", &["sub"]),
    ("oidc.vercel.com", &["aud", "sub"]),
    ("proidc.upbound.io", &["sub"]),
    ("sandboxes.cloud", &["aud"]),
    ("scalr.io", &["sub"]),
    ("studio.datachain.ai/api", &["sub"]),
    (
        "token.actions.githubusercontent.com",
        &["sub", "repository", "repository_id", "repository_owner", "repository_owner_id"],
    ),
    ("tokens.cloud.shisho.dev", &["sub"]),
    ("vstoken.actions.githubusercontent.com", &["sub"]),
    ("www.amazon.com", &["app_id", "user_id"]),
];

/// The beginnings of subjects in which the tenant's name comes next.
const SUBJECT_PREFIXES: [&str; 8] = [
    "account:",
    "organization:",
    "owner:",
    "project_path:",
    "pulumi:deploy:org:",
    "repo:",
    "repository_owner:",
    "repository_owner_id:",
];

/// Returns the issuer of a `Federated` principal, given by domain or ARN, if it is shared.
pub(crate) fn issuer(provider: &str) -> Option<&'static str> {
    let name = provider.split_once(":oidc-provider/").map_or(provider, |(_, name)| name);
    let mut issuers = PROVIDERS.iter().map(|(issuer, _)| *issuer);
    issuers.find(|issuer| issuer.eq_ignore_ascii_case(name.trim_end_matches('/')))
}

/// Returns the shared issuer whose tenants the lowercase condition `key` identifies.
pub(crate) fn issuer_of_tenant_key(key: &str) -> Option<&'static str> {
    let (name, claim) = key.rsplit_once(':')?;
    let found =
        PROVIDERS.iter().find(|(issuer, claims)| *issuer == name && claims.contains(&claim));
    found.map(|(issuer, _)| *issuer)
}

/// Returns `true` if all subjects that start with `head` belong to one tenant.
pub(crate) fn names_tenant(head: &str) -> bool {
    let mut rests = SUBJECT_PREFIXES.iter().filter_map(|prefix| head.strip_prefix(*prefix));
    rests.any(|rest| rest.contains([':', '/', '@']))
}
