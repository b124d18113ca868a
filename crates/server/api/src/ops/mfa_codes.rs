//! Verifies MFA codes, and limits how often they can be guessed.

use tidegate_authn::Seed;
use tidegate_aws_protocol::{Code, Fields};
use tidegate_model::{
    Command,
    mfa::{MfaDevice, UseMfaCode},
};
use tidegate_service::Reason;

use crate::{
    context::{Authorized, Context},
    error::ApiError,
    ops::iam::support::is_root,
};

/// AWS does not reveal what is wrong with the device.
fn unknown_device() -> ApiError {
    ApiError::new(
        Code::AccessDenied,
        "MultiFactorAuthentication failed, unable to validate MFA code.  Please verify your MFA \
         serial number is valid and associated with this user.",
    )
}

fn wrong_code() -> ApiError {
    let message = "MultiFactorAuthentication failed with invalid MFA one time pass code. ";
    ApiError::new(Code::AccessDenied, message)
}

/// Decrypts the seed of a device in the caller's account.
pub(crate) fn open_seed(
    cx: &Context,
    _authorized: Authorized,
    arn: &str,
    device: &MfaDevice,
) -> Result<Seed, ApiError> {
    let bytes = cx.open_secret(cx.caller()?.account, arn, &device.sealed_seed)?;
    Seed::new(bytes).map_err(ApiError::internal)
}

/// Counts an attempt to guess a code, and fails after too many wrong ones.
pub(crate) fn count_attempt(
    cx: &Context,
    _authorized: Authorized,
    counter: &str,
) -> Result<(), ApiError> {
    let is_allowed =
        cx.limits().attempts.try_attempt(cx.caller()?.account, counter, cx.monotonic());
    is_allowed.then_some(()).ok_or_else(ApiError::throttled)
}

/// Verifies and consumes the request's `TokenCode`. Returns the time of the verification in
/// milliseconds since the Unix epoch, or `None` if the request has no code.
///
/// # Errors
/// `ValidationError` if the serial number or the code is missing; `AccessDenied` if the device is
/// not the caller's or the code is wrong or used; `Throttling`; and the errors of a commit, because
/// the account's Raft group ensures that a code is used once.
pub(crate) async fn consume(cx: &Context, input: &Fields) -> Result<Option<u64>, ApiError> {
    let (serial, code) = (input.text_or_empty("SerialNumber"), input.text_or_empty("TokenCode"));
    if serial.is_empty() && code.is_empty() {
        return Ok(None);
    }
    if serial.is_empty() || code.is_empty() {
        return Err(ApiError::invalid("SerialNumber and TokenCode must be specified together."));
    }
    let caller = cx.caller()?;
    let (account, principal) = (&caller.state, &caller.resolved.principal);
    let user = if is_root(caller) { Some("") } else { principal.username.as_deref() };
    let (resource, device) = account
        .mfa_devices_of(user.ok_or_else(unknown_device)?)
        .find(|(r, _)| account.mfa_serial(r) == serial)
        .ok_or_else(unknown_device)?;
    let command = |step| {
        Command::UseMfaCode(UseMfaCode {
            name: resource.name.clone(),
            id: resource.id.clone(),
            step,
        })
    };
    let authorized = cx.authorize_command(&command(0))?;
    let now = cx.now().0;
    if cx.is_probe() {
        // A code can be used only once, and the actual request needs it.
        return Ok(Some(now));
    }
    count_attempt(cx, authorized, &serial)?;
    let seed = open_seed(cx, authorized, &account.mfa_arn(resource), device)?;
    // A used code is not a guess: it is rejected in the same way, but not counted.
    let unused = MfaDevice { last_step: 0, ..device.clone() };
    let step = seed.find_step(&code, unused.valid_steps(now)).ok_or_else(wrong_code)?;
    cx.limits().attempts.record_success(caller.account, &serial);
    if !device.valid_steps(now).contains(&step) {
        // Even for a retry: replaying a captured request must not yield another session.
        return Err(wrong_code());
    }
    match cx.commit(command(step)).await {
        Ok(_) => Ok(Some(now)),
        Err(error) if error.reason == Reason::InvalidAuthenticationCode => Err(wrong_code()),
        Err(error) => Err(error.into()),
    }
}
