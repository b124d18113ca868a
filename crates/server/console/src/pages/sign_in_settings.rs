//! The section and the forms that enable an identity provider for console sign-in.

use tidegate_proto::iam::v1 as pb;

use crate::{
    command::Command,
    context::PageContext,
    form::{Field, Form, Input},
    html::Html,
    humanize::provider_name,
    node::ConsoleError,
    outcome::Outcome,
    request::link,
    section::{Row, Section},
};

pub(super) const SERVICE: &str = "/tidegate.iam.v1.SignInService";

pub(super) async fn get(
    ctx: &PageContext<'_>,
) -> Result<pb::GetSignInSettingsResponse, ConsoleError> {
    ctx.require("tidegate:GetSignInSettings", "*")?;
    let request = pb::GetSignInSettingsRequest::default();
    ctx.grpc(&format!("{SERVICE}/GetSignInSettings"), &request).await
}

fn disable_form(ctx: &PageContext<'_>, name: &str) -> Html {
    Form::tidegate("DeleteSignInProvider", "Disable sign-in")
        .resource("*")
        .hidden("name", name)
        .dialog(
            format!("Disable sign-in with {name}?"),
            "Everyone who signed in this way is signed out. The identity provider is not deleted.",
        )
        .command(Command::new("tidegate sign-in delete-provider").value("", name))
        .into_html(ctx)
}

/// Lists all providers that are enabled for sign-in.
pub(super) async fn overview(ctx: &PageContext<'_>) -> Html {
    let mut section = Section::new("Console sign-in");
    for provider in section.or_note(get(ctx).await).providers {
        let name = provider_name(&provider.provider_arn);
        let text = format!("Through {name}, at {}", provider.sign_in_url);
        section
            .rows
            .push(Row::new(&*provider.name, text).action(disable_form(ctx, &provider.name)));
    }
    section.into_html_or("No provider is enabled for console sign-in. Enable one on its page.")
}

/// Shows how users sign in with one provider. `audiences` is `None` for a SAML provider.
pub(super) async fn section(ctx: &PageContext<'_>, arn: &str, audiences: Option<&[&str]>) -> Html {
    let mut section = Section::new("Console sign-in");
    let providers = section.or_note(get(ctx).await).providers;
    for provider in providers.iter().filter(|provider| provider.provider_arn == arn) {
        let text = if provider.allow_unsolicited { "Allows IdP-initiated sign-in." } else { "" };
        let redirect = if audiences.is_some() { "Redirect URI" } else { "ACS URL and entity ID" };
        section.rows.extend([
            Row::new(&*provider.name, text)
                .success("Enabled")
                .action(disable_form(ctx, &provider.name)),
            Row::new("Sign-in link", &*provider.sign_in_url),
            Row::new(redirect, &*provider.redirect_url),
        ]);
        section.rows.extend(audiences.map(|_| Row::new("Scopes", &*provider.scopes)));
        if provider.userinfo {
            let text = "A sign-in also reads groups from the provider’s userinfo endpoint.";
            section.rows.push(Row::new("Userinfo", text));
        }
    }
    if !section.rows.is_empty() {
        let text = "A failed sign-in’s event has the provider’s error, or the claims that arrived.";
        let url = link("/audit", &[("action", "ConsoleLogin")]);
        section.rows.push(Row::new("Sign-in events", text).linked_if_open(ctx, url));
    }
    if audiences.is_some_and(<[_]>::is_empty) {
        section.notes.push("To enable sign-in, first add its client ID as an audience.".into());
        return section.into_html();
    }
    section.actions.push(enable_form(ctx, arn, audiences));
    section.into_html_or("Not enabled. Workloads, such as CI jobs, do not need it.")
}

fn enable_form(ctx: &PageContext<'_>, arn: &str, audiences: Option<&[&str]>) -> Html {
    let command =
        Command::new("tidegate sign-in put-provider").field("", "name", "").value("", arn);
    let form = Form::tidegate("PutSignInProvider", "Enable sign-in")
        .resource("*")
        .hidden("arn", arn)
        .dialog(
            "Enable console sign-in",
            "People can then sign in to the roles that trust this provider. If the name is already \
             in use, its settings are replaced.",
        )
        .field(Field::text("name", "Name (lowercase letters, digits and hyphens)"));
    let form = match audiences {
        Some(audiences) => form
            .field(Field::choice("client_id", "Client ID", audiences))
            .field(
                Field::new("client_secret", "Client secret (optional)", Input::Password).optional(),
            )
            .field(
                Field::text("scopes", "Scopes besides openid, separated by spaces (optional)")
                    .optional(),
            )
            .field(Field::flag("userinfo", "Read groups from the userinfo endpoint", false))
            .command(
                command
                    .field("--scopes ", "scopes", "")
                    .field("--client-id ", "client_id", audiences.first().unwrap_or(&""))
                    .flag("client_secret", "--client-secret secret.txt", false)
                    .flag("userinfo", "--userinfo", false),
            ),
        None => form
            .field(Field::flag("unsolicited", "Allow IdP-initiated sign-in (app tiles)", false))
            .command(command.flag("unsolicited", "--allow-unsolicited", false)),
    };
    form.into_html(ctx)
}

pub(crate) async fn put_provider(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request = pb::PutSignInProviderRequest {
        name: ctx.posted("name").trim().to_owned(),
        provider_arn: ctx.posted("arn").to_owned(),
        client_id: ctx.posted("client_id").to_owned(),
        client_secret: ctx.posted("client_secret").to_owned(),
        scopes: ctx.posted("scopes").to_owned(),
        userinfo: ctx.request.form.has("userinfo"),
        allow_unsolicited: ctx.request.form.has("unsolicited"),
        ..Default::default()
    };
    let response: pb::PutSignInProviderResponse =
        ctx.grpc(&format!("{SERVICE}/PutSignInProvider"), &request).await?;
    Ok(Outcome::saved(ctx, response.metadata))
}

pub(crate) async fn delete_provider(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let name = ctx.posted("name").to_owned();
    let request = pb::DeleteSignInProviderRequest { name, ..Default::default() };
    let response: pb::DeleteSignInProviderResponse =
        ctx.grpc(&format!("{SERVICE}/DeleteSignInProvider"), &request).await?;
    Ok(Outcome::saved(ctx, response.metadata))
}
