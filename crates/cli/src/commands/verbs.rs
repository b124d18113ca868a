//! The table of `NOUN VERB` commands that map to a single RPC, with the request fields that each
//! one fills.

use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::names::{Kind, Name};

/// How a request field appears on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArgKind {
    /// A required positional argument.
    Required,
    /// An optional positional argument.
    Optional,
    /// A required positional file whose contents are sent. `-` is stdin.
    File,
    /// `--name VALUE`.
    Option,
    /// A required `--name VALUE`.
    RequiredOption,
    /// A required `--name FILE` whose contents are sent.
    FileOption,
    /// An optional `--name FILE` whose contents are sent.
    OptionalFileOption,
    /// `--name`.
    Flag,
    /// `--name`, for a field that is true unless the flag is given.
    NegatedFlag,
    /// A required `--name`, used to confirm an irreversible action.
    RequiredFlag,
    /// A repeatable `--name KEY=VALUE`.
    Tags,
    /// A `--name FILE` that is not sent. The command handles it itself.
    LocalFile,
    /// A `--name VALUE` that is not sent.
    LocalOption,
    /// A `--name` that is not sent.
    LocalFlag,
}

/// The mapping from a command-line argument to a request field.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VerbField {
    /// Dotted path of the field in the request.
    pub(crate) path: &'static str,
    /// Name of the argument.
    pub(crate) name: &'static str,
    pub(crate) kind: ArgKind,
    about: &'static str,
}

/// A command that maps to one RPC.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verb {
    /// The parent command, such as `user`.
    pub(crate) noun: &'static str,
    /// The subcommand, such as `create`.
    pub(crate) name: &'static str,
    about: &'static str,
    /// `package.Service/Method`.
    pub(crate) method: &'static str,
    pub(crate) fields: &'static [VerbField],
    /// The response's list field and the columns to show. Empty if the response is not a list.
    pub(crate) list: (&'static str, &'static [&'static str]),
}

/// The form in which a request needs a [`Name`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum NameUse {
    Arn,
    /// The bare name of an existing entity.
    Existing,
    /// The bare name and the path of an entity to create.
    New,
}

impl Verb {
    /// Returns the form and the type of the entity that a field names, if it is a [`Name`].
    pub(crate) fn name_use(&self, field: &VerbField) -> Option<(NameUse, &'static [Kind])> {
        let bare = if self.name == "create" { NameUse::New } else { NameUse::Existing };
        let found: (NameUse, &'static [Kind]) = match field.path {
            "user_name" => (bare, &[Kind::User]),
            "role_name" => (bare, &[Kind::Role]),
            "group_name" => (bare, &[Kind::Group]),
            // Other commands use this field for an inline policy.
            "policy_name" if self.noun == "policy" => (bare, &[Kind::Policy]),
            "role_arn" => (NameUse::Arn, &[Kind::Role]),
            "policy_arn" | "permissions_boundary" => (NameUse::Arn, &[Kind::Policy]),
            "" if field.name == "attach" => (NameUse::Arn, &[Kind::Policy]),
            _ => return None,
        };
        Some(found)
    }
}

const fn f(
    path: &'static str,
    name: &'static str,
    kind: ArgKind,
    about: &'static str,
) -> VerbField {
    VerbField { path, name, kind, about }
}

const NO_LIST: (&str, &[&str]) = ("", &[]);

macro_rules! verbs {
    ($(
        $noun:literal $verb:literal $about:literal
        $service:ident/$method:ident [$($field:expr),* $(,)?] $list:expr;
    )*) => {
        pub(super) const VERBS: &[Verb] = &[$(Verb {
            noun: $noun,
            name: $verb,
            about: $about,
            method: concat!("tidegate.", service!($service), "/", stringify!($method)),
            fields: &[$($field),*],
            list: $list,
        }),*];
    };
}

macro_rules! service {
    (Iam) => {
        "iam.v1.IamService"
    };
    (SignIn) => {
        "iam.v1.SignInService"
    };
    (UserStatus) => {
        "compliance.v1.UserStatusService"
    };
    (Account) => {
        "iam.v1.AccountService"
    };
    (Cluster) => {
        "cluster.v1.ClusterService"
    };
    (Membership) => {
        "membership.v1.MembershipService"
    };
    (Instance) => {
        "workload.v1.InstanceService"
    };
    (Resource) => {
        "resource.v1.ResourceService"
    };
    (Audit) => {
        "audit.v1.AuditService"
    };
    (Sts) => {
        "sts.v1.StsService"
    };
}

// Declared after the macros, which they use.
mod cluster;
mod iam;

/// Returns all commands that map to one RPC.
pub(crate) fn all() -> impl Iterator<Item = &'static Verb> {
    iam::VERBS.iter().chain(cluster::VERBS)
}

const NOUNS: &[(&str, &str)] = &[
    ("account", "Manage accounts"),
    ("user", "Manage IAM users"),
    ("group", "Manage IAM groups"),
    ("role", "Manage and assume IAM roles"),
    ("policy", "Manage policies, and analyze policy files offline"),
    ("key", "Manage access keys"),
    ("sign-in", "Manage sign-in sessions, lockouts, rules and identity providers"),
    ("hardware-token", "Manage hardware TOTP tokens for MFA"),
    ("instance", "Manage instances that receive role credentials"),
    ("resource", "Manage the owners of buckets and other resources behind a gateway"),
    ("sink", "Manage audit log destinations"),
    ("cluster", "Manage nodes and Raft groups (operators only)"),
];

fn argument(field: &VerbField) -> Arg {
    let arg = Arg::new(field.name).help(field.about);
    match field.kind {
        ArgKind::Required | ArgKind::File => arg.required(true).value_name(field.name),
        // Reject empty values, so that an unset shell variable cannot make the command target the
        // caller.
        ArgKind::Optional => {
            arg.value_name(field.name).value_parser(clap::builder::NonEmptyStringValueParser::new())
        }
        ArgKind::Option | ArgKind::LocalOption => arg.long(field.name).value_name("VALUE"),
        ArgKind::RequiredOption => arg.long(field.name).value_name("VALUE").required(true),
        ArgKind::FileOption => arg.long(field.name).value_name("FILE").required(true),
        ArgKind::NegatedFlag => arg.long(field.name).action(ArgAction::SetFalse),
        ArgKind::Flag | ArgKind::LocalFlag => arg.long(field.name).action(ArgAction::SetTrue),
        ArgKind::RequiredFlag => arg.long(field.name).action(ArgAction::SetTrue).required(true),
        ArgKind::LocalFile | ArgKind::OptionalFileOption => arg.long(field.name).value_name("FILE"),
        ArgKind::Tags => arg.long(field.name).value_name("KEY=VALUE").action(ArgAction::Append),
    }
}

/// Builds the clap commands for all nouns and verbs.
pub(crate) fn commands() -> Vec<Command> {
    let verb = |v: &Verb| {
        let arguments = v.fields.iter().map(|field| match v.name_use(field) {
            Some(_) => argument(field).value_parser(clap::value_parser!(Name)),
            None => argument(field),
        });
        let command = Command::new(v.name).args(arguments);
        match v.about.split_once("\n\n") {
            Some((summary, _)) => command.about(summary).long_about(v.about),
            None => command.about(v.about),
        }
    };
    NOUNS
        .iter()
        .map(|(noun, about)| {
            let verbs = all().filter(|v| v.noun == *noun).map(verb);
            Command::new(*noun)
                .about(*about)
                .subcommand_required(true)
                .arg_required_else_help(true)
                .subcommands(verbs)
        })
        .collect()
}

/// Returns the selected verb and its arguments, if the command is in [`all`].
pub(crate) fn selected(matches: &ArgMatches) -> Option<(&'static Verb, &ArgMatches)> {
    let (noun, matches) = matches.subcommand()?;
    let (verb, matches) = matches.subcommand()?;
    let found = all().find(|v| v.noun == noun && v.name == verb)?;
    Some((found, matches))
}
