//! Creates a role from a trust template, after showing the resulting policy and calls.

use tidegate_model::DOCUMENT_BYTES_MAX;
use tidegate_policy::{LintLevel, PolicyKind, catalog::Catalog};
use tidegate_policy_analysis::lint_text_with;

use super::{
    controls::{self, Control, FormPage, Input, json_snippet, section, section_requiring},
    permissions,
    steps::{self, Step},
    trust::{DEFAULT_AUDIENCE, GITHUB_HOST, INSTANCE_SERVICE, Scope, Trust},
    usage,
};
use crate::{
    context::PageContext,
    html::Html,
    humanize::provider_name,
    kind::Kind,
    layout::{DetailPage, Page},
    node::ConsoleError,
    outcome::Outcome,
    policy_view,
    request::link,
    section::{Link, Row, Section},
    xml::Xml,
};

/// Maximum number of lint findings shown.
const FINDINGS_MAX: usize = 10;
/// The fields that the review page passes on, in addition to the policies.
const FIELDS: [&str; 17] = [
    "RoleName",
    "Description",
    "Path",
    "PermissionsBoundary",
    "account",
    "mfa",
    "external_id",
    "owner",
    "repository",
    "branch",
    "environment",
    "wildcards",
    "provider",
    "audience",
    "subject",
    "document",
    "create_missing",
];

/// The calls that a submitted form leads to.
struct Plan {
    policy: String,
    summary: String,
    warnings: Vec<String>,
    creation: Step,
    rest: Vec<Step>,
}

fn selected(ctx: &PageContext<'_>) -> Result<Trust, ConsoleError> {
    let name = Some(ctx.query("template")).filter(|name| !name.is_empty()).unwrap_or("account");
    let found = Trust::ALL.into_iter().find(|(_, other, _)| *other == name);
    found.map(|(trust, ..)| trust).ok_or_else(|| ConsoleError::invalid("Unknown trust template."))
}

fn build_policy(ctx: &PageContext<'_>, trust: Trust) -> Result<(String, String), ConsoleError> {
    let (endpoints, account) = (ctx.node.endpoints(), ctx.viewer.account.as_str());
    let mut saml_recipients = endpoints.saml_recipients;
    // The console has a URL for each of the account's sign-in providers.
    saml_recipients.push(format!("{}/saml/{account}/*", ctx.viewer.console_url));
    let scope = Scope { partition: &ctx.viewer.partition, account, saml_recipients };
    trust.policy(&scope, &|name| ctx.posted(name).trim())
}

fn cancel_url(ctx: &PageContext<'_>) -> &'static str {
    if ctx.is_offered("iam:ListRoles") { "/roles" } else { "/" }
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    ctx.require_offered("iam:CreateRole")?;
    let trust = selected(ctx)?;
    let role = [
        Control::text("RoleName", "Name").required().into_html(ctx),
        Control::text("Description", "Description (optional)").into_html(ctx),
        controls::more_options(ctx),
    ];
    let policies = [controls::list(ctx, "policy", "Policy")];
    let variant = |(other, name, label): (Trust, &str, &'static str)| {
        (label, link("/roles/new", &[("template", name)]), other == trust)
    };
    let form = FormPage {
        heading: "Create role".to_owned(),
        lead: "Choose who can assume the role.",
        variants: Trust::ALL.map(variant).into(),
        hidden: Vec::new(),
        sections: vec![
            section("Role", role),
            trust_section(ctx, trust).await?,
            section_requiring(ctx, "iam:AttachRolePolicy", "Permissions", policies),
        ],
        submit: ("Review role", "PreviewRole"),
        can_go_back: false,
        cancel_url: cancel_url(ctx),
        commands: Html::default(),
    };
    Ok(Page::new("Create role", &form))
}

async fn trust_section(ctx: &PageContext<'_>, trust: Trust) -> Result<Html, ConsoleError> {
    let mut section = Section::new("Trust");
    let mfa = Control::checkbox("mfa", "Require MFA", false);
    let wildcards = Control::checkbox("wildcards", "Allow wildcards", false)
        .hint("Treat * and ? as patterns. Everything that matches can assume the role.");
    let all = match trust {
        Trust::ThisAccount => {
            let text = "Users and roles in this account whose policies allow sts:AssumeRole.";
            section.notes.push(text.to_owned());
            vec![mfa]
        }
        Trust::OtherAccount => vec![
            Control::text("account", "Account ID").required().hint(
                "The administrators of that account decide which of its users can assume the role.",
            ),
            mfa,
            Control::text("external_id", "External ID (optional)")
                .hint("For a third party’s software. People cannot switch to a role that has one."),
        ],
        Trust::GitHub => github_controls(ctx, wildcards).await,
        Trust::Oidc => vec![
            provider_control(ctx, trust, &mut section).await,
            Control::text("audience", "Audience")
                .required()
                .hint("The token’s aud claim: one of the provider’s client IDs."),
            Control::text("subject", "Subject")
                .required()
                .hint("The token’s sub claim, such as system:serviceaccount:shop:api."),
            wildcards,
        ],
        Trust::Saml => vec![
            provider_control(ctx, trust, &mut section).await,
            Control::text("subject", "Name ID (optional)")
                .hint("Leave this empty to trust everyone to whom the provider assigns the role."),
            wildcards,
        ],
        Trust::Instance => {
            section.notes.push("Machines that get credentials from the metadata service.".into());
            let label = "Create an instance profile with the same name";
            let create = Control::checkbox("create_missing", label, true);
            ctx.is_offered("iam:CreateInstanceProfile").then_some(create).into_iter().collect()
        }
        Trust::Custom => {
            let example = build_policy(ctx, Trust::ThisAccount)?.0;
            vec![Control::new("document", "Trust policy", Input::Json).initially(&example)]
        }
    };
    section.body = all.into_iter().map(|control| control.into_html(ctx)).collect();
    Ok(section.into_html())
}

fn github_arn(ctx: &PageContext<'_>) -> String {
    ctx.arn(&format!("oidc-provider/{GITHUB_HOST}"))
}

async fn oidc_provider(ctx: &PageContext<'_>, arn: &str) -> Result<Xml, ConsoleError> {
    let input = [("OpenIDConnectProviderArn", arn)];
    ctx.iam_if_permitted("GetOpenIDConnectProvider", arn, &input).await
}

async fn github_controls(ctx: &PageContext<'_>, wildcards: Control) -> Vec<Control> {
    let mut all = vec![
        Control::text("owner", "Owner")
            .required()
            .hint("The organization or user, as in octo-org."),
        Control::text("repository", "Repository").required().hint(
            "As in octo-repo. If its tokens have immutable subjects, add @ and the numeric ID to \
             both names.",
        ),
        Control::text("branch", "Branch").hint("As in main."),
        Control::text("environment", "Environment")
            .hint("Instead of a branch, for jobs that deploy to a GitHub environment."),
        wildcards,
    ];
    let arn = github_arn(ctx);
    let can_create = ctx.may("iam:CreateOpenIDConnectProvider", &arn);
    if can_create && oidc_provider(ctx, &arn).await.is_err() {
        let label = "Add GitHub as an identity provider";
        let hint = "The account needs this once, for all roles that trust GitHub.";
        all.push(Control::checkbox("create_missing", label, true).hint(hint));
    }
    all
}

/// Returns a list of the account's providers, or a field for an ARN if they cannot be listed.
async fn provider_control(ctx: &PageContext<'_>, trust: Trust, section: &mut Section) -> Control {
    let (operation, member) = match trust {
        Trust::Saml => ("ListSAMLProviders", "SAMLProviderList"),
        _ => ("ListOpenIDConnectProviders", "OpenIDConnectProviderList"),
    };
    let listed = ctx.iam_if_permitted(operation, "*", &[]).await;
    let choice = |provider: &Xml| {
        let arn = provider.get("Arn");
        (arn.to_owned(), provider_name(arn).to_owned())
    };
    let choices: Vec<_> = listed.iter().flat_map(|list| list.list(member)).map(choice).collect();
    if listed.is_ok() && choices.is_empty() {
        section.notes.push("This account has no such provider yet. Add one first.".to_owned());
        section
            .actions
            .push(Link::new("Add a provider", "/providers".to_owned()).into_html_if_open(ctx));
    }
    let control = if choices.is_empty() {
        Control::text("provider", "Provider ARN")
    } else {
        Control::new("provider", "Provider", Input::Choice(choices))
    };
    control.required().initially(ctx.query("provider"))
}

impl Plan {
    /// Validates the form, and the permissions for all steps.
    async fn new(ctx: &PageContext<'_>, trust: Trust) -> Result<Self, ConsoleError> {
        let (name, arn) = permissions::name_and_arn(ctx, Kind::Role)?;
        let (policy, summary) = build_policy(ctx, trust)?;
        let creation = permissions::creation(ctx, Kind::Role)
            .await?
            .with("Description", ctx.posted("Description").trim())
            .with("AssumeRolePolicyDocument", &policy);
        creation.check(ctx)?;
        let rest = permissions::attachments(ctx, Kind::Role, Vec::new()).await?;
        let mut plan = Self { policy, summary, warnings: Vec::new(), creation, rest };
        if plan.rest.is_empty() {
            plan.warnings.push("The role has no permissions until you add a policy.".to_owned());
        }
        match trust {
            Trust::GitHub => plan.add_provider(ctx, &github_arn(ctx), DEFAULT_AUDIENCE).await,
            Trust::Oidc => {
                let [provider, audience] = ["provider", "audience"].map(|f| ctx.posted(f).trim());
                plan.add_provider(ctx, provider, audience).await;
            }
            Trust::Instance if ctx.request.form.has("create_missing") => {
                plan.add_instance_profile(ctx, name, &arn).await?;
            }
            _ => {}
        }
        plan.rest.iter().try_for_each(|step| step.check(ctx))?;
        plan.check_attachments(ctx, &arn)?;
        Ok(plan)
    }

    /// Checks each attachment with its condition keys. A role can be assumed as soon as it exists,
    /// so it must not get a policy that allows and then miss one that denies.
    fn check_attachments(&self, ctx: &PageContext<'_>, role: &str) -> Result<(), ConsoleError> {
        let boundary = self.creation.value("PermissionsBoundary");
        for step in &self.rest {
            let Some(policy) = step.value("PolicyArn") else { continue };
            let mut keys = vec![("iam:PolicyARN", policy)];
            keys.extend(boundary.map(|arn| ("iam:PermissionsBoundary", arn)));
            steps::require_with_keys(ctx, &step.description, "iam:AttachRolePolicy", role, &keys)?;
        }
        Ok(())
    }

    /// Creates the GitHub provider on request, and warns if the provider would reject all tokens.
    async fn add_provider(&mut self, ctx: &PageContext<'_>, arn: &str, audience: &str) {
        match oidc_provider(ctx, arn).await {
            Ok(found) if found.list("ClientIDList").iter().any(|id| id.text == audience) => {}
            Ok(_) => self.warnings.push(format!(
                "No one can assume the role until you add the audience {audience} to the provider."
            )),
            Err(_) if ctx.request.form.has("create_missing") && arn == github_arn(ctx) => {
                let description = "Add GitHub as an identity provider";
                let step = Step::new(description, "CreateOpenIDConnectProvider", Some(arn))
                    .with("Url", &format!("https://{GITHUB_HOST}"))
                    .with("ClientIDList.member.1", audience);
                self.rest.push(step.unless_exists());
            }
            Err(error) if error.status() == 404 => self
                .warnings
                .push(format!("No one can assume the role until the provider {arn} is created.")),
            Err(_) => self.warnings.push(format!("Could not check whether {arn} exists.")),
        }
    }

    async fn add_instance_profile(
        &mut self,
        ctx: &PageContext<'_>,
        name: &str,
        role: &str,
    ) -> Result<(), ConsoleError> {
        let arn = ctx.arn(&format!("instance-profile{}{name}", permissions::path(ctx)?));
        // Instances that use an existing profile must not get the role by accident.
        let input = [("InstanceProfileName", name)];
        if ctx.iam_if_permitted("GetInstanceProfile", &arn, &input).await.is_ok() {
            return Err(ConsoleError::invalid(format!(
                "An instance profile named {name} already exists. Choose another name, or create \
                 the role without a profile."
            )));
        }
        let description = "Add the role to the instance profile";
        let keys = [("iam:PassedToService", INSTANCE_SERVICE)];
        steps::require_with_keys(ctx, description, "iam:PassRole", role, &keys)?;
        self.rest.extend([
            Step::new("Create the instance profile", "CreateInstanceProfile", Some(&arn))
                .with("InstanceProfileName", name)
                .with("Path", ctx.posted("Path").trim()),
            Step::new(description, "AddRoleToInstanceProfile", Some(&arn))
                .with("InstanceProfileName", name)
                .with("RoleName", name),
        ]);
        Ok(())
    }
}

/// Returns the linter's errors and security warnings.
async fn findings(ctx: &PageContext<'_>, policy: &str) -> Result<Vec<Row>, ConsoleError> {
    if policy.len() > DOCUMENT_BYTES_MAX {
        return Err(ConsoleError::invalid("The trust policy exceeds the maximum size."));
    }
    let (policy, services) = (policy.to_owned(), ctx.viewer.services.clone());
    let lint = move || lint_text_with(&policy, PolicyKind::Trust, &Catalog::new(&services));
    let mut findings = ctx.compute(lint).await?;
    findings.retain(|f| matches!(f.code.level(), LintLevel::Error | LintLevel::SecurityWarning));
    findings.sort_by_key(|finding| finding.code.level());
    let rows = findings.iter().take(FINDINGS_MAX).map(|finding| {
        Row::new(format!("Line {}", finding.line), finding.message.replace('`', ""))
            .warning("Security warning.")
            .error_if(finding.code.level() == LintLevel::Error, "Error.")
    });
    Ok(rows.collect())
}

/// Shows the trust policy and the calls that the form leads to. Changes nothing.
pub(crate) async fn preview(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let plan = Plan::new(ctx, selected(ctx)?).await?;
    let mut policy = Section::new("Trust policy");
    policy.rows = findings(ctx, &plan.policy).await?;
    let summary = policy_view::summary(ctx, &plan.policy, PolicyKind::Trust);
    policy.body = [summary, json_snippet("trust.json", &plan.policy)].into_iter().collect();
    let all = || [&plan.creation].into_iter().chain(&plan.rest);
    let mut changes = Section::new("Changes");
    changes.rows = all().map(|step| Row::new(&*step.description, step.detail())).collect();
    let warnings = plan.warnings.iter().map(|text| Row::new("Note", "").warning(text));
    changes.rows.extend(warnings);
    let fields = FIELDS.into_iter().chain(controls::POLICY_FIELDS);
    let form = FormPage {
        heading: format!("Review the role {}", ctx.posted("RoleName").trim()),
        lead: &plan.summary,
        variants: Vec::new(),
        hidden: fields.map(|name| (name, ctx.posted(name))).filter(|f| !f.1.is_empty()).collect(),
        sections: vec![policy.into_html(), changes.into_html()],
        submit: ("Create role", "SetUpRole"),
        can_go_back: true,
        cancel_url: cancel_url(ctx),
        commands: all().map(|step| Html::render(&step.command())).collect(),
    };
    Ok(Outcome::Show(Page::new("Review role", &form)))
}

pub(crate) async fn submit(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let plan = Plan::new(ctx, selected(ctx)?).await?;
    let (name, arn) = permissions::name_and_arn(ctx, Kind::Role)?;
    let mut token = String::new();
    plan.creation.run(ctx, &mut token).await?;
    let failures = steps::run_all(ctx, &plan.rest, Vec::new(), &mut token).await;
    let can_view = ctx.may("iam:GetRole", &arn);
    if failures.is_empty() && can_view {
        return Ok(Outcome::redirect(&usage::page_url(name), &token));
    }
    let mut page = DetailPage { heading: format!("{name} was created"), ..DetailPage::default() };
    if !failures.is_empty() {
        page.heading = format!("{name} was created, but is not fully set up");
        "The role exists with the policies attached so far, and without any Deny statements of the \
         others. Complete the remaining steps now, or delete the role."
            .clone_into(&mut page.lead);
        page.sections.push(steps::failure_section(failures));
    }
    page.sections.extend(usage::sections(ctx, &arn, &plan.policy));
    let url = link(&Kind::Role.page_url(name), &[("saved", &token)]);
    page.links.extend(can_view.then(|| (url, format!("View {name}"))));
    Ok(Outcome::Show(page.into()))
}
