//! The account's password policy.

use tidegate_aws_protocol::{Code, Fields};
use tidegate_model::{
    ResourceKind,
    resource::{PasswordPolicy, ResourceBody},
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::support::{commit, delete_resource, update_resource},
};

const POLICY: ResourceKind = ResourceKind::PasswordPolicy;
/// The minimum password length if the request sets none.
const LENGTH_DEFAULT: u32 = 6;

/// Replaces the whole policy: omitted members revert to their defaults.
pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let flag = |name: &str| input.boolean(name).unwrap_or(false);
    let policy = PasswordPolicy {
        length_min: input.unsigned("MinimumPasswordLength").unwrap_or(LENGTH_DEFAULT),
        symbols: flag("RequireSymbols"),
        numbers: flag("RequireNumbers"),
        uppercase: flag("RequireUppercaseCharacters"),
        lowercase: flag("RequireLowercaseCharacters"),
        users_can_change: flag("AllowUsersToChangePassword"),
        age_days_max: input.unsigned("MaxPasswordAge").unwrap_or(0),
        reuse_prevention: input.unsigned("PasswordReusePrevention").unwrap_or(0),
        hard_expiry: input.boolean("HardExpiry"),
    };
    let name = cx.caller()?.account.to_string();
    commit(cx, update_resource(POLICY, &name, ResourceBody::PasswordPolicy(policy))).await
}

pub(crate) async fn get(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let policy = account.password_policy().ok_or_else(|| {
        let message =
            format!("The Password Policy with domain name {} cannot be found.", account.id());
        ApiError::new(Code::NoSuchEntity, message)
    })?;
    let nonzero = |number: u32| (number > 0).then_some(number);
    let fields = Fields::new()
        .with("MinimumPasswordLength", policy.length_min)
        .with("RequireSymbols", policy.symbols)
        .with("RequireNumbers", policy.numbers)
        .with("RequireUppercaseCharacters", policy.uppercase)
        .with("RequireLowercaseCharacters", policy.lowercase)
        .with("AllowUsersToChangePassword", policy.users_can_change)
        .with("ExpirePasswords", policy.age_days_max > 0)
        .with_some("MaxPasswordAge", nonzero(policy.age_days_max))
        .with_some("PasswordReusePrevention", nonzero(policy.reuse_prevention))
        .with_some("HardExpiry", policy.hard_expiry);
    Ok(Fields::new().with("PasswordPolicy", fields))
}

pub(crate) async fn delete(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, delete_resource(POLICY, cx.caller()?.account.to_string())).await
}
