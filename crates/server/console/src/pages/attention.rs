//! The findings that lead the home page: outside access, and administrators without MFA.
//!
//! A check reports that it found nothing only if it examined everything. A visit makes at most two
//! audited reads, and none that the user's policies do not allow.

mod administrators;
mod outside;
mod report;

use std::{sync::Arc, time::Duration};

use tidegate_policy_analysis::snapshot::Account;

use self::report::{Report, require, within};
use crate::{
    context::PageContext,
    html::Html,
    layout::{DetailPage, Page},
    node::{ConsoleError, Snapshot},
    section::{Link, Row, Section},
};

const TITLE: &str = "Needs attention";
const OUTSIDE: &str = "Public or outside access";
const ADMINISTRATORS: &str = "Administrators without MFA";

/// The limits of each check.
#[derive(Clone, Copy)]
struct Limits {
    time: Duration,
    rows: usize,
}

const HOME_LIMITS: Limits = Limits { time: Duration::from_millis(400), rows: 4 };
const PAGE_LIMITS: Limits = Limits { time: Duration::from_secs(10), rows: 1_000 };

async fn load(
    ctx: &PageContext<'_>,
    limit: Duration,
) -> Result<(Snapshot, Arc<Account>), ConsoleError> {
    let snapshot = ctx.node.snapshot("GetAccountAuthorizationDetails", None).await?;
    let source = snapshot.clone();
    let model = within(ctx, limit, move |_| source.for_analysis(None)).await??;
    Ok((snapshot, Arc::new(model)))
}

async fn check(ctx: &PageContext<'_>, limits: Limits) -> Section {
    let loaded = match require(ctx, &["iam:GetAccountAuthorizationDetails"]) {
        Ok(()) => load(ctx, limits.time).await,
        Err(error) => Err(error),
    };
    let (outside, administrators) = match loaded {
        Ok((snapshot, model)) => (
            outside::check(ctx, snapshot.clone(), Arc::clone(&model), limits.time).await,
            administrators::check(ctx, snapshot, model, limits.time).await,
        ),
        Err(error) => (Err(error.clone()), Err(error)),
    };
    let link = |row: Row, url| row.linked_if_open(ctx, url);
    let mut section = Section::new(TITLE);
    for (result, title, all_clear) in [
        (outside, OUTSIDE, "No role or resource admits another account or an identity provider."),
        (administrators, ADMINISTRATORS, "Service users and federated users are not included."),
    ] {
        let report = result.unwrap_or_else(Report::not_checked);
        section.rows.extend(report.into_rows(title, all_clear, limits.rows, &link));
    }
    section
}

/// Renders the home page's section.
pub(super) async fn section(ctx: &PageContext<'_>) -> Html {
    let mut section = check(ctx, HOME_LIMITS).await;
    if ctx.is_allowed("iam:GetAccountAuthorizationDetails", "*") {
        section.actions.push(Link::new("Run the full check", "/attention".to_owned()).into_html());
    }
    section.into_html()
}

/// Runs the same checks with more time, and lists more findings.
pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let mut section = check(ctx, PAGE_LIMITS).await.with_note(
        "Access by AWS services is not listed. Administrators include users who can become one.",
    );
    section.notes.extend(ctx.viewer.guardrail_caveat());
    let lead = "Access from outside this account, and administrators who have no MFA device.";
    Ok(DetailPage::new("Account check", lead, vec![section.into_html()]).into())
}
