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
    CompiledPolicy, Organization, PolicyDocument, PolicyKind, PolicySet, PolicySource, Principal,
    StatementRef,
    global_keys::{REQUESTED_REGION, RESOURCE_ACCOUNT, RESOURCE_ORG_ID},
    internals::Key,
};

use super::{CompareScope, Coverage, Versions, compiled, statements};
use crate::{
    reachability::{documents::DocumentCache, known::KnownResource, witness::BaseRequest},
    used_keys::keys,
};

/// A service whose resources are served only in their own region.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RegionalService {
    /// The service's name in ARNs.
    name: &'static str,
    /// The actions that can refer to a resource in another region, or that lack
    /// `aws:ResourceAccount` (AWS, "AWS global condition context keys"). An action has a prefix
    /// only if it belongs to another service.
    exceptions: &'static [&'static str],
}

/// Nothing is assumed about unlisted services, such as S3 and Bedrock, which route requests between
/// regions.
const REGIONAL_SERVICES: &[RegionalService] = &[
    RegionalService { name: "athena", exceptions: &[] },
    RegionalService { name: "autoscaling", exceptions: &[] },
    RegionalService { name: "batch", exceptions: &[] },
    RegionalService { name: "cloudformation", exceptions: &["*StackSet*", "*StackInstance*"] },
    RegionalService { name: "codebuild", exceptions: &[] },
    RegionalService { name: "cognito-idp", exceptions: &["*Replica*"] },
    RegionalService { name: "dynamodb", exceptions: &["*GlobalTable*", "*Replica*", "Restore*"] },
    RegionalService {
        name: "ec2",
        exceptions: &[
            "Copy*",
            "CreateVolume",
            "*Ipam*",
            "*Peering*",
            "*VpcEndpoint*",
            "ebs:*",
            "route53:*",
            "vpce:*",
        ],
    },
    RegionalService { name: "ecr", exceptions: &["*Replica*"] },
    RegionalService { name: "ecs", exceptions: &[] },
    RegionalService { name: "eks", exceptions: &[] },
    RegionalService { name: "elasticache", exceptions: &["Copy*", "*Global*"] },
    RegionalService { name: "elasticfilesystem", exceptions: &["*Replica*"] },
    RegionalService { name: "elasticloadbalancing", exceptions: &[] },
    RegionalService { name: "es", exceptions: &["*Connection*", "ESCrossCluster*", "*Replica*"] },
    RegionalService { name: "firehose", exceptions: &[] },
    RegionalService { name: "kinesis", exceptions: &[] },
    RegionalService {
        name: "kms",
        exceptions: &["Replicate*", "Synchronize*", "UpdatePrimaryRegion"],
    },
    RegionalService { name: "lambda", exceptions: &["*Replication"] },
    RegionalService { name: "logs", exceptions: &[] },
    RegionalService {
        name: "rds",
        exceptions: &[
            "Copy*",
            "CreateDBCluster",
            "CrossRegion*",
            "*Global*",
            "*Replica*",
            "Restore*",
        ],
    },
    RegionalService { name: "secretsmanager", exceptions: &["*Replica*"] },
    RegionalService { name: "sns", exceptions: &[] },
    RegionalService { name: "sqs", exceptions: &[] },
    RegionalService { name: "ssm", exceptions: &["*Association*", "*Automation*"] },
    RegionalService { name: "states", exceptions: &[] },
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
    fn key(&self) -> &'static str {
        match self {
            Self::Region(_) => REQUESTED_REGION,
            Self::Account(_) => RESOURCE_ACCOUNT,
            Self::Organization(_) => RESOURCE_ORG_ID,
        }
    }

    fn value(&self) -> &str {
        match self {
            Self::Region(value) | Self::Organization(value) => value,
            Self::Account(id) => id.as_str(),
        }
    }

    /// Returns what `arn` implies about a request. `caller` is the only caller, if there is one.
    fn implied_by(arn: ArnRef<'_>, scope: &CompareScope, caller: Option<&Principal>) -> Vec<Self> {
        let mut facts = Vec::new();
        if is_region(arn.region) {
            facts.push(Self::Region(arn.region.into()));
        }
        if scope.owner.is_none()
            && let Some(owner) = arn.account_id()
        {
            facts.push(Self::Account(owner));
            if let Some(caller) = caller
                && caller.account == Some(owner)
                && let Some(organization) = &caller.organization
            {
                facts.push(Self::Organization(organization.id().into()));
            }
        }
        facts
    }

    /// Returns a policy that matches the requests for `resources` that contradict this fact.
    fn contradiction(
        &self,
        service: &RegionalService,
        resources: &BTreeSet<&str>,
    ) -> Option<Arc<CompiledPolicy>> {
        let qualify = |action: &&str| {
            if action.contains(':') {
                (*action).to_owned()
            } else {
                format!("{}:{action}", service.name)
            }
        };
        let (element, actions) = match service.exceptions {
            [] => ("Action", json!("*")),
            exceptions => ("NotAction", exceptions.iter().map(qualify).collect()),
        };
        let statement = json!({
            "Effect": "Allow", element: actions, "Resource": resources,
            "Condition": {"StringNotEquals": {self.key(): self.value()}},
        });

        let text = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
        let document = PolicyDocument::parse(&text, PolicyKind::Identity).ok()?;
        Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document)))
    }
}

/// The locations of the resources that two versions name, as far as their conditions test them.
#[derive(Default)]
pub(super) struct Locations {
    /// For each of the `facts`, a statement that matches the requests that contradict it.
    pub(super) contradictions: Vec<StatementRef>,
    facts: Vec<Fact>,
    /// The organization of the only caller, if there is one.
    organization: Option<Arc<Organization>>,
}

impl Locations {
    /// Reads the resource patterns of `sets`, and adds the resulting statements to `documents`.
    pub(super) fn new(
        sets: Versions<&PolicySet>,
        scope: &CompareScope,
        documents: &mut DocumentCache,
    ) -> Self {
        let caller = match (&scope.coverage, scope.callers.as_slice()) {
            (Coverage::Listed, [only]) => Some(&only.principal),
            _ => None,
        };
        let organization = caller.and_then(|caller| caller.organization.clone());
        let used: Vec<&Key> = sets.into_iter().flat_map(PolicySet::all).flat_map(keys).collect();

        let mut patterns = BTreeMap::<(Fact, &RegionalService), BTreeSet<&str>>::new();
        let sources = documents.all().into_iter().flat_map(PolicyDocument::statements);
        for pattern in sources.flat_map(|statement| statement.resources.listed()) {
            let Some(arn) = ArnRef::parse(pattern) else { continue };
            let service = REGIONAL_SERVICES.iter().find(|service| service.name == arn.service);
            let Some(service) = service else { continue };
            for fact in Fact::implied_by(arn, scope, caller) {
                if used.contains(&&Key::new(fact.key())) {
                    patterns.entry((fact, service)).or_default().insert(pattern);
                }
            }
        }

        let mut identity = Vec::new();
        for ((fact, service), resources) in &patterns {
            let Some(policy) = fact.contradiction(service, resources) else {
                return Self::default();
            };
            identity.push(policy);
        }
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
        if self.facts.is_empty() {
            return None;
        }
        let witness = base.with_assignment(&BTreeMap::new());
        let request = witness.request();

        let mut known: Option<KnownResource> = None;
        for (statement, fact) in self.contradictions.iter().zip(&self.facts) {
            let statement = compiled(statement)?;
            if statement.covers_action(&request) && statement.covers_resource(&request) {
                let known = known.get_or_insert_default();
                match fact {
                    Fact::Region(region) => known.context.insert(REQUESTED_REGION, region.as_str()),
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
