//! Templates for the sign-in pages. They reveal nothing about the cluster's state.

#![expect(missing_debug_implementations, reason = "these pages contain secrets")]

pub use askama::Template;

pub use crate::html::render;

/// The identity entered on the sign-in form.
#[derive(Clone, Copy)]
pub struct SignInName<'a> {
    /// True for the root user, who is identified by `email` instead of `account` and `user`.
    pub is_root: bool,
    /// Account ID or alias.
    pub account: &'a str,
    /// IAM user name.
    pub user: &'a str,
    /// The root user's email address.
    pub email: &'a str,
}

/// A `WebAuthn` ceremony for the browser to perform.
pub struct Ceremony {
    /// The ceremony options, as JSON.
    pub options: String,
    /// Time of the challenge, in milliseconds since the Unix epoch.
    pub time: u64,
}

/// The first sign-in step: name and password, or a passkey.
#[derive(Template)]
#[template(path = "sign_in/first_step.html")]
pub struct PasswordStep<'a> {
    /// The identity entered so far.
    pub name: SignInName<'a>,
    /// Explains why sign-in is required. May be empty.
    pub lead: &'a str,
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
    /// The passkey authentication ceremony.
    pub ceremony: Ceremony,
    /// The page to show after the sign-in, or empty. The form carries it because the cookie that
    /// holds it expires and is shared by all tabs.
    pub next: &'a str,
}

impl PasswordStep<'_> {
    fn keeping_next(&self, url: &str) -> String {
        crate::request::link(url, &[("next", self.next)])
    }
}

/// The MFA step. Also shown after a wrong password, so that it reveals nothing.
#[derive(Template)]
#[template(path = "sign_in/second_step.html")]
pub struct MfaStep<'a> {
    /// The identity entered in the first step.
    pub name: SignInName<'a>,
    /// Binds the next step to this one.
    pub ticket: &'a str,
    /// The passkey authentication ceremony.
    pub ceremony: Ceremony,
}

/// Prompts for a required password change before the session starts.
#[derive(Template)]
#[template(path = "sign_in/new_password.html")]
pub struct NewPassword<'a> {
    /// The identity entered in the first step.
    pub name: SignInName<'a>,
    /// Binds the next step to this one.
    pub ticket: &'a str,
    /// Describes the passwords that the account accepts.
    pub requirements: &'a str,
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
}

/// The password change page for a signed-in user.
#[derive(Template)]
#[template(path = "sign_in/own_password.html")]
pub struct ChangePasswordPage<'a> {
    /// Describes the passwords that the account accepts.
    pub requirements: &'a str,
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
}

/// The passkey registration page.
#[derive(Template)]
#[template(path = "sign_in/add_passkey.html")]
pub struct AddPasskey<'a> {
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
    /// The passkey registration ceremony.
    pub ceremony: Ceremony,
}

/// The enrollment page for an authenticator app.
#[derive(Template)]
#[template(path = "sign_in/add_app.html")]
pub struct AddAuthenticatorApp<'a> {
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
    /// The Base32-encoded TOTP seed.
    pub secret: &'a str,
    /// The encrypted seed, which the form posts back.
    pub sealed: &'a str,
    /// The QR code, as a Base64-encoded PNG.
    pub png: &'a str,
    /// Set if the user must add the app to complete a sign-in.
    pub enrollment: Option<Enrollment<'a>>,
}

/// A sign-in that is waiting for the user to add an MFA device.
#[derive(Clone, Copy)]
pub struct Enrollment<'a> {
    /// The identity entered in the first step.
    pub name: SignInName<'a>,
    /// Binds the next step to this one.
    pub ticket: &'a str,
    /// The ceremony that registers a passkey instead of the app.
    pub ceremony: &'a Ceremony,
}

/// Asks the authenticated root user for the reason for signing in.
#[derive(Template)]
#[template(path = "sign_in/reason.html")]
pub struct ReasonStep<'a> {
    /// The identity entered in the first step.
    pub name: SignInName<'a>,
    /// Binds the next step to this one.
    pub ticket: &'a str,
    /// The reason entered so far.
    pub reason: &'a str,
    /// Maximum length of the reason.
    pub chars_max: usize,
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
}

/// A confirmation page.
#[derive(Template)]
#[template(path = "sign_in/confirm.html")]
pub struct Confirm<'a> {
    /// The confirmation prompt.
    pub heading: &'a str,
    /// Describes the consequences.
    pub text: &'a str,
    /// Label of the confirm button.
    pub button_label: &'a str,
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
}

/// Confirms a sign-in or sign-out that a link to the federation endpoint requests.
#[derive(Template)]
#[template(path = "sign_in/broker.html")]
pub struct ConfirmBrokered<'a> {
    /// The ARN that the browser is signed in as, if it is known.
    pub current: Option<&'a str>,
    /// The ARN to sign in as, or `None` to sign out.
    pub new: Option<&'a str>,
    /// The link's parameters, which the form posts again.
    pub fields: &'a [(&'a str, &'a str)],
}

/// An informational page.
#[derive(Template)]
#[template(path = "sign_in/notice.html")]
pub struct Notice<'a> {
    /// The headline.
    pub heading: &'a str,
    /// Describes what to do next.
    pub text: &'a str,
    /// Codes that are shown only once.
    pub secrets: &'a [String],
}

/// The consent page that authorizes a CLI to act as the user.
#[derive(Template)]
#[template(path = "sign_in/consent.html")]
pub struct Consent<'a> {
    /// The user's name.
    pub name: &'a str,
    /// The user's ARN.
    pub arn: &'a str,
    /// The user's browser and IP address.
    pub device: &'a str,
    /// The CLI's loopback port, if it runs on the same device.
    pub port: Option<u16>,
    /// Hours until the sign-in session expires.
    pub hours: u64,
    /// The sign-in session ID.
    pub session: &'a str,
    /// URL for signing in as a different user.
    pub switch_user_url: &'a str,
    /// The reason that the user cannot grant access, or empty.
    pub error: &'a str,
}

/// The list of an account's identity providers.
#[derive(Template)]
#[template(path = "sign_in/providers.html")]
pub struct Providers<'a> {
    /// The account that was entered.
    pub account: &'a str,
    /// Token proving that a link was followed from this page.
    pub click: &'a str,
    /// Provider names.
    pub names: &'a [&'a str],
}

/// The role selection page for a federated user.
#[derive(Template)]
#[template(path = "sign_in/roles.html")]
pub struct Roles<'a> {
    /// The user's name at the identity provider.
    pub name: &'a str,
    /// Provider name.
    pub provider: &'a str,
    /// Account ID.
    pub account: &'a str,
    /// ARNs of the roles that the user can assume.
    pub roles: &'a [&'a str],
    /// Explains why the list may be incomplete.
    pub notice: Option<&'a str>,
    /// True for an IdP-initiated sign-in.
    pub is_unsolicited: bool,
    /// The path that the form posts to.
    pub action: &'a str,
    /// The provider's response, which the form posts again.
    pub fields: &'a [(&'a str, &'a str)],
}

/// The page that completes a root user recovery.
#[derive(Template)]
#[template(path = "sign_in/recover_root.html")]
pub struct RecoverRoot<'a> {
    /// The account that was entered.
    pub account: &'a str,
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
}
