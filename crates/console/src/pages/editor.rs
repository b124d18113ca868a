//! The editor of managed, inline and trust policies: findings beside the lines, and the effect of
//! the draft before it is saved.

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
    frame::{Page, Sheet},
    node::{Offer, Refusal},
    section::Section,
    visit::Visit,
};

/// Findings that are shown.
const FINDINGS_MAX: usize = 30;
/// IAM's code for a change that has crossed another.
const CROSSED: &str = "ConcurrentModification";

#[derive(Template)]
#[template(path = "editor.html")]
struct Editor<'a> {
    visit: &'a Visit<'a>,
    target: Target,
    draft: String,
    /// The fingerprint of the text that the draft began with.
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

/// Names a finding by its kind and place. If the text has changed since, its fix does nothing.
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

/// True if no kind of policy may be this long. Such a text is not worth the work of a check.
fn is_too_long(draft: &str) -> bool {
    draft.len() > DOCUMENT_BYTES_MAX
        || draft.chars().filter(|c| !c.is_whitespace()).count() > ROLE_INLINE_MAX
}

/// Applies the named fix, and gives the text with its findings.
fn checked(mut draft: String, kind: PolicyKind, fix: &str) -> (String, Vec<Finding>) {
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
    hex::encode(Sha256::digest(target.taken.as_ref().unwrap_or(&target.text)))
}

/// Refuses a draft that would undo somebody else's change unseen. IAM has no conditional write, so a
/// change that has not reached this node yet still gets by.
pub(crate) async fn check_base(visit: &Visit<'_>) -> Result<(), Refusal> {
    let base = visit.posted("base");
    if base.is_empty() {
        return Ok(());
    }
    let target = Target::read(visit).await?;
    let message = match &target.taken {
        _ if base == fingerprint(&target) => return Ok(()),
        Some(name) => format!(
            "A policy with the name {name} exists. Choose another name, or save again to replace it."
        ),
        None if target.name_field.is_some() => return Ok(()),
        None => "Somebody has changed this policy since you opened it. The gains and losses below \
                 compare your draft with the new text. Save again to replace that text."
            .to_owned(),
    };
    Err(Refusal::new(CROSSED, message))
}

/// Gives the person her text back when its policy can't be read any more.
fn rescued(visit: &Visit<'_>, refusal: Refusal) -> Result<Page, Refusal> {
    let mut texts = visit.request.form.iter().filter(|(name, _)| name.ends_with("PolicyDocument"));
    let Some((_, draft)) = texts.next().filter(|(_, draft)| !is_too_long(draft)) else {
        return Err(refusal);
    };
    let mut section = Section::new("Your draft");
    section.body = code::listing(draft, |_| false);
    let sheet = Sheet {
        heading: "The draft is not saved".to_owned(),
        lead: refusal.for_people().message,
        sections: vec![section.draw()],
        ..Sheet::default()
    };
    Ok(sheet.into())
}

pub(crate) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let target = match Target::read(visit).await {
        Ok(target) => target,
        Err(refusal) => return rescued(visit, refusal),
    };
    let saved = code::readable(&target.text);
    let posted = visit.request.form.iter().find(|(name, _)| *name == target.text_field);
    let draft = posted.map_or_else(|| saved.clone(), |(_, text)| text.to_owned());
    let may_save = visit.node.offer(&format!("iam:{}", target.operation), target.arn.as_deref())
        != Offer::Refused;
    let (kind, fix) = (target.kind(), visit.posted("fix").to_owned());
    let (draft, findings, impact) = if is_too_long(&draft) {
        (draft, Vec::new(), Impact::unknown("The text is too long for a policy."))
    } else if !may_save && draft != saved {
        return Err(Refusal::lacking(&format!("iam:{}", target.operation)));
    } else {
        let (draft, findings) = visit.compute(move || checked(draft, kind, &fix)).await?;
        let impact = if draft == saved && target.name_field.is_none() {
            Impact::nobody("Nothing is changed yet.")
        } else if visit.request.form.has("findings_only") {
            Impact::unknown("Not compared yet.")
        } else {
            Impact::of(visit, &target, &draft)
                .await
                .unwrap_or_else(|refusal| Impact::unknown(&refusal.message))
        };
        (draft, findings, impact)
    };
    let was_told = visit.failure.as_ref().is_some_and(|failure| failure.code == CROSSED);
    let base = Some(visit.posted("base")).filter(|base| !base.is_empty() && !was_told);
    let base = base.map_or_else(|| fingerprint(&target), str::to_owned);
    let editor = Editor { visit, target, draft, base, findings, impact, may_save };
    Ok(Page::new(&editor.target.heading, &editor))
}
