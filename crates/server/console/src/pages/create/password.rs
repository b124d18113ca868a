//! Passwords that an administrator sets, and the instructions to pass on to the user.

use super::{
    controls::{secret_snippet, snippet},
    steps::{self, Step},
};
use crate::{
    context::PageContext, html::Html, kind::Kind, layout::DetailPage, node::ConsoleError,
    outcome::Outcome, pages::user_status::set_mfa_requirement, request::link, section::Section,
};

/// The characters of generated passwords, without those that look alike. There are 64, so that
/// random bytes select them uniformly.
const ALPHABET: &[u8; 64] = b"abcdefghijkmnpqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789!@#%+=_-";
/// The lengths to try in turn. A password policy can require up to 128 characters.
const LENGTHS: [usize; 4] = [20, 32, 64, 128];
/// Attempts per length. About one in eight lacks a character class that a policy can require.
const ATTEMPTS_MAX: usize = 16;

/// Returns a random password of at least 120 bits that `is_acceptable`.
fn generate(
    mut fill_random: impl FnMut(&mut [u8]),
    is_acceptable: impl Fn(&str) -> bool,
) -> Option<String> {
    let lengths = LENGTHS.into_iter().flat_map(|length| [length; ATTEMPTS_MAX]);
    let mut candidates = lengths.map(|length| {
        let mut bytes = vec![0; length];
        fill_random(&mut bytes);
        let characters = bytes.iter().filter_map(|byte| ALPHABET.get(usize::from(byte % 64)));
        characters.copied().map(char::from).collect::<String>()
    });
    // Shells and spreadsheets interpret a leading symbol.
    candidates.find(|text| text.starts_with(char::is_alphanumeric) && is_acceptable(text))
}

/// A password that satisfies the account's rules.
pub(super) struct Password {
    text: String,
    is_generated: bool,
    must_change: bool,
}

impl Password {
    /// Validates the submitted password, or generates one if the field is empty.
    pub(super) fn from_form(ctx: &PageContext<'_>, user: &str) -> Result<Self, ConsoleError> {
        let (node, typed) = (ctx.node, ctx.posted("Password"));
        let text = if typed.is_empty() {
            let is_acceptable = |text: &str| node.password_violation(user, text).is_none();
            generate(|bytes| node.fill_random(bytes), is_acceptable).ok_or_else(|| {
                ConsoleError::invalid("Failed to generate a password. Enter one instead.")
            })?
        } else if let Some(violation) = node.password_violation(user, typed) {
            return Err(ConsoleError::invalid(format!("{violation}.")));
        } else {
            typed.to_owned()
        };
        let must_change = ctx.request.form.has("PasswordResetRequired");
        Ok(Self { text, is_generated: typed.is_empty(), must_change })
    }

    pub(super) fn step(&self, operation: &'static str, user: &str) -> Step {
        Step::new("Set the password", operation, None)
            .with("UserName", user)
            .with("Password", &self.text)
            .with("PasswordResetRequired", if self.must_change { "true" } else { "false" })
    }

    pub(super) fn lead(&self) -> &'static str {
        if self.is_generated {
            "Copy the password now: this is the only time it is shown. Send it over a private \
             channel."
        } else {
            "Send the link, and send the password that you entered over a private channel."
        }
    }

    /// Renders the sign-in link, and the password if it was generated.
    pub(super) fn instructions(&self, ctx: &PageContext<'_>, user: &str) -> Html {
        let mut parts = vec![snippet("Sign-in link", &sign_in_link(ctx, user))];
        parts.extend(self.is_generated.then(|| secret_snippet("Password", &self.text)));
        let mut section = Section::new("Sign-in details");
        section.body = parts.into_iter().collect();
        if ctx.request.form.has("require_mfa") {
            section
                .notes
                .push(format!("{user} must set up MFA to sign in, if they have no device."));
        }
        if self.must_change {
            section.notes.push(format!("{user} must choose a new password when signing in."));
        }
        section.into_html()
    }
}

/// Returns the URL of the sign-in page, with the account and the user name filled in.
pub(crate) fn sign_in_link(ctx: &PageContext<'_>, user: &str) -> String {
    let page = format!("{}/signin", ctx.viewer.console_url);
    link(&page, &[("account", ctx.viewer.account.as_str()), ("user", user)])
}

/// Sets or resets an existing user's password.
pub(crate) async fn submit(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let user = ctx.posted("UserName");
    if user.is_empty() {
        return Err(ConsoleError::invalid("The form does not specify a user."));
    }
    let is_new = ctx.posted("Action") == "CreateLoginProfile";
    let operation = if is_new { "CreateLoginProfile" } else { "UpdateLoginProfile" };
    steps::require(ctx, "Set the password", &format!("iam:{operation}"), None)?;
    let (password, mut token) = (Password::from_form(ctx, user)?, String::new());
    // The password must never work without the MFA that was asked for.
    let requires_mfa = ctx.request.form.has("require_mfa");
    if requires_mfa {
        token = set_mfa_requirement(ctx, user, true).await?;
    }
    if let Err(error) = password.step(operation, user).run(ctx, &mut token).await {
        let mut error = error.into_user_facing();
        if requires_mfa {
            error.message.insert_str(0, "MFA is now required, but setting the password failed. ");
        }
        return Err(error);
    }
    let done = link(&Kind::User.page_url(user), &[("saved", &token)]);
    let heading = format!("{user} has a new password");
    let sections = vec![password.instructions(ctx, user)];
    let page = DetailPage::new(heading, password.lead(), sections).link(done, "Done");
    Ok(Outcome::Show(page.into()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn counter() -> impl FnMut(&mut [u8]) {
        let mut next = 0_u8;
        move |bytes| {
            for byte in bytes {
                (*byte, next) = (next, next.wrapping_add(1));
            }
        }
    }

    #[test]
    fn alphabet_has_no_duplicates() {
        assert_eq!(ALPHABET.iter().collect::<BTreeSet<_>>().len(), ALPHABET.len());
    }

    #[test]
    fn password_is_the_shortest_acceptable_one() {
        let length = |min| generate(counter(), |text| text.len() >= min).map(|text| text.len());
        assert_eq!([8, 21, 128, 129].map(length), [Some(20), Some(32), Some(128), None]);
    }
}
