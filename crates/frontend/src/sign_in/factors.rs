//! The pages on which a person changes her own password and second factors.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_authn::{Secret, Seed, qr_code_png};
use tidegate_console::sign_in::{AddApp, AddPasskey, Confirm, Notice, OwnPassword};
use tidegate_model::{
    AccountState, Command, ResourceKind,
    mfa::{ChangePassword, DeactivateMfaDevice, MfaDevice},
    sign_in::{ChangeSignIn, NewDevice, Passkey, RecoveryCodes, SignInChange},
};
use tidegate_service::{Caller, Reason, ServiceError};

use super::{
    browser, denied, internal, invalid, passkeys,
    reply::{Outcome, Stop, page, page_allowing, redirect, with_query},
    request::{Request, hash},
};
use tidegate_api::context;
use tidegate_api::passwords;
use tidegate_audit_log::log;

/// A recovery code has 128 random bits, so a fast hash protects it (OWASP ASVS 6.5.2).
pub(super) fn recovery_hash(entity: &str, code: &str) -> Vec<u8> {
    hash(&[entity, &code.replace('-', "").to_ascii_lowercase()])
}

/// A user who has just signed in. An empty name is the root user's.
struct Me {
    caller: Caller,
    user: String,
}

impl Me {
    async fn of(r: &Request<'_>) -> Result<Self, Stop> {
        let browser::SignedIn { mut caller, session, .. } = browser::signed_in(r).await?;
        if r.is_post() {
            r.home(caller.account.as_u64()).await?;
            caller = context::still(r.cluster, &r.cluster.views.load(), &caller)?;
        }
        let user = caller.state.name_of(&session.entity).map(str::to_owned);
        let user = user.ok_or_else(|| {
            denied("Your identity provider keeps your password and your second factors.")
        })?;
        // A form is shown only while a minute is left to fill it in.
        if !session.is_fresh(r.now() + if r.is_post() { 0 } else { 60_000 }) {
            return Err(Stop::SignIn("fresh"));
        }
        Ok(Self { caller, user })
    }

    fn state(&self) -> &AccountState {
        &self.caller.state
    }

    fn command(&self, change: SignInChange) -> Command {
        Command::ChangeSignIn(ChangeSignIn { user: self.user.clone(), change: Some(change) })
    }

    /// Authorizes `blank`. On a POST it then makes the whole command, applies it and records it.
    /// Gives `None` when that is done, else the problem to show above the form: empty at first.
    async fn change(
        &self,
        r: &Request<'_>,
        event: &str,
        blank: Command,
        whole: impl Future<Output = Result<Command, ServiceError>>,
    ) -> Result<Option<String>, ServiceError> {
        if !r.is_post() {
            return context::may(r.cluster, &self.caller, &blank).map(|_| Some(String::new()));
        }
        let mut caller = self.caller.clone();
        let applied = async {
            log::call::identify(r.cluster, &mut caller)?;
            log::sign_in::parameters(&[("userName", &self.user)]);
            context::may(r.cluster, &caller, &blank)?;
            let done =
                context::mutate(r.cluster, &caller, String::new(), false, whole.await?).await?;
            r.settle(caller.account, done.place.unwrap_or_default()).await
        };
        match r.recorded(event, applied).await {
            Err(error)
                if matches!(
                    error.reason,
                    Reason::ValidationError | Reason::PasswordPolicyViolation
                ) =>
            {
                Ok(Some(error.message))
            }
            done => done.map(|_| None),
        }
    }

    fn note_serial(&self, serial: &str) {
        log::sign_in::parameters(&[("userName", &self.user), ("serialNumber", serial)]);
    }
}

pub(super) async fn passkey(r: &Request<'_>) -> Outcome {
    let me = Me::of(r).await?;
    let command = |passkey| me.command(SignInChange::AddPasskey(passkey));
    let whole = async {
        let passkey = passkeys::register(r, me.state(), &me.user)?;
        me.note_serial(&me.state().passkey_arn(&me.user, &passkey));
        Ok(command(passkey))
    };
    let Some(problem) =
        me.change(r, "iam:EnableMFADevice", command(Passkey::default()), whole).await?
    else {
        return Ok(redirect("/"));
    };
    page(&AddPasskey {
        problem: &problem,
        ceremony: passkeys::ask_for_new(r, me.state(), &me.user)?,
    })
}

pub(super) async fn app(r: &Request<'_>) -> Outcome {
    let me = Me::of(r).await?;
    let (state, kind) = (me.state(), ResourceKind::MfaDevice);
    let owner = if me.user.is_empty() { "root" } else { &me.user };
    // Policies in the wild allow the device that has the user's name.
    // The others have one more character, so a policy can allow them and still bound their number.
    let others = ('2'..='9').chain('a'..='z').map(|suffix| format!("{owner}-{suffix}"));
    let mut names = [owner.to_owned()].into_iter().chain(others);
    let name = names.find(|name| state.resource(kind, name).is_none()).ok_or_else(|| {
        denied("You have too many old MFA devices. Ask an administrator to delete some.")
    })?;
    let purpose = format!("new seed of {}", me.caller.reference.access_key);
    let shown =
        r.open(&purpose, r.field("seed")).and_then(|text| Seed::from_base32(&Secret::new(text)));
    let seed = shown
        .map_or_else(|| Seed::new(hash(&[&r.draw()]).into_iter().take(20).collect()), Ok)
        .map_err(internal)?;
    let command = |sealed_seed, step| {
        me.command(SignInChange::AddDevice(NewDevice { name: name.clone(), sealed_seed, step }))
    };
    let whole = async {
        let arn = kind.arn(state, "/", &name);
        me.note_serial(&arn);
        let step = seed
            .step_of(&r.field("code").replace(' ', ""), MfaDevice::default().good_steps(r.now()));
        let step = step.ok_or_else(|| {
            invalid("That code did not match. Check the clock of your phone, and type the next one")
        })?;
        Ok(command(r.cluster.seal_secret(&arn, seed.expose())?, step))
    };
    let Some(problem) = me.change(r, "iam:EnableMFADevice", command(Vec::new(), 0), whole).await?
    else {
        return Ok(redirect("/"));
    };
    let secret = seed.base32();
    let label =
        format!("otpauth://totp/{}@{}", tidegate_aws_protocol::percent_encoded(owner), state.id());
    let png =
        qr_code_png(&with_query(&label, &[("secret", secret.expose()), ("issuer", "Tidegate")]))
            .map_err(internal)?;
    let form = AddApp {
        problem: &problem,
        secret: secret.expose(),
        sealed: &r.seal(&purpose, &secret.expose())?,
        png: &STANDARD.encode(png),
    };
    page_allowing(&form, "img-src", "data:")
}

pub(super) async fn recovery_codes(r: &Request<'_>) -> Outcome {
    let me = Me::of(r).await?;
    let code =
        |_| context::draw(r.cluster).chunks(4).map(hex::encode).collect::<Vec<_>>().join("-");
    let codes: Vec<String> = (0..10).map(code).collect();
    let entity = me.state().entity_of(&me.user).unwrap_or_default();
    let hashes = codes.iter().map(|code| recovery_hash(entity, code)).collect();
    let command = me.command(SignInChange::SetRecoveryCodes(RecoveryCodes { hashes }));
    match me
        .change(r, "signin:RecoveryCodesUpdated", command.clone(), async { Ok(command) })
        .await?
    {
        Some(problem) => page(&Confirm {
            heading: "Make new recovery codes?",
            text: "Each of the ten codes stands in once for your second factor. Your old codes stop working.",
            verb: "Make codes",
            problem: &problem,
        }),
        None => page(&Notice {
            heading: "Keep these codes safe",
            text: "You see them only now. Each works once, after your password.",
            secrets: &codes,
        }),
    }
}

pub(super) async fn remove(r: &Request<'_>) -> Outcome {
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
        _ => return Ok(redirect("/")),
    };
    let whole = async {
        me.note_serial(serial);
        Ok(command.clone())
    };
    let Some(problem) = me.change(r, "iam:DeactivateMFADevice", command.clone(), whole).await?
    else {
        return Ok(redirect("/"));
    };
    let text = if state.factors(&me.user) == 1 {
        "It is your last second factor. Your password alone will then sign you in."
    } else {
        "It will not sign you in any more. Your other sessions end, and your recovery codes stop \
         working: make new ones."
    };
    page(&Confirm {
        heading: &format!("Remove “{label}”?"),
        text,
        verb: "Remove it",
        problem: &problem,
    })
}

pub(super) async fn password(r: &Request<'_>) -> Outcome {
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
    let whole = async {
        match passwords::is_present(r.cluster, state, user, r.field("old")).await? {
            None => Err(invalid("That were too many wrong passwords. Wait ten minutes")),
            Some(false) => Err(invalid("The present password did not match")),
            Some(true) if r.field("new") != r.field("again") => {
                Err(invalid("The two new passwords differ"))
            }
            Some(true) => passwords::hash(
                r.cluster,
                state,
                user,
                r.field("new"),
                state.passwords_remembered(user),
            )
            .await
            .map(command),
        }
    };
    let event = if user.is_empty() { "signin:PasswordUpdated" } else { "iam:ChangePassword" };
    match me.change(r, event, command(String::new()), whole).await? {
        Some(problem) => page(&OwnPassword { problem: &problem }),
        None => Ok(redirect("/signin?why=changed")),
    }
}
