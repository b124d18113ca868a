//! The pages of the sign-in door. They show no state of the cluster.

#![expect(missing_debug_implementations, reason = "the pages hold secrets")]

pub use askama::Template;

/// The name that a person has typed.
pub struct Name<'a> {
    /// True for the root user, who has an e-mail address in place of the next two.
    pub is_root: bool,
    /// The account's number or alias.
    pub account: &'a str,
    /// The user's name.
    pub user: &'a str,
    /// The account's e-mail address.
    pub email: &'a str,
}

/// A request to the browser's `WebAuthn`.
pub struct Ceremony {
    /// Its options, as JSON.
    pub options: String,
    /// The time of its challenge, in milliseconds since the Unix epoch.
    pub time: u64,
}

/// Asks for a name and a password, or a passkey.
#[derive(Template)]
#[template(path = "sign_in/first_step.html")]
pub struct FirstStep<'a> {
    /// The typed name.
    pub name: Name<'a>,
    /// The reason for this sign-in, or empty.
    pub lead: &'a str,
    /// The reason why the form is shown again; empty at first.
    pub problem: &'a str,
    /// The request for a passkey.
    pub ceremony: Ceremony,
}

/// Asks for a second factor, whether the password was right or not.
#[derive(Template)]
#[template(path = "sign_in/second_step.html")]
pub struct SecondStep<'a> {
    /// The typed name.
    pub name: Name<'a>,
    /// The ticket that ties the next step to this one.
    pub ticket: &'a str,
    /// The request for a passkey.
    pub ceremony: Ceremony,
}

/// Asks for a new password before the session begins.
#[derive(Template)]
#[template(path = "sign_in/new_password.html")]
pub struct NewPassword<'a> {
    /// The typed name.
    pub name: Name<'a>,
    /// The ticket that ties the next step to this one.
    pub ticket: &'a str,
    /// The reason why the form is shown again; empty at first.
    pub problem: &'a str,
}

/// Changes the password of a person who is signed in.
#[derive(Template)]
#[template(path = "sign_in/own_password.html")]
pub struct OwnPassword<'a> {
    /// The reason why the form is shown again; empty at first.
    pub problem: &'a str,
}

/// Registers a passkey.
#[derive(Template)]
#[template(path = "sign_in/add_passkey.html")]
pub struct AddPasskey<'a> {
    /// The reason why the form is shown again; empty at first.
    pub problem: &'a str,
    /// The request for a passkey.
    pub ceremony: Ceremony,
}

/// Enrols an authenticator app.
#[derive(Template)]
#[template(path = "sign_in/add_app.html")]
pub struct AddApp<'a> {
    /// The reason why the form is shown again; empty at first.
    pub problem: &'a str,
    /// The seed in Base32.
    pub secret: &'a str,
    /// The same, sealed.
    pub sealed: &'a str,
    /// Its QR code, in Base64.
    pub png: &'a str,
}

/// Asks one question.
#[derive(Template)]
#[template(path = "sign_in/confirm.html")]
pub struct Confirm<'a> {
    /// The question.
    pub heading: &'a str,
    /// The consequences.
    pub text: &'a str,
    /// The word on the button.
    pub verb: &'a str,
    /// The reason why the form is shown again; empty at first.
    pub problem: &'a str,
}

/// Says one thing.
#[derive(Template)]
#[template(path = "sign_in/notice.html")]
pub struct Notice<'a> {
    /// The news.
    pub heading: &'a str,
    /// The next step.
    pub text: &'a str,
    /// Codes that are shown once.
    pub secrets: &'a [String],
}

/// Asks if a command line may act as the person.
#[derive(Template)]
#[template(path = "sign_in/consent.html")]
pub struct Consent<'a> {
    /// Her name.
    pub name: &'a str,
    /// Her ARN.
    pub arn: &'a str,
    /// Her browser and its address.
    pub device: &'a str,
    /// The port of a command line on the same device.
    pub port: Option<u16>,
    /// The hours that are left of her sign-in.
    pub hours: u64,
    /// The id of her session.
    pub session: &'a str,
    /// The link to sign in as somebody else.
    pub other: &'a str,
    /// The reason why she may not, or empty.
    pub problem: &'a str,
}

/// Lists an account's identity providers.
#[derive(Template)]
#[template(path = "sign_in/providers.html")]
pub struct Providers<'a> {
    /// The typed account.
    pub account: &'a str,
    /// The proof that a link was clicked on this page.
    pub click: &'a str,
    /// Its providers.
    pub names: &'a [&'a str],
}

/// Offers the roles that trust a person.
#[derive(Template)]
#[template(path = "sign_in/roles.html")]
pub struct Roles<'a> {
    /// The provider's name for her.
    pub name: &'a str,
    /// The provider.
    pub provider: &'a str,
    /// The account.
    pub account: &'a str,
    /// The ARNs of the roles.
    pub roles: &'a [&'a str],
    /// True if this browser has not asked the provider.
    pub is_unsolicited: bool,
    /// The path that takes the choice.
    pub action: &'a str,
    /// The provider's answer, to be brought again.
    pub fields: &'a [(&'a str, &'a str)],
}

/// Completes a root user's recovery.
#[derive(Template)]
#[template(path = "sign_in/recover_root.html")]
pub struct RecoverRoot<'a> {
    /// The typed account.
    pub account: &'a str,
    /// The reason why the form is shown again; empty at first.
    pub problem: &'a str,
}
