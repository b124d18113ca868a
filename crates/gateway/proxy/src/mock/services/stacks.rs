//! Requests for stacks and their change sets.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidegate_gateway_protocol::{Error, ErrorKind, s3::Profile, signature::Signature};
use tidegate_mock_protocol::{
    services::{Request, StackRequest},
    stacks::{Member, Reply},
};

use super::{
    Call, replace_body,
    templates::{self, Templates},
};

type Response = http::Response<Bytes>;

fn validation_error(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Service(400, "ValidationError"), message)
}

fn is_moto(call: &Call<'_>) -> bool {
    call.gateway.upstream.profile == Profile::Moto
}

impl Call<'_> {
    /// Looks up the stack of a change set that is given only by its ARN, because the permission is
    /// on the stack.
    pub(super) async fn name_stack(&self, request: &mut Request) -> Result<(), Error> {
        let unnamed = request.for_stack().filter(|request| request.get("StackName").is_none());
        let Some(arn) = unnamed.as_ref().and_then(StackRequest::change_set) else { return Ok(()) };
        if !arn.starts_with("arn:") {
            let message =
                "StackName must be specified if ChangeSetName is not specified as an ARN.";
            return Err(validation_error(message));
        }
        if is_moto(self) {
            let all = self.place().cloudformation("ListChangeSets", &[]).await?.list("Summaries");
            if let Some(found) = all.iter().find(|found| found.get("ChangeSetId") == arn) {
                request.set_stack_name(found.get("StackId"));
            }
        }
        Ok(())
    }

    /// Executes an authorized request. In `tidegate dev`, no request sees a stack before its
    /// resources are copied.
    pub(super) async fn execute_for_stack(
        &self,
        signature: &Signature,
        templates: Templates<'_>,
        mut request: StackRequest,
    ) -> Result<Response, Error> {
        let copies = if is_moto(self) {
            templates.check(&mut request).await?
        } else {
            for (member, object) in request.objects()? {
                request.set(member, &format!("https://s3.amazonaws.com/{object}"));
            }
            BTreeSet::new()
        };
        let execution = async {
            if is_moto(self) {
                templates::store(&self.gateway.upstream, copies).await?;
                self.execute_in_moto(request.clone()).await
            } else {
                self.fetch(request.build()?).await
            }
        };
        let Some(observer) = self.stack_observer else { return execution.await };
        let deployer = self.deployer(&request).await;
        let mut finding = None;
        if let Some(deployer) = &deployer {
            // The stack can change or delete its own deployer.
            finding = Box::pin(self.examine_deployer(observer, signature, deployer)).await;
        }
        let response = observer.observe(self.place(), &request, Box::pin(execution)).await?;
        if let Some(finding) = finding
            && response.status().is_success()
        {
            observer.add_finding(finding);
        }
        Ok(response)
    }

    async fn execute_in_moto(&self, mut request: StackRequest) -> Result<Response, Error> {
        request.drop_previous_values();
        let response = if request.operation() == "ListChangeSets" {
            self.list_change_sets(&request).await?
        } else if request.operation() == "GetTemplate" {
            let response = self.fetch(request.build()?).await?;
            let reply = Reply::read("GetTemplate", &response).ok().flatten();
            reply.map_or(response, |reply| {
                xml(reply.with_template_source(request.get("TemplateStage")))
            })
        } else if let Some(name) = request.change_set().map(str::to_owned) {
            self.use_change_set(request, &name).await?
        } else {
            self.fetch(request.build()?).await?
        };
        // moto passes on the JSON errors of other services, which a client cannot read either.
        if response.status().is_client_error() && response.body().starts_with(b"{") {
            let cause = String::from_utf8_lossy(response.body());
            return Err(validation_error(format!("moto rejected a resource: {cause:.600}")));
        }
        Ok(response)
    }

    /// Returns the ID of the request's stack, if it names one.
    pub(super) async fn stack_id(&self, request: &StackRequest) -> Result<Option<String>, Error> {
        let Some(name) = request.get("StackName") else { return Ok(None) };
        let is_named =
            |stack: &&Member| [stack.get("StackName"), stack.get("StackId")].contains(&name);
        match self.place().stacks().await?.iter().find(is_named) {
            Some(stack) => Ok(Some(stack.get("StackId").to_owned())),
            None => Err(validation_error(format!("Stack [{name}] does not exist"))),
        }
    }

    /// moto lists the change sets of all stacks.
    async fn list_change_sets(&self, request: &StackRequest) -> Result<Response, Error> {
        let stack = self.stack_id(request).await?;
        let all = self.place().cloudformation("ListChangeSets", &[]).await?;
        Ok(xml(all.filter("Summaries", |found| Some(found.get("StackId")) == stack.as_deref())))
    }

    /// moto would use the change set of any stack that has one with this name. It also lacks AWS's
    /// results for a missing one, which the CDK depends on.
    async fn use_change_set(
        &self,
        mut request: StackRequest,
        name: &str,
    ) -> Result<Response, Error> {
        let stack = self.stack_id(&request).await?;
        let mut all = self.place().cloudformation("ListChangeSets", &[]).await?.list("Summaries");
        all.retain(|found| {
            Some(found.get("StackId")) == stack.as_deref()
                && [found.get("ChangeSetName"), found.get("ChangeSetId")].contains(&name)
        });
        if request.operation() == "DeleteChangeSet" {
            for found in &all {
                let parameters = [("ChangeSetName", found.get("ChangeSetId"))];
                self.place().cloudformation("DeleteChangeSet", &parameters).await?;
            }
            let body =
                "<DeleteChangeSetResponse><DeleteChangeSetResult/></DeleteChangeSetResponse>";
            return Ok(xml(body.to_owned()));
        }
        let Some(found) = all.last() else {
            let kind = ErrorKind::Service(404, "ChangeSetNotFound");
            return Err(Error::new(kind, format!("ChangeSet [{name}] does not exist")));
        };
        let status = found.get("ExecutionStatus");
        if request.operation() == "ExecuteChangeSet" && status != "AVAILABLE" {
            let message = format!("ChangeSet [{name}] cannot be executed in the status [{status}]");
            return Err(Error::new(ErrorKind::Service(400, "InvalidChangeSetStatus"), message));
        }
        request.set("ChangeSetName", found.get("ChangeSetId"));
        self.fetch(request.build()?).await
    }
}

fn xml(body: String) -> Response {
    let mut response = Response::default();
    let content_type = http::HeaderValue::from_static("text/xml");
    response.headers_mut().insert(http::header::CONTENT_TYPE, content_type);
    replace_body(&mut response, body.into());
    response
}
