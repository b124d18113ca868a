//! One campaign: its progress, its filtered items, sign-off and the download of its result.

use askama::Template;
use aws_lc_rs::digest::{SHA256, digest};
use tidegate_proto::compliance::v1::{self as pb, ReviewDecision, ReviewState};

use super::{
    api, filter,
    table::{self, ROWS_MAX, RowActions},
};
use crate::{
    command::Command,
    context::{PageContext, decode_error},
    form::{Field, Form},
    html::Html,
    humanize::{count, short_name, with_separators},
    layout::Page,
    node::ConsoleError,
    outcome::{Outcome, write_token},
    request::link,
    section::Link,
};

/// The largest result that the console buffers for a download.
const DOWNLOAD_BYTES_MAX: usize = 64 << 20;

#[derive(Template)]
#[template(path = "reviews/campaign.html")]
struct Campaign<'a> {
    ctx: &'a PageContext<'a>,
    title: String,
    lead: String,
    review: &'a pb::AccessReview,
    is_overdue: bool,
    /// `None` for a canceled review.
    progress: Option<Progress>,
    tools: Vec<Html>,
    selects: Vec<Select<'a>>,
    results: Results<'a>,
    command: Command,
}

struct Progress {
    decided: u32,
    total: u32,
    summary: String,
    /// Pairs of label and URL.
    links: Vec<(String, String)>,
}

/// A drop-down list of the filter.
struct Select<'a> {
    name: &'a str,
    label: &'a str,
    /// The value and label of each entry, and whether it is selected.
    options: Vec<(&'a str, &'a str, bool)>,
}

#[derive(Default)]
struct Results<'a> {
    heading: String,
    /// Why last-used data is incomplete, if it is.
    usage_gap: String,
    /// Empty if nothing matches.
    table: Html,
    actions: RowActions,
    /// Links to the actions on all matching items.
    bulk: Vec<Html>,
    /// The query fields that the form for selected items retains.
    fields: Vec<(&'a str, &'a str)>,
    /// Pairs of label and URL.
    pages: Vec<(&'a str, String)>,
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let id = ctx.query("id");
    let request = pb::GetAccessReviewRequest { review_id: id.to_owned(), consistency: None };
    let response: pb::GetAccessReviewResponse = api::call(ctx, "GetAccessReview", &request).await?;
    let review = response.review.ok_or_else(decode_error)?;
    let has_items = review.state() != ReviewState::Canceled;
    let results = if has_items { results(ctx, &review).await? } else { Results::default() };
    let campaign = Campaign {
        ctx,
        title: api::title(&review),
        lead: format!(
            "{} {}",
            api::describe(&review),
            api::describe_reviewers(&review.reviewer_arns)
        ),
        review: &review,
        is_overdue: api::is_overdue(ctx, &review),
        progress: has_items.then(|| progress(&review)).transpose()?,
        tools: tools(ctx, &review),
        selects: selects(ctx, &review),
        results,
        command: Command::new("tidegate compliance review show").value("", id),
    };
    Ok(Page::new(&campaign.title, &campaign))
}

fn progress(review: &pb::AccessReview) -> Result<Progress, ConsoleError> {
    let counts = review.counts.ok_or_else(decode_error)?;
    let decided = counts.total.saturating_sub(counts.pending);
    let is_open = review.state() == ReviewState::Open;
    let links = [
        (counts.pending, "undecided", ("decision", "pending")),
        (counts.keep, if is_open { "to keep" } else { "kept" }, ("decision", "keep")),
        (counts.revoke, if is_open { "to revoke" } else { "revoked" }, ("decision", "revoke")),
        (counts.changed, "changed during the review", ("changed", "on")),
    ];
    let links = links.map(|(number, label, field)| {
        let url = link(api::CAMPAIGN_PATH, &[("id", review.review_id.as_str()), field]);
        (format!("{} {label}", with_separators(number.into())), url)
    });
    let summary = format!(
        "{} of {} decided",
        with_separators(decided.into()),
        with_separators(counts.total.into())
    );
    Ok(Progress { decided, total: counts.total, summary, links: links.into() })
}

fn selects<'a>(ctx: &PageContext<'a>, review: &'a pb::AccessReview) -> Vec<Select<'a>> {
    let select = |name: &'a str, label: &'a str, options: &[(&'a str, &'a str)]| {
        let options = options.iter().map(|&(value, text)| (value, text, value == ctx.query(name)));
        Select { name, label, options: options.collect() }
    };
    let mut reviewers = vec![("", "Anyone")];
    for arn in review.reviewer_arns.iter().map(String::as_str).chain([ctx.query("reviewer")]) {
        if reviewers.iter().all(|(known, _)| *known != arn) {
            reviewers.push((arn, short_name(arn)));
        }
    }
    vec![
        select("decision", "Decision", &filter::DECISIONS.map(|choice| (choice.0, choice.1))),
        select("kind", "Kind", &filter::KINDS.map(|choice| (choice.0, choice.1))),
        select("reviewer", "Reviewer", &reviewers),
    ]
}

async fn results<'a>(
    ctx: &PageContext<'a>,
    review: &pb::AccessReview,
) -> Result<Results<'a>, ConsoleError> {
    let filter = filter::parse(ctx)?;
    let listed = api::list_items(ctx, &filter, ROWS_MAX, ctx.query("after")).await?;
    let matching = listed.matching.ok_or_else(decode_error)?;
    let may = |action| review.state() == ReviewState::Open && ctx.is_offered(action);
    let actions = RowActions {
        can_decide: may("tidegate:DecideAccessReviewItems"),
        can_assign: may("tidegate:AssignAccessReviewItems"),
    };
    let (affected, suffix) = match filter.decision() {
        ReviewDecision::Unspecified => (matching.pending, " undecided"),
        _ => (matching.total, ""),
    };
    let mut decidable = if actions.can_decide { affected } else { 0 };
    if decidable > 0 && !filter.decidable {
        let mine = pb::ReviewFilter { decidable: true, ..filter::for_all_matching(filter) };
        decidable =
            api::list_items(ctx, &mine, 1, "").await?.matching.ok_or_else(decode_error)?.total;
    }
    let bulk = [
        ("Keep", "keep", decidable),
        ("Revoke", "revoke", decidable),
        ("Reassign", "assign", if actions.can_assign { affected } else { 0 }),
    ];
    let bulk = bulk.into_iter().filter(|(.., number)| *number > 0).map(|(label, verb, number)| {
        let label = format!("{label} all {}{suffix}", with_separators(number.into()));
        let url = filter::url(ctx, api::CONFIRM_PATH, &[("do", verb), ("all", "on")]);
        Link::new(&label, url).into_html()
    });
    let mut pages = Vec::new();
    if !ctx.query("after").is_empty() {
        pages.push(("First page", ctx.request.url_with("after", "")));
    }
    if !listed.next_page_token.is_empty() {
        pages.push(("Next page", ctx.request.url_with("after", &listed.next_page_token)));
    }
    let has_rows = !listed.items.is_empty();
    Ok(Results {
        heading: count(matching.total, "identity"),
        table: if has_rows { table::render(ctx, &listed.items, actions) } else { Html::default() },
        usage_gap: listed.usage_gap,
        actions,
        bulk: bulk.collect(),
        fields: filter::fields(ctx),
        pages,
    })
}

fn tools(ctx: &PageContext<'_>, review: &pb::AccessReview) -> Vec<Html> {
    let id = review.review_id.as_str();
    if review.state() == ReviewState::SignedOff {
        let download = Link::new("Download result", link(api::DOWNLOAD_PATH, &[("id", id)]));
        return vec![download.requiring(ctx, "tidegate:ExportAccessReview", None).into_html()];
    }
    if review.state() != ReviewState::Open {
        return Vec::new();
    }
    let close = |form: Form, command: &str| {
        let command = Command::new(command).value("", id).field("--comment ", "comment", "");
        let comment = Field::text("comment", "Comment (optional)").value(ctx.posted("comment"));
        form.hidden("id", id).field(comment.optional()).command(command).into_html(ctx)
    };
    let mut tools = Vec::new();
    if let Some(counts) = review.counts.filter(|counts| counts.pending == 0) {
        let text = format!(
            "This keeps the access of {} and revokes that of {}. Revoked users are disabled and \
             revoked roles are cut off immediately. The decisions can no longer be changed.",
            count(counts.keep, "identity"),
            count(counts.revoke, "identity")
        );
        let form = Form::tidegate("SignOffAccessReview", "Sign off")
            .hidden("digest", &review.result_digest)
            .dialog("Sign off this review?", &text);
        tools.push(close(form, "tidegate compliance review sign-off"));
    }
    let form = Form::tidegate("CancelAccessReview", "Discard review")
        .destructive()
        .dialog("Discard this review?", "It is canceled, and all of its decisions are lost.");
    tools.push(close(form, "tidegate compliance review cancel"));
    tools
}

pub(crate) async fn sign_off(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request = pb::SignOffAccessReviewRequest {
        review_id: ctx.posted("id").to_owned(),
        result_digest: ctx.posted("digest").to_owned(),
        comment: ctx.posted("comment").to_owned(),
        ..Default::default()
    };
    let response: pb::SignOffAccessReviewResponse =
        api::call(ctx, "SignOffAccessReview", &request).await?;
    let token = write_token(response.metadata);
    let fields = [("id", request.review_id.as_str()), ("saved", token.as_str())];
    Ok(Outcome::Redirect(link(api::CAMPAIGN_PATH, &fields)))
}

pub(crate) async fn cancel(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request = pb::CancelAccessReviewRequest {
        review_id: ctx.posted("id").to_owned(),
        comment: ctx.posted("comment").to_owned(),
        ..Default::default()
    };
    let response: pb::CancelAccessReviewResponse =
        api::call(ctx, "CancelAccessReview", &request).await?;
    Ok(Outcome::redirect(api::LIST_PATH, &write_token(response.metadata)))
}

/// Returns the result of a signed-off review, in a file that is named after its digest.
pub(crate) async fn download(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let review_id = ctx.query("id").to_owned();
    let mut request = pb::ExportAccessReviewRequest { review_id, ..Default::default() };
    let mut data = String::new();
    while data.len() <= DOWNLOAD_BYTES_MAX {
        let page: pb::ExportAccessReviewResponse =
            api::call(ctx, "ExportAccessReview", &request).await?;
        data.push_str(&page.data);
        if page.next_page_token.is_empty() {
            let hash = hex::encode(digest(&SHA256, data.as_bytes()));
            let name = format!("access-review-{hash:.12}.jsonl");
            return Ok(Page::download(name, "application/jsonl", data));
        }
        request.page_token = page.next_page_token;
    }
    Err(ConsoleError::invalid(
        "The result is too large for the console. Use tidegate compliance review export.",
    ))
}
