//! Signs in IAM users and root users with a password, an MFA code or a passkey.
//!
//! An unknown name, a wrong password, a lockout and a correct password that requires MFA all get
//! the same page after the same time. Only complete, valid credentials get a different response.

use std::{future::ready, time::Duration};

use tidegate_console::sign_in::{MfaStep, PasswordStep, SignInName};
use tidegate_model::{
    AccountState, DirectoryState,
    resource::PasswordState,
    sign_in::{Factor, PendingSignIn, SIGN_IN_REASON_CHARS_MAX, SignInAttempt},
};
use tidegate_service::{Reason, ServiceError};
use tokio::time::{Instant, sleep_until};

use super::{
    audit::{self, SignInFailure},
    candidate::{Candidate, Progress, ticket_hash},
    input::passkey_response,
    passkeys,
    reply::{HandlerResult, busy, denied, fail_with, invalid, page, retry},
    request::{Cookie, Request},
    session,
    step::StepContext,
};
use crate::{limits::sign_in_queue::Source, passwords};

/// A failure is reported this long after its check, which hides whether anything was committed.
const RESPONSE_DELAY: Duration = Duration::from_millis(250);
const INVALID_CREDENTIALS: &str = "Your account, user name, password or MFA code is incorrect. \
     Each code works only once. After five failed attempts, you may be locked out for 30 minutes.";
const PAGE_EXPIRED: &str = "The page has expired. Try again.";
const ENROLLMENT_EXPIRED: &str = "The page has expired, and no MFA device was added. Delete the \
     new entry or passkey from your device, and sign in again to get a new one.";
const PASSWORD_CHANGE_EXPIRED: &str = "The page has expired, and your password was not changed. \
     Sign in again with your old password.";
const NO_COOKIES: &str = "Cookies are blocked for this site. Enable them and try again. Safari \
     does not store cookies for a development cluster; use Chrome or Firefox instead.";
const NEEDS_PASSWORD: &str =
    "This passkey does not verify you with a biometric or PIN. Enter your password first.";

fn submitted_name<'r>(req: &'r Request<'_>) -> SignInName<'r> {
    SignInName {
        is_root: req.field("as") == "root",
        account: req.field("account").trim(),
        user: req.field("user").trim(),
        email: req.field("email").trim(),
    }
}

pub(super) fn form(req: &StepContext<'_>) -> impl Future<Output = HandlerResult> {
    ready(first_page(req, ""))
}

fn first_page(req: &Request<'_>, error: &str) -> HandlerResult {
    session::remember_next(req)?;
    // A new sign-in must not enroll a seed that the browser's previous user has seen.
    if req.cookie(Cookie::NEW_APP).is_some() {
        req.set_cookie(Cookie::NEW_APP, "");
    }
    let lead = match req.field("why") {
        "idle" => "You were signed out after 15 minutes of inactivity.",
        "ended" => "Your session has ended.",
        "out" => "You are signed out.",
        "fresh" => "This change requires a sign-in within the last five minutes.",
        "changed" => "Your password has been changed and your sessions have ended.",
        _ => "",
    };
    let mut name = submitted_name(req);
    if name.account.is_empty() {
        name.account = req.cookie(Cookie::ACCOUNT).unwrap_or_default();
    }
    page(&PasswordStep {
        name,
        lead,
        error,
        ceremony: passkeys::request_options(req),
        next: req.next_page().unwrap_or_default(),
    })
}

/// Fails, and shows the first page with the error's message.
fn start_over(req: &Request<'_>, error: ServiceError) -> HandlerResult {
    retry(error, |message| first_page(req, message))
}

/// Returns the only account besides the operator's, or the operator's if there is no other.
fn only_account(directory: &DirectoryState) -> Option<u64> {
    let operator = directory.cluster()?.operator;
    let mut others = directory.accounts().map(|found| found.account).filter(|id| *id != operator);
    let only = others.next().unwrap_or(operator);
    others.next().is_none().then_some(only)
}

/// Returns the account identifier entered in the form, and the account ID if it resolves.
///
/// Pages must repeat only what was entered, because the result reveals which accounts exist.
fn named_account<'r>(req: &'r Request<'_>) -> (&'r str, Option<u64>) {
    let name = submitted_name(req);
    let view = req.cluster.views.load();
    let directory = &view.directory;
    if name.is_root {
        (name.email, directory.email(name.email))
    } else if name.account.is_empty() {
        (name.user, directory.email(name.user).or_else(|| only_account(directory)))
    } else {
        (name.account, req.resolve_account(name.account).or_else(|| directory.email(name.account)))
    }
}

/// Returns the unique ID of the user that the form names. The form for IAM users also accepts the
/// root user's email address, in either field, unless an IAM user has the entered name.
fn named_user<'a>(req: &Request<'_>, state: &'a AccountState) -> Option<&'a str> {
    let name = submitted_name(req);
    if name.is_root {
        return state.user_id("");
    }
    if !name.user.is_empty()
        && let Some(id) = state.user_id(name.user)
    {
        return Some(id);
    }
    let view = req.cluster.views.load();
    let is_root_email = |text| view.directory.email(text) == Some(state.id().as_u64());
    if is_root_email(name.user) || is_root_email(name.account) { state.user_id("") } else { None }
}

/// Returns the account and the user that the form names, if they exist. Forwards to a voter.
async fn look_up(req: &StepContext<'_>) -> Result<(Option<u64>, Option<Candidate>), ServiceError> {
    let (text, account_id) = named_account(req);
    // An unknown account is routed like a real one, and always to the same Raft group.
    let decoy = req.keyed_hash(&[&text.to_ascii_lowercase()]).first_chunk().copied();
    let routed = account_id.unwrap_or(decoy.map_or(0, u64::from_be_bytes));
    let Some(state) = req.read_at_voter(routed).await?.filter(|_| account_id.is_some()) else {
        return Ok((None, None));
    };
    Ok((account_id, named_user(req, &state).and_then(|user| Candidate::find(req, &state, user))))
}

fn record_failure(
    req: &StepContext<'_>,
    account: Option<u64>,
    candidate: Option<&Candidate>,
    is_counted: bool,
) {
    let SignInName { user, email, .. } = submitted_name(req);
    let failure = SignInFailure {
        account,
        identity: candidate.map(|candidate| audit::identity(&candidate.state, &candidate.user)),
        name_hash: hex::encode(req.keyed_hash(&[user, email])).chars().take(8).collect(),
        // After a wrong password, users without a device are asked for a code too.
        has_mfa: !matches!(req.parts.uri.path(), "/signin" | "/signin/reason")
            && candidate.is_some_and(|found| found.state.factor_count(&found.user) > 0),
        is_counted,
    };
    audit::record_failure(req, failure);
}

/// Records a wrong password or code and counts it towards the lockout, in one commit.
async fn count_failure(
    req: &StepContext<'_>,
    candidate: &Candidate,
    attempt: SignInAttempt,
) -> Result<(), ServiceError> {
    record_failure(req, Some(candidate.state.id().as_u64()), Some(candidate), true);
    candidate.submit(req, SignInAttempt { is_failure: true, ..attempt }).await.map(drop)
}

pub(super) async fn password(req: &StepContext<'_>) -> HandlerResult {
    if req.cookie(Cookie::FLOW).is_none() {
        req.note_account(named_account(req).1.unwrap_or_default());
        return start_over(req, invalid(NO_COOKIES));
    }
    session::remember_next(req)?;
    let (account, found) = look_up(req).await?;
    let source =
        found.as_ref().map_or(Source::from_address(req.address), |candidate| candidate.source(req));
    let permit = req.api.limits.sign_in_queue.acquire(&source, req.cx.monotonic()).await;
    let permit = permit.ok_or_else(busy)?;
    // A password that is checked is also counted and recorded, even if the client disconnects.
    req.cx.run_to_completion();
    // Earlier attempts in the queue may have locked the user out.
    let found = found.and_then(|candidate| {
        Candidate::find(
            req,
            req.cluster.views.load().account(candidate.state.id()).ok()?,
            &candidate.entity,
        )
    });
    let eligible = found.as_ref().filter(|candidate| candidate.may_attempt(req));
    let stored = eligible
        .and_then(|candidate| candidate.state.password(&candidate.user))
        .map(|login| login.hash.clone());
    let checked = permit.check(&req.cluster.platform, req.field("password"), stored.clone()).await;
    let (is_correct, checked_at) =
        checked.ok_or_else(|| ServiceError::internal("the password check failed"))?;
    let (ticket, mut needs_mfa) = (req.random_secret(), false);
    if let Some((candidate, password)) = eligible.zip(stored) {
        let attempt = SignInAttempt { password, ..candidate.first_attempt() };
        if !is_correct {
            count_failure(req, candidate, attempt).await?;
        } else if candidate.state.factor_count(&candidate.user) > 0 {
            audit::record_mfa_required(req, &candidate.state, &candidate.user);
            let pending = Some(PendingSignIn {
                ticket: ticket_hash(req, &ticket),
                ..PendingSignIn::default()
            });
            needs_mfa = candidate.submit(req, SignInAttempt { pending, ..attempt }).await?;
        } else if let Some(reply) = candidate.complete(req, attempt, Progress::default()).await? {
            return Ok(reply);
        }
    }
    if !needs_mfa {
        record_failure(req, account, found.as_ref(), eligible.is_some());
    }
    sleep_until(checked_at + RESPONSE_DELAY).await;
    let ceremony = passkeys::request_options(req);
    let page = page(&MfaStep { name: submitted_name(req), ticket: &ticket, ceremony });
    if needs_mfa { page } else { fail_with(denied(INVALID_CREDENTIALS), page) }
}

pub(super) async fn code(req: &StepContext<'_>) -> HandlerResult {
    let (account, found) = look_up(req).await?;
    let respond_at = Instant::now() + RESPONSE_DELAY;
    // Without a valid ticket the password was wrong, which has been counted already.
    let eligible = found
        .as_ref()
        .filter(|candidate| candidate.may_attempt(req) && candidate.pending(req).is_some());
    if let Some(candidate) = eligible {
        let attempt = candidate.next_attempt(req);
        if let Some((factor, name)) = candidate.match_code(req)? {
            let attempt = SignInAttempt { factor: Some(factor), ..attempt };
            if let Some(reply) =
                candidate.complete(req, attempt, Progress::with_factor(name)).await?
            {
                return Ok(reply);
            }
        } else {
            count_failure(req, candidate, attempt).await?;
        }
    }
    record_failure(req, account, found.as_ref(), eligible.is_some());
    sleep_until(respond_at).await;
    start_over(req, denied(INVALID_CREDENTIALS))
}

/// A signature cannot be guessed, so an invalid one does not count towards the lockout.
pub(super) async fn passkey(req: &StepContext<'_>) -> HandlerResult {
    let Some((response, account, entity)) = passkey_response(req.field("credential")) else {
        return start_over(req, invalid(PAGE_EXPIRED));
    };
    if passkeys::challenge_time(req).is_none() {
        req.note_account(account);
        return start_over(req, invalid(PAGE_EXPIRED));
    }
    let state = req.read_at_voter(account).await?;
    let respond_at = Instant::now() + RESPONSE_DELAY;
    let found = state.as_ref().and_then(|state| Candidate::find(req, state, &entity));
    let record_failed =
        || record_failure(req, state.as_ref().and(Some(account)), found.as_ref(), false);
    if let Some(candidate) = &found
        && let Some((passkey, usage)) =
            passkeys::verify(req, &response, candidate.state.passkeys(&candidate.user))
    {
        if !usage.is_user_verified && req.field("ticket").is_empty() {
            record_failed();
            return start_over(req, denied(NEEDS_PASSWORD));
        }
        candidate.check_eligible(req).inspect_err(|_| record_failed())?;
        // An attempt that is bound to fail must not be charged to the user's audit budget.
        if usage.is_user_verified || candidate.pending(req).is_some() {
            let attempt = SignInAttempt {
                factor: Some(Factor::Passkey(usage)),
                ..candidate.next_attempt(req)
            };
            let factor = candidate.state.passkey_arn(&candidate.user, passkey);
            if let Some(reply) =
                candidate.complete(req, attempt, Progress::with_factor(factor)).await?
            {
                return Ok(reply);
            }
        }
    }
    record_failed();
    sleep_until(respond_at).await;
    start_over(req, denied(INVALID_CREDENTIALS))
}

/// Adds an authenticator app or a passkey for a user who has entered the password and must use MFA,
/// but has no device. The page shows the seed, so a wrong code does not count towards the lockout.
pub(super) async fn enroll(req: &StepContext<'_>) -> HandlerResult {
    let (account, found) = look_up(req).await?;
    let expired = || {
        record_failure(req, account, found.as_ref(), false);
        start_over(req, denied(ENROLLMENT_EXPIRED))
    };
    let eligible = found.as_ref().filter(|candidate| {
        candidate.pending(req).is_some() && candidate.may_attempt(req) && candidate.must_enroll(req)
    });
    let Some(candidate) = eligible else { return expired() };
    audit::record_ticket_holder(req, &candidate.state, &candidate.user);
    let ticket = req.field("ticket");
    let app = candidate.new_app(req)?;
    let verified = if req.field("with") == "passkey" {
        passkeys::register(req, &candidate.state, &candidate.user).map(|passkey| {
            let serial = candidate.state.passkey_arn(&candidate.user, &passkey);
            (Factor::PasskeyEnrollment(passkey), serial)
        })
    } else {
        app.verify(req).map(|device| (Factor::Enrollment(device), app.arn.clone()))
    };
    let (factor, serial) = match verified {
        Err(error) if error.reason == Reason::ValidationError => {
            return retry(error, |message| candidate.enrollment_form(req, &app, ticket, message));
        }
        verified => verified?,
    };
    audit::record_enrollment(req, &candidate.state, &candidate.user, &serial);
    let attempt = SignInAttempt { factor: Some(factor), ..candidate.next_attempt(req) };
    let progress = Progress::with_factor(serial);
    candidate.complete(req, attempt, progress).await?.map_or_else(expired, Ok)
}

/// Accepts the reason of a root user who has presented all credentials.
pub(super) async fn reason(req: &StepContext<'_>) -> HandlerResult {
    let (account, found) = look_up(req).await?;
    let expired = || {
        record_failure(req, account, found.as_ref(), false);
        start_over(req, denied(PAGE_EXPIRED))
    };
    let root = found.as_ref().filter(|candidate| candidate.user.is_empty());
    let pending = root.and_then(|root| root.pending(req)).filter(|p| p.is_authenticated);
    let Some((root, pending)) = root.zip(pending) else { return expired() };
    audit::record_ticket_holder(req, &root.state, &root.user);
    let reason = req.field("reason").trim();
    if let Err(error) = check_reason(reason) {
        return retry(error, |message| root.reason_form(req.field("ticket"), reason, message));
    }
    let progress = Progress { factor: pending.factor.clone(), reason: reason.to_owned() };
    root.complete(req, root.next_attempt(req), progress).await?.map_or_else(expired, Ok)
}

fn check_reason(reason: &str) -> Result<(), ServiceError> {
    if !reason.chars().any(char::is_alphanumeric) {
        return Err(invalid("Enter a reason"));
    }
    if reason.chars().count() > SIGN_IN_REASON_CHARS_MAX || reason.contains(char::is_control) {
        return Err(invalid(format!(
            "The reason must be one line of at most {SIGN_IN_REASON_CHARS_MAX} characters"
        )));
    }
    Ok(())
}

/// Sets the new password of a user who must change it, and signs the user in.
pub(super) async fn new_password(req: &StepContext<'_>) -> HandlerResult {
    let (account, found) = look_up(req).await?;
    let expired = || {
        record_failure(req, account, found.as_ref(), false);
        start_over(req, denied(PASSWORD_CHANGE_EXPIRED))
    };
    let verified = found
        .as_ref()
        .filter(|candidate| {
            candidate.state.password_state(&candidate.user, req.now()) != PasswordState::Expired
        })
        .and_then(|candidate| {
            Some((candidate, candidate.pending(req).filter(|pending| pending.needs_new_password)?))
        });
    let Some((candidate, pending)) = verified else { return expired() };
    // The ticket authenticates the user, so a rejected password is recorded under that name.
    audit::record_ticket_holder(req, &candidate.state, &candidate.user);
    let form = |message: &str| candidate.new_password_form(req.field("ticket"), message);
    if !passwords::is_confirmed(req.field("new"), req.field("again")) {
        return retry(invalid("The passwords do not match"), form);
    }
    let remembered = candidate.state.password_history_len(&candidate.user).max(1);
    let hashed =
        passwords::hash(req.cx, &candidate.state, &candidate.user, req.field("new"), remembered)
            .await;
    let new_password = match hashed {
        Err(error) if error.reason == Reason::PasswordPolicyViolation => return retry(error, form),
        hashed => hashed?,
    };
    let attempt = SignInAttempt { new_password, ..candidate.next_attempt(req) };
    let progress = Progress { factor: pending.factor.clone(), reason: pending.reason.clone() };
    candidate.complete(req, attempt, progress).await?.map_or_else(expired, Ok)
}
