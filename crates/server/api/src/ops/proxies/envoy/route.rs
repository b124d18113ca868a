//! The settings of an Envoy route, and the mapping from a path to a resource.

use std::collections::BTreeMap;

use tidegate_authn::is_own_service;
use tidegate_base::{AccountId, ArnRef};
use tidegate_net::forwarded::HttpProxies;
use tidegate_policy::Action;

use super::path::RequestPath;
use crate::consistency::Consistency;

const PREFIX: &str = "tidegate_";
const NAMES: [&str; 6] =
    ["action", "audience", "consistency", "path", "resource", "trusted_proxies"];
/// The length of one setting.
const SETTING_BYTES_MAX: usize = 1_024;
/// Placeholders in a resource. Each can expand to a whole path.
const PLACEHOLDERS_MAX: usize = 16;

/// The validated `context_extensions` of a route.
#[derive(Debug)]
pub struct Route<'a> {
    pub(super) action: &'a str,
    /// The audience that a token must have.
    pub(super) audience: &'a str,
    pub(super) consistency: Consistency,
    /// The proxies in front of Envoy. The node's own list describes another network.
    pub(super) proxies: HttpProxies,
    /// The resource's account. Only its principals are accepted.
    pub account: AccountId,
    /// `None` accepts every path.
    pattern: Option<Vec<Part<'a>>>,
    resource: Vec<Part<'a>>,
}

/// A segment of a path pattern, or a piece of a resource template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part<'a> {
    Literal(&'a str),
    /// `{name}`: in a pattern, one segment.
    Placeholder(&'a str),
    /// `{name+}`: one or more segments, at the end of a pattern.
    Rest(&'a str),
}

impl<'a> Part<'a> {
    fn name(self) -> Option<&'a str> {
        match self {
            Self::Literal(_) => None,
            Self::Placeholder(name) | Self::Rest(name) => Some(name),
        }
    }
}

impl<'a> Route<'a> {
    /// Parses the settings that begin with `tidegate_`. An error is a message for the operator.
    pub fn parse(settings: &'a BTreeMap<String, String>) -> Result<Self, String> {
        let mut own = BTreeMap::new();
        for (key, value) in settings {
            let Some(name) = key.strip_prefix(PREFIX) else { continue };
            if !NAMES.contains(&name) {
                return Err(format!("{} is not a setting", tidegate_audit::truncate_text(key)));
            }
            if !(1..=SETTING_BYTES_MAX).contains(&value.len()) {
                return Err(format!("{key} must have 1 to {SETTING_BYTES_MAX} bytes"));
            }
            own.insert(name, value.as_str());
        }
        let required =
            |name: &str| own.get(name).copied().ok_or_else(|| format!("{PREFIX}{name} is missing"));
        let (action, template) = (required("action")?, required("resource")?);
        check_action(action)?;
        let pattern = own.get("path").copied().map(parse_pattern).transpose()?;
        let (account, resource) = parse_template(template, pattern.as_deref().unwrap_or_default())?;
        let consistency = own.get("consistency").copied().unwrap_or("eventual");
        let consistency = Consistency::from_name(consistency)
            .ok_or("tidegate_consistency must be eventual, strong or bounded:MILLISECONDS")?;
        let proxies = own.get("trusted_proxies").copied().unwrap_or_default();
        let proxies =
            proxies.parse().map_err(|problem| format!("tidegate_trusted_proxies: {problem}"))?;
        Ok(Self {
            action,
            audience: required("audience")?,
            consistency,
            proxies,
            account,
            pattern,
            resource,
        })
    }

    /// Returns the resource that `path` refers to, or `None` if it does not match the pattern.
    pub fn resource(&self, path: &RequestPath) -> Option<String> {
        let values = match &self.pattern {
            Some(pattern) => capture(pattern, &path.0)?,
            None => BTreeMap::new(),
        };
        let expand = |part: &Part<'a>| match *part {
            Part::Literal(text) => Some(text),
            Part::Placeholder(name) | Part::Rest(name) => values.get(name).map(String::as_str),
        };
        self.resource.iter().map(expand).collect()
    }
}

/// Anyone who has received a token can call this API, and must not probe its IAM permissions.
fn check_action(action: &str) -> Result<(), String> {
    let parsed = Action::parse(action).map_err(|error| format!("tidegate_action: {error}"))?;
    if is_own_service(&parsed.service().to_ascii_lowercase()) {
        return Err("tidegate_action must not be an action of Tidegate's own APIs".to_owned());
    }
    Ok(())
}

fn parse_pattern(pattern: &str) -> Result<Vec<Part<'_>>, String> {
    let relative = pattern.strip_prefix('/').ok_or("tidegate_path must begin with a slash")?;
    let is_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let mut parts: Vec<Part<'_>> = Vec::new();
    for segment in relative.split('/') {
        let part = match segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
            Some(name) => name.strip_suffix('+').map_or(Part::Placeholder(name), Part::Rest),
            None => Part::Literal(segment),
        };
        let is_valid = match part.name() {
            Some(name) => is_name(name) && parts.iter().all(|other| other.name() != Some(name)),
            None => !segment.contains(['{', '}']),
        };
        if !is_valid || matches!(parts.last(), Some(Part::Rest(_))) {
            return Err(format!(
                "tidegate_path cannot have the segment `{segment}`: a placeholder is a whole \
                 segment with a unique name, and only the last can be {{name+}}"
            ));
        }
        parts.push(part);
    }
    Ok(parts)
}

/// Parses an ARN with placeholders. They must follow its account, so a client cannot choose that.
fn parse_template<'a>(
    template: &'a str,
    pattern: &[Part<'_>],
) -> Result<(AccountId, Vec<Part<'a>>), String> {
    let mut pieces = template.split('{');
    let start = pieces.next().unwrap_or_default();
    let account = ArnRef::parse(start).and_then(ArnRef::account_id).ok_or(
        "tidegate_resource must be an ARN with an account ID, and no placeholder before that",
    )?;
    let mut parts = vec![Part::Literal(start)];
    for (count, piece) in pieces.enumerate() {
        let (name, literal) = piece.split_once('}').ok_or("tidegate_resource lacks a `}`")?;
        if pattern.iter().all(|part| part.name() != Some(name)) {
            return Err(format!("tidegate_resource uses {{{name}}}, which tidegate_path lacks"));
        }
        if count >= PLACEHOLDERS_MAX {
            return Err(format!("tidegate_resource has more than {PLACEHOLDERS_MAX} placeholders"));
        }
        parts.extend([Part::Placeholder(name), Part::Literal(literal)]);
    }
    Ok((account, parts))
}

/// Matches a whole path. A value cannot be empty or contain a colon, which separates ARN fields.
fn capture<'a>(pattern: &[Part<'a>], segments: &[String]) -> Option<BTreeMap<&'a str, String>> {
    let (mut values, mut remaining) = (BTreeMap::new(), segments);
    for part in pattern {
        let count = if matches!(part, Part::Rest(_)) { remaining.len().max(1) } else { 1 };
        let (taken, rest) = remaining.split_at_checked(count)?;
        remaining = rest;
        match *part {
            Part::Literal(text) if taken == [text] => {}
            Part::Placeholder(name) | Part::Rest(name)
                if taken.iter().all(|segment| !segment.is_empty() && !segment.contains(':')) =>
            {
                values.insert(name, taken.join("/"));
            }
            _ => return None,
        }
    }
    remaining.is_empty().then_some(values)
}
