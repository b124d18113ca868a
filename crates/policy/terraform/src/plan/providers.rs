//! Finds the account, partition and region of each instance.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidegate_base::AccountId;
use tidegate_policy_analysis::review::{PlaceholderKind, Placeholders};

use super::config::{Config, module_path};
use super::instance::Instance;
use super::value::{Json, UNKNOWN, only};

/// The arguments of a provider that select its account.
const CREDENTIALS: [&str; 7] = [
    "access_key",
    "allowed_account_ids",
    "assume_role",
    "assume_role_with_web_identity",
    "profile",
    "shared_config_files",
    "shared_credentials_files",
];
/// Partitions by the prefix of their regions.
const PARTITIONS: [(&str, &str); 3] =
    [("cn-", "aws-cn"), ("us-gov-", "aws-us-gov"), ("eusc-", "aws-eusc")];

/// Locates all instances. Returns an assumption for each account that may be wrong.
pub(super) fn locate(
    instances: &mut BTreeMap<String, Instance>,
    config: &Config,
    placeholders: &mut Placeholders,
) -> Vec<String> {
    let providers = config.providers.fields().filter(|(_, provider)| {
        provider.at("name") == "aws" || provider.at("full_name").text().ends_with("/aws")
    });
    let logins: BTreeSet<_> = providers.map(|(_, provider)| login(provider)).collect();
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for instance in instances.values_mut().filter(|i| i.resource.kind.starts_with("aws")) {
        // A plan does not name the provider of a resource whose block was removed.
        let provider = config.providers.get(provider_key(instance));
        let login = provider.map(login).or_else(|| only(&logins).cloned());
        groups.entry(login).or_default().push(instance);
    }
    let mut assumptions = Vec::new();
    for members in groups.values_mut() {
        let caller = members.iter().filter(|i| i.resource.kind == "aws_caller_identity");
        let account = most_common(caller.filter_map(|i| account_in(i.after().at("account_id"))))
            .or_else(|| declared_account(config, provider_key(members.first()?)))
            .or_else(|| most_common(members.iter().filter_map(|i| account_in(own_arn(i)))));
        let partition = most_common(members.iter().filter_map(|i| arn_part(own_arn(i), 1)));
        let partition = partition.map(str::to_owned);
        let regions: BTreeMap<_, _> = members
            .iter()
            .filter(|i| !i.resource.configured.contains("region"))
            .filter_map(|i| Some((provider_key(i).to_owned(), own_region(i)?)))
            .collect();
        for instance in members {
            let key = provider_key(instance).to_owned();
            let inherited = regions.get(&key).cloned().or_else(|| declared_region(config, &key));
            let region = own_region(instance)
                .or(inherited.filter(|_| !instance.is_hidden("region")))
                .unwrap_or_else(|| {
                    placeholders.insert(PlaceholderKind::Name, &format!("{key}.region"))
                });
            let own = account_in(own_arn(instance));
            let resource = &mut instance.resource;
            let by_region = PARTITIONS.iter().find(|(prefix, _)| region.starts_with(prefix));
            resource.partition =
                partition.as_deref().or(by_region.map(|p| p.1)).unwrap_or("aws").into();
            resource.region = region;
            resource.account = own.or(account).unwrap_or(resource.account);
            if logins.len() > 1 && own.is_none() && !resource.is_data {
                let id = resource.account;
                if instance.block.is_null() {
                    assumptions
                        .push(format!("removed resources without an ARN are in account {id}"));
                } else if account.is_none() {
                    assumptions.push(format!(
                        "provider {key} uses account {id}, although the providers have different \
                         credentials; set its `allowed_account_ids`"
                    ));
                }
            }
        }
    }
    assumptions
}

fn provider_key(instance: &Instance) -> &str {
    instance.block.at("provider_config_key").as_str().unwrap_or("provider")
}

/// Returns a key that is equal for providers with the same credentials.
fn login(provider: &Value) -> String {
    let key = json!(CREDENTIALS.map(|name| provider.at("expressions").at(name))).to_string();
    // Expressions with the same references can have different values.
    if key.contains("\"references\"") { provider.to_string() } else { key }
}

fn declared_account(config: &Config, key: &str) -> Option<AccountId> {
    let provider = config.providers.at(key);
    let path = module_path(provider.at("module_address").text());
    let argument = |name| provider.at("expressions").at(name);
    let roles = argument("assume_role_with_web_identity").items().iter();
    let role = roles.chain(argument("assume_role").items()).last().map(|role| role.at("role_arn"));
    let mut expressions = role.into_iter().chain([argument("allowed_account_ids")]);
    expressions.find_map(|expression| account_in(config.constant(&path, expression)?))
}

fn declared_region(config: &Config, key: &str) -> Option<String> {
    let provider = config.providers.at(key);
    let path = module_path(provider.at("module_address").text());
    let region = config.constant(&path, provider.at("expressions").at("region"))?.text();
    (region.matches('-').count() >= 2).then(|| region.to_owned())
}

/// Returns the ARN that AWS assigned to an existing resource, or null.
fn own_arn(instance: &Instance) -> &Value {
    let resource = &instance.resource;
    // In some types, `arn` is an argument that names another resource.
    let is_own = !resource.is_data && !resource.configured.contains("arn");
    resource.before.as_ref().filter(|_| is_own).map_or(&Value::Null, |before| before.at("arn"))
}

fn own_region(instance: &Instance) -> Option<String> {
    let region = instance.after().at("region").as_str().filter(|r| !["", UNKNOWN].contains(r));
    region.or(arn_part(own_arn(instance), 3)).map(str::to_owned)
}

fn arn_part(arn: &Value, index: usize) -> Option<&str> {
    arn.text().split(':').nth(index).filter(|part| !part.is_empty())
}

/// Returns the account in an ARN, an ID or a list of one ID.
fn account_in(value: &Value) -> Option<AccountId> {
    arn_part(value, 4).or(only(value.strings()))?.parse().ok()
}

fn most_common<T: Ord>(items: impl Iterator<Item = T>) -> Option<T> {
    let mut counts = BTreeMap::<T, usize>::new();
    items.for_each(|item| *counts.entry(item).or_default() += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(item, _)| item)
}
