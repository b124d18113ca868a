//! `tidegate compliance review verify`: checks an exported result against the audit log.
//!
//! The audit record of a sign-off contains the SHA-256 of the result. Nothing in the file is
//! trusted until such a record is found; the signer and the time come from that record.

use std::{
    fs,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_audit::Outcome;
use tidegate_authn::payload_hash;
use tidegate_proto::audit::v1::LookupEventsRequest;

use crate::{
    commands::{
        BoxError, GlobalOptions,
        audit::{attribute, find_signed_record, str_at},
        backup::location::StorageLocation,
        connect,
        output::{print, print_result, print_structured},
        report::exit_code,
    },
    files::read_error,
};

const EVENT_NAME: &str = "SignOffAccessReview";
/// How long before the start of a review the search begins, to allow for clock differences.
const MARGIN: Duration = Duration::from_hours(24);

/// Arguments of `tidegate compliance review verify`.
#[derive(Debug, clap::Args)]
#[expect(clippy::doc_markdown, reason = "doc comments are help text")]
pub struct VerifyArgs {
    /// Output of `tidegate compliance review export`
    file: PathBuf,
    /// Verify offline, using an audit sink's directory or s3://BUCKET/PREFIX
    ///
    /// Without this option, the cluster's audit log is searched.
    #[arg(long, value_name = "LOCATION", requires = "public_keys")]
    trail: Option<StorageLocation>,
    /// Output of `aws cloudtrail list-public-keys` (repeatable)
    #[arg(long, value_name = "FILE", requires = "trail")]
    public_keys: Vec<PathBuf>,
}

/// The first line of a result.
#[derive(Deserialize)]
struct Header {
    account: String,
    review: String,
    started: String,
    keep: u64,
    revoke: u64,
}

impl Header {
    fn search_start(&self) -> SystemTime {
        let millis = tidegate_base::UnixMillis::parse(&self.started).map(|time| time.0);
        UNIX_EPOCH + Duration::from_millis(millis.unwrap_or(0)).saturating_sub(MARGIN)
    }
}

/// Returns `true` for a successful sign-off. Anyone can get a digest into the record of a failed
/// request or a dry run, and both have an error code.
fn is_sign_off(record: &Value, header: &Header, digest: &str) -> bool {
    str_at(record, "/eventSource") == "tidegate.dev"
        && str_at(record, "/eventName") == EVENT_NAME
        && Outcome::of(record) == Outcome::Succeeded
        && record.pointer("/requestParameters/validateOnly").is_none()
        && str_at(record, "/userIdentity/accountId") == header.account
        && str_at(record, "/requestParameters/reviewId") == header.review
        && str_at(record, "/requestParameters/resultDigest") == digest
}

async fn find_in_cluster(
    header: &Header,
    is_match: impl Fn(&Value) -> bool,
    globals: &GlobalOptions,
) -> Result<Option<Value>, BoxError> {
    let client = connect(globals).await?;
    let mut request = LookupEventsRequest {
        account_id: header.account.clone(),
        lookup_attributes: vec![attribute("EventName", EVENT_NAME)],
        start_time: Some(header.search_start().into()),
        ..LookupEventsRequest::default()
    };
    loop {
        let page = client.send(&request).await?;
        let trusted = page.events.iter().filter(|event| !event.node_revoked);
        let found = trusted.filter_map(|e| serde_json::from_str(&e.record).ok()).find(&is_match);
        if found.is_some() || page.next_page_token.is_empty() {
            return Ok(found);
        }
        request.page_token = page.next_page_token;
    }
}

pub(super) async fn run(args: VerifyArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let result = fs::read(&args.file).map_err(read_error(&args.file))?;
    let digest = payload_hash(&result);
    let first_line = result.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let Ok(header) = serde_json::from_slice::<Header>(first_line) else {
        return reject("the file is not the result of an access review", &digest, globals);
    };
    let is_match = |record: &Value| is_sign_off(record, &header, &digest);
    let found = match args.trail {
        Some(log) => {
            let (account, since) = (header.account.clone(), header.search_start());
            find_signed_record(log, args.public_keys, account, since, is_match).await?
        }
        None => find_in_cluster(&header, is_match, globals).await?,
    };
    let Some(record) = found else {
        let problem = "no verified audit record signs off this file; either it was changed, or the \
                       log does not cover the sign-off";
        return reject(problem, &digest, globals);
    };
    let (signer, time) = (str_at(&record, "/userIdentity/arn"), str_at(&record, "/eventTime"));
    let Header { account, review, keep, revoke, .. } = &header;
    let report = json!({
        "valid": true,
        "digest": digest,
        "account": account,
        "review": review,
        "signed_off_by": signer,
        "signed_off": time,
        "comment": str_at(&record, "/requestParameters/comment"),
        "event_id": str_at(&record, "/eventID"),
    });
    if !print_structured(globals.output, &report)? {
        print(&format!(
            "valid: review {review} of account {account}, {keep} kept and {revoke} revoked\n\
             signed off by {signer} at {time}\naudit event {}\n",
            str_at(&record, "/eventID")
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn reject(problem: &str, digest: &str, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let report = json!({ "valid": false, "digest": digest, "problem": problem });
    print_result(globals.output, &report, || format!("NOT VALID: {problem}\n"))?;
    Ok(ExitCode::from(exit_code::CHECK_FAILED))
}
