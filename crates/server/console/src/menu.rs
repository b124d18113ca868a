//! The main menu and its submenus. A page that the user is not allowed to view is not listed.

use crate::{context::PageContext, node::PermissionHint};

/// The permission that a page cannot be shown without.
#[derive(Clone, Copy)]
enum Requires {
    Nothing,
    /// An action on `*`.
    Action(&'static str),
    /// An action on all IAM resources of a type.
    List(&'static str, &'static str),
    /// An action on a resource that the user selects on the page.
    AnyResource(&'static str),
    /// An action on `*`, in the operator's account.
    Operator(&'static str),
}

/// A page's path, label and required permission.
type Entry = (&'static str, &'static str, Requires);

const COMPLIANCE: &str = "/compliance";

/// Groups of pages. The main menu links to the first page of each group that the user can view, and
/// the submenu to all of them.
const MENU: &[&[Entry]] = &[
    &[("/", "Home", Requires::Nothing)],
    &[("/propagation", "Propagation", Requires::Action("tidegate:GetReplicationStatus"))],
    &[
        ("/users", "Users", Requires::List("iam:ListUsers", "user")),
        ("/password-policy", "Password policy", Requires::Action("iam:GetAccountPasswordPolicy")),
    ],
    &[("/groups", "Groups", Requires::List("iam:ListGroups", "group"))],
    &[
        ("/roles", "Roles", Requires::List("iam:ListRoles", "role")),
        ("/providers", "Identity providers", Requires::Action("iam:ListOpenIDConnectProviders")),
        ("/providers", "Identity providers", Requires::Action("iam:ListSAMLProviders")),
        (
            "/instance-profiles",
            "Instance profiles",
            Requires::List("iam:ListInstanceProfiles", "instance-profile"),
        ),
    ],
    &[("/policies", "Policies", Requires::List("iam:ListPolicies", "policy"))],
    &[("/resources", "Resources", Requires::Action("tidegate:ListResources"))],
    &[
        ("/simulator", "Simulator", Requires::AnyResource("tidegate:Explain")),
        ("/who-can", "Who can do this?", Requires::Action("iam:GetAccountAuthorizationDetails")),
    ],
    &[("/audit", "Audit", Requires::Action("cloudtrail:LookupEvents"))],
    &[
        ("/compliance/reviews", "Access reviews", Requires::Action("tidegate:ListAccessReviews")),
        ("/compliance/controls", "Controls", Requires::Action("tidegate:GetControls")),
        ("/compliance/report", "Report", Requires::Action("tidegate:GetComplianceReport")),
    ],
    &[
        ("/accounts", "Accounts", Requires::Operator("tidegate:ListAccounts")),
        ("/organization", "Organization", Requires::Action("organizations:DescribeOrganization")),
    ],
    &[("/cluster", "Cluster", Requires::Operator("tidegate:DescribeCluster"))],
];

/// The links of a page's menus: path, label and whether it is the current one.
#[derive(Default)]
pub(crate) struct Menu {
    pub(crate) main: Vec<(&'static str, &'static str, bool)>,
    /// Empty unless the current group has another page to offer.
    pub(crate) submenu: Vec<(&'static str, &'static str, bool)>,
    /// The label of the current group.
    pub(crate) group: &'static str,
}

impl Requires {
    fn may_be_met(self, ctx: &PageContext<'_>) -> bool {
        let may = |action, arn: Option<&str>| {
            ctx.node.permission_hint(action, arn) != PermissionHint::Denied
        };
        match self {
            Self::Nothing => true,
            Self::Action(action) => may(action, Some("*")),
            Self::List(action, kind) => may(action, Some(&ctx.arn(&format!("{kind}/*")))),
            Self::AnyResource(action) => may(action, None),
            Self::Operator(action) => ctx.viewer.is_operator && may(action, Some("*")),
        }
    }
}

/// Returns whether the menu lists the page at `path` for any user.
pub(crate) fn has_entry(path: &str) -> bool {
    MENU.iter().copied().flatten().any(|entry| entry.0 == path)
}

/// Returns whether the menu lists the page at `path` for this user.
pub(crate) fn is_offered(ctx: &PageContext<'_>, path: &str) -> bool {
    MENU.iter().copied().flatten().any(|entry| entry.0 == path && entry.2.may_be_met(ctx))
}

impl Menu {
    /// Builds the menus for a page that belongs to the entry with the path `current`.
    pub(crate) fn new(ctx: &PageContext<'_>, current: &str) -> Self {
        let mut menu = Self::default();
        for group in MENU {
            let offered = group.iter().filter(|(.., requires)| requires.may_be_met(ctx));
            let mut links: Vec<_> = offered
                .map(|&(path, label, _)| {
                    let is_below = current == COMPLIANCE && ctx.request.path.starts_with(path);
                    (path, label, path == current || (is_below && path != "/"))
                })
                .collect();
            // A page has an entry for each permission that is enough to view it.
            links.dedup();
            let Some(&(first, label, _)) = links.first() else { continue };
            let (path, label) = if first.starts_with(COMPLIANCE) {
                (COMPLIANCE, "Compliance")
            } else {
                (first, label)
            };
            // A user may be allowed to view an entity but not its list. Another page of the group
            // is then not the current one.
            let is_current = path == current || links.iter().any(|link| link.0 == current);
            menu.main.push((path, label, is_current));
            if is_current && links.len() > 1 {
                (menu.submenu, menu.group) = (links, label);
            }
        }
        menu
    }
}
