//! The parameters of a `/switchrole` link, and the role that a browser has switched to.

use serde::{Deserialize, Serialize};
use tidegate_base::{ArnRef, text::is_unprintable};
use tidegate_policy::iam_arn;

use crate::{kind::is_valid_name, request::link};

/// Longer display names are truncated.
const DISPLAY_NAME_CHARS_MAX: usize = 64;
/// IAM's limits for a path and a role name, added up.
const ROLE_BYTES_MAX: usize = 512 + 64;
/// The colors of the role bar, each with the largest hue in degrees that selects it.
pub(crate) const COLORS: [(&str, i32); 5] =
    [("red", 14), ("orange", 32), ("yellow", 69), ("green", 169), ("blue", 299)];

/// A role to switch to, and how to display it.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct RoleLink {
    /// Account ID or alias.
    pub account: String,
    /// The role's name, optionally preceded by its path.
    pub role: String,
    /// A label chosen by the user or the link's author. May be empty.
    pub display_name: String,
    /// The name of a color, or empty.
    pub color: String,
}

impl RoleLink {
    /// Reads the parameters that AWS defines for the link. `field` returns one by its name.
    pub fn parse<'a>(field: impl Fn(&str) -> &'a str) -> Self {
        // Bidirectional controls could reorder the role and account next to the label.
        let label = field("displayName").trim().chars().filter(|c| !is_unprintable(*c));
        Self {
            account: field("account").trim().to_owned(),
            role: field("roleName").trim().trim_start_matches('/').to_owned(),
            display_name: label.take(DISPLAY_NAME_CHARS_MAX).collect(),
            color: color_name(field("color")).unwrap_or_default().to_owned(),
        }
    }

    /// Returns the link to a role, or `None` if `arn` is not a role's ARN.
    pub fn from_arn(arn: &str) -> Option<Self> {
        let arn = ArnRef::parse(arn)?;
        let role = arn.resource.strip_prefix("role/")?.to_owned();
        Some(Self { account: arn.account.to_owned(), role, ..Self::default() })
    }

    /// Returns true if the role's name and path have IAM's syntax.
    pub fn has_valid_role(&self) -> bool {
        self.role.len() <= ROLE_BYTES_MAX
            && self.role.bytes().all(|b| b.is_ascii_graphic())
            && !self.role.starts_with("arn:")
            && is_valid_name(self.name())
    }

    /// Returns true if both links lead to the same role.
    pub fn is_same_role(&self, other: &Self) -> bool {
        (&self.account, &self.role) == (&other.account, &other.role)
    }

    /// Returns the role's name without its path.
    pub fn name(&self) -> &str {
        iam_arn::name(&self.role)
    }

    /// Returns the link's path and query.
    pub fn url(&self) -> String {
        let fields = [
            ("account", &*self.account),
            ("roleName", &self.role),
            ("displayName", &self.display_name),
            ("color", &self.color),
        ];
        link("/switchrole", &fields)
    }
}

/// Returns the color for a name or an `RRGGBB` value. The content security policy rules out inline
/// styles, so a value selects the color with the closest hue.
fn color_name(text: &str) -> Option<&'static str> {
    if let Some((name, _)) = COLORS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)) {
        return Some(name);
    }
    let digits = Some(text.trim_start_matches('#')).filter(|digits| digits.len() == 6)?;
    let [_, red, green, blue] = u32::from_str_radix(digits, 16).ok()?.to_be_bytes().map(i32::from);
    let max = red.max(green).max(blue);
    let chroma = Some(max - red.min(green).min(blue)).filter(|chroma| *chroma >= 16)?;
    let hue = match max {
        _ if max == red => (360 + 60 * (green - blue) / chroma) % 360,
        _ if max == green => 120 + 60 * (blue - red) / chroma,
        _ => 240 + 60 * (red - green) / chroma,
    };
    Some(COLORS.iter().find(|(_, end)| hue <= *end).map_or("red", |(name, _)| name))
}

/// The role that a browser has switched to.
#[derive(Clone, Debug)]
pub struct SwitchedRole {
    /// The ARN of the principal that signed in.
    pub user: String,
    /// The role, with its account's ID.
    pub link: RoleLink,
    /// False once the role session has ended, until the user has dismissed the notice.
    pub is_active: bool,
    /// The other roles that the user switched to recently, the latest first.
    pub recent: Vec<RoleLink>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colors_of_aws_links_keep_their_names() {
        for (text, expected) in [
            ("F2B0A9", Some("red")),
            ("FBBF93", Some("orange")),
            ("FAD791", Some("yellow")),
            ("B7CA9D", Some("green")),
            ("99BCE3", Some("blue")),
            ("#ff0040", Some("red")),
            ("Green", Some("green")),
            ("808080", None),
            ("red;x", None),
        ] {
            assert_eq!(color_name(text), expected, "{text}");
        }
    }
}
