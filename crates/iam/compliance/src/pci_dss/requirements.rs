//! The table of requirements. Titles are paraphrases, not the text of the standard.

use tidegate_model::compliance::Control;

use self::Check::{Account, BuiltIn, Cluster, Logged, OutOfScope};
use super::{identities, logging};
use crate::{
    facts::{
        Evidence::{self, Changes, Denied, Event},
        Facts,
    },
    verdict::Verdict,
};

/// How a requirement is evaluated.
#[derive(Clone, Copy)]
pub(super) enum Check {
    /// Tidegate cannot observe it, for this reason.
    OutOfScope(&'static str),
    /// Tidegate meets it in this way, and no setting changes that.
    BuiltIn(&'static str),
    /// Like `BuiltIn`, but it passes only if the examined audit log is complete.
    Logged(&'static str),
    /// It depends on the account, and passes only if the node's copy of that is up to date.
    Account(fn(&Facts) -> Verdict),
    /// It depends on the cluster.
    Cluster(fn(&Facts) -> Verdict),
}

pub(super) struct Requirement {
    pub(super) number: &'static str,
    pub(super) title: &'static str,
    pub(super) check: Check,
    /// The audit records to cite.
    pub(super) evidence: &'static [Evidence],
    /// The control whose exceptions to list.
    pub(super) control: Option<Control>,
}

const fn row(number: &'static str, title: &'static str, check: Check) -> Requirement {
    Requirement { number, title, check, evidence: &[], control: None }
}

impl Requirement {
    const fn citing(self, evidence: &'static [Evidence]) -> Self {
        Self { evidence, ..self }
    }

    const fn except(self, control: Control) -> Self {
        Self { control: Some(control), ..self }
    }
}

pub(super) const REQUIREMENTS: &[Requirement] = &[
    row(
        "7.1.1",
        "Access policies are documented and known",
        OutOfScope("Policies and procedures are documents of your organization."),
    ),
    row(
        "7.1.2",
        "Responsibilities for access control are assigned",
        OutOfScope("Your organization assigns these responsibilities."),
    ),
    row(
        "7.2.1",
        "An access control model is defined",
        OutOfScope(
            "Your organization defines the model. Tidegate implements it with groups, roles and \
             permissions boundaries.",
        ),
    ),
    row(
        "7.2.2",
        "Access follows job function and least privilege",
        Account(identities::least_privilege),
    ),
    row(
        "7.2.3",
        "Privileges are approved by authorized personnel",
        OutOfScope(
            "Approvals happen outside Tidegate, which records who granted each privilege. Match \
             the records with your tickets.",
        ),
    )
    .citing(&[Event("AttachUserPolicy"), Event("AttachRolePolicy"), Event("AddUserToGroup")]),
    row("7.2.4", "User access is reviewed every six months", Account(identities::user_review))
        .citing(&[Event("SignOffAccessReview")]),
    row(
        "7.2.5",
        "Application accounts have least privilege",
        OutOfScope(
            "Tidegate does not know what each application needs. Access reviews show what it \
             can do and has used.",
        ),
    ),
    row(
        "7.2.5.1",
        "Application accounts are reviewed periodically",
        Account(identities::service_review),
    )
    .citing(&[Event("SignOffAccessReview")]),
    row(
        "7.2.6",
        "Queries of stored cardholder data are restricted",
        OutOfScope("Tidegate stores no cardholder data."),
    ),
    row(
        "7.3.1",
        "An access control system covers all components",
        OutOfScope("Tidegate does not know which of your components ask it for decisions."),
    ),
    row(
        "7.3.2",
        "The system enforces the assigned permissions",
        BuiltIn(
            "Each request is authorized against the caller's policies before it can read or \
             change the account.",
        ),
    )
    .citing(&[Denied]),
    row(
        "7.3.3",
        "Access is denied by default",
        BuiltIn(
            "A request that no policy allows is denied. New users and roles have no \
             permissions.",
        ),
    ),
    row(
        "8.1.1",
        "Authentication policies are documented and known",
        OutOfScope("Policies and procedures are documents of your organization."),
    ),
    row(
        "8.1.2",
        "Responsibilities for authentication are assigned",
        OutOfScope("Your organization assigns these responsibilities."),
    ),
    row(
        "8.2.1",
        "Every user has a unique ID",
        BuiltIn(
            "Each user has a unique name and an ID that is never reused, and audit records have \
             both. Tidegate cannot detect people who share a user.",
        ),
    )
    .citing(&[Event("CreateUser")]),
    row(
        "8.2.2",
        "Shared accounts are used only by exception",
        Account(identities::shared_accounts),
    )
    .citing(&[Event("SetControls"), Event("RootUsed")])
    .except(Control::RootReason),
    row(
        "8.2.3",
        "Service providers use unique factors per customer",
        OutOfScope("This concerns a service provider's access to its customers' premises."),
    ),
    row(
        "8.2.4",
        "Changes to users and factors are approved",
        OutOfScope(
            "Approvals happen outside Tidegate, which records each change. Match the records \
             with your tickets.",
        ),
    )
    .citing(&[Event("CreateUser"), Event("DeleteUser"), Event("EnableMFADevice")]),
    row("8.2.5", "Access of terminated users is revoked at once", Account(identities::leavers))
        .citing(&[Event("DisableUser"), Event("DeleteUser")]),
    row("8.2.6", "Inactive users are disabled within 90 days", Account(identities::inactivity))
        .citing(&[Event("SetControls")])
        .except(Control::Inactivity),
    row("8.2.7", "Third parties have access only while needed", Account(identities::third_parties))
        .citing(&[Event("UpdateUserStatus")]),
    row(
        "8.2.8",
        "Idle sessions end after 15 minutes",
        BuiltIn("The server rejects a console session after 15 minutes without activity."),
    ),
    row(
        "8.3.1",
        "Access requires an authentication factor",
        BuiltIn(
            "Users and administrators authenticate with a password, a passkey, an access key or \
             a token from a trusted provider.",
        ),
    )
    .citing(&[Event("ConsoleLogin")]),
    row(
        "8.3.2",
        "Factors are unreadable in transit and at rest",
        BuiltIn(
            "Passwords are hashed with Argon2. Secret keys and MFA seeds are encrypted. Clients \
             connect over TLS, except to a console on localhost.",
        ),
    ),
    row(
        "8.3.3",
        "Identity is verified before a factor is changed",
        OutOfScope(
            "Users must have signed in within five minutes to change their own factors. \
             Tidegate cannot observe how a help desk verifies a caller, but records each reset.",
        ),
    )
    .citing(&[Event("UpdateLoginProfile"), Event("DeactivateMFADevice")]),
    row(
        "8.3.4",
        "Ten failed attempts lock a user for 30 minutes",
        BuiltIn(
            "Sign-in locks after at most ten failed attempts across all nodes, for 30 minutes \
             or until the user's identity is confirmed.",
        ),
    ),
    row(
        "8.3.5",
        "First and reset passwords are changed at first use",
        Account(identities::first_passwords),
    )
    .citing(&[Event("SetSignInRules")]),
    row(
        "8.3.6",
        "Passwords have 12 characters, letters and digits",
        Account(identities::password_strength),
    )
    .citing(&[Event("SetSignInRules"), Event("UpdateAccountPasswordPolicy")]),
    row("8.3.7", "The last four passwords cannot be reused", Account(identities::password_history))
        .citing(&[Event("SetSignInRules"), Event("UpdateAccountPasswordPolicy")]),
    row(
        "8.3.8",
        "Users receive guidance on authentication",
        OutOfScope("Your organization trains its users."),
    ),
    row(
        "8.3.9",
        "A password that is the only factor lasts 90 days",
        Account(identities::password_age),
    )
    .citing(&[Event("SetSignInRules"), Event("UpdateAccountPasswordPolicy")]),
    row(
        "8.3.10",
        "Service providers advise customers on passwords",
        OutOfScope("A service provider gives this guidance to its customers."),
    ),
    row(
        "8.3.10.1",
        "Passwords of customers' users last 90 days",
        OutOfScope(
            "This concerns your customers' users. If they are in Tidegate, see 8.3.9 in the \
             report of each customer's account.",
        ),
    ),
    row(
        "8.3.11",
        "Tokens and certificates belong to one user",
        BuiltIn(
            "An MFA device or passkey is registered to one user. Tidegate cannot observe who \
             holds it.",
        ),
    )
    .citing(&[Event("EnableMFADevice")]),
    row("8.4.1", "Administrators use MFA", Account(identities::administrator_mfa))
        .citing(&[Event("EnableMFADevice")])
        .except(Control::Mfa),
    row("8.4.2", "All users use MFA", Account(identities::required_mfa))
        .citing(&[Event("SetControls")])
        .except(Control::Mfa),
    row(
        "8.4.3",
        "Remote network access requires MFA",
        OutOfScope(
            "Tidegate does not control access to your network. For sign-ins to Tidegate, 8.4.2 \
             applies from any network.",
        ),
    ),
    row(
        "8.5.1",
        "MFA cannot be replayed or bypassed",
        BuiltIn(
            "Each code and passkey challenge is accepted once, and a session starts only after \
             all factors succeed. An exception needs a reason, an approver and an expiry.",
        ),
    )
    .except(Control::Mfa),
    row(
        "8.6.1",
        "Application accounts do not sign in interactively",
        Account(identities::service_sign_in),
    )
    .citing(&[Event("UpdateUserStatus")])
    .except(Control::ServiceSignIn),
    row(
        "8.6.2",
        "Application passwords are not hard-coded",
        OutOfScope(
            "Tidegate cannot see your code or configuration. Workloads can use roles instead of \
             stored keys.",
        ),
    ),
    row("8.6.3", "Application credentials are changed periodically", Account(identities::key_age))
        .citing(&[Event("SetControls")])
        .except(Control::KeyAge),
    row(
        "10.1.1",
        "Logging policies are documented and known",
        OutOfScope("Policies and procedures are documents of your organization."),
    ),
    row(
        "10.1.2",
        "Responsibilities for logging are assigned",
        OutOfScope("Your organization assigns these responsibilities."),
    ),
    row(
        "10.2.1",
        "Audit logs are enabled",
        Logged("Every node records its requests. Logging cannot be turned off."),
    ),
    row(
        "10.2.1.1",
        "Access to cardholder data is logged",
        OutOfScope(
            "Tidegate does not know which resources hold cardholder data. The operator can \
             record the decisions for them with `audit.decisions`.",
        ),
    ),
    row(
        "10.2.1.2",
        "All actions of administrators are logged",
        Logged(
            "Changes and reads are recorded for every caller. A change commits together with \
             its record.",
        ),
    )
    .citing(&[Changes]),
    row(
        "10.2.1.3",
        "Access to the audit log is logged",
        Logged(
            "Searching, following and backing up the log are recorded, as is generating this \
             report.",
        ),
    )
    .citing(&[Event("LookupEvents"), Event("FollowEvents"), Event("GetComplianceReport")]),
    row(
        "10.2.1.4",
        "Invalid access attempts are logged",
        Logged(
            "Denied requests and failed sign-ins are recorded. Invalid signatures are counted \
             per address and key.",
        ),
    )
    .citing(&[Denied, Event("AuthenticationFailed")]),
    row(
        "10.2.1.5",
        "Changes to credentials and privileges are logged",
        Logged("Each change to a user, credential or policy is recorded with its parameters."),
    )
    .citing(&[
        Event("CreateAccessKey"),
        Event("CreateLoginProfile"),
        Event("AttachUserPolicy"),
    ]),
    row(
        "10.2.1.6",
        "Starting, stopping and pausing logs is logged",
        Logged(
            "A node's start and stop are recorded in the operator's log. A crash, a full log or \
             a change to a sink raises an alarm.",
        ),
    )
    .citing(&[Event("LoggingStarted"), Event("LoggingStopped"), Event("SinkChanged")]),
    row(
        "10.2.1.7",
        "Creation and deletion of system objects is logged",
        Logged("Creating or deleting an account, node, role, policy or provider is recorded."),
    )
    .citing(&[Event("CreateRole"), Event("DeleteRole"), Event("CreatePolicy")]),
    row(
        "10.2.2",
        "Records have the six required details",
        Logged("A record has the user, event type, time, outcome, origin and affected resources."),
    )
    .citing(&[Changes]),
    row(
        "10.3.1",
        "Only those with a need can read the log",
        OutOfScope(
            "Reading the log requires `cloudtrail:LookupEvents`, but Tidegate does not know who \
             needs it. `tidegate policy who-can` lists who has it.",
        ),
    ),
    row(
        "10.3.2",
        "The log is protected from modification",
        Logged(
            "No operation changes or deletes a record. Nodes sign their records and replicate \
             them.",
        ),
    ),
    row("10.3.3", "The log is promptly copied to a central server", Cluster(logging::central_copy))
        .citing(&[Event("CreateSink"), Event("DeleteSink")]),
    row("10.3.4", "Changes to the log are detected", Cluster(logging::integrity_monitoring))
        .citing(&[Event("ListDigests")]),
    row(
        "10.4.1",
        "Security events are reviewed daily",
        OutOfScope("Tidegate cannot observe whether anyone reviews its alarms and records."),
    ),
    row("10.4.1.1", "Log reviews are automated", Cluster(logging::automated_review))
        .citing(&[Event("Alarm")]),
    row(
        "10.4.2",
        "Other logs are reviewed periodically",
        OutOfScope("This concerns the logs of other components."),
    ),
    row(
        "10.4.2.1",
        "A risk analysis sets the frequency of those reviews",
        OutOfScope("Your organization performs the risk analysis."),
    ),
    row(
        "10.4.3",
        "Anomalies found in reviews are addressed",
        OutOfScope("Your organization follows up on them."),
    ),
    row(
        "10.5.1",
        "Logs are kept for 12 months, three of them at hand",
        Cluster(logging::retention),
    ),
    row("10.6.1", "Clocks are synchronized", Cluster(logging::clocks))
        .citing(&[Event("WrongClock")]),
    row(
        "10.6.2",
        "Time comes from designated sources",
        OutOfScope("Nodes use their hosts' clocks and cannot see the time source."),
    ),
    row(
        "10.6.3",
        "Time settings are protected",
        OutOfScope("The hosts' operating systems control access to their time settings."),
    ),
    row(
        "10.7.2",
        "Failures of security controls are detected",
        Cluster(logging::failure_detection),
    )
    .citing(&[Event("RecordsLost"), Event("SinkFailed")]),
    row(
        "10.7.3",
        "Failures of security controls are responded to",
        OutOfScope(
            "Your organization documents the duration, cause and remedy. The alarms show when \
             each failure was detected.",
        ),
    )
    .citing(&[Event("RecordsLost"), Event("SinkFailed")]),
];
