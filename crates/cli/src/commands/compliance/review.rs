//! `tidegate compliance review`: runs access reviews.

mod items;
mod render;
mod verify;

use std::process::ExitCode;

use clap::{Args, Subcommand, ValueEnum};
use tidegate_client::Client;
use tidegate_proto::compliance::v1 as pb;

use self::{
    items::{Action, Filters, Selection, resolve_reviewer},
    render::{emit, finish_write},
};
use crate::{
    commands::{
        BoxError, GlobalOptions, READ_OPTIONS, WRITE_OPTIONS, confirm, connect,
        output::print,
        report::{UsageError, with_name_hint},
        rpc,
    },
    names::{Name, Resolver},
};

/// Subcommands of `tidegate compliance review`.
#[derive(Debug, Subcommand)]
pub enum ReviewCommand {
    /// Start a review
    Start {
        /// Label for the review
        #[arg(long, default_value = "", hide_default_value = true)]
        name: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Start reviews automatically
    Schedule {
        /// Days between reviews, or 0 to remove the schedule
        #[arg(long, value_name = "DAYS")]
        every_days: u32,
        #[command(flatten)]
        settings: Settings,
    },
    /// List reviews and schedules
    List,
    /// Show a review and its progress
    Show {
        /// Review ID
        review: String,
    },
    /// List the identities in a review
    ///
    /// Name identities to see their full details.
    Items {
        /// Review ID
        review: String,
        /// Names, ARNs or unique IDs of users and roles
        identities: Vec<Name>,
        #[command(flatten)]
        filters: Filters,
    },
    /// Assign items to a reviewer
    Assign {
        #[command(flatten)]
        selection: Selection,
        /// Name or ARN of the new reviewer
        #[arg(long, value_name = "REVIEWER")]
        to: Name,
    },
    /// Decide to keep access
    Keep(DecideArgs),
    /// Decide to revoke access at sign-off
    Revoke(DecideArgs),
    /// Close a review and apply its revocations
    ///
    /// Disables the revoked users and cuts off the revoked roles.
    SignOff {
        /// Review ID
        review: String,
        /// Fail unless the result has this digest, as printed by `show`
        #[arg(long)]
        digest: Option<String>,
        /// Comment for the audit log
        #[arg(long, default_value = "", hide_default_value = true)]
        comment: String,
    },
    /// Close a review and discard its decisions
    Cancel {
        /// Review ID
        review: String,
        /// Comment for the audit log
        #[arg(long, default_value = "", hide_default_value = true)]
        comment: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Print the result of a signed-off review as JSON Lines
    Export {
        /// Review ID
        review: String,
    },
    /// Verify an exported result against the audit log
    ///
    /// Exits with 5 unless the audit log has a sign-off of exactly this file.
    Verify(verify::VerifyArgs),
}

/// Arguments of `keep` and `revoke`.
#[derive(Debug, Args)]
pub struct DecideArgs {
    #[command(flatten)]
    selection: Selection,
    /// Reason for the decision
    #[arg(long)]
    reason: String,
}

/// The settings that a review and a schedule share.
#[derive(Debug, Args)]
pub struct Settings {
    /// Identities to review
    #[arg(long, value_enum, default_value = "all")]
    scope: Scope,
    /// Name or ARN of a reviewer (repeatable)
    #[arg(long = "reviewer", value_name = "REVIEWER", value_delimiter = ' ')]
    reviewers: Vec<Name>,
    /// Days until a review is due
    #[arg(long, value_name = "DAYS", default_value_t = 30)]
    due_days: u32,
}

impl Settings {
    async fn reviewers(&self, resolver: &mut Resolver<'_>) -> Result<Vec<String>, BoxError> {
        let mut reviewers = Vec::new();
        for name in &self.reviewers {
            reviewers.push(resolve_reviewer(name, resolver).await?);
        }
        Ok(reviewers)
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scope {
    /// All users and roles
    All,
    /// Users other than service users
    Users,
    /// Service users and roles
    Services,
}

impl Scope {
    fn number(self) -> i32 {
        i32::from(match self {
            Self::All => pb::ReviewScope::All,
            Self::Users => pb::ReviewScope::Users,
            Self::Services => pb::ReviewScope::Services,
        })
    }
}

fn check_options(command: &ReviewCommand, globals: &GlobalOptions) -> Result<(), UsageError> {
    use ReviewCommand::{Assign, Export, Items, Keep, List, Revoke, Show, Verify};
    globals.allow_only(match command {
        List | Show { .. } | Items { .. } | Export { .. } | Verify(_) => READ_OPTIONS,
        // These send several requests, and repeating them is harmless.
        Assign { .. } | Keep(_) | Revoke(_) => &["--wait", "--dry-run", "--show-token"],
        _ => WRITE_OPTIONS,
    })
}

pub(crate) async fn run(
    command: ReviewCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    check_options(&command, globals)?;
    match command {
        ReviewCommand::Start { name, settings } => start(name, settings, globals).await,
        ReviewCommand::Schedule { every_days, settings } => {
            schedule(every_days, settings, globals).await
        }
        ReviewCommand::List => {
            let consistency = globals.consistency.0.clone();
            let request = pb::ListAccessReviewsRequest { consistency };
            let response = connect(globals).await?.send(&request).await?;
            emit("ListAccessReviewsResponse", &response, &render::reviews(&response), globals)
        }
        ReviewCommand::Show { review } => {
            let review = get(&connect(globals).await?, &review, globals).await?;
            emit("AccessReview", &review, &render::review(&review), globals)
        }
        ReviewCommand::Items { review, identities, filters } => {
            items::list(&review, &identities, &filters, globals).await
        }
        ReviewCommand::Assign { selection, to } => {
            let client = connect(globals).await?;
            let mut resolver = Resolver::for_write(&client);
            let action = Action::Assign(resolve_reviewer(&to, &mut resolver).await?);
            with_name_hint(items::change(&client, &selection, &action, globals).await, &resolver)
                .await
        }
        ReviewCommand::Keep(DecideArgs { selection, reason }) => {
            let action = Action::Decide(pb::ReviewDecision::Keep, reason);
            items::change(&connect(globals).await?, &selection, &action, globals).await
        }
        ReviewCommand::Revoke(DecideArgs { selection, reason }) => {
            let action = Action::Decide(pb::ReviewDecision::Revoke, reason);
            items::change(&connect(globals).await?, &selection, &action, globals).await
        }
        ReviewCommand::SignOff { review, digest, comment } => {
            sign_off(review, digest, comment, globals).await
        }
        ReviewCommand::Cancel { review, comment, yes } => {
            cancel(review, comment, yes, globals).await
        }
        ReviewCommand::Export { review } => export(review, globals).await,
        ReviewCommand::Verify(args) => verify::run(args, globals).await,
    }
}

async fn get(
    client: &Client,
    review: &str,
    globals: &GlobalOptions,
) -> Result<pb::AccessReview, BoxError> {
    let consistency = globals.consistency.0.clone();
    let request = pb::GetAccessReviewRequest { review_id: review.to_owned(), consistency };
    Ok(client.send(&request).await?.review.ok_or("the response has no review")?)
}

async fn start(
    name: String,
    settings: Settings,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let client = connect(globals).await?;
    let mut resolver = Resolver::for_write(&client);
    let request = pb::StartAccessReviewRequest {
        name,
        scope: settings.scope.number(),
        reviewer_arns: settings.reviewers(&mut resolver).await?,
        due_days: settings.due_days,
        request_id: globals.request_id_or_random(),
        validate_only: globals.dry_run,
    };
    let (response, json) = with_name_hint(rpc::send(&client, request).await, &resolver).await?;
    let review = response.review.ok_or("the response has no review")?;
    let summary = format!("started review {}", review.review_id);
    finish_write(&client, &json, &summary, response.metadata, globals).await
}

async fn schedule(
    interval_days: u32,
    settings: Settings,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let client = connect(globals).await?;
    let mut resolver = Resolver::for_write(&client);
    let request = pb::PutAccessReviewScheduleRequest {
        scope: settings.scope.number(),
        interval_days,
        reviewer_arns: settings.reviewers(&mut resolver).await?,
        due_days: settings.due_days,
        request_id: globals.request_id_or_random(),
        validate_only: globals.dry_run,
    };
    let (response, json) = with_name_hint(rpc::send(&client, request).await, &resolver).await?;
    let summary = match interval_days {
        0 => "removed the schedule".to_owned(),
        days => format!("a review starts every {days} days"),
    };
    finish_write(&client, &json, &summary, response.metadata, globals).await
}

async fn sign_off(
    review_id: String,
    digest: Option<String>,
    comment: String,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let client = connect(globals).await?;
    let result_digest = match digest {
        Some(digest) => digest,
        None => get(&client, &review_id, globals).await?.result_digest,
    };
    let request = pb::SignOffAccessReviewRequest {
        review_id,
        result_digest,
        comment,
        request_id: globals.request_id_or_random(),
        validate_only: globals.dry_run,
    };
    let (response, json) = rpc::send(&client, request).await?;
    let review = response.review.ok_or("the response has no review")?;
    let counts = match review.counts {
        Some(counts) => format!("{} kept, {} revoked", counts.keep, counts.revoke),
        None => "counts unknown".to_owned(),
    };
    let (id, digest) = (review.review_id, review.result_digest);
    let summary = format!("signed off review {id}: {counts}\nresult digest {digest}");
    finish_write(&client, &json, &summary, response.metadata, globals).await
}

/// Asks unless the review is known to have no decisions.
async fn confirm_cancel(client: &Client, review_id: &str) -> Result<(), BoxError> {
    let request = pb::GetAccessReviewRequest {
        review_id: review_id.to_owned(),
        consistency: Some(confirm::STRONG),
    };
    let counts = client.send(&request).await.ok().and_then(|response| response.review?.counts);
    if counts.is_some_and(|counts| counts.pending == counts.total) {
        return Ok(());
    }
    confirm::ask(&format!("Cancel review {review_id}, and discard its decisions?"))
}

async fn cancel(
    review_id: String,
    comment: String,
    is_confirmed: bool,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let client = connect(globals).await?;
    if !is_confirmed && !globals.dry_run {
        confirm_cancel(&client, &review_id).await?;
    }
    let summary = format!("canceled review {review_id}");
    let request = pb::CancelAccessReviewRequest {
        review_id,
        comment,
        request_id: globals.request_id_or_random(),
        validate_only: globals.dry_run,
    };
    let (response, json) = rpc::send(&client, request).await?;
    finish_write(&client, &json, &summary, response.metadata, globals).await
}

async fn export(review_id: String, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (client, mut result) = (connect(globals).await?, String::new());
    let mut request = pb::ExportAccessReviewRequest {
        review_id,
        page_token: String::new(),
        consistency: globals.consistency.0.clone(),
    };
    loop {
        let page = client.send(&request).await?;
        result.push_str(&page.data);
        if page.next_page_token.is_empty() {
            print(&result)?;
            return Ok(ExitCode::SUCCESS);
        }
        request.page_token = page.next_page_token;
    }
}
