//! The main menu and its submenus. A page that the user is not allowed to view is not listed.

use crate::context::PageContext;

/// The permission that a page cannot be shown without.
#[derive(Clone, Copy)]
enum Requires {
    /// An action on `*`.
    Action(&'static str),
    /// An action on all IAM resources of a type.
    List(&'static str, &'static str),
    /// An action on a resource that the user selects on the page.
    AnyResource(&'static str),
    /// An action on `*`, in the operator's account.
    Operator(&'static str),
    /// No permission, but an S3 endpoint in the node's configuration.
    Storage,
}

/// A page's path, label and required permission.
type Entry = (&'static str, &'static str, Requires);

const COMPLIANCE: &str = "/compliance";

/// Related pages. The main menu links to the first one that the user can view, and the submenu to
/// all of them.
type Tab = &'static [Entry];

/// The groups of the main menu, with their labels.
const MENU: [(&str, &[Tab]); 4] = [
    ("Identity", IDENTITY),
    ("Access", ACCESS),
    ("Governance", GOVERNANCE),
    ("Operations", OPERATIONS),
];

const IDENTITY: &[Tab] = &[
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
];

const ACCESS: &[Tab] = &[
    &[("/storage", "Storage", Requires::Storage)],
    &[("/policies", "Policies", Requires::List("iam:ListPolicies", "policy"))],
    &[("/resources", "Resources", Requires::Action("tidegate:ListResources"))],
    &[
        ("/simulator", "Simulator", Requires::AnyResource("tidegate:Explain")),
        ("/who-can", "Who can do this?", Requires::Action("iam:GetAccountAuthorizationDetails")),
    ],
];

const GOVERNANCE: &[Tab] = &[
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
];

const OPERATIONS: &[Tab] = &[
    &[("/propagation", "Propagation", Requires::Action("tidegate:GetReplicationStatus"))],
    &[("/cluster", "Cluster", Requires::Operator("tidegate:DescribeCluster"))],
];

/// A link's path and label, and whether it is the current one.
type MenuLink = (&'static str, &'static str, bool);

/// The links of a page's menus.
#[derive(Default)]
pub(crate) struct Menu {
    /// The label and links of each group that has a page to offer.
    pub(crate) groups: Vec<(&'static str, Vec<MenuLink>)>,
    /// Empty unless the current tab has another page to offer.
    pub(crate) submenu: Vec<MenuLink>,
    /// The label of the current tab.
    pub(crate) tab: &'static str,
}

impl Requires {
    fn may_be_met(self, ctx: &PageContext<'_>) -> bool {
        match self {
            Self::Action(action) => ctx.may(action, "*"),
            Self::List(action, kind) => ctx.may(action, &ctx.arn(&format!("{kind}/*"))),
            Self::AnyResource(action) => ctx.is_offered(action),
            Self::Operator(action) => ctx.viewer.is_operator && ctx.may(action, "*"),
            Self::Storage => !ctx.viewer.storage_url.is_empty(),
        }
    }
}

fn entries() -> impl Iterator<Item = &'static Entry> {
    MENU.into_iter().flat_map(|(_, tabs)| tabs).copied().flatten()
}

/// Returns whether the menu lists the page at `path` for any user.
pub(crate) fn has_entry(path: &str) -> bool {
    entries().any(|entry| entry.0 == path)
}

/// Returns whether the menu lists the page at `path` for this user.
pub(crate) fn is_offered(ctx: &PageContext<'_>, path: &str) -> bool {
    entries().any(|entry| entry.0 == path && entry.2.may_be_met(ctx))
}

impl Menu {
    /// Builds the menus for a page that belongs to the entry with the path `current`.
    pub(crate) fn new(ctx: &PageContext<'_>, current: &str) -> Self {
        let mut menu = Self::default();
        for (label, tabs) in MENU {
            let links: Vec<_> =
                tabs.iter().copied().filter_map(|tab| menu.add_tab(ctx, tab, current)).collect();
            if !links.is_empty() {
                menu.groups.push((label, links));
            }
        }
        menu
    }

    /// Returns the tab's link, unless it has no page to offer. The current tab sets the submenu.
    fn add_tab(&mut self, ctx: &PageContext<'_>, tab: Tab, current: &str) -> Option<MenuLink> {
        let offered = tab.iter().filter(|(.., requires)| requires.may_be_met(ctx));
        let mut links: Vec<_> = offered
            .map(|&(path, label, _)| {
                let is_below = current == COMPLIANCE && ctx.request.path.starts_with(path);
                (path, label, path == current || is_below)
            })
            .collect();
        // A page has an entry for each permission that is enough to view it.
        links.dedup();
        let &(first, label, _) = links.first()?;
        let (path, label) =
            if first.starts_with(COMPLIANCE) { (COMPLIANCE, "Compliance") } else { (first, label) };
        // A user may be allowed to view an entity but not its list. Another page of the tab
        // is then not the current one.
        let is_current = path == current || links.iter().any(|link| link.0 == current);
        if is_current && links.len() > 1 {
            (self.submenu, self.tab) = (links, label);
        }
        Some((path, label, is_current))
    }
}
