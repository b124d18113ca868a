//! The pages on which users change their own password and MFA devices.

use tidegate_console::sign_in::{AddPasskey, ChangePasswordPage, Confirm, Notice};
use tidegate_model::{
    AccountState, Command,
    mfa::{ChangePassword, DeactivateMfaDevice},
    sign_in::{ChangeSignIn, NewDevice, Passkey, RecoveryCodes, SignInChange},
};
use tidegate_service::{Caller, Reason, ServiceError};

use super::{
    audit,
    authenticator_app::NewApp,
    passkeys,
    reply::{
        HandlerError, HandlerResult, Reply, SignInReason, denied, fail_with, invalid, page,
        redirect, retry,
    },
    request::hash,
    session::{self, SignedIn},
    step::StepContext,
};
use crate::{passwords, registry::browser};

/// A form is shown only while this many milliseconds are left to submit it.
const FORM_TIME_LEFT_MIN_MS: u64 = 60_000;

/// A recovery code has 128 random bits, so a fast hash protects it (OWASP ASVS 6.5.2).
pub(super) fn recovery_hash(entity: &str, code: &str) -> Vec<u8> {
    hash(&[entity, &code.replace('-', "").to_ascii_lowercase()])
}

/// A user who has signed in recently.
struct CurrentUser {
    caller: Caller,
    /// The user's name; empty for the root user.
    user: String,
    /// The user's unique ID.
    entity: String,
}

impl CurrentUser {
    async fn authenticate(req: &StepContext<'_>) -> Result<Self, HandlerError> {
        let SignedIn { mut caller, session, .. } = session::identify(req).await?;
        if req.is_post() {
            session::check_form_identity(req, &caller)?;
            req.read_at_voter(caller.account.as_u64()).await?;
            caller.revalidate(&req.cluster.views.load(), req.cx.now())?;
        }
        let user = caller.state.user_name(&session.entity).filter(|_| !session.is_brokered());
        let user = user.map(str::to_owned);
        let user = user.ok_or_else(|| {
            denied("Your password and MFA devices are managed by your identity provider.")
        })?;
        audit::record_parameters(req, &[("userName", &user)]);
        if !session.is_fresh(req.now() + if req.is_post() { 0 } else { FORM_TIME_LEFT_MIN_MS }) {
            return Err(HandlerError::SignIn(SignInReason::NotRecent));
        }
        Ok(Self { caller, user, entity: session.entity })
    }

    fn state(&self) -> &AccountState {
        &self.caller.state
    }

    fn command(&self, change: SignInChange) -> Command {
        Command::ChangeSignIn(ChangeSignIn { user: self.user.clone(), change: Some(change) })
    }

    /// Authorizes `blank`, a command without its secrets. For a GET, returns the form. For a POST,
    /// commits the `complete` command and returns `None`, or fails with the form if the input is
    /// invalid. The argument of `form` is the error message to show.
    async fn change(
        &self,
        req: &StepContext<'_>,
        blank: Command,
        complete: impl Future<Output = Result<Command, ServiceError>>,
        form: impl FnOnce(&str) -> HandlerResult,
    ) -> Result<Option<Reply>, HandlerError> {
        if !req.is_post() {
            req.cx.authorize_command_as(&self.caller, &blank)?;
            return form("").map(Some);
        }
        let committed = async {
            req.cx.authorize_command_as(&self.caller, &blank)?;
            req.cx.commit_as(&self.caller, complete.await?).await
        };
        let Err(error) = committed.await else { return Ok(None) };
        if !matches!(error.reason, Reason::ValidationError | Reason::PasswordPolicyViolation) {
            return Err(error.into());
        }
        retry(error, form).map(Some)
    }

    fn note_serial(&self, req: &StepContext<'_>, serial: &str) {
        audit::record_parameters(req, &[("userName", &self.user), ("serialNumber", serial)]);
    }
}

pub(super) async fn add_passkey(req: &StepContext<'_>) -> HandlerResult {
    let current = CurrentUser::authenticate(req).await?;
    let command = |passkey| current.command(SignInChange::AddPasskey(passkey));
    let complete = async {
        let passkey = passkeys::register(req, current.state(), &current.user)?;
        current.note_serial(req, &current.state().passkey_arn(&current.user, &passkey));
        Ok(command(passkey))
    };
    let form = |error: &str| {
        let ceremony = passkeys::creation_options(req, current.state(), &current.user)?;
        page(&AddPasskey { error, ceremony })
    };
    let form = current.change(req, command(Passkey::default()), complete, form).await?;
    Ok(form.unwrap_or_else(|| redirect("/")))
}

pub(super) async fn add_authenticator_app(req: &StepContext<'_>) -> HandlerResult {
    let current = CurrentUser::authenticate(req).await?;
    let session_id = &current.caller.reference.access_key;
    let app = NewApp::from_form(req, current.state(), &current.user, session_id)?;
    let command = |device| current.command(SignInChange::AddDevice(device));
    let complete = async {
        current.note_serial(req, &app.arn);
        app.verify(req).map(command)
    };
    let blank = command(NewDevice { name: app.name.clone(), ..NewDevice::default() });
    let form = |error: &str| app.form(req, None, error);
    let form = current.change(req, blank, complete, form).await?;
    Ok(form.unwrap_or_else(|| redirect("/")))
}

pub(super) async fn recovery_codes(req: &StepContext<'_>) -> HandlerResult {
    let current = CurrentUser::authenticate(req).await?;
    let code = |_| req.cx.random_id().chunks(4).map(hex::encode).collect::<Vec<_>>().join("-");
    let codes: Vec<String> = (0..10).map(code).collect();
    let hashes = codes.iter().map(|code| recovery_hash(&current.entity, code)).collect();
    let command = current.command(SignInChange::SetRecoveryCodes(RecoveryCodes { hashes }));
    let form = |error: &str| {
        page(&Confirm {
            heading: "Generate new recovery codes?",
            text: "Each of the ten codes can be used once instead of your MFA device. Your \
                 existing codes will stop working.",
            button_label: "Generate codes",
            error,
        })
    };
    match current.change(req, command.clone(), async { Ok(command) }, form).await? {
        Some(form) => Ok(form),
        None => page(&Notice {
            heading: "Save your recovery codes",
            text: "These codes will not be shown again. Each can be used once, after you enter \
                 your password.",
            secrets: &codes,
        }),
    }
}

pub(super) async fn remove_mfa_device(req: &StepContext<'_>) -> HandlerResult {
    let current = CurrentUser::authenticate(req).await?;
    let (state, serial) = (current.state(), req.field("serial"));
    let passkey = state
        .passkeys(&current.user)
        .iter()
        .find(|p| state.passkey_arn(&current.user, p) == serial);
    let device =
        state.mfa_devices_of(&current.user).find(|(device, _)| state.mfa_serial(device) == serial);
    let (label, command) = match (passkey, device) {
        (Some(passkey), _) => {
            (&passkey.label, current.command(SignInChange::RemovePasskey(passkey.id.clone())))
        }
        (_, Some((device, _))) => (
            &device.name,
            Command::DeactivateMfaDevice(DeactivateMfaDevice {
                name: device.name.clone(),
                user: current.user.clone(),
            }),
        ),
        _ => {
            let error = ServiceError::new(Reason::NoSuchEntity, "The user has no such MFA device.");
            return fail_with(error, Ok(redirect("/")));
        }
    };
    current.note_serial(req, serial);
    let is_last = state.factor_count(&current.user) == 1;
    if is_last && !req.is_post() && state.requires_mfa(&current.entity, req.now()) {
        return page(&Notice {
            heading: "You cannot remove your last MFA device",
            text: "Your sign-in requires MFA. Add another device first.",
            secrets: &[],
        });
    }
    let text = if is_last {
        "This is your last MFA device. You will be able to sign in with only your password."
    } else {
        "You will no longer be able to sign in with this device. Your other sessions will end, \
         and you will need to generate new recovery codes."
    };
    let heading = &format!("Remove “{label}”?");
    let form = |error: &str| page(&Confirm { heading, text, button_label: "Remove", error });
    let form = current.change(req, command.clone(), async { Ok(command) }, form).await?;
    Ok(form.unwrap_or_else(|| redirect("/")))
}

pub(super) async fn change_password(req: &StepContext<'_>) -> HandlerResult {
    let current = CurrentUser::authenticate(req).await?;
    let (state, user) = (current.state(), &current.user);
    let command = |hash| match state.password(user).filter(|_| !user.is_empty()) {
        Some(old) => Command::ChangePassword(ChangePassword {
            user: user.clone(),
            old_hash: old.hash.clone(),
            hash,
        }),
        None => current.command(SignInChange::SetRootPassword(hash)),
    };
    if user.is_empty() {
        audit::record_as(req, &browser::PASSWORD_UPDATED, "Success");
    }
    let complete = async {
        match passwords::is_current(req.cx, state, user, req.field("old")).await? {
            None => Err(invalid("Too many incorrect passwords. Try again in ten minutes")),
            Some(false) => Err(invalid("The current password is incorrect")),
            Some(true) if !passwords::is_confirmed(req.field("new"), req.field("again")) => {
                Err(invalid("The new passwords do not match"))
            }
            Some(true) => {
                let remembered = state.password_history_len(user);
                passwords::hash(req.cx, state, user, req.field("new"), remembered)
                    .await
                    .map(command)
            }
        }
    };
    let requirements = &state.password_requirements(user);
    let form = |error: &str| page(&ChangePasswordPage { requirements, error });
    let form = current.change(req, command(String::new()), complete, form).await?;
    Ok(form.unwrap_or_else(|| redirect("/signin?why=changed")))
}
