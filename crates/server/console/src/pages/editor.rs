//! The editor for managed, inline, trust and bucket policies. Shows lint findings next to the text
//! and previews the draft's impact.

mod comparison;
mod impact;
mod target;
mod usage;

use askama::Template;
use aws_lc_rs::digest::{SHA256, digest};
use tidegate_model::{DOCUMENT_BYTES_MAX, ROLE_INLINE_MAX};
use tidegate_policy::{
    LintLevel, PolicyKind,
    catalog::{Catalog, ServiceDefinitions},
};
use tidegate_policy_analysis::{Finding, lint_text_with};

use self::{impact::Impact, target::Target};
use crate::{
    code,
    context::PageContext,
    html::Html,
    layout::{DetailPage, Page},
    node::ConsoleError,
    policy_view,
    section::Section,
};

/// Maximum number of findings shown.
const FINDINGS_MAX: usize = 30;
/// Maximum size of a bucket policy, excluding whitespace.
const BUCKET_POLICY_MAX: usize = 20 << 10;
/// IAM's error code for conflicting writes.
const CONFLICT_CODE: &str = "ConcurrentModification";

#[derive(Template)]
#[template(path = "editor.html")]
struct Editor<'a> {
    ctx: &'a PageContext<'a>,
    target: Target,
    draft: String,
    /// Fingerprint of the text that the draft is based on.
    base: String,
    /// The reason that "Format" left the draft unchanged.
    format_error: Option<String>,
    findings: Vec<Finding>,
    impact: Impact,
    can_save: bool,
}

impl Editor<'_> {
    fn summary(&self) -> Html {
        let kind = self.target.kind();
        if self.ctx.request.form.has("findings_only") || is_too_long(&self.draft, kind) {
            return Html::default();
        }
        policy_view::summary(self.ctx, &self.draft, kind)
    }
}

fn level_label(finding: &Finding) -> &'static str {
    match finding.code.level() {
        LintLevel::Error => "Error",
        LintLevel::SecurityWarning => "Security warning",
        LintLevel::Warning => "Warning",
        LintLevel::Suggestion => "Suggestion",
    }
}

/// Identifies a finding by code and offset, so that a stale fix does nothing once the text has
/// changed.
fn finding_id(finding: &Finding) -> String {
    format!("{}@{}", finding.code, finding.span.start)
}

fn fix_label(finding: &Finding) -> Option<String> {
    let replacement = finding.fix.as_ref()?.replacement.trim().replace('"', "");
    Some(if replacement.is_empty() {
        "Remove".to_owned()
    } else {
        format!("Replace with {replacement}")
    })
}

/// Returns whether the draft exceeds the size limit of every policy of its kind, which makes
/// linting it pointless.
fn is_too_long(draft: &str, kind: PolicyKind) -> bool {
    let size_max = if kind == PolicyKind::Resource { BUCKET_POLICY_MAX } else { ROLE_INLINE_MAX };
    draft.len() > DOCUMENT_BYTES_MAX
        || draft.chars().filter(|c| !c.is_whitespace()).count() > size_max
}

/// Indents a draft. The parsed value is discarded, because it would lose duplicate keys, the order
/// of keys and the original text of numbers.
fn format_draft(draft: &str, kind: PolicyKind) -> Result<String, String> {
    let too_long = || "The policy exceeds the maximum size.".to_owned();
    if is_too_long(draft, kind) {
        return Err(too_long());
    }
    serde_json::from_str::<serde_json::Value>(draft)
        .map_err(|error| format!("The text is not valid JSON: {error}."))?;
    Some(code::indent_json(draft)).filter(|text| !is_too_long(text, kind)).ok_or_else(too_long)
}

/// Applies the fix identified by `fix`, if any, and returns the text with its findings.
fn fix_and_lint(
    mut draft: String,
    kind: PolicyKind,
    fix: &str,
    services: &ServiceDefinitions,
) -> (String, Vec<Finding>) {
    let catalog = Catalog::new(services);
    let mut findings = lint_text_with(&draft, kind, &catalog);
    if let Some(fix) = findings.iter().find(|f| finding_id(f) == fix).and_then(|f| f.fix.as_ref()) {
        draft = fix.apply(&draft);
        findings = lint_text_with(&draft, kind, &catalog);
    }
    findings.sort_by_key(|finding| finding.code.level());
    findings.truncate(FINDINGS_MAX);
    findings.sort_by_key(|finding| finding.line);
    (draft, findings)
}

fn fingerprint(target: &Target) -> String {
    hex::encode(digest(&SHA256, target.existing_name.as_ref().unwrap_or(&target.text).as_bytes()))
}

/// Rejects a draft that would silently overwrite a concurrent change. IAM has no conditional
/// writes, so a change that has not reached this node goes undetected.
pub(crate) async fn check_base(ctx: &PageContext<'_>) -> Result<(), ConsoleError> {
    let base = ctx.posted("base");
    if base.is_empty() {
        return Ok(());
    }
    let target = Target::read(ctx).await?;
    let message = match (&target.existing_name, &target.list_error) {
        _ if base == fingerprint(&target) => return Ok(()),
        (Some(name), Some(error)) => format!(
            "Could not check whether a policy named {name} exists. {error} Save again to create or \
             replace it."
        ),
        (Some(existing), None) => format!(
            "A policy named {existing} already exists. Choose another name, or save again to \
             replace it."
        ),
        (None, _) if target.name_field.is_some() => return Ok(()),
        (None, _) => {
            "This policy has changed since you opened it. The access changes below compare \
             your draft with the latest version. Save again to overwrite it."
                .to_owned()
        }
    };
    Err(ConsoleError::new(CONFLICT_CODE, message))
}

/// Shows the user's draft when the policy can no longer be read, so that the text is not lost.
fn unsaved_draft_page(ctx: &PageContext<'_>, error: ConsoleError) -> Result<Page, ConsoleError> {
    let mut texts = ctx.request.form.iter().filter(|(field, _)| field.ends_with("PolicyDocument"));
    let Some((_, draft)) =
        texts.next().filter(|(_, draft)| !is_too_long(draft, PolicyKind::Resource))
    else {
        return Err(error);
    };
    let section = Section::new("Your draft").with_body(code::listing(draft, |_| false));
    let lead = error.into_user_facing().message;
    Ok(DetailPage::new("Your draft was not saved", lead, vec![section.into_html()]).into())
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let target = match Target::read(ctx).await {
        Ok(target) => target,
        Err(error) => return unsaved_draft_page(ctx, error),
    };
    let saved = code::indent_if_minified(&target.text);
    let posted = ctx.request.form.iter().find(|(field, _)| *field == target.text_field);
    let draft = posted.map_or_else(|| saved.clone(), |(_, text)| text.to_owned());
    let can_save = target.can_save(ctx);
    let (kind, fix) = (target.kind(), ctx.posted("fix").to_owned());
    let formatted = ctx.request.form.has("format").then(|| format_draft(&draft, kind));
    let (draft, format_error) = match formatted {
        Some(Ok(formatted)) => (formatted, None),
        Some(Err(error)) => (draft, Some(error)),
        None => (draft, None),
    };
    let (draft, findings, impact) = if is_too_long(&draft, kind) {
        (draft, Vec::new(), Impact::unknown("The policy exceeds the maximum size."))
    } else if !can_save && draft != saved {
        return Err(ConsoleError::missing_permission(&target.action()));
    } else {
        let services = ctx.viewer.services.clone();
        let (draft, findings) =
            ctx.compute(move || fix_and_lint(draft, kind, &fix, &services)).await?;
        let impact = if kind == PolicyKind::Resource {
            Impact::unknown("Changes to a bucket policy are not previewed.")
        } else if draft == saved && target.name_field.is_none() {
            Impact::none("No changes yet.")
        } else if ctx.request.form.has("findings_only") {
            Impact::unknown("Not compared yet.")
        } else {
            Impact::compute(ctx, &target, &draft)
                .await
                .unwrap_or_else(|error| Impact::unknown(&error.message))
        };
        (draft, findings, impact)
    };
    let saw_conflict = ctx.failure.as_ref().is_some_and(|failure| failure.code == CONFLICT_CODE);
    let base = Some(ctx.posted("base")).filter(|base| !base.is_empty() && !saw_conflict);
    let base = base.map_or_else(|| fingerprint(&target), str::to_owned);
    let editor = Editor { ctx, target, draft, base, format_error, findings, impact, can_save };
    Ok(Page::new(&editor.target.heading, &editor))
}
