//! Reads the stacks and their resources from moto.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_mock_protocol::{
    services::Probe,
    stacks::{Member, Reply, Resource, Stack, function_statements, policy_document},
};

use super::{Account, Content, Entity, Entry, Item};
use crate::{config::PARTITION, mock::place::Place, moto};

/// The most roles, users or functions of an account that are searched for the policies of stacks.
const LISTED_MAX: usize = 1000;
/// The prefix of a key policy that has been read. moto ignores a policy that is not JSON.
const DISABLED_POLICY: &str = "Enforced by Tidegate: ";

type Items = Vec<(Item, Content)>;

fn failed(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, message)
}

fn too_many(what: &str) -> Error {
    failed(format!("the account has more than {LISTED_MAX} {what}s"))
}

fn with_document(text: &str) -> Content {
    Content { document: policy_document(text), ..Content::default() }
}

impl Place<'_> {
    /// Returns `None` if the entity does not exist.
    async fn iam(self, action: &str, parameters: &[(&str, &str)]) -> Result<Option<Reply>, Error> {
        Reply::read(action, &self.fetch("iam", Reply::request("iam", action, parameters)?).await?)
    }

    pub(crate) async fn cloudformation(
        self,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> Result<Reply, Error> {
        let request = Reply::request("cloudformation", action, parameters)?;
        let reply = Reply::read(action, &self.fetch("cloudformation", request).await?)?;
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

    fn arn(self, service: &str, resource: &str) -> String {
        format!("arn:{PARTITION}:{service}:{}:{}:{resource}", self.region, self.account)
    }

    async fn stack(self, arn: &str, old: &Stack) -> Result<Stack, Error> {
        let name = [("StackName", arn)];
        let listed = self.cloudformation("ListStackResources", &name).await?;
        let template = self.cloudformation("GetTemplate", &name).await?.text("TemplateBody");
        // This fails if moto cannot evaluate an output.
        let description = self.cloudformation("DescribeStacks", &name).await;
        let parameters = description.map(|reply| reply.list("Parameters")).unwrap_or_default();
        let listed = listed.list("StackResourceSummaries");
        Ok(old.deployed(self.account, &template, &listed, &parameters))
    }

    /// Returns what must be copied for a resource, which is nothing if moto no longer has it.
    async fn items(self, resource: &Resource) -> Result<Items, Error> {
        let id = resource.id.as_str();
        let arn = match resource.kind.as_str() {
            "AWS::IAM::Role" => return self.entity(Entity::Role(id.into()), resource).await,
            "AWS::IAM::User" => return self.entity(Entity::User(id.into()), resource).await,
            "AWS::IAM::ManagedPolicy" => return self.managed_policy(id).await,
            "AWS::S3::Bucket" => {
                let exists = moto::is_in_account(&self.gateway.upstream, id, self.account).await?;
                let item = (Item::Bucket(id.into()), Content::default());
                return Ok(exists.then_some(item).into_iter().collect());
            }
            "AWS::DynamoDB::Table" => self.arn("dynamodb", &format!("table/{id}")),
            "AWS::KMS::Key" => return self.key(id).await,
            "AWS::Lambda::Function" => self.arn("lambda", &format!("function:{id}")),
            "AWS::SNS::Topic" => self.arn("sns", ArnRef::parse(id).map_or(id, |arn| arn.resource)),
            "AWS::SQS::Queue" => self.arn("sqs", id.rsplit_once('/').map_or(id, |url| url.1)),
            "AWS::SSM::Parameter" => {
                self.arn("ssm", &format!("parameter/{}", id.trim_start_matches('/')))
            }
            _ => return Ok(Vec::new()),
        };
        let (Some(ArnRef { service, .. }), Some(probe)) = (ArnRef::parse(&arn), Probe::new(&arn))
        else {
            return Ok(Vec::new());
        };
        if !self.has(service, probe).await? {
            return Ok(Vec::new());
        }
        Ok(vec![(Item::Resource(arn), Content::default())])
    }

    /// Reads a key's policy, and keeps moto from reading it. moto fails to describe a key that has
    /// a template's policy, and would apply any other to the gateway's own requests.
    async fn key(self, id: &str) -> Result<Items, Error> {
        let call = |operation: &str, body: Value| {
            let request = http::Request::post("/")
                .header("content-type", "application/x-amz-json-1.1")
                .header("x-amz-target", format!("TrentService.{operation}"));
            self.json("kms", request, body.to_string())
        };
        let reply = call("GetKeyPolicy", json!({"KeyId": id, "PolicyName": "default"})).await?;
        if reply.is_null() {
            return Ok(Vec::new());
        }
        let stored = policy_in(&reply);
        let policy = stored.strip_prefix(DISABLED_POLICY).unwrap_or(stored);
        if policy == stored {
            let text = format!("{DISABLED_POLICY}{policy}");
            let body = json!({"KeyId": id, "PolicyName": "default", "Policy": text});
            call("PutKeyPolicy", body).await?;
        }
        Ok(vec![(Item::Key(self.arn("kms", &format!("key/{id}"))), with_document(policy))])
    }

    async fn entity(self, entity: Entity, resource: &Resource) -> Result<Items, Error> {
        let (noun, name) = entity.parts();
        let (action, member) = (format!("Get{noun}"), format!("{noun}Name"));
        let Some(reply) = self.iam(&action, &[(&member, name)]).await? else {
            return Ok(Vec::new());
        };
        let tag = |tag: &Member| (tag.get("Key").to_owned(), tag.get("Value").to_owned());
        let content = Content {
            document: policy_document(&reply.text("AssumeRolePolicyDocument")),
            path: reply.text("Path"),
            description: reply.text("Description"),
            boundary: reply.text("PermissionsBoundaryArn"),
            session_seconds: reply.text("MaxSessionDuration").parse().unwrap_or_default(),
            tags: reply.list("Tags").iter().map(tag).collect(),
        };
        let attach =
            |arn: &String| (Item::Attachment(entity.clone(), arn.clone()), Content::default());
        let mut items: Items = resource.managed_policies.iter().map(attach).collect();
        items.push((Item::Entity(entity), content));
        Ok(items)
    }

    async fn managed_policy(self, arn: &str) -> Result<Items, Error> {
        let version =
            self.iam("GetPolicyVersion", &[("PolicyArn", arn), ("VersionId", "v1")]).await?;
        let entities = self.iam("ListEntitiesForPolicy", &[("PolicyArn", arn)]).await?;
        let Some((version, entities)) = version.zip(entities) else { return Ok(Vec::new()) };
        let (users, roles) = (entities.list("PolicyUsers"), entities.list("PolicyRoles"));
        let users = users.iter().map(|user| Entity::User(user.get("UserName").into()));
        let roles = roles.iter().map(|role| Entity::Role(role.get("RoleName").into()));
        let attach = |entity| (Item::Attachment(entity, arn.to_owned()), Content::default());
        let policy = (Item::Policy(arn.to_owned()), with_document(&version.text("Document")));
        Ok(users.chain(roles).map(attach).chain([policy]).collect())
    }

    /// Returns all inline policies in moto's IAM. A stack can add one to another stack's role.
    async fn inline_policies(self) -> Result<Items, Error> {
        let (mut items, limit) = (Vec::new(), LISTED_MAX.to_string());
        for new in [Entity::User, Entity::Role] {
            let noun = new(String::new()).parts().0;
            let Some(all) = self.iam(&format!("List{noun}s"), &[("MaxItems", &limit)]).await?
            else {
                continue;
            };
            if all.text("IsTruncated") == "true" {
                return Err(too_many(noun));
            }
            let member = format!("{noun}Name");
            for listed in all.list(&format!("{noun}s")) {
                let owner = (member.as_str(), listed.get(&member));
                let names = self.iam(&format!("List{noun}Policies"), &[owner]).await?;
                for name in names.map(|reply| reply.list("PolicyNames")).unwrap_or_default() {
                    let (action, name) = (format!("Get{noun}Policy"), name.get("member"));
                    let reply = self.iam(&action, &[owner, ("PolicyName", name)]).await?;
                    let document = reply.map(|r| r.text("PolicyDocument")).unwrap_or_default();
                    items.push((
                        Item::Inline(new(owner.1.into()), name.into()),
                        with_document(&document),
                    ));
                }
            }
        }
        Ok(items)
    }

    /// Returns the statements of all functions. Only a stack can add one in moto.
    async fn function_statements(self) -> Result<Items, Error> {
        let get = |path: String| {
            self.json("lambda", http::Request::get(format!("/2015-03-31/{path}")), String::new())
        };
        let functions = self.functions().await?;
        let mut items = Vec::new();
        for function in &functions {
            let name = function.get("FunctionName").and_then(Value::as_str);
            let name =
                name.ok_or_else(|| failed("moto listed a function without a name".into()))?;
            let reply = get(format!("functions/{name}/policy")).await?;
            for (id, document) in function_statements(policy_in(&reply)) {
                let item = Item::Statement(self.arn("lambda", &format!("function:{name}")), id);
                items.push((item, Content { document, ..Content::default() }));
            }
        }
        Ok(items)
    }
}

fn policy_in(reply: &Value) -> &str {
    reply.get("Policy").and_then(Value::as_str).unwrap_or_default()
}

impl Account {
    /// Reads the stacks that may have changed. Returns whether there were any.
    pub(super) async fn read(
        &mut self,
        place: Place<'_>,
        changed: Option<&str>,
    ) -> Result<bool, Error> {
        let mut current = place.stacks().await?;
        current.retain(|stack| stack.get("StackStatus") != "REVIEW_IN_PROGRESS");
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
            if is_changed || !self.stacks.contains_key(arn) {
                arns.push((arn.to_owned(), true));
            }
        }
        let mut kinds = BTreeSet::new();
        for (arn, exists) in &arns {
            kinds.extend(self.read_stack(place, arn, *exists).await);
        }
        let Some((stack, _)) = arns.last() else { return Ok(false) };
        if kinds.iter().any(|kind| kind.starts_with("AWS::IAM::")) {
            self.record("inline policies".to_owned(), place.inline_policies().await?, stack, "");
        }
        if kinds.iter().any(|kind| kind.starts_with("AWS::Lambda::")) {
            let statements = place.function_statements().await?;
            self.record(format!("{} statements", place.region), statements, stack, "");
        }
        Ok(true)
    }

    /// Reads the resources that a stack has or had. Returns their types.
    async fn read_stack(&mut self, place: Place<'_>, arn: &str, exists: bool) -> Vec<String> {
        let old = self.stacks.get(arn).cloned().unwrap_or_default();
        let mut new = if exists {
            place.stack(arn, &old).await.unwrap_or_else(|error| {
                let message = format!("the stack could not be read from moto: {error}");
                Stack { omissions: vec![(String::new(), message)], ..old.clone() }
            })
        } else {
            Stack::default()
        };
        let is_same = |a: &Resource, b: &Resource| (&a.kind, &a.id) == (&b.kind, &b.id);
        let is_current = |old: &Resource| new.resources.values().any(|new| is_same(old, new));
        let removed = old.resources.iter().filter(|(_, old)| !is_current(old));
        let (mut kinds, mut unread) = (Vec::new(), Vec::new());
        for (name, resource) in removed.chain(&new.resources) {
            // moto never deletes a managed policy.
            let is_deleted = resource.kind == "AWS::IAM::ManagedPolicy"
                && !resource.is_retained
                && !is_current(resource);
            let items = if is_deleted { Ok(Vec::new()) } else { place.items(resource).await };
            let is_global =
                ["AWS::IAM::", "AWS::S3::"].iter().any(|p| resource.kind.starts_with(p));
            let region = if is_global { "" } else { place.region };
            let Resource { kind, id, .. } = resource;
            match items {
                Ok(items) => self.record(format!("{region} {kind} {id}"), items, arn, name),
                Err(error) => {
                    let message = format!("{kind} {name} could not be read from moto: {error}");
                    unread.push((name.clone(), message));
                }
            }
            kinds.push(resource.kind.clone());
        }
        // A deleted stack is read again until nothing is left of it.
        if exists {
            new.omissions.extend(unread);
            self.stacks.insert(arn.to_owned(), new);
        } else if unread.is_empty() {
            self.stacks.remove(arn);
        } else {
            self.stacks.insert(arn.to_owned(), Stack { omissions: unread, ..old });
        }
        kinds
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
