//! The key of every limit that tenants share. See `docs/adr/0043-charge-limits-to-the-tenant.md`.

/// An account and the tenant that pays for its work.
///
/// A tenant is a *sponsor* and its *members*, the accounts that were created for it. A tenancy
/// decides limits only, and gives no authority. Get one from `DirectoryState::tenancy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenancy {
    /// The account that causes the work.
    pub account: u64,
    /// The ID of the sponsor, which identifies the tenant.
    pub sponsor: u64,
    /// True for the operator's account, but not for its members.
    pub is_operator: bool,
}

/// One of the two parts of a tenant, with the ID of its sponsor. A limit that is too small to be
/// divided applies to each part, so that members cannot starve their sponsor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TenantPart {
    /// The sponsor alone.
    Sponsor(u64),
    /// All members together.
    Members(u64),
}

impl Tenancy {
    /// Returns true if another account sponsors this one.
    pub fn is_member(self) -> bool {
        self.account != self.sponsor
    }

    /// Returns the part of the tenant that the account belongs to.
    pub fn part(self) -> TenantPart {
        if self.is_member() {
            TenantPart::Members(self.sponsor)
        } else {
            TenantPart::Sponsor(self.sponsor)
        }
    }

    /// Returns how much of a tenant's `allowance` all members can use together, and how much one
    /// member can use.
    pub fn member_limits(allowance: u64) -> (u64, u64) {
        ((allowance - allowance.div_ceil(4)).max(1), (allowance / 2).max(1))
    }
}
