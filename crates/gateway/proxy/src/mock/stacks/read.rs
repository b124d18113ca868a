//! Reads the stacks and their resources from moto.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{Error, ErrorKind, Scope};
use tidegate_mock_protocol::{
    services::Probe,
    stacks::{
        Deployment, Identity, Member, Parameters, PolicyLocation, Reply, Resource, Stack,
        Uncertainty, is_placeholder, is_policy, resource_arn,
    },
};

use super::{Account, Content, Entity, Entry, Item};
use crate::{config::PARTITION, mock::place::Place, moto};

/// The most resources of one type that are listed in an account and region.
const LISTED_MAX: usize = 1000;
/// The replacement for a key's policy. moto ignores a policy that is not JSON.
const DISABLED_POLICY: &str = "Enforced by Tidegate";

/// The result of [`Place::existing`] before a deployment, if known.
type Existing<'a> = Option<&'a BTreeSet<String>>;
type Items = Vec<(Item, Content)>;

fn failed(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, message)
}

fn too_many(what: &str) -> Error {
    failed(format!("the account has more than {LISTED_MAX} {what}s"))
}

fn to_item((location, document): &(PolicyLocation, String)) -> (Item, Content) {
    let entity = |identity| match identity {
        Identity::Role(name) => Entity::Role(name),
        Identity::User(name) => Entity::User(name),
    };
    let item = match location.clone() {
        PolicyLocation::Attachment(identity, arn) => Item::Attachment(entity(identity), arn),
        PolicyLocation::Inline(identity, name) => Item::Inline(entity(identity), name),
        PolicyLocation::ProfileRole { profile, role } => Item::ProfileRole { profile, role },
        PolicyLocation::Resource(arn) => Item::ResourcePolicy(arn),
        PolicyLocation::Statement(arn, id) => Item::Statement(arn, id),
    };
    (item, Content { document: document.clone(), ..Content::default() })
}

impl Place<'_> {
    pub(crate) async fn cloudformation(
        self,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> Result<Reply, Error> {
        let reply = self.query("cloudformation", action, parameters).await?;
        reply.ok_or_else(|| failed(format!("{action} failed in moto with status 404")))
    }

    /// Returns `null` if the resource does not exist.
    async fn json(
        self,
        service: &str,
        request: http::request::Builder,
        body: String,
    ) -> Result<Value, Error> {
        let request = request.body(body.into()).map_err(|error| failed(error.to_string()))?;
        let response = self.fetch(service, request).await?;
        let text = String::from_utf8_lossy(response.body());
        match response.status().as_u16() {
            200 if text.trim().is_empty() => Ok(Value::Null),
            200 => serde_json::from_str(&text)
                .map_err(|error| failed(format!("moto's {service} sent invalid JSON: {error}"))),
            404 => Ok(Value::Null),
            400 if text.contains("NotFoundException") => Ok(Value::Null),
            status => Err(failed(format!("moto's {service} answered with status {status}"))),
        }
    }

    /// Returns the configurations of all functions.
    pub(super) async fn functions(self) -> Result<Vec<Value>, Error> {
        let request = http::Request::get("/2015-03-31/functions");
        let listing = self.json("lambda", request, String::new()).await?;
        let all = listing.get("Functions").and_then(Value::as_array).cloned().unwrap_or_default();
        if all.len() > LISTED_MAX { Err(too_many("function")) } else { Ok(all) }
    }

    /// Returns the stacks that have not been deleted.
    pub(crate) async fn stacks(self) -> Result<Vec<Member>, Error> {
        let mut all = self.cloudformation("ListStacks", &[]).await?.list("StackSummaries");
        all.retain(|stack| stack.get("StackStatus") != "DELETE_COMPLETE");
        Ok(all)
    }

    fn scope(&self) -> Scope<'_> {
        Scope { partition: PARTITION, region: self.region, account: self.account }
    }

    async fn call(self, service: &str, target: &str, body: Value) -> Result<Value, Error> {
        let version = if service == "kms" { "1.1" } else { "1.0" };
        let request = http::Request::post("/")
            .header("content-type", format!("application/x-amz-json-{version}"))
            .header("x-amz-target", target);
        self.json(service, request, body.to_string()).await
    }

    /// Returns all pages of the operation that lists `noun`.
    async fn list(self, service: &str, noun: &str) -> Result<Vec<Member>, Error> {
        let (action, mut all, mut token) = (format!("List{noun}"), Vec::new(), String::new());
        while all.len() <= LISTED_MAX {
            let next = (!token.is_empty()).then_some(("NextToken", token.as_str()));
            let request = Reply::request(service, &action, next.as_slice())?;
            let reply = Reply::read(&action, &self.fetch(service, request).await?)?;
            let reply = reply.ok_or_else(|| failed(format!("{action} failed in moto")))?;
            let count = all.len();
            all.extend(reply.list(noun));
            token = reply.text("NextToken");
            if token.is_empty() || all.len() == count {
                return Ok(all);
            }
        }
        Err(too_many("resource"))
    }

    /// Returns the ARNs of the resources that moto would let a stack declare as its own.
    pub(super) async fn existing(self) -> Result<BTreeSet<String>, Error> {
        let buckets = self.gateway.store.list(&self.gateway.upstream, self.account).await?;
        let (functions, topics) = (self.functions().await?, self.list("sns", "Topics").await?);
        let queues = self.call("sqs", "AmazonSQS.ListQueues", json!({})).await?;
        let queues = queues.get("QueueUrls").and_then(Value::as_array).cloned().unwrap_or_default();
        if queues.len() >= LISTED_MAX {
            return Err(too_many("queue"));
        }
        let arn = |kind: &str, id: &str| resource_arn(self.scope(), kind, id);
        let function = |f: &Value| arn("AWS::Lambda::Function", f.get("FunctionName")?.as_str()?);
        let mut all: BTreeSet<_> = functions.iter().filter_map(function).collect();
        all.extend(buckets.names().filter_map(|name| arn("AWS::S3::Bucket", name)));
        all.extend(topics.iter().filter_map(|found| arn("AWS::SNS::Topic", found.get("TopicArn"))));
        all.extend(queues.iter().filter_map(|url| arn("AWS::SQS::Queue", url.as_str()?)));
        Ok(all)
    }

    async fn stack(self, arn: &str, old: &Stack, existing: Existing<'_>) -> Result<Stack, Error> {
        let name = [("StackName", arn)];
        let listed = self.cloudformation("ListStackResources", &name).await?;
        let listed = &listed.list("StackResourceSummaries");
        let template = &self.cloudformation("GetTemplate", &name).await?.text("TemplateBody");
        let mut values = Parameters::new();
        let mut set =
            |key: &str, value: Option<&str>| values.insert(key.into(), value.map(String::from));
        // This fails if moto cannot evaluate an output. The parameters are then unknown.
        let description = self.cloudformation("DescribeStacks", &name).await;
        for found in description.map_or_default(|reply| reply.list("Parameters")) {
            // In a policy, the mask of a `NoEcho` parameter would be a wildcard.
            let value = Some(found.get("ParameterValue")).filter(|value| *value != "****");
            set(found.get("ParameterKey"), value);
        }
        for found in self.list("cloudformation", "Exports").await.unwrap_or_default() {
            let value = Some(found.get("Value")).filter(|v| !v.is_empty() && !is_placeholder(v));
            set(&format!("Export {}", found.get("Name")), value);
        }
        for found in listed {
            if found.get("ResourceType") == "AWS::DynamoDB::Table" {
                let body = json!({"TableName": found.get("PhysicalResourceId")});
                let reply = self.call("dynamodb", "DynamoDB_20120810.DescribeTable", body).await?;
                let stream = reply.pointer("/Table/LatestStreamArn").and_then(Value::as_str);
                set(&format!("{}.StreamArn", found.get("LogicalResourceId")), stream);
            }
        }
        set("AWS::StackId", Some(arn));
        set("AWS::StackName", arn.split('/').nth(1));
        let (scope, values) = (self.scope(), &values);
        Ok(old.deployed(&Deployment { scope, template, listed, values, existing }))
    }

    /// Returns what must be copied for a resource, which is nothing if moto no longer has it.
    async fn items(self, resource: &Resource) -> Result<Items, Error> {
        let Resource { kind, id, document, policies, .. } = resource;
        let arn = resource_arn(self.scope(), kind, id).unwrap_or_default();
        let bare = |item: Item| (item, Content::default());
        let mut own = match kind.as_str() {
            "AWS::IAM::Role" => self.entity(Entity::Role(id.clone())).await?,
            "AWS::IAM::User" => self.entity(Entity::User(id.clone())).await?,
            "AWS::IAM::InstanceProfile" => {
                let name = [("InstanceProfileName", id.as_str())];
                self.query("iam", "GetInstanceProfile", &name).await?.map(|reply| {
                    let content = Content { path: reply.text("Path"), ..Content::default() };
                    (Item::InstanceProfile(id.clone()), content)
                })
            }
            "AWS::IAM::ManagedPolicy" => Some(bare(Item::Policy(id.clone()))),
            "AWS::S3::Bucket" => {
                let exists = moto::is_in_account(&self.gateway.upstream, id, self.account).await?;
                exists.then(|| bare(Item::Bucket(id.clone())))
            }
            "AWS::KMS::Key" => self.key(id).await?.then(|| bare(Item::ResourcePolicy(arn))),
            _ => match ArnRef::parse(&arn).zip(Probe::new(&arn)) {
                Some((ArnRef { service, .. }, probe)) => {
                    self.has(service, probe).await?.then(|| bare(Item::Resource(arn.clone())))
                }
                None => None,
            },
        };
        match &mut own {
            Some((_, content)) => {
                content.document = document.clone().unwrap_or_default();
                // moto drops a boundary if it misreads a condition.
                if let Some(boundary) = resource.boundary() {
                    content.boundary = boundary;
                }
            }
            None if is_policy(kind) => {}
            None => return Ok(Vec::new()),
        }
        Ok(own.into_iter().chain(policies.iter().map(to_item)).collect())
    }

    /// Returns whether a key exists, and keeps moto from reading its policy. moto fails to describe
    /// a key that has a template's policy, and would apply any other to the gateway's own requests.
    async fn key(self, id: &str) -> Result<bool, Error> {
        let body = json!({"KeyId": id, "PolicyName": "default"});
        let exists = !self.call("kms", "TrentService.GetKeyPolicy", body).await?.is_null();
        if exists {
            let body = json!({"KeyId": id, "PolicyName": "default", "Policy": DISABLED_POLICY});
            self.call("kms", "TrentService.PutKeyPolicy", body).await?;
        }
        Ok(exists)
    }

    async fn entity(self, entity: Entity) -> Result<Option<(Item, Content)>, Error> {
        let (noun, name) = entity.parts();
        let (action, member) = (format!("Get{noun}"), format!("{noun}Name"));
        let Some(reply) = self.query("iam", &action, &[(&member, name)]).await? else {
            return Ok(None);
        };
        let tag = |tag: &Member| (tag.get("Key").to_owned(), tag.get("Value").to_owned());
        let content = Content {
            document: String::new(),
            path: reply.text("Path"),
            description: reply.text("Description"),
            boundary: reply.text("PermissionsBoundaryArn"),
            session_seconds: reply.text("MaxSessionDuration").parse().unwrap_or_default(),
            tags: reply.list("Tags").iter().map(tag).collect(),
        };
        Ok(Some((Item::Entity(entity), content)))
    }
}

impl Account {
    /// Reads the stacks that may have changed. Returns whether there were any.
    pub(super) async fn read(
        &mut self,
        place: Place<'_>,
        changed: Option<&str>,
        existing: Existing<'_>,
    ) -> Result<bool, Error> {
        let current = place.stacks().await?;
        let mut arns: Vec<(String, bool)> = Vec::new();
        for arn in self.stacks.keys() {
            let is_here = ArnRef::parse(arn).is_some_and(|arn| arn.region == place.region);
            if is_here && current.iter().all(|stack| stack.get("StackId") != arn) {
                arns.push((arn.clone(), false));
            }
        }
        for stack in &current {
            let arn = stack.get("StackId");
            let is_changed = [Some(arn), Some(stack.get("StackName"))].contains(&changed);
            // A stack whose first change set failed keeps this status, but can have resources.
            let is_deployed = stack.get("StackStatus") != "REVIEW_IN_PROGRESS";
            if is_changed || (is_deployed && !self.stacks.contains_key(arn)) {
                arns.push((arn.to_owned(), true));
            }
        }
        for (arn, exists) in &arns {
            self.read_stack(place, arn, *exists, existing).await;
        }
        Ok(!arns.is_empty())
    }

    /// Reads the resources that a stack has or had.
    async fn read_stack(&mut self, place: Place<'_>, arn: &str, exists: bool, all: Existing<'_>) {
        let old = self.stacks.get(arn).cloned().unwrap_or_default();
        let mut new = if exists {
            place.stack(arn, &old, all).await.unwrap_or_else(|error| {
                let message = format!("the stack could not be read from moto: {error}");
                let omissions = vec![(String::new(), message)];
                Stack { omissions, uncertainties: [Uncertainty::All].into(), ..old.clone() }
            })
        } else {
            Stack::default()
        };
        let mut resources = BTreeMap::new();
        for (stack, is_current) in [(&old, false), (&new, true)] {
            for (name, resource @ Resource { kind, id, .. }) in &stack.resources {
                let key = resource_arn(place.scope(), kind, id);
                let key = key.unwrap_or_else(|| format!("{arn} {name}"));
                resources.insert(key, (name, resource, is_current));
            }
        }
        let mut unread = Vec::new();
        for (key, (name, resource, is_current)) in resources {
            let kind = &resource.kind;
            // moto does not delete a profile that it has failed to update.
            let follows_template = is_policy(kind) || kind == "AWS::IAM::InstanceProfile";
            let is_deleted = follows_template && !resource.is_retained && !is_current;
            let items = if is_deleted { Ok(Vec::new()) } else { place.items(resource).await };
            match items {
                Ok(items) => self.record(key, items, arn, name),
                Err(error) => {
                    let message = format!("{kind} {name} could not be read from moto: {error}");
                    unread.push((name.clone(), message));
                }
            }
        }
        // A deleted stack is read again until nothing is left of it.
        if exists {
            new.uncertainties.extend(unread.first().map(|_| Uncertainty::All));
            new.omissions.extend(unread);
            self.stacks.insert(arn.to_owned(), new);
        } else if unread.is_empty() {
            self.stacks.remove(arn);
        } else {
            self.stacks.insert(arn.to_owned(), Stack { omissions: unread, ..old });
        }
    }

    /// Replaces the result of a look-up. An item keeps the stack in which it first appeared.
    fn record(&mut self, key: String, items: Items, stack: &str, resource: &str) {
        let old = self.found.remove(&key).unwrap_or_default();
        let entry = |(item, content): (Item, Content)| {
            let stack = old.iter().find(|old| old.item == item).map_or(stack, |old| &old.stack);
            Entry { item, content, stack: stack.to_owned(), resource: resource.to_owned() }
        };
        if !items.is_empty() {
            self.found.insert(key, items.into_iter().map(entry).collect());
        }
    }
}
