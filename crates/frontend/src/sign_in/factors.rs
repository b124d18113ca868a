//! The pages on which users change their own password and MFA devices.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_api::{passwords, registry::browser};
use tidegate_authn::{Secret, Seed, qr_code_png};
use tidegate_aws_protocol::percent_encoded;
use tidegate_console::sign_in::{AddApp, AddPasskey, Confirm, Notice, OwnPassword};
use tidegate_model::{
    AccountState, Command, ResourceKind,
    mfa::{ChangePassword, DeactivateMfaDevice, MfaDevice},
    sign_in::{ChangeSignIn, NewDevice, Passkey, RecoveryCodes, SignInChange},
};
use tidegate_service::{Caller, Reason, ServiceError};

use super::{
    audit, passkeys,
    reply::{
        Outcome, Reply, SignInReason, Stop, denied, fail_with, internal, invalid, page,
        page_allowing, redirect, with_query,
    },
    request::hash,
    session::{self, SignedIn},
    step::Step,
};

/// A form is shown only while this many milliseconds are left to submit it.
const FORM_MILLIS: u64 = 60_000;

/// A recovery code has 128 random bits, so a fast hash protects it (OWASP ASVS 6.5.2).
pub(super) fn recovery_hash(entity: &str, code: &str) -> Vec<u8> {
    hash(&[entity, &code.replace('-', "").to_ascii_lowercase()])
}

/// A user who has signed in recently.
struct Me {
    caller: Caller,
    /// The user's name; empty for the root user.
    user: String,
}

impl Me {
    async fn of(r: &Step<'_>) -> Result<Self, Stop> {
        let SignedIn { mut caller, session, .. } = session::identify(r).await?;
        if r.is_post() {
            r.read_at_voter(caller.account.as_u64()).await?;
            caller.renew(&r.cluster.views.load(), r.cx.now())?;
        }
        let user = caller.state.name_of(&session.entity).map(str::to_owned);
        let user = user.ok_or_else(|| {
            denied("Your identity provider keeps your password and your second factors.")
        })?;
        audit::parameters(r, &[("userName", &user)]);
        if !session.is_fresh(r.now() + if r.is_post() { 0 } else { FORM_MILLIS }) {
            return Err(Stop::SignIn(SignInReason::NotRecent));
        }
        Ok(Self { caller, user })
    }

    fn state(&self) -> &AccountState {
        &self.caller.state
    }

    fn command(&self, change: SignInChange) -> Command {
        Command::ChangeSignIn(ChangeSignIn { user: self.user.clone(), change: Some(change) })
    }

    /// Authorizes `blank`, a command without its secrets. For a GET, returns the form. For a POST,
    /// commits the `complete` command and returns `None`, or fails with the form if the input is
    /// invalid. The argument of `form` is the problem to show.
    async fn change(
        &self,
        r: &Step<'_>,
        blank: Command,
        complete: impl Future<Output = Result<Command, ServiceError>>,
        form: impl FnOnce(&str) -> Outcome,
    ) -> Result<Option<Reply>, Stop> {
        if !r.is_post() {
            r.cx.authorize_command_as(&self.caller, &blank)?;
            return form("").map(Some);
        }
        let committed = async {
            r.cx.authorize_command_as(&self.caller, &blank)?;
            r.cx.commit_as(&self.caller, complete.await?).await
        };
        let Err(error) = committed.await else { return Ok(None) };
        if !matches!(error.reason, Reason::ValidationError | Reason::PasswordPolicyViolation) {
            return Err(error.into());
        }
        let form = form(&error.message);
        fail_with(error, form).map(Some)
    }

    fn note_serial(&self, r: &Step<'_>, serial: &str) {
        audit::parameters(r, &[("userName", &self.user), ("serialNumber", serial)]);
    }
}

pub(super) async fn passkey(r: &Step<'_>) -> Outcome {
    let me = Me::of(r).await?;
    let command = |passkey| me.command(SignInChange::AddPasskey(passkey));
    let complete = async {
        let passkey = passkeys::register(r, me.state(), &me.user)?;
        me.note_serial(r, &me.state().passkey_arn(&me.user, &passkey));
        Ok(command(passkey))
    };
    let form = |problem: &str| {
        let ceremony = passkeys::creation_options(r, me.state(), &me.user)?;
        page(&AddPasskey { problem, ceremony })
    };
    let form = me.change(r, command(Passkey::default()), complete, form).await?;
    Ok(form.unwrap_or_else(|| redirect("/")))
}

pub(super) async fn app(r: &Step<'_>) -> Outcome {
    let me = Me::of(r).await?;
    let (state, kind) = (me.state(), ResourceKind::MfaDevice);
    let owner = if me.user.is_empty() { "root" } else { &me.user };
    // Common policies allow only the device that is named after the user. Further devices get a
    // one-character suffix, so that a policy can allow them and still bound their number.
    let others = ('2'..='9').chain('a'..='z').map(|suffix| format!("{owner}-{suffix}"));
    let mut names = [owner.to_owned()].into_iter().chain(others);
    let name = names.find(|name| state.resource(kind, name).is_none()).ok_or_else(|| {
        denied("You have too many old MFA devices. Ask an administrator to delete some.")
    })?;
    let purpose = format!("new seed of {}", me.caller.reference.access_key);
    let shown =
        r.open(&purpose, r.field("seed")).and_then(|text| Seed::from_base32(&Secret::new(text)));
    let seed = shown
        .map_or_else(|| Seed::new(hash(&[&r.random_secret()]).into_iter().take(20).collect()), Ok)
        .map_err(internal)?;
    let command = |sealed_seed, step| {
        me.command(SignInChange::AddDevice(NewDevice { name: name.clone(), sealed_seed, step }))
    };
    let complete = async {
        let arn = kind.arn(state, "/", &name);
        me.note_serial(r, &arn);
        let step = seed
            .step_of(&r.field("code").replace(' ', ""), MfaDevice::default().good_steps(r.now()));
        let step = step.ok_or_else(|| {
            invalid("That code did not match. Check the clock of your phone, and type the next one")
        })?;
        Ok(command(r.cx.seal_secret(&arn, seed.expose())?, step))
    };
    let form = |problem: &str| {
        let secret = seed.base32();
        let label = format!("otpauth://totp/{}@{}", percent_encoded(owner), state.id());
        let url = with_query(&label, &[("secret", secret.expose()), ("issuer", "Tidegate")]);
        let form = AddApp {
            problem,
            secret: secret.expose(),
            sealed: &r.seal(&purpose, &secret.expose())?,
            png: &STANDARD.encode(qr_code_png(&url).map_err(internal)?),
        };
        page_allowing(&form, "img-src", "data:")
    };
    let form = me.change(r, command(Vec::new(), 0), complete, form).await?;
    Ok(form.unwrap_or_else(|| redirect("/")))
}

pub(super) async fn recovery_codes(r: &Step<'_>) -> Outcome {
    let me = Me::of(r).await?;
    let code = |_| r.cx.random_id().chunks(4).map(hex::encode).collect::<Vec<_>>().join("-");
    let codes: Vec<String> = (0..10).map(code).collect();
    let entity = me.state().entity_of(&me.user).unwrap_or_default();
    let hashes = codes.iter().map(|code| recovery_hash(entity, code)).collect();
    let command = me.command(SignInChange::SetRecoveryCodes(RecoveryCodes { hashes }));
    let form = |problem: &str| {
        page(&Confirm {
            heading: "Make new recovery codes?",
            text: "Each of the ten codes stands in once for your second factor. Your old codes \
                stop working.",
            verb: "Make codes",
            problem,
        })
    };
    match me.change(r, command.clone(), async { Ok(command) }, form).await? {
        Some(form) => Ok(form),
        None => page(&Notice {
            heading: "Keep these codes safe",
            text: "You see them only now. Each works once, after your password.",
            secrets: &codes,
        }),
    }
}

pub(super) async fn remove(r: &Step<'_>) -> Outcome {
    let me = Me::of(r).await?;
    let (state, serial) = (me.state(), r.field("serial"));
    let passkey =
        state.passkeys(&me.user).iter().find(|p| state.passkey_arn(&me.user, p) == serial);
    let device =
        state.mfa_devices_of(&me.user).find(|(device, _)| state.mfa_serial(device) == serial);
    let (label, command) = match (passkey, device) {
        (Some(passkey), _) => {
            (&passkey.label, me.command(SignInChange::RemovePasskey(passkey.id.clone())))
        }
        (_, Some((device, _))) => (
            &device.name,
            Command::DeactivateMfaDevice(DeactivateMfaDevice {
                name: device.name.clone(),
                user: me.user.clone(),
            }),
        ),
        _ => {
            let error = ServiceError::new(Reason::NoSuchEntity, "The user has no such MFA device.");
            return fail_with(error, Ok(redirect("/")));
        }
    };
    me.note_serial(r, serial);
    let text = if state.factors(&me.user) == 1 {
        "It is your last second factor. Your password alone will then sign you in."
    } else {
        "It will not sign you in any more. Your other sessions end, and your recovery codes stop \
         working: make new ones."
    };
    let heading = &format!("Remove “{label}”?");
    let form = |problem: &str| page(&Confirm { heading, text, verb: "Remove it", problem });
    let form = me.change(r, command.clone(), async { Ok(command) }, form).await?;
    Ok(form.unwrap_or_else(|| redirect("/")))
}

pub(super) async fn password(r: &Step<'_>) -> Outcome {
    let me = Me::of(r).await?;
    let (state, user) = (me.state(), &me.user);
    let command = |hash| match state.password(user).filter(|_| !user.is_empty()) {
        Some(old) => Command::ChangePassword(ChangePassword {
            user: user.clone(),
            old_hash: old.hash.clone(),
            hash,
        }),
        None => me.command(SignInChange::SetRootPassword(hash)),
    };
    if user.is_empty() {
        r.cx.audit().record_as(&browser::PASSWORD_UPDATED);
    }
    let complete = async {
        match passwords::is_current(r.cx, state, user, r.field("old")).await? {
            None => Err(invalid("That were too many wrong passwords. Wait ten minutes")),
            Some(false) => Err(invalid("The present password did not match")),
            Some(true) if r.field("new") != r.field("again") => {
                Err(invalid("The two new passwords differ"))
            }
            Some(true) => {
                let remembered = state.passwords_remembered(user);
                passwords::hash(r.cx, state, user, r.field("new"), remembered).await.map(command)
            }
        }
    };
    let form = |problem: &str| page(&OwnPassword { problem });
    let form = me.change(r, command(String::new()), complete, form).await?;
    Ok(form.unwrap_or_else(|| redirect("/signin?why=changed")))
}
