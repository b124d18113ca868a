//! Finds the account, partition and region of each instance.
//!
//! A plan does not state the account of a provider. Providers with the same credentials share one,
//! so their instances are grouped, and any instance of a group can reveal it.

pub(super) mod data_sources;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Raw, json};
use tidegate_base::AccountId;

use super::address::module_path;
use super::config::Config;
use super::instance::Instance;
use super::only;
use super::raw::RawExt;
use crate::value::{Text, Unknown};

/// The arguments of a provider that select its account.
const CREDENTIAL_ARGUMENTS: [&str; 7] = [
    "access_key",
    "allowed_account_ids",
    "assume_role",
    "assume_role_with_web_identity",
    "profile",
    "shared_config_files",
    "shared_credentials_files",
];

/// The positions of the fields of an ARN.
const ARN_PARTITION: usize = 1;
const ARN_REGION: usize = 3;
const ARN_ACCOUNT: usize = 4;

struct Partition {
    name: &'static str,
    /// The start of the names of its regions.
    region_prefix: &'static str,
    dns_suffix: &'static str,
}

/// The partitions. A region is in the first one whose prefix it has.
const PARTITIONS: [Partition; 4] = [
    Partition { name: "aws-cn", region_prefix: "cn-", dns_suffix: "amazonaws.com.cn" },
    Partition { name: "aws-us-gov", region_prefix: "us-gov-", dns_suffix: "amazonaws.com" },
    Partition { name: "aws-eusc", region_prefix: "eusc-", dns_suffix: "amazonaws.eu" },
    Partition { name: "aws", region_prefix: "", dns_suffix: "amazonaws.com" },
];

/// The known properties of the providers that have the same credentials.
struct Group {
    account: Option<AccountId>,
    partition: Option<String>,
    /// The default region of each provider, by its key.
    regions: BTreeMap<String, Text>,
}

/// Locates all instances. Returns an assumption for each account that may be wrong.
pub(super) fn locate(instances: &mut BTreeMap<String, Instance>, config: &Config) -> Vec<String> {
    let providers = config.providers.fields().map(|(_, provider)| provider);
    let all_credentials: BTreeSet<_> = providers.filter(|p| is_aws(p)).map(credentials).collect();
    let may_span_accounts = all_credentials.len() > 1;

    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for instance in instances.values_mut() {
        if instance.resource.kind.starts_with("aws") {
            let key = match config.providers.get(provider_key(instance)) {
                Some(provider) => Some(credentials(provider)),
                // A plan does not name the provider of a resource whose block was removed.
                None => only(&all_credentials).cloned(),
            };
            groups.entry(key).or_default().push(instance);
        }
    }

    let mut assumptions = Vec::new();
    for members in groups.into_values() {
        let group = Group::infer(&members, config);
        for instance in members {
            group.locate(instance, config);
            data_sources::fill_location(instance, config);
            if group.account.is_some() || !may_span_accounts {
                data_sources::fill_account(instance);
            }
            if may_span_accounts {
                assumptions.extend(group.account_assumption(instance));
            }
        }
    }
    assumptions
}

impl Group {
    fn infer(members: &[&mut Instance], config: &Config) -> Self {
        let mut caller_accounts = Vec::new();
        let mut arn_accounts = Vec::new();
        let mut partitions = Vec::new();
        let mut regions = BTreeMap::new();
        for instance in members {
            if instance.resource.kind == "aws_caller_identity" {
                let id = instance.after().get("account_id").known_str();
                caller_accounts.extend(id.and_then(parse_account));
            }
            arn_accounts.extend(own_arn(instance).and_then(parse_account));
            partitions.extend(own_arn(instance).and_then(|arn| arn_field(arn, ARN_PARTITION)));
            if !instance.resource.configured.contains("region")
                && let Some(region) = own_region(instance)
            {
                regions.insert(provider_key(instance).to_owned(), region.into());
            }
        }

        let account = most_common(caller_accounts)
            .or_else(|| declared_account(config, provider_key(members.first()?)))
            .or_else(|| most_common(arn_accounts));
        Self { account, partition: most_common(partitions).map(str::to_owned), regions }
    }

    /// Sets the region, partition and account of a member.
    fn locate(&self, instance: &mut Instance, config: &Config) {
        let region = self.region(instance, config);
        let partition = self.partition.as_deref().unwrap_or_else(|| partition_of_region(&region));
        let account = own_arn(instance).and_then(parse_account).or(self.account);

        let resource = &mut instance.resource;
        partition.clone_into(&mut resource.partition);
        resource.region = region;
        resource.account = account.unwrap_or(resource.account);
    }

    fn region(&self, instance: &Instance, config: &Config) -> Text {
        if let Some(region) = own_region(instance) {
            return region.into();
        }
        let key = provider_key(instance);
        let inherited = self.regions.get(key).cloned().or_else(|| declared_region(config, key));
        let is_hidden = if instance.resource.is_data {
            instance.is_hidden("region") && data_sources::sets_argument(instance, "region", config)
        } else {
            instance.is_hidden("region")
        };
        match inherited {
            Some(region) if !is_hidden => region,
            _ => Unknown::name(format!("{key}.region")).into(),
        }
    }

    /// Returns an assumption if a member's account is a guess among several.
    fn account_assumption(&self, instance: &Instance) -> Option<String> {
        if instance.resource.is_data || own_arn(instance).and_then(parse_account).is_some() {
            return None;
        }
        let id = instance.resource.account;
        if instance.block.is_null() {
            Some(format!("removed resources without an ARN are in account {id}"))
        } else if self.account.is_none() {
            Some(format!(
                "provider {} uses account {id}, although the providers have different \
                 credentials; set its `allowed_account_ids`",
                provider_key(instance)
            ))
        } else {
            None
        }
    }
}

fn is_aws(provider: &Raw) -> bool {
    provider.at("name") == "aws" || provider.at("full_name").text().ends_with("/aws")
}

fn provider_key(instance: &Instance) -> &str {
    instance.block.at("provider_config_key").as_str().unwrap_or("provider")
}

/// Returns a key that is equal for providers with the same credentials.
fn credentials(provider: &Raw) -> String {
    let arguments = json!(CREDENTIAL_ARGUMENTS.map(|name| provider.at("expressions").at(name)));
    // Expressions with the same references can have different values.
    if has_references(&arguments) { provider.to_string() } else { arguments.to_string() }
}

fn has_references(expressions: &Raw) -> bool {
    expressions.get("references").is_some()
        || expressions.items().iter().any(has_references)
        || expressions.fields().any(|(_, field)| has_references(field))
}

/// Returns the account of the last role that a provider assumes, or its only allowed account.
fn declared_account(config: &Config, key: &str) -> Option<AccountId> {
    let provider = config.providers.at(key);
    let path = module_path(provider.at("module_address").text());
    let arguments = provider.at("expressions");
    let account_in =
        |expression| parse_account(only(config.constant(&path, expression)?.strings())?);

    let web_identity_roles = arguments.at("assume_role_with_web_identity").items();
    let last_role = arguments.at("assume_role").items().last().or(web_identity_roles.last());
    let role_account = last_role.and_then(|role| account_in(role.at("role_arn")));
    role_account.or_else(|| account_in(arguments.at("allowed_account_ids")))
}

fn declared_region(config: &Config, key: &str) -> Option<Text> {
    let provider = config.providers.at(key);
    let path = module_path(provider.at("module_address").text());
    let region = config.constant(&path, provider.at("expressions").at("region"))?.text();
    // The expression can be a template, of which the variable is only a part.
    let is_whole_region = region.matches('-').count() >= 2;
    is_whole_region.then(|| region.into())
}

fn partition_of_region(region: &Text) -> &'static str {
    let prefix = region.known_prefix();
    let found = PARTITIONS.iter().find(|partition| prefix.starts_with(partition.region_prefix));
    found.map_or("aws", |partition| partition.name)
}

/// Returns the ARN that AWS assigned to an existing resource.
fn own_arn(instance: &Instance) -> Option<&str> {
    let resource = &instance.resource;
    // In some types, `arn` is an argument that names another resource.
    if resource.is_data || resource.configured.contains("arn") {
        return None;
    }
    resource.before.as_ref()?.get("arn").known_str()
}

fn own_region(instance: &Instance) -> Option<&str> {
    match instance.after().get("region").known_str() {
        None | Some("") => arn_field(own_arn(instance)?, ARN_REGION),
        region => region,
    }
}

fn arn_field(arn: &str, index: usize) -> Option<&str> {
    arn.split(':').nth(index).filter(|field| !field.is_empty())
}

/// Returns the account in an ARN or an account ID.
fn parse_account(text: &str) -> Option<AccountId> {
    arn_field(text, ARN_ACCOUNT).unwrap_or(text).parse().ok()
}

fn most_common<T: Ord>(items: Vec<T>) -> Option<T> {
    let mut counts = BTreeMap::<T, usize>::new();
    for item in items {
        *counts.entry(item).or_default() += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(item, _)| item)
}
