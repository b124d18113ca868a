//! The one syntax for naming a principal, group or managed policy on the command line.
//!
//! A [`Name`] is an ARN, a type with a name (`user/ada`, `user/eng/ada`), or a bare name (`ada`).
//! The last two are *short*: they must match exactly one of the ARNs that a command knows, from its
//! input files or from a cluster. Any other text, such as `anonymous`, is left to the command.

mod live;

use std::{collections::BTreeSet, fmt, str::FromStr};

use tidegate_base::{ArnRef, path_and_name, shell};
use tidegate_policy::internals::is_typo;

pub(crate) use self::live::Resolver;

/// Maximum number of ARNs that an error offers.
const CHOICES_MAX: usize = 10;
/// A shorter name is part of too many others to suggest them.
const FRAGMENT_LENGTH_MIN: usize = 6;

/// The type of a named entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Root,
    User,
    Role,
    /// A session of a role.
    Session,
    FederatedUser,
    Group,
    /// A customer managed or AWS managed policy.
    Policy,
}

impl Kind {
    /// The types that have their own credentials or policies, and can make requests.
    pub const PRINCIPALS: &[Self] = &[Self::User, Self::Role, Self::Root, Self::Session];

    /// Returns the start of the resource in an ARN.
    pub(crate) fn prefix(self) -> &'static str {
        match self {
            Self::Root => "root",
            Self::User => "user",
            Self::Role => "role",
            Self::Session => "assumed-role",
            Self::FederatedUser => "federated-user",
            Self::Group => "group",
            Self::Policy => "policy",
        }
    }
}

/// Describes `kinds` as a noun, such as `user or role`.
fn noun(kinds: &[Kind]) -> String {
    let main = kinds.iter().filter(|kind| !matches!(kind, Kind::Root | Kind::Session));
    main.map(|kind| kind.prefix()).collect::<Vec<_>>().join(" or ")
}

/// The parts that a name or an ARN specifies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Parts<'a> {
    /// The partition and the account.
    pub(crate) owner: Option<(&'a str, &'a str)>,
    pub(crate) kind: Option<Kind>,
    pub(crate) path: Option<&'a str>,
    /// For a session, the name of its role.
    pub(crate) name: &'a str,
    pub(crate) session: Option<&'a str>,
}

impl<'a> Parts<'a> {
    /// Returns `None` for text that names no entity of an account.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let Some(arn) = ArnRef::parse(text) else {
            if text.contains(['/', ':']) {
                let parts = Self::parse_resource(text)?;
                return Some(Self { path: parts.path.filter(|path| *path != "/"), ..parts });
            }
            return (!is_outsider(text)).then(|| Self { name: text, ..Self::default() });
        };
        let parts = match arn.resource {
            "root" => Self { kind: Some(Kind::Root), name: "root", ..Self::default() },
            resource => Self::parse_resource(resource)?,
        };
        let is_temporary = matches!(parts.kind, Some(Kind::Session | Kind::FederatedUser));
        let is_valid = arn.service == if is_temporary { "sts" } else { "iam" };
        (is_valid && arn.region.is_empty())
            .then_some(Self { owner: Some((arn.partition, arn.account)), ..parts })
    }

    fn parse_resource(resource: &'a str) -> Option<Self> {
        use Kind::{FederatedUser, Group, Policy, Role, Session, User};
        let (prefix, rest) = resource.split_at(resource.find('/')?);
        let mut kinds = [User, Role, Session, FederatedUser, Group, Policy].into_iter();
        let kind = Some(kinds.find(|kind| kind.prefix() == prefix)?);
        let (path, name) = path_and_name(rest)?;
        if kind == Some(Session) {
            let role = path.trim_matches('/');
            let parts = Self { kind, name: role, session: Some(name), ..Self::default() };
            return (!role.is_empty() && !role.contains('/')).then_some(parts);
        }
        Some(Self { kind, path: Some(path), name, ..Self::default() })
    }

    /// Returns the type of the stored entity: a session belongs to a role.
    pub(crate) fn entity_kind(self) -> Option<Kind> {
        self.kind.map(|kind| if kind == Kind::Session { Kind::Role } else { kind })
    }

    /// Returns `true` if `other` has every part that this specifies. A session has no path, and
    /// matches its role.
    pub(crate) fn matches(self, other: Parts<'_>) -> bool {
        self.name.eq_ignore_ascii_case(other.name)
            && self.kind.is_none_or(|_| self.entity_kind() == other.entity_kind())
            && self.owner.is_none_or(|owner| Some(owner) == other.owner)
            && self.path.zip(other.path).is_none_or(|(a, b)| a.eq_ignore_ascii_case(b))
    }

    /// Returns the ARN that these parts have as a `kind` of `owner`. The default path is `/`.
    pub(crate) fn to_arn(self, kind: Kind, (partition, account): (&str, &str)) -> String {
        let (name, path) = (self.name, self.path.unwrap_or("/"));
        match (kind, self.session) {
            (Kind::Root, _) => format!("arn:{partition}:iam::{account}:root"),
            (_, Some(session)) => {
                format!("arn:{partition}:sts::{account}:assumed-role/{name}/{session}")
            }
            _ => format!("arn:{partition}:iam::{account}:{}{path}{name}", kind.prefix()),
        }
    }
}

/// Returns `true` for the name of a principal that is in no account. A user with such a name must
/// not be able to take its place in a query.
fn is_outsider(text: &str) -> bool {
    let is_service = text.contains(".amazonaws.")
        || [".amazon.com", ".aws.internal"].iter().any(|domain| text.ends_with(domain));
    is_service && !text.contains('@')
        || matches!(text, "*" | "anonymous" | "accounts.google.com" | "graph.facebook.com")
}

/// The reason why a [`Name`] selects no single entity. The exit code is that of a usage error.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NameError(String);

/// The value of an argument that names a principal, a group or a managed policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name(String);

impl FromStr for Name {
    type Err = NameError;

    /// Rejects an empty name, so that an unset shell variable cannot select the caller.
    fn from_str(text: &str) -> Result<Self, NameError> {
        if text.is_empty() {
            return Err(NameError("expected a name, TYPE/NAME or an ARN".to_owned()));
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Name {
    /// Returns the name as it was written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn parts(&self) -> Option<Parts<'_>> {
        Parts::parse(&self.0)
    }

    /// Returns the parts of a short name.
    pub(crate) fn short(&self) -> Option<Parts<'_>> {
        self.parts().filter(|parts| parts.owner.is_none())
    }

    /// Fails if the name has a type that is not one of `kinds`.
    fn check_kind(&self, kinds: &[Kind]) -> Result<(), NameError> {
        match self.parts().and_then(|parts| parts.kind) {
            Some(kind) if !kinds.contains(&kind) => Err(self.wrong_kind(kinds)),
            _ => Ok(()),
        }
    }

    fn wrong_kind(&self, kinds: &[Kind]) -> NameError {
        NameError(format!("`{self}` does not name a {}", noun(kinds)))
    }

    /// Returns the one of `arns` that a short name matches, if any. Other text is returned as is.
    ///
    /// # Errors
    ///
    /// Fails if a short name has a type other than `kinds`, or matches several ARNs.
    pub fn select(
        &self,
        kinds: &[Kind],
        arns: &[impl AsRef<str>],
    ) -> Result<Option<String>, NameError> {
        let Some(wanted) = self.short() else { return Ok(Some(self.0.clone())) };
        self.check_kind(kinds)?;
        let found = of_kinds(kinds, arns).filter(|(_, parts)| wanted.matches(*parts));
        let found = found.map(|(arn, parts)| match wanted.session.zip(parts.owner) {
            Some((_, owner)) => Parts { name: parts.name, ..wanted }.to_arn(Kind::Session, owner),
            None => arn.to_owned(),
        });
        let mut found: BTreeSet<String> = found.collect();
        if found.len() > 1 { Err(self.ambiguous(found)) } else { Ok(found.pop_first()) }
    }

    /// Like [`Self::select`], but also fails if nothing matches. `place` describes `arns`.
    pub(crate) fn find(
        &self,
        kinds: &[Kind],
        arns: &[impl AsRef<str>],
        place: &str,
    ) -> Result<String, NameError> {
        self.select(kinds, arns)?.ok_or_else(|| self.not_found(kinds, arns, place))
    }

    /// Returns the error for a name that matches all of `choices`.
    pub(crate) fn ambiguous(&self, choices: impl IntoIterator<Item = String>) -> NameError {
        NameError(format!("`{self}` is ambiguous: pass {}", alternatives(choices)))
    }

    /// Returns the error for a name that matches none of `arns`, which `place` describes.
    pub fn not_found(&self, kinds: &[Kind], arns: &[impl AsRef<str>], place: &str) -> NameError {
        let hint = self.suggest(kinds, arns).map_or_default(|hint| format!("; {hint}"));
        NameError(format!("the {} `{self}` was not found in {place}{hint}", noun(kinds)))
    }

    /// Suggests the closest of `arns`: those with the same name, or else with one typo, or else
    /// with a longer name. Returns `None` if the name matches one of them.
    pub fn suggest(&self, kinds: &[Kind], arns: &[impl AsRef<str>]) -> Option<String> {
        let wanted = self.parts()?;
        let is_exact = |(arn, parts): (&str, Parts<'_>)| {
            wanted.matches(parts) && (wanted.owner.is_none() || arn == self.0)
        };
        if of_kinds(kinds, arns).any(is_exact) {
            return None;
        }
        let near = of_kinds(kinds, arns).filter_map(|(arn, parts)| {
            let text = match parts.kind {
                Some(Kind::Root) if wanted.owner.is_none() => "root".to_owned(),
                Some(kind) if wanted.owner.is_none() => format!("{}/{}", kind.prefix(), parts.name),
                _ => arn.to_owned(),
            };
            Some((distance(wanted.name, parts.name)?, text))
        });
        let near: BTreeSet<(u8, String)> = near.collect();
        let least = near.first()?.0;
        let closest = near.into_iter().filter(|(distance, _)| *distance == least);
        Some(format!("did you mean {}?", alternatives(closest.map(|(_, text)| text))))
    }
}

/// Ranks a `known` name as a replacement for `wanted`. Returns `None` if they are unrelated.
pub(crate) fn distance(wanted: &str, known: &str) -> Option<u8> {
    let (wanted, known) = (wanted.to_ascii_lowercase(), known.to_ascii_lowercase());
    if wanted == known {
        Some(0)
    } else if is_typo(wanted.as_bytes(), known.as_bytes()) {
        Some(1)
    } else {
        (wanted.len() >= FRAGMENT_LENGTH_MIN && known.contains(&wanted)).then_some(2)
    }
}

/// Parses the ARNs that have one of `kinds`.
fn of_kinds<'a>(
    kinds: &'a [Kind],
    arns: &'a [impl AsRef<str>],
) -> impl Iterator<Item = (&'a str, Parts<'a>)> {
    let parsed = arns.iter().filter_map(|arn| Some((arn.as_ref(), Parts::parse(arn.as_ref())?)));
    parsed.filter(|(_, parts)| parts.kind.is_some_and(|kind| kinds.contains(&kind)))
}

/// Joins the first choices with `or`. They are quoted for a shell, because a path can contain any
/// punctuation.
fn alternatives(choices: impl IntoIterator<Item = String>) -> String {
    let quote = |text: String| format!("`{}`", shell::quote(&text));
    let mut quoted: Vec<String> = choices.into_iter().map(quote).collect();
    if let Some(more @ 1..) = quoted.len().checked_sub(CHOICES_MAX) {
        quoted.truncate(CHOICES_MAX);
        quoted.push(format!("one of {more} more"));
    }
    quoted.join(" or ")
}

/// Returns the ARNs of the AWS managed policies that are built into this program.
pub(crate) fn aws_policies() -> Vec<&'static str> {
    tidegate_policy::aws_managed::all().iter().map(|policy| policy.arn.as_str()).collect()
}

#[cfg(test)]
mod tests;
