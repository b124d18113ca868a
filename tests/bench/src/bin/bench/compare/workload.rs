//! The authorization model that every engine implements, and requests with known results.
//!
//! 1. A user can read and edit the documents of their own project, from the internal network.
//! 2. A user can read the documents of their team.
//! 3. Confidential documents require MFA.

/// Number of teams. Users and projects with the same number belong to the same team.
pub(super) const TEAMS: usize = 50;
/// A prime, so that multiples of it visit every user in a scattered order.
const STRIDE: usize = 104_729;

/// The users that requests are made for, and the rules that they exercise.
#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    pub(super) users: usize,
    /// If false, the results depend only on the first rule.
    pub(super) has_teams: bool,
}

/// A request and its expected result.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the attributes are independent")]
pub(super) struct Case {
    pub(super) user: usize,
    /// `Read` or `Edit`.
    pub(super) action: &'static str,
    pub(super) project: usize,
    pub(super) document: usize,
    pub(super) is_internal: bool,
    pub(super) is_confidential: bool,
    pub(super) has_mfa: bool,
    pub(super) is_allowed: bool,
}

pub(super) fn user_name(user: usize) -> String {
    format!("user{user:07}")
}

pub(super) fn project_name(project: usize) -> String {
    format!("project{project:07}")
}

/// Returns the team of a user or a project.
pub(super) fn team_name(number: usize) -> String {
    format!("team{:02}", number % TEAMS)
}

impl Case {
    pub(super) fn source_ip(&self) -> String {
        let network = if self.is_internal { "10.1.2" } else { "203.0.113" };
        format!("{network}.{}", self.document % 256)
    }

    pub(super) fn classification(&self) -> &'static str {
        if self.is_confidential { "confidential" } else { "general" }
    }
}

impl Workload {
    /// Returns the user of the `n`th request or write.
    pub(super) fn user(self, n: usize) -> usize {
        n * STRIDE % self.users
    }

    /// Returns the `n`th request. Half of all requests are denied.
    pub(super) fn case(self, n: usize, user: usize) -> Case {
        let own = Case {
            user,
            action: "Read",
            project: user,
            document: n,
            is_internal: true,
            is_confidential: false,
            has_mfa: false,
            is_allowed: true,
        };
        let team = Case { project: user + TEAMS, ..own };
        let kinds = if self.has_teams { 8 } else { 4 };
        match ((n as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 61) % kinds {
            0 => own,
            1 => Case { action: "Edit", ..own },
            2 => Case { action: "Edit", is_internal: false, is_allowed: false, ..own },
            3 => Case { project: user + 1, is_allowed: false, ..own },
            4 => team,
            5 => Case { is_confidential: true, has_mfa: true, ..team },
            6 => Case { is_confidential: true, is_allowed: false, ..team },
            _ => Case { action: "Edit", is_allowed: false, ..team },
        }
    }
}
