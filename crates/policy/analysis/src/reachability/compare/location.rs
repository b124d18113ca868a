//! Ties condition keys to the region and the account in a resource's ARN.
//!
//! A queue in `eu-west-1` is reachable only through that region's endpoint, so denying other
//! regions takes nothing away from its users. The requests that contradict an ARN are written as
//! the statements of a policy, and the search for lost access skips the requests that they match.
//! The search for new access does not, so a mistake in [`REGIONAL_SERVICES`] cannot hide a grant.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde_json::json;
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    CompiledPolicy, Organization, PolicyDocument, PolicyKind, PolicySet, PolicySource,
    StatementRef, internals::Key,
};

use super::{CompareScope, Coverage, compiled, statements};
use crate::{
    reachability::{documents::DocumentCache, known::KnownResource, witness::BaseRequest},
    used_keys::keys,
};

pub(super) const REGION_KEY: &str = "aws:RequestedRegion";

/// The services whose resources are served only in their own region, by the name in their ARNs.
/// Each has the actions that can refer to a resource in another region, or that lack
/// `aws:ResourceAccount` (AWS, "AWS global condition context keys"). An action has a prefix only
/// if it belongs to another service. Nothing is assumed about unlisted services, such as S3 and
/// Bedrock, which route requests between regions.
const REGIONAL_SERVICES: &[(&str, &[&str])] = &[
    ("athena", &[]),
    ("autoscaling", &[]),
    ("batch", &[]),
    ("cloudformation", &["*StackSet*", "*StackInstance*"]),
    ("codebuild", &[]),
    ("cognito-idp", &["*Replica*"]),
    ("dynamodb", &["*GlobalTable*", "*Replica*", "Restore*"]),
    (
        "ec2",
        &[
            "Copy*",
            "CreateVolume",
            "*Ipam*",
            "*Peering*",
            "*VpcEndpoint*",
            "ebs:*",
            "route53:*",
            "vpce:*",
        ],
    ),
    ("ecr", &["*Replica*"]),
    ("ecs", &[]),
    ("eks", &[]),
    ("elasticache", &["Copy*", "*Global*"]),
    ("elasticfilesystem", &["*Replica*"]),
    ("elasticloadbalancing", &[]),
    ("es", &["*Connection*", "ESCrossCluster*", "*Replica*"]),
    ("firehose", &[]),
    ("kinesis", &[]),
    ("kms", &["Replicate*", "Synchronize*", "UpdatePrimaryRegion"]),
    ("lambda", &["*Replication"]),
    ("logs", &[]),
    ("rds", &["Copy*", "CreateDBCluster", "CrossRegion*", "*Global*", "*Replica*", "Restore*"]),
    ("secretsmanager", &["*Replica*"]),
    ("sns", &[]),
    ("sqs", &[]),
    ("ssm", &["*Association*", "*Automation*"]),
    ("states", &[]),
];

/// A value that an ARN determines.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    Region(String),
    Account(AccountId),
    /// The resource is in the caller's account, and therefore in the organization with this ID.
    Organization(String),
}

impl Fact {
    fn key_and_value(&self) -> (&'static str, &str) {
        match self {
            Self::Region(region) => (REGION_KEY, region),
            Self::Account(id) => ("aws:ResourceAccount", id.as_str()),
            Self::Organization(id) => ("aws:ResourceOrgID", id),
        }
    }
}

/// The locations of the resources that two versions name, as far as their conditions test them.
#[derive(Default)]
pub(super) struct Locations {
    /// For each of the `facts`, a statement that matches the requests that contradict it.
    pub(super) contradictions: Vec<StatementRef>,
    facts: Vec<Fact>,
    organization: Option<Arc<Organization>>,
}

impl Locations {
    /// Reads the resource patterns of `sets`, and adds the resulting statements to `documents`.
    pub(super) fn new(
        sets: [&PolicySet; 2],
        scope: &CompareScope,
        documents: &mut DocumentCache,
    ) -> Self {
        let caller = match (&scope.coverage, scope.callers.as_slice()) {
            (Coverage::Listed, [only]) => Some(&only.principal),
            _ => None,
        };
        let organization = caller.and_then(|caller| caller.organization.clone());
        let used: Vec<&Key> = sets.into_iter().flat_map(PolicySet::all).flat_map(keys).collect();
        let mut patterns = BTreeMap::<_, BTreeSet<&str>>::new();
        let all = documents.all().into_iter().flat_map(PolicyDocument::statements);
        for pattern in all.flat_map(|statement| statement.resources.listed()) {
            let Some(arn) = ArnRef::parse(pattern) else { continue };
            let service = REGIONAL_SERVICES.iter().find(|(name, _)| *name == arn.service);
            let Some(service) = service else { continue };
            let owner = arn.account_id().filter(|_| scope.owner.is_none());
            let is_own = owner.is_some() && owner == caller.and_then(|caller| caller.account);
            let facts = [
                is_region(arn.region).then(|| Fact::Region(arn.region.into())),
                owner.map(Fact::Account),
                organization.as_ref().filter(|_| is_own).map(|o| Fact::Organization(o.id().into())),
            ];
            for fact in facts.into_iter().flatten() {
                if used.contains(&&Key::new(fact.key_and_value().0)) {
                    patterns.entry((fact, service)).or_default().insert(pattern);
                }
            }
        }
        let list = patterns.iter().map(|((fact, (service, exceptions)), resources)| {
            let (key, value) = fact.key_and_value();
            let qualify = |action: &str| {
                if action.contains(':') { action.to_owned() } else { format!("{service}:{action}") }
            };
            let (element, actions) = match exceptions {
                [] => ("Action", json!("*")),
                _ => ("NotAction", exceptions.iter().copied().map(qualify).collect()),
            };
            json!({"Effect": "Allow", element: actions, "Resource": resources,
                "Condition": {"StringNotEquals": {key: value}}})
        });
        let identity = list.map(|statement| {
            let text = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
            let document = PolicyDocument::parse(&text, PolicyKind::Identity).ok()?;
            Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document)))
        });
        let Some(identity) = identity.collect() else { return Self::default() };
        let facts = patterns.into_keys().map(|(fact, _)| fact).collect();
        let set = PolicySet { identity, ..PolicySet::default() };
        documents.load(&set);
        Self { contradictions: statements(&set).collect(), facts, organization }
    }

    /// Returns the statements that a result about lost access relies on.
    pub(super) fn assumptions(&self) -> BTreeSet<&'static str> {
        let describe = |fact: &Fact| match fact {
            Fact::Region(_) => {
                "for lost access, a regional resource is called in the region that its ARN names"
            }
            Fact::Account(_) | Fact::Organization(_) => {
                "for lost access, a regional resource belongs to the account that its ARN names"
            }
        };
        self.facts.iter().map(describe).collect()
    }

    /// Returns the facts that hold for all requests in the cells of `base`, if there are any. They
    /// come from the patterns that it matches, because the rest of its ARN is only an example.
    pub(super) fn known_resource(&self, base: &BaseRequest) -> Option<KnownResource> {
        self.facts.first()?;
        let witness = base.with_assignment(&BTreeMap::new());
        let (request, mut known) = (witness.request(), None::<KnownResource>);
        for (statement, fact) in self.contradictions.iter().zip(&self.facts) {
            let statement = compiled(statement)?;
            if statement.covers_action(&request) && statement.covers_resource(&request) {
                let known = known.get_or_insert_default();
                match fact {
                    Fact::Region(region) => known.context.insert(REGION_KEY, region.as_str()),
                    Fact::Account(id) => known.owner = Some(*id),
                    Fact::Organization(_) => {
                        known.facts.organization.clone_from(&self.organization);
                    }
                }
            }
        }
        known
    }
}

/// Returns `true` for a name like `eu-west-1`, without wildcards or variables.
fn is_region(text: &str) -> bool {
    text.ends_with(|c: char| c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
}
