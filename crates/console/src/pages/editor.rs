//! The editor for managed, inline and trust policies. Shows lint findings next to the text and
//! previews the draft's impact.

mod comparison;
mod impact;
mod target;
mod usage;

use askama::Template;
use sha2::{Digest as _, Sha256};
use tidegate_model::{DOCUMENT_BYTES_MAX, ROLE_INLINE_MAX};
use tidegate_policy::{LintLevel, PolicyKind};
use tidegate_policy_analysis::{Finding, lint_text};

use self::{impact::Impact, target::Target};
use crate::{
    code,
    frame::{DetailPage, Page},
    node::{ConsoleError, PermissionHint},
    section::Section,
    visit::PageContext,
};

/// Maximum number of findings shown.
const FINDINGS_MAX: usize = 30;
/// IAM's error code for conflicting writes.
const CONFLICT_CODE: &str = "ConcurrentModification";

#[derive(Template)]
#[template(path = "editor.html")]
struct Editor<'a> {
    visit: &'a PageContext<'a>,
    target: Target,
    draft: String,
    /// Fingerprint of the text that the draft is based on.
    base: String,
    findings: Vec<Finding>,
    impact: Impact,
    may_save: bool,
}

fn level(finding: &Finding) -> &'static str {
    match finding.code.level() {
        LintLevel::Error => "Error",
        LintLevel::SecurityWarning => "Risk",
        LintLevel::Warning => "Warning",
        LintLevel::Suggestion => "Hint",
    }
}

/// Identifies a finding by code and offset, so that a stale fix does nothing once the text has
/// changed.
fn name(finding: &Finding) -> String {
    format!("{}@{}", finding.code, finding.span.start)
}

fn remedy(finding: &Finding) -> Option<String> {
    let replacement = finding.fix.as_ref()?.replacement.trim().replace('"', "");
    Some(if replacement.is_empty() {
        "Remove it".to_owned()
    } else {
        format!("Write {replacement}")
    })
}

/// Returns whether the draft exceeds the size limit of every policy type, which makes linting it
/// pointless.
fn is_too_long(draft: &str) -> bool {
    draft.len() > DOCUMENT_BYTES_MAX
        || draft.chars().filter(|c| !c.is_whitespace()).count() > ROLE_INLINE_MAX
}

/// Applies the fix identified by `fix`, if any, and returns the text with its findings.
fn fix_and_lint(mut draft: String, kind: PolicyKind, fix: &str) -> (String, Vec<Finding>) {
    let mut findings = lint_text(&draft, kind);
    if let Some(fix) = findings.iter().find(|f| name(f) == fix).and_then(|f| f.fix.as_ref()) {
        draft = fix.apply(&draft);
        findings = lint_text(&draft, kind);
    }
    findings.sort_by_key(|finding| finding.code.level());
    findings.truncate(FINDINGS_MAX);
    findings.sort_by_key(|finding| finding.line);
    (draft, findings)
}

fn fingerprint(target: &Target) -> String {
    hex::encode(Sha256::digest(target.existing_name.as_ref().unwrap_or(&target.text)))
}

/// Rejects a draft that would silently overwrite a concurrent change. IAM has no conditional
/// writes, so a change that has not reached this node goes undetected.
pub(crate) async fn check_base(ctx: &PageContext<'_>) -> Result<(), ConsoleError> {
    let base = ctx.posted("base");
    if base.is_empty() {
        return Ok(());
    }
    let target = Target::read(ctx).await?;
    let message = match &target.existing_name {
        _ if base == fingerprint(&target) => return Ok(()),
        Some(existing) => format!(
            "A policy with the name {existing} exists. Choose another name, or save again to replace it."
        ),
        None if target.name_field.is_some() => return Ok(()),
        None => "Somebody has changed this policy since you opened it. The gains and losses below \
                 compare your draft with the new text. Save again to replace that text."
            .to_owned(),
    };
    Err(ConsoleError::new(CONFLICT_CODE, message))
}

/// Shows the user's draft when the policy can no longer be read, so that the text is not lost.
fn unsaved_draft_page(ctx: &PageContext<'_>, refusal: ConsoleError) -> Result<Page, ConsoleError> {
    let mut texts = ctx.request.form.iter().filter(|(field, _)| field.ends_with("PolicyDocument"));
    let Some((_, draft)) = texts.next().filter(|(_, draft)| !is_too_long(draft)) else {
        return Err(refusal);
    };
    let mut section = Section::new("Your draft");
    section.body = code::listing(draft, |_| false);
    let sheet = DetailPage {
        heading: "The draft is not saved".to_owned(),
        lead: refusal.into_user_facing().message,
        sections: vec![section.into_html()],
        ..DetailPage::default()
    };
    Ok(sheet.into())
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let target = match Target::read(ctx).await {
        Ok(target) => target,
        Err(refusal) => return unsaved_draft_page(ctx, refusal),
    };
    let saved = code::indent_if_minified(&target.text);
    let posted = ctx.request.form.iter().find(|(field, _)| *field == target.text_field);
    let draft = posted.map_or_else(|| saved.clone(), |(_, text)| text.to_owned());
    let can_save =
        ctx.node.permission_hint(&format!("iam:{}", target.operation), target.arn.as_deref())
            != PermissionHint::Refused;
    let (kind, fix) = (target.kind(), ctx.posted("fix").to_owned());
    let (draft, findings, impact) = if is_too_long(&draft) {
        (draft, Vec::new(), Impact::unknown("The text is too long for a policy."))
    } else if !can_save && draft != saved {
        return Err(ConsoleError::missing_permission(&format!("iam:{}", target.operation)));
    } else {
        let (draft, findings) = ctx.compute(move || fix_and_lint(draft, kind, &fix)).await?;
        let impact = if draft == saved && target.name_field.is_none() {
            Impact::none("Nothing is changed yet.")
        } else if ctx.request.form.has("findings_only") {
            Impact::unknown("Not compared yet.")
        } else {
            Impact::compute(ctx, &target, &draft)
                .await
                .unwrap_or_else(|refusal| Impact::unknown(&refusal.message))
        };
        (draft, findings, impact)
    };
    let saw_conflict = ctx.failure.as_ref().is_some_and(|failure| failure.code == CONFLICT_CODE);
    let base = Some(ctx.posted("base")).filter(|base| !base.is_empty() && !saw_conflict);
    let base = base.map_or_else(|| fingerprint(&target), str::to_owned);
    let editor = Editor { visit: ctx, target, draft, base, findings, impact, may_save: can_save };
    Ok(Page::new(&editor.target.heading, &editor))
}
