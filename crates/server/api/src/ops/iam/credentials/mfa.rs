//! MFA devices.

use core::ops::RangeInclusive;

use tidegate_authn::{SEED_BYTES, Seed, qr_code_png};
use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::{ArnRef, UnixMillis};
use tidegate_model::{
    AccountState, Command, Rejection, ResourceKind,
    mfa::{
        DeactivateMfaDevice, EnableMfaDevice, MfaDevice, ResyncMfaDevice, as_mfa_device,
        hardware_name, hardware_serial,
    },
    resource::{Resource, ResourceBody},
    sign_in::{ChangeSignIn, SignInChange},
};
use tidegate_service::Caller;

use crate::{
    context::{Authorized, Context, ResourceRef},
    error::ApiError,
    ops::{
        iam::{
            shapes,
            support::{
                check_user, commit, create_resource, delete_resource, is_root, missing_user_or,
                new_resource, page, page_start, replay_or, reply, user_or_caller,
            },
        },
        mfa_codes,
    },
};

const MFA: ResourceKind = ResourceKind::MfaDevice;

/// Returns AWS's error for an unknown device.
pub(crate) fn device_not_found(serial: &str) -> ApiError {
    Rejection::no_such_device(serial).into()
}

fn bad_code() -> ApiError {
    ApiError::new(Code::InvalidAuthenticationCode, "Authentication code for device is not valid.")
}

/// Returns the name in the serial number of a virtual device in the caller's account.
pub(crate) fn device_name(cx: &Context, input: &Fields) -> Result<String, ApiError> {
    let serial = input.required_text("SerialNumber");
    let prefix =
        format!("arn:{}:iam::{}:mfa/", cx.caller()?.state.partition(), cx.caller()?.account);
    let name = serial.strip_prefix(&prefix).filter(|name| !name.is_empty());
    let name = name
        .filter(|name| hardware_serial(name).is_none())
        .ok_or_else(|| device_not_found(&serial))?;
    let found = cx.caller()?.state.mfa_device(&serial);
    Ok(found.map_or(name, |(resource, _)| resource.name.as_str()).to_owned())
}

/// Returns the user that the request is about; empty for the root user, which may also use the
/// account's name, as `GetUser` reports it.
fn device_user(cx: &Context, input: &Fields, account: &AccountState) -> Result<String, ApiError> {
    let name = user_or_caller(cx, input)?;
    let is_account_name = account.account().is_some_and(|a| a.name == name);
    let names_root = is_root(cx.caller()?) && is_account_name && account.user(&name).is_none();
    Ok(if names_root { String::new() } else { name })
}

/// Returns the contents of a new device's QR code: `otpauth://totp/NAME@USER?secret=SEED`.
fn otpauth_uri(caller: &Caller, device: &str, seed: &Seed) -> String {
    let account_id = caller.account.to_string();
    let user = caller.resolved.principal.username.as_deref().unwrap_or(&account_id);
    // Of the characters that names can have, only these two need escaping.
    let escape = |name: &str| name.replace('@', "%40").replace('+', "%2B");
    let secret = seed.base32();
    format!("otpauth://totp/{}@{}?secret={}", escape(device), escape(user), secret.expose())
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let caller = cx.caller()?;
    let (device, path) = (input.required_text("VirtualMFADeviceName"), input.text_or_empty("Path"));
    let mut bytes = vec![0; SEED_BYTES];
    cx.fill_random(&mut bytes);
    let seed = Seed::new(bytes).map_err(ApiError::internal)?;
    let serial = MFA.arn(&caller.state, &path, &device);
    let sealed_seed = cx.seal_secret(&serial, seed.expose())?;
    let name = format!("{}{device}", path.strip_prefix('/').unwrap_or(&path));
    let id = hex::encode(cx.random_id());
    let body = ResourceBody::MfaDevice(MfaDevice { sealed_seed, ..MfaDevice::default() });
    let new =
        Resource { id: id.clone(), tags: shapes::read_tags(input), ..new_resource(&name, body) };
    let command = create_resource(MFA, new);
    let authorized = cx.authorize_command(&command)?;
    let committed = cx.commit(command).await?;
    let created = reply!(committed, Resource)?;
    let seed = match &created.body {
        // A replay returns the device of the first attempt, which has another seed.
        Some(ResourceBody::MfaDevice(stored)) if created.id != id => {
            // Its seed must not be shown again once a user relies on it.
            let view = cx.view().await?;
            let current = view.account(caller.account)?.mfa_device(&serial);
            if current.is_some_and(|(_, device)| device.user.is_some()) {
                let message = "MFA device already exists.";
                return Err(ApiError::new(Code::EntityAlreadyExists, message));
            }
            let remedy = "Delete the device with DeleteVirtualMFADevice, and create it again.";
            cx.check_secret_retry(&format!("the MFA device {serial}"), remedy)?;
            mfa_codes::open_seed(cx, authorized, &serial, stored)?
        }
        _ => seed,
    };
    let png = qr_code_png(&otpauth_uri(caller, &device, &seed)).map_err(ApiError::internal)?;
    let fields = Fields::new()
        .with("SerialNumber", serial)
        .with("Base32StringSeed", seed.base32().expose().as_bytes().to_vec())
        .with("QRCodePNG", png);
    Ok(Fields::new().with("VirtualMFADevice", shapes::with_tags(fields, &created.tags)))
}

/// Returns the time step of the second of the request's two consecutive codes, if it is in `steps`.
fn step_of_codes(input: &Fields, seed: &Seed, steps: RangeInclusive<u64>) -> Option<u64> {
    let [first, second] =
        ["AuthenticationCode1", "AuthenticationCode2"].map(|member| input.required_text(member));
    seed.find_step_of_pair((&first, &second), steps)
}

pub(crate) async fn enable(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let caller = cx.caller()?;
    let user = device_user(cx, input, &caller.state)?;
    let command = |resource: &Resource, step| {
        let (name, id) = (resource.name.clone(), resource.id.clone());
        Command::EnableMfaDevice(EnableMfaDevice { name, id, user: user.clone(), step })
    };
    let user_first = |error| missing_user_or(&caller.state, &user, error);
    let (authorized, found) = authorize_device(cx, input, |resource| command(resource, 0))?;
    let (resource, device) = found.map_err(user_first)?;
    // Checked before the codes, or any caller could use up the attempts of another user's device.
    if let Some(owner) = &device.user {
        let error = ApiError::new(Code::EntityAlreadyExists, "MFA Device is already in use.");
        let error = user_first(error);
        if !owner.eq_ignore_ascii_case(&user) {
            return Err(error);
        }
        // The step is used up, so the command can only succeed as a replay.
        replay_or(cx, command(resource, device.last_step), error).await?;
        return Ok(Fields::new());
    }
    // For the same reason, attempts on an unassigned device are counted per user.
    let counter = format!("{} {user}", input.required_text("SerialNumber"));
    mfa_codes::count_attempt(cx, authorized, &counter)?;
    let seed = mfa_codes::open_seed(cx, authorized, &caller.state.mfa_arn(resource), device)?;
    let steps = MfaDevice { drift: 0, ..device.clone() }.valid_steps(cx.now().0);
    let step = step_of_codes(input, &seed, steps).ok_or_else(|| user_first(bad_code()))?;
    cx.limits().attempts.record_success(caller.account, &counter);
    commit(cx, command(resource, step)).await
}

pub(crate) async fn resync(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let caller = cx.caller()?;
    let user = device_user(cx, input, &caller.state)?;
    let command = |resource: &Resource, step| {
        let (name, id) = (resource.name.clone(), resource.id.clone());
        Command::ResyncMfaDevice(ResyncMfaDevice { name, id, user: user.clone(), step })
    };
    let (authorized, found) = authorize_device(cx, input, |resource| command(resource, 0))?;
    let user_first = |error| missing_user_or(&caller.state, &user, error);
    let (resource, device) = found.map_err(user_first)?;
    let serial = input.required_text("SerialNumber");
    if !device.user.as_ref().is_some_and(|owner| owner.eq_ignore_ascii_case(&user)) {
        return Err(user_first(device_not_found(&serial)));
    }
    mfa_codes::count_attempt(cx, authorized, &serial)?;
    let seed = mfa_codes::open_seed(cx, authorized, &caller.state.mfa_arn(resource), device)?;
    let Some(step) = step_of_codes(input, &seed, device.resync_steps(cx.now().0)) else {
        // An earlier attempt of this request may have used up the codes.
        let last = device.last_step..=device.last_step;
        let step = step_of_codes(input, &seed, last).ok_or_else(bad_code)?;
        replay_or(cx, command(resource, step), bad_code()).await?;
        return Ok(Fields::new());
    };
    cx.limits().attempts.record_success(caller.account, &serial);
    commit(cx, command(resource, step)).await
}

/// A device, or the error that it does not exist.
type DeviceLookup<'a> = Result<(&'a Resource, &'a MfaDevice), ApiError>;

/// Authorizes `command` and looks up the device that the request names. An unauthorized caller
/// does not learn whether it exists.
fn authorize_device<'a>(
    cx: &'a Context,
    input: &Fields,
    command: impl FnOnce(&Resource) -> Command,
) -> Result<(Authorized, DeviceLookup<'a>), ApiError> {
    let serial = input.required_text("SerialNumber");
    let found = cx.caller()?.state.mfa_device(&serial);
    let absent = Resource::default();
    let authorized =
        cx.authorize_command(&command(found.map_or(&absent, |(resource, _)| resource)))?;
    Ok((authorized, found.ok_or_else(|| device_not_found(&serial))))
}

pub(crate) async fn deactivate(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let user = device_user(cx, input, &cx.caller()?.state)?;
    let serial = input.required_text("SerialNumber");
    let passkey = ArnRef::parse(&serial).and_then(|arn| arn.resource.strip_prefix("u2f/"));
    if let Some((_, id)) = passkey.and_then(|name| name.rsplit_once('-')) {
        let change = Some(SignInChange::RemovePasskey(id.to_owned()));
        return commit(cx, Command::ChangeSignIn(ChangeSignIn { user, change })).await;
    }
    let name = hardware_name(&serial).map_or_else(|| device_name(cx, input), Ok)?;
    commit(cx, Command::DeactivateMfaDevice(DeactivateMfaDevice { name, user })).await
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = delete_resource(MFA, device_name(cx, input)?);
    commit(cx, command).await.map_err(|error| match error.aws().code {
        Code::NoSuchEntity => device_not_found(&input.required_text("SerialNumber")),
        _ => error,
    })
}

/// Returns the name of a device's user; for the root user, the account's name.
fn owner_name(account: &AccountState, device: &MfaDevice) -> Option<String> {
    let name = device.user.as_deref()?;
    let account_name = || account.account().map_or_default(|a| a.name.clone());
    Some(match account.user(name) {
        Some(user) => user.value.name.clone(),
        None if name.is_empty() => account_name(),
        None => name.to_owned(),
    })
}

fn device_fields(account: &AccountState, resource: &Resource, device: &MfaDevice) -> Fields {
    Fields::new()
        .with_some("UserName", owner_name(account, device))
        .with("SerialNumber", account.mfa_serial(resource))
        .with_some("EnableDate", device.user.as_ref().map(|_| UnixMillis(device.enabled)))
}

/// Requires the permission on the named user or, if the request names none, on the device's user.
pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (serial, requested_user) =
        (input.required_text("SerialNumber"), input.text_or_empty("UserName"));

    let owner_of = |account: &AccountState| account.mfa_device(&serial)?.1.user.clone();
    let found = owner_of(&cx.caller()?.state).filter(|_| requested_user.is_empty());
    let user_name = found.clone().map_or_else(|| user_or_caller(cx, input), Ok)?;
    let target = if found.is_some() {
        ResourceRef::CredentialOwner(&user_name)
    } else {
        ResourceRef::User(&user_name)
    };
    let (_, account) = cx.read(target).await?;
    let (resource, device) =
        account.mfa_device(&serial).ok_or_else(|| device_not_found(&serial))?;
    // The device belongs to a different user than the one that was authorized.
    if device.user.as_ref().is_some_and(|user| !user.eq_ignore_ascii_case(&user_name)) {
        return Err(device_not_found(&serial));
    }
    Ok(device_fields(&account, resource, device))
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = user_or_caller(cx, input)?;
    let (_, account) = cx.read(ResourceRef::User(&name)).await?;
    let user_name = device_user(cx, input, &account)?;
    check_user(&account, &user_name)?;
    let devices = account
        .mfa_devices_of(&user_name)
        .map(|(r, d)| (r.name.to_ascii_lowercase(), device_fields(&account, r, d)));
    let passkeys = account.passkeys(&user_name).iter().map(|passkey| {
        let owner = MfaDevice { user: Some(user_name.clone()), ..MfaDevice::default() };
        let fields = Fields::new()
            .with_some("UserName", owner_name(&account, &owner))
            .with("SerialNumber", account.passkey_arn(&user_name, passkey))
            .with("EnableDate", UnixMillis(passkey.created));
        (format!("u2f:{}", passkey.id), fields)
    });
    let all: std::collections::BTreeMap<_, _> = devices.chain(passkeys).collect();
    page(cx, input, "MFADevices", all.into_iter())
}

pub(crate) async fn list_virtual(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let matches_status = |device: &MfaDevice| match input.text_or_empty("AssignmentStatus").as_str()
    {
        "Assigned" => device.user.is_some(),
        "Unassigned" => device.user.is_none(),
        _ => true,
    };
    let owner_name = |device: &MfaDevice| match device.user.as_deref() {
        Some("") => Some(shapes::root(&account)),
        Some(name) => account.user(name).map(|u| shapes::user_summary(&account, &u.value)),
        None => None,
    };
    let devices = account.resources_from(ResourceKind::MfaDevice, &page_start(cx, input));
    let devices = devices.filter_map(|r| Some((&r.value, as_mfa_device(&r.value)?)));
    let devices = devices.filter(|(r, _)| hardware_serial(&r.name).is_none());
    let devices = devices.filter(|(_, d)| matches_status(d)).map(|(r, d)| {
        let fields = Fields::new()
            .with("SerialNumber", account.mfa_serial(r))
            .with_some("User", owner_name(d))
            .with_some("EnableDate", d.user.as_ref().map(|_| UnixMillis(d.enabled)));
        (r.name.to_ascii_lowercase(), fields)
    });
    page(cx, input, "VirtualMFADevices", devices)
}
