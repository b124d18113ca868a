//! The `/switchrole` page, and the bar that shows the active role.

use askama::Template;

pub use crate::role_link::{RoleLink, SwitchedRole};
use crate::{
    command::Command,
    html::{Html, bind_forms},
    humanize::short_name,
    node::{ConsoleError, IamResponse},
    request::link,
    role_link::COLORS,
    xml::Xml,
};

#[derive(Template)]
#[template(path = "parts/role_bar.html")]
struct RoleBar<'a> {
    role: &'a SwitchedRole,
    user_name: &'a str,
    /// The link that resumes an ended role.
    resume_url: String,
    /// True if the page acts as the signed-in user even though a role is active.
    is_for_user: bool,
}

impl SwitchedRole {
    /// Renders the bar for the page at `current_url`.
    pub(crate) fn bar(&self, current_url: &str, is_for_user: bool) -> Html {
        Html::render(&RoleBar {
            role: self,
            user_name: short_name(&self.user),
            resume_url: link(&self.link.url(), &[("redirect_uri", current_url)]),
            is_for_user,
        })
    }
}

/// Completes a rendered sign-in page that acts as the signed-in `user`: binds its forms to the
/// user, and adds the bar of the role, if there is one.
pub fn complete_user_page(html: &str, user: &str, role: Option<&SwitchedRole>) -> String {
    let bar = role.map_or_default(|role| role.bar("", true));
    bind_forms(html, user).replacen("</header>", &format!("</header>{bar}"), 1)
}

/// Returns the session token in a response to `AssumeRole`.
///
/// # Errors
/// The error in the response.
pub fn session_token(response: &IamResponse) -> Result<String, ConsoleError> {
    let result = Xml::parse_response(&response.xml, &response.hint)?;
    Ok(result.child("Credentials").get("SessionToken").to_owned())
}

/// The page with the form that switches to a role.
#[derive(Debug, Template)]
#[template(path = "sign_in/switch_role.html")]
pub struct SwitchRolePage<'a> {
    /// The ARN of the principal that signed in.
    pub user: &'a str,
    /// The name that the role session gets.
    pub session_name: &'a str,
    /// The values of the form.
    pub link: &'a RoleLink,
    /// The page to show afterwards.
    pub redirect_uri: &'a str,
    /// The roles that the user switched to recently, the latest first.
    pub recent: &'a [RoleLink],
    /// Error from the previous attempt, or empty.
    pub error: &'a str,
    /// True if that attempt was denied, for a reason that must not be revealed.
    pub is_denied: bool,
}

impl SwitchRolePage<'_> {
    /// Returns the name of each color, and whether it is selected.
    fn colors(&self) -> [(&'static str, bool); 5] {
        COLORS.map(|(name, _)| (name, self.link.color == name))
    }

    fn command(&self) -> Command {
        Command::new("aws sts assume-role")
            .literal("--role-arn \"$ROLE_ARN\"")
            .value("--role-session-name ", self.session_name)
    }
}
