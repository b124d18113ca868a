//! Parser for the packed catalog format, which is generated and documented by `xtask`.

use super::{
    AccessLevel, ActionResource, CatalogAction, ResourceType, Service, arn_pattern::ArnPattern,
    condition_key::ConditionKey,
};

/// Parses all services. `lower` is a lowercase copy of `text`. Malformed lines are skipped; a test
/// checks that there are none.
pub(super) fn services(text: &'static str, lower: &'static str) -> Vec<Service<'static>> {
    let mut services = Vec::new();
    for (line, lower) in text.lines().zip(lower.lines()) {
        let Some((kind, fields)) = line.split_once('\t') else { continue };
        if kind == "S"
            && let Some((prefix, name)) = fields.split_once('\t')
        {
            services.push(Service::new(prefix, name));
        } else if let Some(current) = services.last_mut() {
            current.parse_line(kind, fields, lower);
        }
    }
    for service in &mut services {
        service.actions.sort_by_key(|action| action.lower);
        service.actions.shrink_to_fit();
    }
    services
}

impl Service<'static> {
    fn new(prefix: &'static str, name: &'static str) -> Self {
        Self {
            prefix,
            name,
            actions: Vec::new(),
            resource_types: Vec::new(),
            condition_keys: Vec::new(),
        }
    }

    /// Parses one line. Returns `None` if it is malformed.
    fn parse_line(&mut self, kind: &str, fields: &'static str, lower: &'static str) -> Option<()> {
        let mut fields = fields.split('\t');
        let name = fields.next()?;
        match kind {
            "K" => self.condition_keys.push(ConditionKey::from_packed(name, fields.next()?)?),
            "R" => {
                let arn = fields.next()?;
                self.resource_types.push(ResourceType {
                    service: self.prefix,
                    name,
                    arn,
                    condition_keys: self.keys(fields.next()?, ',')?,
                    pattern: ArnPattern::from_arn_format(arn),
                });
            }
            "A" => {
                let action = CatalogAction {
                    service: self.prefix,
                    name,
                    access_level: access_level(fields.next()?)?,
                    resource_types: self.action_resources(fields.next()?)?,
                    condition_keys: self.keys(fields.next()?, ',')?,
                    dependent_actions: items(fields.next()?, ',').collect(),
                    lower: lower.split('\t').nth(1)?,
                    is_defined: false,
                };
                self.actions.push(action);
            }
            _ => return None,
        }
        Some(())
    }

    fn keys(&self, indexes: &str, separator: char) -> Option<Box<[&'static str]>> {
        let key = |index: &str| Some(self.condition_keys.get(index.parse::<usize>().ok()?)?.name);
        items(indexes, separator).map(key).collect()
    }

    fn action_resources(&self, indexes: &str) -> Option<Box<[ActionResource<'static>]>> {
        let resource = |text: &str| {
            let (index, keys) = text.split_once('.').unwrap_or((text, ""));
            let (index, required) = index.strip_suffix('!').map_or((index, false), |p| (p, true));
            let name = self.resource_types.get(index.parse::<usize>().ok()?)?.name;
            Some(ActionResource { name, required, condition_keys: self.keys(keys, '.')? })
        };
        items(indexes, ',').map(resource).collect()
    }
}

/// Splits a list. An empty string has no items.
fn items(text: &str, separator: char) -> impl Iterator<Item = &str> {
    text.split(separator).filter(|item| !item.is_empty())
}

fn access_level(letter: &str) -> Option<AccessLevel> {
    Some(match letter {
        "L" => AccessLevel::List,
        "R" => AccessLevel::Read,
        "W" => AccessLevel::Write,
        "P" => AccessLevel::PermissionsManagement,
        "T" => AccessLevel::Tagging,
        _ => return None,
    })
}
