//! Generates the catalog of `tidegate:` actions, and their tables in the permissions reference.

use std::{collections::BTreeMap, fmt::Write as _};

use crate::declarations::{Action, Api};

/// The resource types of `tidegate:` actions: the name, the term in the docs, and the ARN format
/// after the partition.
const RESOURCE_TYPES: [(&str, &str, &str); 8] = [
    ("assumed-role", "session", "sts::${Account}:assumed-role/${RoleName}/${RoleSessionName}"),
    ("role", "role", "iam::${Account}:role/${RoleNameWithPath}"),
    ("root", "root user", "iam::${Account}:root"),
    ("user", "user", "iam::${Account}:user/${UserNameWithPath}"),
    ("instance", "instance", "ec2:${Region}:${Account}:instance/${InstanceId}"),
    ("hardware-token", "token", "iam::${Account}:mfa/hardware:${SerialNumber}"),
    ("service", "service definition", "tidegate::${Account}:service/${Prefix}"),
    ("domain", "domain", "tidegate:::domain/${DomainName}"),
];

/// Returns the actions in the packed format that `xtask/src/catalog.rs` describes.
pub(crate) fn catalog(api: &Api) -> Result<String, String> {
    let mut text = "S\ttidegate\tTidegate\n".to_owned();
    for (name, _, arn) in RESOURCE_TYPES {
        writeln!(text, "R\t{name}\tarn:${{Partition}}:{arn}\t").unwrap();
    }
    for (name, action) in &api.actions {
        let mut indexes = Vec::new();
        for resource in &action.resources {
            let index = RESOURCE_TYPES.iter().position(|(known, ..)| *known == resource.as_str());
            let index = index.ok_or_else(|| format!("{name}: unknown resource `{resource}`"))?;
            indexes.push(index.to_string());
        }
        let level = action.access.chars().next().unwrap();
        let (indexes, dependent) = (indexes.join(","), action.dependent_actions.join(","));
        writeln!(text, "A\t{name}\t{level}\t{indexes}\t\t{dependent}").unwrap();
    }
    Ok(text)
}

/// Replaces the rows of each table of actions in `page`, and keeps the handwritten text around
/// them. Fails if an action's section has no such table.
pub(crate) fn reference(api: &Api, page: &str) -> Result<String, String> {
    let mut tables: BTreeMap<&str, String> = BTreeMap::new();
    for (name, action) in &api.actions {
        let rows = tables.entry(action.section.as_str()).or_default();
        let (description, resource) = (&action.description, resource_column(action));
        writeln!(rows, "| `tidegate:{name}` | {description} | {resource} |").unwrap();
    }
    let (mut text, mut section) = (String::new(), "");
    let mut lines = page.lines().peekable();
    while let Some(line) = lines.next() {
        section = line.strip_prefix("## ").unwrap_or(section);
        if line.starts_with("| action |") {
            while lines.next_if(|row| row.starts_with('|')).is_some() {}
            text.push_str("| action | description | resource |\n|---|---|---|\n");
            text.extend(tables.remove(section));
        } else {
            writeln!(text, "{line}").unwrap();
        }
    }
    match tables.keys().next() {
        Some(section) => Err(format!("the reference has no table of actions in `## {section}`")),
        None => Ok(text),
    }
}

fn resource_column(action: &Action) -> String {
    if let Some(description) = &action.resource_description {
        return description.clone();
    }
    let terms: Vec<&str> = RESOURCE_TYPES
        .iter()
        .filter(|(name, ..)| action.resources.iter().any(|resource| resource.as_str() == *name))
        .map(|(_, term, _)| *term)
        .collect();
    if terms.is_empty() { "`*`".to_owned() } else { terms.join(", ") }
}
