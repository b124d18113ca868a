//! OIDC and SAML identity providers, and the roles that trust them.

use tidegate_model::AccountState;
use tidegate_policy::{
    ConditionEntry, PolicyDocument, PolicyKind, PrincipalBlock, Statement, StatementEffect,
    iam_arn,
    internals::{Comparison, Qualifier},
};

use super::{
    create::trust::{DEFAULT_AUDIENCE, GITHUB_HOST},
    sign_in_settings,
};
use crate::{
    context::PageContext,
    form::{Field, Form, Input},
    html::Html,
    humanize::{self, provider_name},
    kind::Kind,
    layout::{DetailPage, Page},
    node::ConsoleError,
    request::link,
    section::{Link, Row, Section, next_page_link},
    xml::Xml,
};

/// Roles per page.
const ROLES_MAX: usize = 50;
const METADATA: Input = Input::TextArea { file: "metadata.xml" };

pub(crate) fn page_url(arn: &str) -> String {
    link("/provider", &[("name", arn)])
}

/// Creates a provider's row, with a link if the user may perform the action `get` on it.
fn provider_row(ctx: &PageContext<'_>, arn: &str, get: &str, text: &str) -> Row {
    let row = Row::new(provider_name(arn), text);
    if ctx.may(get, arn) { row.linked(page_url(arn)) } else { row }
}

pub(crate) async fn list(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let lead = "Let workloads and people assume roles with an identity from another system, \
        without an access key.";
    let sections =
        vec![oidc_list(ctx).await, saml_list(ctx).await, sign_in_settings::overview(ctx).await];
    Ok(DetailPage::new("Identity providers", lead, sections).into())
}

async fn oidc_list(ctx: &PageContext<'_>) -> Html {
    let mut section = Section::new("OpenID Connect");
    let listed =
        section.or_note(ctx.iam_if_permitted("ListOpenIDConnectProviders", "*", &[]).await);
    let mut has_github = false;
    for provider in listed.list("OpenIDConnectProviderList") {
        let arn = provider.get("Arn");
        let is_github = provider_name(arn) == GITHUB_HOST;
        has_github |= is_github;
        let text = if is_github { "GitHub Actions" } else { "" };
        section.rows.push(provider_row(ctx, arn, "iam:GetOpenIDConnectProvider", text));
    }
    // The preset tells the two forms apart after an error.
    let create =
        |label, preset| Form::iam("CreateOpenIDConnectProvider", label).hidden("preset", preset);
    let audience = Field::text("ClientIDList.member.1", "Audience (client ID)");
    if !has_github {
        let github = create("Add GitHub Actions", "github")
            .resource(&ctx.arn(&format!("oidc-provider/{GITHUB_HOST}")))
            .hidden("Url", &format!("https://{GITHUB_HOST}"))
            .dialog(
                "Add GitHub Actions",
                "This grants no access yet. Next, create a role that trusts one repository.",
            )
            .field(audience.clone().value(DEFAULT_AUDIENCE));
        section.actions.push(github.into_html(ctx));
    }
    let other = create("Add OIDC provider", "none")
        .dialog(
            "Add an OpenID Connect provider",
            "The URL is the iss claim of its tokens, and the audience is the aud claim. A \
             thumbprint is needed only if a private CA issued the provider’s certificate.",
        )
        .field(Field::text("Url", "Provider URL (https://…)"))
        .field(audience)
        .field(Field::text("ThumbprintList.member.1", "Thumbprint (optional)").optional());
    section.actions.push(other.into_html(ctx));
    section.into_html_or("No OIDC providers.")
}

async fn saml_list(ctx: &PageContext<'_>) -> Html {
    let mut section = Section::new("SAML");
    let listed = section.or_note(ctx.iam_if_permitted("ListSAMLProviders", "*", &[]).await);
    for provider in listed.list("SAMLProviderList") {
        let text = format!("Created {}", ctx.ago(provider.time("CreateDate")));
        let row = provider_row(ctx, provider.get("Arn"), "iam:GetSAMLProvider", &text);
        section.rows.push(row.warning_if(is_expired(ctx, provider), "Metadata expired."));
    }
    let create = Form::iam("CreateSAMLProvider", "Add SAML provider")
        .dialog(
            "Add a SAML provider",
            "Download the metadata from the provider, and paste it here.",
        )
        .field(Field::text("Name", "Name"))
        .field(Field::new("SAMLMetadataDocument", "Metadata (XML)", METADATA));
    section.actions.push(create.into_html(ctx));
    section.into_html_or("No SAML providers.")
}

fn is_expired(ctx: &PageContext<'_>, provider: &Xml) -> bool {
    provider.time("ValidUntil").is_some_and(|until| until.0 <= ctx.viewer.now.0)
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let arn = ctx.query("name");
    let resource = humanize::resource_part(arn).and_then(|resource| resource.split_once('/'));
    let (kind, parameter, is_oidc) = match resource {
        Some(("oidc-provider", _)) => ("OpenIDConnect", "OpenIDConnectProviderArn", true),
        Some(("saml-provider", _)) => ("SAML", "SAMLProviderArn", false),
        _ => return Err(ConsoleError::invalid("The URL does not specify a provider’s ARN.")),
    };
    let details = ctx.iam(&format!("Get{kind}Provider"), &[(parameter, arn)]).await?;
    let form = |operation: &str, label: &str| {
        Form::iam(operation, label).resource(arn).hidden(parameter, arn)
    };
    let name = provider_name(arn);
    let mut sections = vec![trusting_roles(ctx, arn).await];
    if is_oidc {
        let audiences: Vec<&str> =
            details.list("ClientIDList").iter().map(|id| id.text.as_str()).collect();
        sections
            .extend([audience_section(ctx, &audiences, form), thumbprints(ctx, &details, form)]);
        // GitHub issues these tokens only to workflows.
        if name != GITHUB_HOST {
            sections.push(sign_in_settings::section(ctx, arn, Some(&audiences)).await);
        }
    } else {
        sections.push(metadata(ctx, &details, form));
        sections.push(sign_in_settings::section(ctx, arn, None).await);
    }
    let mut manage = Section::new("Manage provider").with_note(arn);
    let delete = form(&format!("Delete{kind}Provider"), "Delete provider").dialog(
        format!("Delete {name}?"),
        "No one will be able to assume a role or sign in through it, and its console sessions \
         end. The roles are not deleted.",
    );
    manage.actions.push(delete.into_html(ctx));
    sections.push(manage.into_html());
    let protocol = if is_oidc { "OpenID Connect" } else { "SAML" };
    let lead = format!("{protocol} provider, created {}.", ctx.ago(details.time("CreateDate")));
    Ok(DetailPage::new(name, lead, sections).into())
}

fn audience_section(
    ctx: &PageContext<'_>,
    audiences: &[&str],
    form: impl Fn(&str, &str) -> Form,
) -> Html {
    let mut section = Section::new("Audiences");
    for audience in audiences {
        let remove = form("RemoveClientIDFromOpenIDConnectProvider", "Remove")
            .hidden("ClientID", audience)
            .dialog(format!("Remove {audience}?"), "Tokens for this audience will be rejected.");
        section.rows.push(Row::new(*audience, "").action(remove.into_html(ctx)));
    }
    let add = form("AddClientIDToOpenIDConnectProvider", "Add audience")
        .dialog("Add an audience", "Tokens whose aud claim has this value will be accepted.")
        .field(Field::text("ClientID", "Audience (client ID)"));
    section.actions.push(add.into_html(ctx));
    section.into_html_or("No audiences, so every token is rejected.")
}

fn thumbprints(ctx: &PageContext<'_>, details: &Xml, form: impl Fn(&str, &str) -> Form) -> Html {
    let mut section = Section::new("Thumbprints");
    section.notes.extend(details.list("ThumbprintList").iter().map(|item| item.text.clone()));
    let replace = form("UpdateOpenIDConnectProviderThumbprint", "Set thumbprint")
        .dialog(
            "Set the thumbprint",
            "The SHA-1 hash of the provider’s TLS certificate or of its CA’s. It replaces all \
             current thumbprints.",
        )
        .field(Field::text("ThumbprintList.member.1", "Thumbprint (40 hexadecimal digits)"));
    section.actions.push(replace.into_html(ctx));
    section.into_html_or("None. A certificate from a public CA needs no thumbprint.")
}

fn metadata(ctx: &PageContext<'_>, details: &Xml, form: impl Fn(&str, &str) -> Form) -> Html {
    let mut section = Section::new("Metadata");
    let text = details.get("SAMLMetadataDocument");
    let document = roxmltree::Document::parse(text).ok();
    let issuer = document.iter().flat_map(roxmltree::Document::descendants);
    let issuer = issuer.filter_map(|node| node.attribute("entityID")).take(1);
    section.rows.extend(issuer.map(|issuer| Row::new("Issuer", issuer)));
    section.rows.extend(details.time("ValidUntil").map(|until| {
        Row::new("Valid until", humanize::date(until))
            .warning_if(is_expired(ctx, details), "Expired")
    }));
    let edit = form("UpdateSAMLProvider", "Edit metadata")
        .dialog(
            "Edit the metadata",
            "Only responses that are signed with a certificate in this document will be accepted.",
        )
        .field(Field::new("SAMLMetadataDocument", "Metadata (XML)", METADATA).value(text));
    section.actions.push(edit.into_html(ctx));
    section.into_html()
}

/// A role whose trust policy has an `Allow` statement for a provider.
struct TrustingRole {
    name: String,
    path: String,
    /// The conditions of each such statement, as text.
    conditions: Vec<String>,
    /// True if one of the statements has no condition that selects identities.
    allows_any_identity: bool,
}

/// Returns the first roles from the name `start` on that trust the provider, one more than fit a
/// page.
fn find_trusting_roles(account: &AccountState, arn: &str, start: &str) -> Vec<TrustingRole> {
    // Well-known OIDC providers can be named by their domain.
    let domain = iam_arn::qualified_name(arn, "oidc-provider");
    let names_provider = |statement: &&Statement| match &statement.principals {
        PrincipalBlock::Principal(principals) if statement.effect == StatementEffect::Allow => {
            principals.iter().any(|(kind, name)| {
                &**kind == "Federated" && (&**name == arn || Some(&**name) == domain)
            })
        }
        _ => false,
    };
    let roles = account.roles_from(start).map(|role| &role.value).filter_map(|role| {
        let document = PolicyDocument::parse(&role.trust_policy, PolicyKind::Trust).ok()?;
        let statements: Vec<_> = document.statements().iter().filter(names_provider).collect();
        (!statements.is_empty()).then(|| TrustingRole {
            name: role.name.clone(),
            path: role.path.clone(),
            conditions: statements
                .iter()
                .map(|statement| conditions(statement))
                .filter(|text| !text.is_empty())
                .collect(),
            allows_any_identity: statements
                .iter()
                .any(|statement| !statement.conditions.iter().any(selects_identities)),
        })
    });
    roles.take(ROLES_MAX + 1).collect()
}

fn is_audience(key: &str) -> bool {
    key.rsplit(':').next().is_some_and(|claim| claim.eq_ignore_ascii_case("aud"))
}

/// Returns whether a condition requires a claim other than the audience to have specific values.
fn selects_identities(entry: &ConditionEntry) -> bool {
    let (key, operator) = (entry.key.to_ascii_lowercase(), entry.operator);
    let is_claim = !["aws:", "sts:"].iter().any(|prefix| key.starts_with(prefix));
    // These operators also accept a token that lacks the claim, but every token has a subject.
    let is_optional = !key.ends_with(":sub")
        && (operator.if_exists || operator.qualifier == Qualifier::ForAllValues);
    is_claim
        && !is_audience(&key)
        && !is_optional
        && !operator.negated
        && !matches!(operator.comparison, Comparison::Null | Comparison::Bool)
        && entry.values.iter().all(|value| value.contains(char::is_alphanumeric))
}

/// Summarizes the conditions other than the audience, as in `sub StringLike repo:acme/app:*`.
fn conditions(statement: &Statement) -> String {
    let entries = statement.conditions.iter().filter(|entry| !is_audience(&entry.key));
    let texts: Vec<String> = entries
        .map(|entry| {
            let claim = entry.key.rsplit(':').next().unwrap_or_default();
            format!("{claim} {} {}", entry.operator, entry.values.join(", "))
        })
        .collect();
    texts.join(" and ")
}

async fn load_trusting_roles(
    ctx: &PageContext<'_>,
    arn: &str,
) -> Result<Vec<TrustingRole>, ConsoleError> {
    // `ListRoles` returns the trust policies.
    let account = ctx.list_snapshot(Kind::Role).await?.account;
    let (arn, start) = (arn.to_owned(), ctx.query("from").to_ascii_lowercase());
    ctx.compute(move || find_trusting_roles(&account, &arn, &start)).await
}

async fn trusting_roles(ctx: &PageContext<'_>, arn: &str) -> Html {
    let mut section = Section::new("Roles");
    let roles = section.or_note(load_trusting_roles(ctx, arn).await);
    for role in roles.iter().take(ROLES_MAX) {
        let row = Row::new(&*role.name, role.conditions.join("; "))
            .warning_if(role.allows_any_identity, "Not limited to specific identities");
        let role_arn = ctx.arn(&format!("role{}{}", role.path, role.name));
        let may_view = ctx.may("iam:GetRole", &role_arn);
        section.rows.push(if may_view { row.linked(Kind::Role.page_url(&role.name)) } else { row });
    }
    if ctx.is_offered("iam:CreateRole") {
        section.actions.push(Link::new("Create role", new_role_url(arn)).into_html());
    }
    if let Some(next) = roles.get(ROLES_MAX) {
        section.actions.extend(next_page_link(ctx, "from", &next.name));
    }
    section.into_html_or("No role’s trust policy names this provider.")
}

fn new_role_url(arn: &str) -> String {
    let template = match provider_name(arn) {
        GITHUB_HOST => "github",
        _ if iam_arn::has_type(arn, "oidc-provider") => "oidc",
        _ => "saml",
    };
    link("/roles/new", &[("template", template), ("provider", arn)])
}
