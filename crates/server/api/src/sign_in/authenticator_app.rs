//! The form that adds an authenticator app, for a signed-in user or during a sign-in.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_authn::{Secret, Seed, qr_code_png};
use tidegate_aws_protocol::percent_encode;
use tidegate_console::sign_in::{AddAuthenticatorApp, Enrollment};
use tidegate_model::{
    AccountState, ResourceKind,
    mfa::MfaDevice,
    sign_in::{FRESH_MILLIS, NewDevice},
};
use tidegate_service::ServiceError;

use super::{
    reply::{HandlerResult, denied, invalid, page_allowing, with_query},
    request::{Cookie, hash},
    step::StepContext,
};

/// An authenticator app that has not been added yet.
pub(super) struct NewApp {
    pub(super) name: String,
    pub(super) arn: String,
    /// The name that the app shows for this entry, percent-encoded.
    label: String,
    seed: Seed,
    /// Binds the sealed seed to one device name, and to one session or sign-in.
    purpose: String,
}

impl NewApp {
    /// Returns an app with the seed that the form has posted back or that the browser was last
    /// shown, or else with a new seed. `binding` identifies the session or sign-in.
    pub(super) fn from_form(
        req: &StepContext<'_>,
        state: &AccountState,
        user: &str,
        binding: &str,
    ) -> Result<Self, ServiceError> {
        let (owner, kind) = (if user.is_empty() { "root" } else { user }, ResourceKind::MfaDevice);
        // Common policies allow only the device that is named after the user. Further devices get a
        // one-character suffix, so that a policy can allow them and still bound their number.
        let others = ('2'..='9').chain('a'..='z').map(|suffix| format!("{owner}-{suffix}"));
        let mut names = [owner.to_owned()].into_iter().chain(others);
        let name = names.find(|name| state.resource(kind, name).is_none()).ok_or_else(|| {
            denied("You have too many old MFA devices. Ask an administrator to delete some.")
        })?;
        // Adding the device takes its name, so an old form or cookie cannot show its seed again.
        let purpose = format!("new seed of {binding} for {name}");
        // A copy of the cookie outlives its `Max-Age`, so the sealed value has its own time.
        let open = |sealed: &str| {
            let (text, shown): (String, u64) = req.open(&purpose, sealed)?;
            (req.now().abs_diff(shown) < FRESH_MILLIS).then_some(text)
        };
        let submitted = open(req.field("seed"))
            .or_else(|| open(req.cookie(Cookie::NEW_APP)?))
            .and_then(|text| Seed::from_base32(&Secret::new(text)));
        let generate = || Seed::new(hash(&[&req.random_secret()]).into_iter().take(20).collect());
        let seed = submitted.map_or_else(generate, Ok).map_err(ServiceError::internal)?;
        let label = format!("{}@{}", percent_encode(owner), state.id());
        Ok(Self { arn: kind.arn(state, "/", &name), name, label, seed, purpose })
    }

    /// Checks the form's code, and returns the device to store.
    pub(super) fn verify(&self, req: &StepContext<'_>) -> Result<NewDevice, ServiceError> {
        let code = req.field("code").replace(' ', "");
        let step = self.seed.find_step(&code, MfaDevice::default().valid_steps(req.now()));
        let step = step.ok_or_else(|| {
            invalid("Incorrect code. Check your device's clock and enter the next code")
        })?;
        let sealed_seed = req.cx.seal_secret(&self.arn, self.seed.expose())?;
        req.set_cookie(Cookie::NEW_APP, "");
        Ok(NewDevice { name: self.name.clone(), sealed_seed, step })
    }

    /// Renders the form. `enrollment` is set if it is part of a sign-in.
    pub(super) fn form(
        &self,
        req: &StepContext<'_>,
        enrollment: Option<Enrollment<'_>>,
        error: &str,
    ) -> HandlerResult {
        let secret = self.seed.base32();
        let parameters = [("secret", secret.expose()), ("issuer", "Tidegate")];
        let url = with_query(&format!("otpauth://totp/{}", self.label), &parameters);
        let sealed = req.seal(&self.purpose, &(secret.expose(), req.now()))?;
        req.set_cookie(Cookie::NEW_APP, &sealed);
        let form = AddAuthenticatorApp {
            error,
            secret: secret.expose(),
            sealed: &sealed,
            png: &STANDARD.encode(qr_code_png(&url).map_err(ServiceError::internal)?),
            enrollment,
        };
        page_allowing(&form, "img-src", "data:")
    }
}
