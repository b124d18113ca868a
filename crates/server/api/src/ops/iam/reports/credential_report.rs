//! The credential report.
//!
//! As in AWS, a report must be generated first and expires after four hours. Its contents are
//! computed from the current view when it is fetched.

use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, ResourceKind,
    record::AccessKey,
    resource::{CredentialReport, LoginProfile, PasswordPolicy, Resource, ResourceBody},
    sign_in::DAY_MILLIS,
};
use tidegate_service::inactivity::{AccountActivity, LastUse};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{shapes, support::update_resource},
};

/// AWS's header row.
const COLUMNS: &str = "user,arn,user_creation_time,password_enabled,password_last_used,\
     password_last_changed,password_next_rotation,mfa_active,access_key_1_active,\
     access_key_1_last_rotated,access_key_1_last_used_date,access_key_1_last_used_region,\
     access_key_1_last_used_service,access_key_2_active,access_key_2_last_rotated,\
     access_key_2_last_used_date,access_key_2_last_used_region,access_key_2_last_used_service,\
     cert_1_active,cert_1_last_rotated,cert_2_active,cert_2_last_rotated";
const NOT_APPLICABLE: &str = "N/A";
const UNKNOWN: &str = "no_information";
const UNSUPPORTED: &str = "not_supported";
const REPORT: ResourceKind = ResourceKind::CredentialReport;
/// The lifetime of a report in milliseconds: four hours, as in AWS.
const REPORT_LIFETIME_MS: u64 = 4 * 3_600_000;

/// Formats a time as ISO 8601 in UTC, to the second.
fn format_time(millis: u64) -> String {
    UnixMillis(millis).to_string()
}

/// Returns the five columns for an access key.
fn key_columns(activity: &AccountActivity<'_>, key: Option<&AccessKey>) -> [String; 5] {
    let none = || NOT_APPLICABLE.to_owned();
    let Some(key) = key else {
        return [false.to_string(), none(), none(), none(), none()];
    };
    let used = match activity.last_use(&key.id, key.created) {
        LastUse::Recorded(used) => {
            [format_time(used.minute * 60_000), used.region.clone(), used.service.clone()]
        }
        LastUse::Never => [none(), none(), none()],
        LastUse::Unknown => [LastUse::UNKNOWN; 3].map(ToOwned::to_owned),
    };
    let [date, region, service] = used;
    [key.active.to_string(), format_time(key.created), date, region, service]
}

/// Returns the two columns for a signing certificate.
fn certificate_columns(resource: Option<&Resource>) -> [String; 2] {
    match resource.map(|r| (&r.body, r.created)) {
        Some((Some(ResourceBody::SigningCertificate(c)), created)) => {
            [c.active.to_string(), format_time(created)]
        }
        _ => [false.to_string(), NOT_APPLICABLE.to_owned()],
    }
}

/// Returns the four columns for a password.
fn password_columns(login: Option<&LoginProfile>, policy: Option<&PasswordPolicy>) -> [String; 4] {
    let Some(login) = login else {
        return ["false", NOT_APPLICABLE, NOT_APPLICABLE, NOT_APPLICABLE].map(ToOwned::to_owned);
    };
    let days = policy.map_or(0, |p| u64::from(p.age_days_max));
    let rotation = if days == 0 {
        NOT_APPLICABLE.to_owned()
    } else {
        format_time(login.changed + days * DAY_MILLIS)
    };
    [true.to_string(), UNKNOWN.to_owned(), format_time(login.changed), rotation]
}

/// Returns one line of the report.
fn report_line(
    account: &AccountState,
    activity: &AccountActivity<'_>,
    (name, arn, created): (&str, &str, u64),
    user: &str,
    mut password_columns: [String; 4],
) -> String {
    let mut columns = vec![name.to_owned(), arn.to_owned(), format_time(created)];
    if let Some(used) = shapes::last_sign_in(account, user) {
        password_columns[1] = format_time(used.0);
    }
    columns.extend(password_columns);
    columns.push((account.factor_count(user) > 0).to_string());
    // AWS's format has room for two keys. The oldest active service accounts take any that is left.
    let mut keys: Vec<_> = account.access_keys(user).collect();
    keys.sort_by_key(|key| key.service_account.as_ref().map(|_| (!key.active, key.created)));
    let mut keys = keys.into_iter();
    columns.extend(key_columns(activity, keys.next().map(|k| &**k)));
    columns.extend(key_columns(activity, keys.next().map(|k| &**k)));
    let mut certificates = account.owned_by(ResourceKind::SigningCertificate, user);
    columns.extend(certificate_columns(certificates.next().map(|r| &r.value)));
    columns.extend(certificate_columns(certificates.next().map(|r| &r.value)));
    csv_line(&columns)
}

/// Formats one CSV record (RFC 4180), without a line break.
fn csv_line(columns: &[String]) -> String {
    columns.iter().map(|column| quoted(column)).collect::<Vec<_>>().join(",")
}

/// Quotes a CSV field if it needs quotes, or if a spreadsheet would take it for a formula.
fn quoted(text: &str) -> String {
    let cell = tidegate_compliance::render::csv_cell(text);
    if text.contains([',', '\n']) || cell != format!("\"{text}\"") { cell } else { text.to_owned() }
}

/// Returns an account's report as CSV.
fn report(account: &AccountState, activity: &AccountActivity<'_>) -> String {
    let policy = account.password_policy();
    let created = account.account().map_or_default(|a| a.created);
    let root = account.root_arn();
    let none = [UNSUPPORTED, UNKNOWN, UNSUPPORTED, UNSUPPORTED].map(ToOwned::to_owned);
    let mut lines = vec![COLUMNS.to_owned()];
    lines.push(report_line(account, activity, ("<root_account>", &root, created), "", none));
    for user in account.users() {
        let (name, path) = (&user.value.name, &user.value.path);
        let login = account.password(name);
        let arn = account.arn(tidegate_model::EntityKind::User, path, name);
        let identity = (name.as_str(), &*arn, user.value.created);
        lines.push(report_line(account, activity, identity, name, password_columns(login, policy)));
    }
    lines.join("\n")
}

/// Returns when the report was last generated, in milliseconds since the Unix epoch.
fn generated_at(account: &AccountState) -> Option<u64> {
    match account.resource(REPORT, &account.id().to_string())?.value.body.as_ref() {
        Some(ResourceBody::CredentialReport(report)) => Some(report.generated),
        _ => None,
    }
}

/// Returns true if a report has not expired.
fn is_fresh(generated_at: u64, now: u64) -> bool {
    now < generated_at.saturating_add(REPORT_LIFETIME_MS)
}

pub(crate) async fn generate(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let now = cx.now().0;
    if generated_at(&account).is_some_and(|timestamp| is_fresh(timestamp, now)) {
        return Ok(Fields::new().with("State", "COMPLETE"));
    }
    let name = account.id().to_string();
    let body = ResourceBody::CredentialReport(CredentialReport::default());
    cx.commit(update_resource(REPORT, &name, body)).await?;
    Ok(Fields::new()
        .with("State", "STARTED")
        .with("Description", "No report exists. Starting a new report generation task"))
}

pub(crate) async fn get(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let now = cx.now();
    match generated_at(&account) {
        Some(timestamp) if is_fresh(timestamp, now.0) => {}
        Some(_) => {
            let message = "The report has expired: generate a new one.";
            return Err(ApiError::new(Code::ReportExpired, message));
        }
        None => {
            // AWS sends no message.
            let hint = "No credential report exists. Call GenerateCredentialReport first.";
            return Err(ApiError::new(Code::ReportNotPresent, "").with_hint(hint));
        }
    }
    Ok(Fields::new()
        .with("Content", report(&account, &cx.activity(&view, &account)).into_bytes())
        .with("ReportFormat", "text/csv")
        .with("GeneratedTime", now))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_csv_parser_reads_back_every_column(
            columns in prop::collection::vec("([,\"\r\n\\x00\u{ffff} ]|\\PC){0,6}", 2..6),
        ) {
            let text = csv_line(&columns) + "\n";
            let (mut bytes, mut ends) = ([0; 1024], [0; 64]);
            let (_, read, _, count) =
                csv_core::Reader::new().read_record(text.as_bytes(), &mut bytes, &mut ends);
            prop_assert_eq!((read, count), (text.len(), columns.len()));
            let starts = [0].into_iter().chain(ends);
            for ((start, end), column) in starts.zip(ends).zip(&columns) {
                // Formulas and control characters are defused.
                let cell = tidegate_compliance::render::csv_cell(column);
                let expected = cell[1..cell.len() - 1].replace("\"\"", "\"");
                prop_assert_eq!(&bytes[start..end], expected.as_bytes());
            }
        }
    }

    #[test]
    fn report_expires_after_four_hours() {
        let timestamp = 1_000;
        assert!(
            is_fresh(timestamp, timestamp)
                && is_fresh(timestamp, timestamp + REPORT_LIFETIME_MS - 1)
        );
        assert!(!is_fresh(timestamp, timestamp + REPORT_LIFETIME_MS));
    }
}
