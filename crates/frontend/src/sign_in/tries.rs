//! Signs users and root users in, by password, code and passkey.
//!
//! An unknown name, a wrong password, a lock and a right password that needs a second factor all get
//! the same page after the same time. Only a whole proof gets another answer.

use std::{sync::Arc, time::Duration};

use tidegate_audit::Identity;
use tidegate_authn::Seed;
use tidegate_console::sign_in::{FirstStep, Name, NewPassword, Notice, SecondStep};
use tidegate_model::{
    AccountState, Subject,
    mfa::UseMfaCode,
    resource::PasswordState,
    sign_in::{Attempt, Factor, Pending, Session, SignInStep},
};
use tidegate_policy::UnixMillis;
use tidegate_service::{Reason, ServiceError, sign_in};
use tokio::time::{Instant, sleep_until};

use super::{
    browser::{self, Beginning},
    factors::recovery_hash,
    hashing::Source,
    internal, passkeys,
    reply::{Outcome, Reply, Stop, page},
    request::{Cookie, Request, hash},
};
use tidegate_api::passwords;
use tidegate_audit_log::log;

/// A failure is answered this long after its check. That hides whether the log was written.
const FLOOR: Duration = Duration::from_millis(250);
const NO_MATCH: &str = "That did not match. The account, name, password or second factor is wrong; we don’t say which. After five wrong tries you may have to wait 30 minutes.";
const TOO_OLD: &str = "That page was open too long. Try again.";

/// A user who has a password. An empty name is the root user's.
struct Candidate {
    state: Arc<AccountState>,
    user: String,
    entity: String,
    /// The value of the browser's device cookie, or a new one.
    device: String,
}

fn name<'r>(r: &'r Request<'_>) -> Name<'r> {
    Name {
        is_root: r.field("as") == "root",
        account: r.field("account").trim(),
        user: r.field("user").trim(),
        email: r.field("email").trim(),
    }
}

fn ticket_hash(r: &Request<'_>, ticket: &str) -> Vec<u8> {
    r.bound(&["ticket", ticket])
}

pub(super) fn first_page(r: &Request<'_>, problem: &str) -> Outcome {
    browser::remember_next(r)?;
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
    page(&FirstStep { name, lead, problem, ceremony: passkeys::ask(r) })
}

/// Goes to the home of the account that the form names. Gives its number if it exists, and the user.
async fn named(r: &Request<'_>) -> Result<(Option<u64>, Option<Candidate>), ServiceError> {
    let name = name(r);
    let (text, number) = if name.is_root {
        (name.email, r.cluster.views.load().directory.email(name.email))
    } else {
        (name.account, r.account_named(name.account))
    };
    // An unknown name has a home, too, and always the same one.
    let made_up =
        r.keyed(&[&text.to_ascii_lowercase()]).first_chunk().copied().map_or(0, u64::from_be_bytes);
    let state = r.home(number.unwrap_or(made_up)).await?.filter(|_| number.is_some());
    let user =
        if name.is_root { Some("") } else { Some(name.user).filter(|user| !user.is_empty()) };
    Ok((
        state.as_ref().and(number),
        state
            .zip(user)
            .and_then(|(state, user)| Candidate::find(r, &state, state.entity_of(user)?)),
    ))
}

impl Candidate {
    fn find(r: &Request<'_>, state: &Arc<AccountState>, entity: &str) -> Option<Self> {
        let user = state.name_of(entity).filter(|user| state.password(user).is_some())?.to_owned();
        Some(Self {
            state: Arc::clone(state),
            user,
            entity: entity.to_owned(),
            device: r.kept_or_drawn(Cookie::DEVICE),
        })
    }

    fn device_hash(&self) -> Vec<u8> {
        hash(&[&self.entity, &self.device])
    }

    fn is_known(&self) -> bool {
        self.state.person(&self.user).is_some_and(|person| person.knows(&self.device_hash()))
    }

    fn check_free(&self, r: &Request<'_>) -> Result<(), ServiceError> {
        sign_in::check_free(&r.cluster.views.load(), &self.state, &self.entity, UnixMillis(r.now()))
    }

    fn may_try(&self, r: &Request<'_>) -> bool {
        self.check_free(r).is_ok()
            && !self
                .state
                .person(&self.user)
                .is_some_and(|person| person.lockout.is_locked(self.is_known(), r.now()))
    }

    fn source(&self, r: &Request<'_>) -> Source {
        if self.is_known() {
            Source::Devices(self.state.id().as_u64(), self.entity.clone())
        } else {
            Source::of(r.address)
        }
    }

    /// The sign-in that the form's ticket goes on with.
    fn pending(&self, r: &Request<'_>) -> Option<&Pending> {
        self.state
            .person(&self.user)?
            .waiting(&ticket_hash(r, r.field("ticket")), r.now())
            .filter(|_| self.check_free(r).is_ok())
    }

    fn identity(&self) -> Identity {
        let account = self.state.id();
        let (kind, name, id) = if self.user.is_empty() {
            ("Root", "root", account.as_str())
        } else {
            ("IAMUser", &*self.user, &*self.entity)
        };
        let arn = Subject::user(&self.state, &self.user).arn().to_owned();
        Identity {
            kind: kind.to_owned(),
            name: name.to_owned(),
            principal_id: id.to_owned(),
            arn,
            account: account.as_u64(),
            ..Identity::default()
        }
    }

    fn attempt(&self) -> Attempt {
        Attempt { entity: self.entity.clone(), device: self.device_hash(), ..Attempt::default() }
    }

    fn next_attempt(&self, r: &Request<'_>) -> Attempt {
        Attempt { ticket: ticket_hash(r, r.field("ticket")), ..self.attempt() }
    }

    async fn count_wrong(&self, r: &Request<'_>, attempt: Attempt) -> Result<(), ServiceError> {
        r.propose(self.state.id(), SignInStep::Attempt(Attempt { is_wrong: true, ..attempt }))
            .await
            .map(drop)
    }

    /// Brings a whole proof to the log, and answers with a session or asks for a new password.
    /// Gives `None` if the log refuses.
    async fn admit(
        &self,
        r: &Request<'_>,
        attempt: Attempt,
        factor: String,
    ) -> Result<Option<Reply>, Stop> {
        let (cluster, account) = (r.cluster, self.state.id());
        let state = self.state.password_state(&self.user, r.now());
        if state == PasswordState::Expired
            || state == PasswordState::MustChange && attempt.new_password.is_empty()
        {
            let ticket = r.draw();
            let pending = Some(Pending {
                ticket: ticket_hash(r, &ticket),
                is_proven: true,
                factor,
                ..Pending::default()
            });
            let accepted =
                r.propose(account, SignInStep::Attempt(Attempt { pending, ..attempt })).await?;
            let expired = Notice {
                heading: "Your password has expired",
                text: "Ask an administrator of your account to set a new one.",
                secrets: &[],
            };
            return accepted
                .map(|_| {
                    if state == PasswordState::Expired {
                        page(&expired)
                    } else {
                        self.ask_for_password(&ticket, "")
                    }
                })
                .transpose();
        }
        let credentials = sign_in::credentials(
            &cluster.views.load(),
            account,
            &self.entity,
            !factor.is_empty(),
            UnixMillis(r.now()),
            &mut |bytes| cluster.platform.entropy(bytes),
            &cluster.cluster_key,
        )?;
        let beginning = Beginning::new(
            r,
            credentials,
            Session { entity: self.entity.clone(), factor, ..Session::default() },
        )?;
        let attempt = Attempt { session: Some(beginning.session.clone()), ..attempt };
        let Some(token) = r.commit(account, SignInStep::Attempt(attempt)).await? else {
            return Ok(None);
        };
        cluster.heavy.sign_ins.welcome(&self.source(r), account.as_u64());
        r.set_cookie(Cookie::DEVICE, &self.device);
        r.set_cookie(Cookie::ACCOUNT, account.as_str());
        beginning.welcome(r, token).await.map(Some)
    }

    fn ask_for_password(&self, ticket: &str, problem: &str) -> Outcome {
        let (account, is_root) = (self.state.id(), self.user.is_empty());
        let email = self.state.account().filter(|_| is_root).map_or("", |account| &account.email);
        page(&NewPassword {
            name: Name { is_root, account: account.as_str(), user: &self.user, email },
            ticket,
            problem,
        })
    }

    /// The factor that a typed code belongs to, with its name.
    fn factor_of(&self, r: &Request<'_>) -> Result<Option<(Factor, String)>, ServiceError> {
        let (state, code) = (&self.state, r.field("code").replace([' ', '-'], ""));
        // First, since it needs no sealing key.
        let hash = recovery_hash(&self.entity, &code);
        if state.person(&self.user).is_some_and(|person| person.recovery_codes.contains(&hash)) {
            return Ok(Some((Factor::RecoveryCode(hash), "recovery code".to_owned())));
        }
        for (resource, device) in state.mfa_devices_of(&self.user) {
            let seed =
                r.cluster.open_secret(state.id(), &state.mfa_arn(resource), &device.sealed_seed)?;
            if let Some(step) =
                Seed::new(seed).map_err(internal)?.step_of(&code, device.good_steps(r.now()))
            {
                let used =
                    UseMfaCode { name: resource.name.clone(), id: resource.id.clone(), step };
                return Ok(Some((Factor::Code(used), state.mfa_serial(resource))));
            }
        }
        Ok(None)
    }
}

fn record_failure(
    r: &Request<'_>,
    account: Option<u64>,
    who: Option<&Candidate>,
    is_counted: bool,
) {
    let Name { user, email, .. } = name(r);
    let failure = log::sign_in::Failed {
        account,
        identity: who.map(Candidate::identity),
        name_hash: hex::encode(r.keyed(&[user, email])).chars().take(8).collect(),
        has_mfa: r.parts.uri.path() != "/signin",
        page: format!("{}/", r.origin()),
        is_counted,
    };
    log::sign_in::failed(r.cluster, r.record(), failure);
}

pub(super) async fn password(r: &Request<'_>) -> Outcome {
    if r.cookie(Cookie::FLOW).is_none() {
        return first_page(
            r,
            "Your browser keeps no cookies of this page. Allow them. Safari keeps none of a development cluster: use Chrome or Firefox there.",
        );
    }
    let (account, found) = named(r).await?;
    let source = found.as_ref().map_or(Source::of(r.address), |who| who.source(r));
    let turn = r.cluster.heavy.sign_ins.wait(r.cluster, &source).await?;
    // The tries before this one in the queue may have locked the name.
    let found = found.and_then(|who| {
        Candidate::find(r, r.cluster.views.load().account(who.state.id()).ok()?, &who.entity)
    });
    let open = found.as_ref().filter(|who| who.may_try(r));
    let stored = open.and_then(|who| who.state.password(&who.user)).map(|login| login.hash.clone());
    let (is_right, checked) = turn.check(r.cluster, r.field("password"), stored.clone()).await?;
    let (end, ticket, mut is_waiting) = (checked + FLOOR, r.draw(), false);
    if let Some((who, password)) = open.zip(stored) {
        let attempt = Attempt { password, ..who.attempt() };
        if !is_right {
            who.count_wrong(r, attempt).await?;
        } else if who.state.factors(&who.user) > 0 {
            let pending = Some(Pending { ticket: ticket_hash(r, &ticket), ..Pending::default() });
            is_waiting = r
                .propose(who.state.id(), SignInStep::Attempt(Attempt { pending, ..attempt }))
                .await?
                .is_some();
        } else if let Some(reply) = who.admit(r, attempt, String::new()).await? {
            return Ok(reply);
        }
    }
    match open.filter(|_| is_waiting) {
        Some(who) => {
            log::sign_in::waits(r.cluster, r.record(), who.identity(), &who.state, &who.user);
        }
        None => record_failure(r, account, found.as_ref(), open.is_some()),
    }
    sleep_until(end).await;
    page(&SecondStep { name: name(r), ticket: &ticket, ceremony: passkeys::ask(r) })
}

pub(super) async fn code(r: &Request<'_>) -> Outcome {
    let (account, found) = named(r).await?;
    let end = Instant::now() + FLOOR;
    // Without a ticket the password was wrong, and that has counted already.
    if let Some(who) = found.filter(|who| who.may_try(r) && who.pending(r).is_some()) {
        let attempt = who.next_attempt(r);
        if let Some((factor, name)) = who.factor_of(r)? {
            if let Some(reply) =
                who.admit(r, Attempt { factor: Some(factor), ..attempt }, name).await?
            {
                return Ok(reply);
            }
        } else {
            who.count_wrong(r, attempt).await?;
        }
        record_failure(r, account, Some(&who), true);
    }
    sleep_until(end).await;
    first_page(r, NO_MATCH)
}

/// Nobody can guess a signature, so a wrong one does not count.
pub(super) async fn passkey(r: &Request<'_>) -> Outcome {
    let Some((answer, account, entity)) = passkeys::challenged(r).and(passkeys::claim(r)) else {
        return first_page(r, TOO_OLD);
    };
    let state = r.home(account).await?;
    let end = Instant::now() + FLOOR;
    let found = state.as_ref().and_then(|state| Candidate::find(r, state, &entity));
    if let Some(who) = &found
        && let Some((passkey, used)) = passkeys::verify(r, &answer, who.state.passkeys(&who.user))
    {
        if !used.is_user_verified && r.field("ticket").is_empty() {
            return first_page(
                r,
                "This passkey asks for no finger, face or PIN. Give your password first.",
            );
        }
        if let Err(quarantined) = who.check_free(r) {
            record_failure(r, Some(account), Some(who), false);
            return Err(quarantined.into());
        }
        let attempt = Attempt { factor: Some(Factor::Passkey(used)), ..who.next_attempt(r) };
        if let Some(reply) =
            who.admit(r, attempt, who.state.passkey_arn(&who.user, passkey)).await?
        {
            return Ok(reply);
        }
    }
    record_failure(r, state.and(Some(account)), found.as_ref(), false);
    sleep_until(end).await;
    first_page(r, NO_MATCH)
}

/// Takes the new password of a user who must change hers.
pub(super) async fn new_password(r: &Request<'_>) -> Outcome {
    let (_, found) = named(r).await?;
    let may_change = |who: &&Candidate| {
        who.state.password_state(&who.user, r.now()) == PasswordState::MustChange
    };
    let proven = found
        .as_ref()
        .filter(may_change)
        .and_then(|who| Some((who, who.pending(r).filter(|pending| pending.is_proven)?)));
    let Some((who, pending)) = proven else { return first_page(r, TOO_OLD) };
    if r.field("new") != r.field("again") {
        return who.ask_for_password(r.field("ticket"), "The two passwords differ");
    }
    let remembered = who.state.passwords_remembered(&who.user).max(1);
    let new_password =
        match passwords::hash(r.cluster, &who.state, &who.user, r.field("new"), remembered).await {
            Err(error) if error.reason == Reason::PasswordPolicyViolation => {
                return who.ask_for_password(r.field("ticket"), &error.message);
            }
            hashed => hashed?,
        };
    let attempt = Attempt { new_password, ..who.next_attempt(r) };
    let Some(reply) = who.admit(r, attempt, pending.factor.clone()).await? else {
        return first_page(r, TOO_OLD);
    };
    r.recorded("signin:PasswordUpdated", async {
        log::call::vouch(r.cluster, who.state.id().as_u64(), who.identity())
    })
    .await?;
    Ok(reply)
}
