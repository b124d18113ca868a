//! The account's password policy, and the sign-in rule set that applies in addition.

use tidegate_proto::iam::v1 as pb;

use super::sign_in_settings::{self, SERVICE};
use crate::{
    command::Command,
    context::PageContext,
    form::{Field, Form},
    html::Html,
    layout::{DetailPage, Page},
    node::ConsoleError,
    outcome::Outcome,
    section::{Row, Section},
    xml::Xml,
};

/// The parameter and the label of each character requirement, and its name in the summary.
const CHARACTERS: [(&str, &str, &str); 4] = [
    ("RequireUppercaseCharacters", "Require an uppercase letter", "an uppercase letter"),
    ("RequireLowercaseCharacters", "Require a lowercase letter", "a lowercase letter"),
    ("RequireNumbers", "Require a digit", "a digit"),
    ("RequireSymbols", "Require a symbol", "a symbol"),
];
/// The minimum length that the form proposes for a new policy.
const LENGTH_PROPOSED: &str = "15";

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let response = match ctx.iam("GetAccountPasswordPolicy", &[]).await {
        Ok(response) => Some(response),
        Err(error) if error.code == "NoSuchEntity" => None,
        Err(error) => return Err(error),
    };
    let policy = response.as_ref().map(|response| response.child("PasswordPolicy"));
    let mut section =
        Section::new(if policy.is_some() { "Custom policy" } else { "Default policy" });
    section.rows = policy.map_or_else(default_rows, custom_rows);
    section.actions.push(edit_form(policy).into_html(ctx));
    if policy.is_some() {
        let delete = Form::iam("DeleteAccountPasswordPolicy", "Delete custom policy")
            .resource("*")
            .dialog("Delete the password policy?", "The default policy will apply instead.");
        section.actions.push(delete.into_html(ctx));
    }
    let lead = "The requirements for the passwords of this account’s IAM users. They do not apply \
        to the root user.";
    let sections = vec![section.into_html(), rule_set(ctx).await];
    Ok(DetailPage::new("Password policy", lead, sections).into())
}

fn default_rows() -> Vec<Row> {
    vec![
        Row::new("Length", "Any 15 to 128 characters, or at least 8 with three character types"),
        Row::new("Expiration", "Never"),
        Row::new("Reuse", "Allowed"),
    ]
}

fn custom_rows(policy: &Xml) -> Vec<Row> {
    let is_set = |name| policy.get(name) == "true";
    let required: Vec<&str> =
        CHARACTERS.iter().filter(|(name, ..)| is_set(name)).map(|(.., text)| *text).collect();
    let characters = if required.is_empty() {
        "Any".to_owned()
    } else {
        format!("Must include {}", required.join(", "))
    };
    let expiration = match (policy.get("MaxPasswordAge"), is_set("HardExpiry")) {
        ("", _) => "Never".to_owned(),
        (days, false) => format!("After {days} days; the user then chooses a new password"),
        (days, true) => format!("After {days} days; an administrator must then reset the password"),
    };
    let reuse = match policy.get("PasswordReusePrevention") {
        "" => "Allowed".to_owned(),
        "1" => "The last password is rejected".to_owned(),
        count => format!("The last {count} passwords are rejected"),
    };
    let change = if is_set("AllowUsersToChangePassword") {
        "Allowed for all users"
    } else {
        "Requires iam:ChangePassword"
    };
    vec![
        Row::new("Length", format!("At least {} characters", policy.get("MinimumPasswordLength"))),
        Row::new("Characters", characters),
        Row::new("Expiration", expiration),
        Row::new("Reuse", reuse),
        Row::new("Changing one’s own password", change),
    ]
}

/// The form has a field for every parameter, because the operation resets those that are omitted.
fn edit_form(policy: Option<&Xml>) -> Form {
    let value = |name, default| policy.map_or(default, |policy| policy.get(name));
    let number = |name, label, default| Field::text(name, label).value(value(name, default));
    let flag = |name, label, default| Field::flag(name, label, value(name, default) == "true");
    let form = Form::iam("UpdateAccountPasswordPolicy", "Change policy")
        .resource("*")
        .dialog(
            "Change the password policy",
            "Length and characters are checked when a password is next set. Expiration also \
             applies to existing passwords.",
        )
        .field(number("MinimumPasswordLength", "Minimum length (6 to 128)", LENGTH_PROPOSED))
        .field(number("MaxPasswordAge", "Expire after days (1 to 1095, optional)", "").optional())
        .field(
            number("PasswordReusePrevention", "Passwords to remember (1 to 24, optional)", "")
                .optional(),
        );
    CHARACTERS
        .into_iter()
        .fold(form, |form, (name, label, _)| form.field(flag(name, label, "")))
        .field(flag("HardExpiry", "Only an administrator can reset an expired password", ""))
        .field(flag("AllowUsersToChangePassword", "Allow users to change their password", "true"))
}

async fn rule_set(ctx: &PageContext<'_>) -> Html {
    let mut section = Section::new("Rule set");
    let rules = section.or_note(sign_in_settings::get(ctx).await).rules;
    if !rules.is_empty() {
        let text = if rules == "pci" {
            "In addition to the policy: at least 12 characters with a letter and a digit, no \
             common password, none of the last four, and expiration after 90 days without MFA."
        } else {
            "In addition to the policy, the 18,000 most common passwords are rejected."
        };
        section.rows.push(Row::new(&*rules, text));
        let change =
            Form::new("SetSignInRules", "iam:UpdateAccountPasswordPolicy", "Change rule set")
                .resource("*")
                .dialog(
                    "Change the rule set",
                    "The pci rule set adds the password and lockout requirements of PCI DSS.",
                )
                .field(Field::choice("rules", "Rule set", &["modern", "pci"]).value(&rules))
                .command(Command::new("tidegate sign-in set-rules").field("", "rules", &rules));
        section.actions.push(change.into_html(ctx));
    }
    section.into_html()
}

pub(crate) async fn set_rules(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request =
        pb::SetSignInRulesRequest { rules: ctx.posted("rules").to_owned(), ..Default::default() };
    let response: pb::SetSignInRulesResponse =
        ctx.grpc(&format!("{SERVICE}/SetSignInRules"), &request).await?;
    Ok(Outcome::saved(ctx, response.metadata))
}
