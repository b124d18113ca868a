//! Signs in IAM users and root users with a password, an MFA code or a passkey.
//!
//! An unknown name, a wrong password, a lockout and a correct password that requires MFA all get
//! the same page after the same time. Only complete, valid credentials get a different response.

use std::{future::ready, time::Duration};

use tidegate_api::passwords;
use tidegate_console::sign_in::{FirstStep, Name, SecondStep};
use tidegate_model::{
    resource::PasswordState,
    sign_in::{Attempt, Factor, Pending},
};
use tidegate_service::{Reason, ServiceError};
use tokio::time::{Instant, sleep_until};

use super::{
    audit::{self, Failure},
    candidate::{Candidate, ticket_hash},
    passkeys,
    reply::{Outcome, busy, denied, fail_with, internal, invalid, page},
    request::{Cookie, Request},
    session,
    step::Step,
};
use crate::sign_in_queue::Source;

/// A failure is reported this long after its check, which hides whether anything was committed.
const RESPONSE_DELAY: Duration = Duration::from_millis(250);
const NO_MATCH: &str = "That did not match. The account, name, password or second factor is wrong; \
    we don’t say which. After five wrong tries you may have to wait 30 minutes.";
const TOO_OLD: &str = "That page was open too long. Try again.";
const NO_COOKIES: &str = "Your browser keeps no cookies of this page. Allow them. Safari keeps \
    none of a development cluster: use Chrome or Firefox there.";
const NEEDS_PASSWORD: &str =
    "This passkey asks for no finger, face or PIN. Give your password first.";

fn name<'r>(r: &'r Request<'_>) -> Name<'r> {
    Name {
        is_root: r.field("as") == "root",
        account: r.field("account").trim(),
        user: r.field("user").trim(),
        email: r.field("email").trim(),
    }
}

pub(super) fn form(r: &Step<'_>) -> impl Future<Output = Outcome> {
    ready(first_page(r, ""))
}

fn first_page(r: &Request<'_>, problem: &str) -> Outcome {
    session::remember_next(r)?;
    let lead = match r.field("why") {
        "idle" => "You were away for more than 15 minutes.",
        "ended" => "Your session has ended.",
        "out" => "You are signed out.",
        "fresh" => "This change needs a sign-in of the last five minutes.",
        "changed" => "The password is changed, and all its sessions have ended.",
        _ => "",
    };
    let mut name = name(r);
    if name.account.is_empty() {
        name.account = r.cookie(Cookie::ACCOUNT).unwrap_or_default();
    }
    page(&FirstStep { name, lead, problem, ceremony: passkeys::request_options(r) })
}

/// Fails, and shows the first page with the error's message.
fn start_over(r: &Request<'_>, error: ServiceError) -> Outcome {
    let page = first_page(r, &error.message);
    fail_with(error, page)
}

/// Returns the text by which the form names an account, and the account's id if it resolves.
fn named_account<'r>(r: &'r Request<'_>) -> (&'r str, Option<u64>) {
    let name = name(r);
    if name.is_root {
        (name.email, r.cluster.views.load().directory.email(name.email))
    } else {
        (name.account, r.resolve_account(name.account))
    }
}

/// Returns the account and the user that the form names, if they exist. Forwards to a voter.
async fn look_up(r: &Step<'_>) -> Result<(Option<u64>, Option<Candidate>), ServiceError> {
    let (text, number) = named_account(r);
    // An unknown account is routed like a real one, and always to the same Raft group.
    let decoy = r.keyed_hash(&[&text.to_ascii_lowercase()]).first_chunk().copied();
    let routed = number.unwrap_or(decoy.map_or(0, u64::from_be_bytes));
    let Some(state) = r.read_at_voter(routed).await?.filter(|_| number.is_some()) else {
        return Ok((None, None));
    };
    let name = name(r);
    let user =
        if name.is_root { Some("") } else { Some(name.user).filter(|user| !user.is_empty()) };
    Ok((number, user.and_then(|user| Candidate::find(r, &state, state.entity_of(user)?))))
}

fn record_failure(r: &Step<'_>, account: Option<u64>, who: Option<&Candidate>, is_counted: bool) {
    let Name { user, email, .. } = name(r);
    let failure = Failure {
        account,
        identity: who.map(|who| audit::identity(&who.state, &who.user)),
        name_hash: hex::encode(r.keyed_hash(&[user, email])).chars().take(8).collect(),
        has_mfa: r.parts.uri.path() != "/signin",
        is_counted,
    };
    audit::failed(r, failure);
}

/// Records a wrong password or code and counts it towards the lockout, in one commit.
async fn count_failure(
    r: &Step<'_>,
    who: &Candidate,
    attempt: Attempt,
) -> Result<(), ServiceError> {
    record_failure(r, Some(who.state.id().as_u64()), Some(who), true);
    who.submit(r, Attempt { is_wrong: true, ..attempt }).await.map(drop)
}

pub(super) async fn password(r: &Step<'_>) -> Outcome {
    if r.cookie(Cookie::FLOW).is_none() {
        r.note_account(named_account(r).1.unwrap_or_default());
        return start_over(r, invalid(NO_COOKIES));
    }
    let (account, found) = look_up(r).await?;
    let source = found.as_ref().map_or(Source::of(r.address), |who| who.source(r));
    let permit = r.frontend.sign_in_queue.acquire(&source, r.cx.monotonic()).await;
    let permit = permit.ok_or_else(busy)?;
    // A password that is checked is also counted and recorded, even if the client disconnects.
    r.cx.run_to_completion();
    // Earlier attempts in the queue may have locked the user out.
    let found = found.and_then(|who| {
        Candidate::find(r, r.cluster.views.load().account(who.state.id()).ok()?, &who.entity)
    });
    let open = found.as_ref().filter(|who| who.may_attempt(r));
    let stored = open.and_then(|who| who.state.password(&who.user)).map(|login| login.hash.clone());
    let checked = permit.check(&r.cluster.platform, r.field("password"), stored.clone()).await;
    let (is_correct, checked_at) = checked.ok_or_else(|| internal("the password check failed"))?;
    let (ticket, mut needs_mfa) = (r.random_secret(), false);
    if let Some((who, password)) = open.zip(stored) {
        let attempt = Attempt { password, ..who.first_attempt() };
        if !is_correct {
            count_failure(r, who, attempt).await?;
        } else if who.state.factors(&who.user) > 0 {
            audit::mfa_required(r, &who.state, &who.user);
            let pending = Some(Pending { ticket: ticket_hash(r, &ticket), ..Pending::default() });
            needs_mfa = who.submit(r, Attempt { pending, ..attempt }).await?;
        } else if let Some(reply) = who.complete(r, attempt, String::new()).await? {
            return Ok(reply);
        }
    }
    if !needs_mfa {
        record_failure(r, account, found.as_ref(), open.is_some());
    }
    sleep_until(checked_at + RESPONSE_DELAY).await;
    let ceremony = passkeys::request_options(r);
    let page = page(&SecondStep { name: name(r), ticket: &ticket, ceremony });
    if needs_mfa { page } else { fail_with(denied(NO_MATCH), page) }
}

pub(super) async fn code(r: &Step<'_>) -> Outcome {
    let (account, found) = look_up(r).await?;
    let respond_at = Instant::now() + RESPONSE_DELAY;
    // Without a valid ticket the password was wrong, which has been counted already.
    let open = found.as_ref().filter(|who| who.may_attempt(r) && who.pending(r).is_some());
    if let Some(who) = open {
        let attempt = who.next_attempt(r);
        if let Some((factor, name)) = who.match_code(r)? {
            let attempt = Attempt { factor: Some(factor), ..attempt };
            if let Some(reply) = who.complete(r, attempt, name).await? {
                return Ok(reply);
            }
        } else {
            count_failure(r, who, attempt).await?;
        }
    }
    record_failure(r, account, found.as_ref(), open.is_some());
    sleep_until(respond_at).await;
    start_over(r, denied(NO_MATCH))
}

/// A signature cannot be guessed, so an invalid one does not count towards the lockout.
pub(super) async fn passkey(r: &Step<'_>) -> Outcome {
    let Some((response, account, entity)) = passkeys::parse_response(r) else {
        return start_over(r, invalid(TOO_OLD));
    };
    if passkeys::challenge_time(r).is_none() {
        r.note_account(account);
        return start_over(r, invalid(TOO_OLD));
    }
    let state = r.read_at_voter(account).await?;
    let respond_at = Instant::now() + RESPONSE_DELAY;
    let found = state.as_ref().and_then(|state| Candidate::find(r, state, &entity));
    let failed = || record_failure(r, state.as_ref().and(Some(account)), found.as_ref(), false);
    if let Some(who) = &found
        && let Some((passkey, used)) = passkeys::verify(r, &response, who.state.passkeys(&who.user))
    {
        if !used.is_user_verified && r.field("ticket").is_empty() {
            failed();
            return start_over(r, denied(NEEDS_PASSWORD));
        }
        who.check_quarantine(r).inspect_err(|_| failed())?;
        // An attempt that is bound to fail must not be charged to the user's audit budget.
        if used.is_user_verified || who.pending(r).is_some() {
            let attempt = Attempt { factor: Some(Factor::Passkey(used)), ..who.next_attempt(r) };
            let factor = who.state.passkey_arn(&who.user, passkey);
            if let Some(reply) = who.complete(r, attempt, factor).await? {
                return Ok(reply);
            }
        }
    }
    failed();
    sleep_until(respond_at).await;
    start_over(r, denied(NO_MATCH))
}

/// Sets the new password of a user who must change it, and signs the user in.
pub(super) async fn new_password(r: &Step<'_>) -> Outcome {
    let (account, found) = look_up(r).await?;
    let expired = || {
        record_failure(r, account, found.as_ref(), false);
        start_over(r, denied(TOO_OLD))
    };
    let verified = found
        .as_ref()
        .filter(|who| who.state.password_state(&who.user, r.now()) == PasswordState::MustChange)
        .and_then(|who| Some((who, who.pending(r).filter(|pending| pending.is_proven)?)));
    let Some((who, pending)) = verified else { return expired() };
    // The ticket authenticates the user, so a rejected password is recorded under that name.
    r.cx.audit().unauthenticated(false, |event| {
        event.identity = audit::identity(&who.state, &who.user);
        event.account = event.identity.account;
    });
    let ask_again = |error: ServiceError| {
        let form = who.new_password_form(r.field("ticket"), &error.message);
        fail_with(error, form)
    };
    if r.field("new") != r.field("again") {
        return ask_again(invalid("The two passwords differ"));
    }
    let remembered = who.state.passwords_remembered(&who.user).max(1);
    let hashed = passwords::hash(r.cx, &who.state, &who.user, r.field("new"), remembered).await;
    let new_password = match hashed {
        Err(error) if error.reason == Reason::PasswordPolicyViolation => return ask_again(error),
        hashed => hashed?,
    };
    let attempt = Attempt { new_password, ..who.next_attempt(r) };
    who.complete(r, attempt, pending.factor.clone()).await?.map_or_else(expired, Ok)
}
