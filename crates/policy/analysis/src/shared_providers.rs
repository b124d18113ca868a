//! Identity providers from which anyone can obtain a token (AWS, "Identity-provider controls for
//! shared OIDC providers").
//!
//! A *tenant* is one customer of such a provider. A trust policy that does not test a claim which
//! identifies the tenant trusts all of them.

struct Provider {
    issuer: &'static str,
    /// The claims that identify a tenant.
    tenant_claims: &'static [&'static str],
}

const PROVIDERS: &[Provider] = &[
    // Any service account can request a token with any `oaud`.
    Provider { issuer: "accounts.google.com", tenant_claims: &["aud", "sub"] },
    Provider { issuer: "agent.buildkite.com", tenant_claims: &["sub"] },
    Provider { issuer: "api.pulumi.com/oidc", tenant_claims: &["aud", "sub"] },
    Provider { issuer: "app.terraform.io", tenant_claims: &["sub"] },
    Provider { issuer: "cognito-identity.amazonaws.com", tenant_claims: &["aud", "sub"] },
    Provider { issuer: "gitlab.com", tenant_claims: &["sub"] },
    Provider { issuer: "graph.facebook.com", tenant_claims: &["app_id", "id"] },
    Provider { issuer: "oidc.codefresh.io", tenant_claims: &["sub"] },
    Provider { issuer: "oidc.vercel.com", tenant_claims: &["aud", "sub"] },
    Provider { issuer: "proidc.upbound.io", tenant_claims: &["sub"] },
    Provider { issuer: "sandboxes.cloud", tenant_claims: &["aud"] },
    Provider { issuer: "scalr.io", tenant_claims: &["sub"] },
    Provider { issuer: "studio.datachain.ai/api", tenant_claims: &["sub"] },
    Provider {
        issuer: "token.actions.githubusercontent.com",
        tenant_claims: &[
            "sub",
            "repository",
            "repository_id",
            "repository_owner",
            "repository_owner_id",
        ],
    },
    Provider { issuer: "tokens.cloud.shisho.dev", tenant_claims: &["sub"] },
    Provider { issuer: "vstoken.actions.githubusercontent.com", tenant_claims: &["sub"] },
    Provider { issuer: "www.amazon.com", tenant_claims: &["app_id", "user_id"] },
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
    let name = name.trim_end_matches('/');
    let found = PROVIDERS.iter().find(|provider| provider.issuer.eq_ignore_ascii_case(name))?;
    Some(found.issuer)
}

/// Returns the shared issuer whose tenants the lowercase condition `key` identifies.
pub(crate) fn issuer_of_tenant_key(key: &str) -> Option<&'static str> {
    let (name, claim) = key.rsplit_once(':')?;
    let found = PROVIDERS.iter().find(|provider| provider.issuer == name)?;
    found.tenant_claims.contains(&claim).then_some(found.issuer)
}

/// Returns `true` if all subjects that start with `head` belong to one tenant.
pub(crate) fn names_tenant(head: &str) -> bool {
    // The tenant's name is complete only if a separator follows it.
    SUBJECT_PREFIXES
        .iter()
        .filter_map(|prefix| head.strip_prefix(*prefix))
        .any(|rest| rest.contains([':', '/', '@']))
}
