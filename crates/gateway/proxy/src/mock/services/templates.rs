//! Reads a request's templates as its caller, and gives moto checked copies of them.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use http::{Method, Uri, header::HOST, request::Parts};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use tidegate_gateway_protocol::{
    Error, ErrorKind, Permission, Scope,
    s3::{bucket, kms::Object},
    signature::{Destination, Signature},
};
use tidegate_mock_protocol::{
    services::{ErrorFormat, StackRequest},
    stacks::{
        Parameters, Pinned, Reference, TEMPLATE_BYTES_MAX, Template, template_error,
        template_source,
    },
};
use tokio::time::Instant;

use super::{Call, sam};
use crate::{
    config::{PARTITION, s3_arn},
    mock::object_keys,
    namespace::in_account,
    state::RequestContext,
    upstream::Upstream,
};

/// The most levels of nested stacks below the request's own.
const DEPTH_MAX: usize = 8;
/// The most nested stacks and included objects of a request. Each use of an object counts.
const REFERENCES_MAX: usize = 200;
/// The largest total size of the copies for a request.
const COPIED_BYTES_MAX: usize = 16 << 20;
/// The account in moto that has the copies, which keeps them out of every bucket listing.
const COPIES_ACCOUNT: &str = "000000000000";

/// The reader of one authorized request's templates.
pub(super) struct Templates<'a> {
    call: &'a Call<'a>,
    cx: &'a mut RequestContext,
    signature: &'a Signature,
    format: ErrorFormat,
    /// The gateway's own host names.
    hosts: Vec<String>,
    started: Instant,
    references: usize,
    copied_bytes: usize,
    copies: BTreeSet<Pinned>,
}

async fn parse(text: String) -> Result<Template, Error> {
    tokio::task::spawn_blocking(|| Template::parse(text)).await.map_err(template_error)?
}

impl<'a> Templates<'a> {
    pub(super) fn new(
        call: &'a Call<'a>,
        cx: &'a mut RequestContext,
        signature: &'a Signature,
        head: &Parts,
    ) -> Self {
        let requested = head.headers.get(HOST).and_then(|host| host.to_str().ok());
        let addresses = requested.into_iter().chain([call.origin.as_str()]);
        let hosts = addresses.filter_map(|text| Some(text.parse::<Uri>().ok()?.host()?.to_owned()));
        let hosts = call.gateway.config.domains.iter().cloned().chain(hosts).collect();
        let (format, copies) = (ErrorFormat::new(call.service, head), BTreeSet::new());
        let started = Instant::now();
        Self { call, cx, signature, format, hosts, started, references: 0, copied_bytes: 0, copies }
    }

    /// Replaces the request's template with a checked one. Returns the copies that it refers to,
    /// which the caller must [`store`].
    pub(super) async fn check(
        mut self,
        request: &mut StackRequest,
    ) -> Result<BTreeSet<Pinned>, Error> {
        // The request's own permissions cover these objects.
        for (member, object) in request.objects()? {
            request.inline(member, &self.read(&object).await?);
        }
        // New parameters can select other objects, and the caller can have other permissions.
        if request.uses_previous_template()
            && let Some(id) = self.call.stack_id(request).await?
        {
            let reply =
                self.call.place().cloudformation("GetTemplate", &[("StackName", &id)]).await?;
            let stored = reply.text("TemplateBody");
            request.set("TemplateBody", &template_source(&stored).unwrap_or(stored));
            request.remove("UsePreviousTemplate");
        }
        let Some(text) = request.get("TemplateBody") else { return Ok(self.copies) };
        let mut template = parse(text.to_owned()).await?;
        if request.only_parses_template() {
            // These requests have no parameters, and their template need not be packaged yet.
            if request.operation() == "GetTemplateSummary"
                && let Ok(Some(expanded)) = self.expand(&template, &Parameters::new()).await
            {
                template = expanded;
            }
            request.set("TemplateBody", &template.into_text()?);
        } else {
            let parameters = self.parameters(request, &template).await;
            request.set("TemplateBody", self.pin(template, parameters, 0).await?.text());
        }
        Ok(self.copies)
    }

    /// Returns the request's parameters. If an update has none, moto keeps the previous values
    /// instead of using the defaults, so one default that differs is added to the request.
    async fn parameters(&self, request: &mut StackRequest, template: &Template) -> Parameters {
        let mut all: Parameters = request.template_parameters().collect();
        let Some(stack) = request.get("StackName").map(str::to_owned) else { return all };
        let (stack, Call { region, account, .. }) = (stack.as_str(), self.call);
        let scope = Scope { partition: PARTITION, region, account };
        let is_update = ["CreateChangeSet", "UpdateStack"].contains(&request.operation());
        if is_update && (all.is_empty() || all.values().any(Option::is_none)) {
            // This fails if moto cannot evaluate an output. The values then remain unknown.
            let reply =
                self.call.place().cloudformation("DescribeStacks", &[("StackName", stack)]).await;
            for previous in reply.map_or_default(|reply| reply.list("Parameters")) {
                let (key, old) = (previous.get("ParameterKey"), previous.get("ParameterValue"));
                if let Some(value) = all.get_mut(key) {
                    value.get_or_insert_with(|| old.to_owned());
                } else if all.is_empty()
                    && let Some(new) = template.default_of(scope, key)
                    && !new.eq_ignore_ascii_case(old)
                {
                    request.remove("Parameters");
                    request.set("Parameters.member.1.ParameterKey", key);
                    request.set("Parameters.member.1.ParameterValue", &new);
                    break;
                }
            }
        }
        let name = stack.split('/').nth(1).unwrap_or(stack);
        all.insert("AWS::StackName".to_owned(), Some(name.to_owned()));
        all
    }

    /// Returns the expansion of a SAM template, if this gateway has a translator.
    async fn expand(
        &self,
        template: &Template,
        parameters: &Parameters,
    ) -> Result<Option<Template>, Error> {
        let Some(python) = &self.call.gateway.config.sam_python else { return Ok(None) };
        let Some(input) = template.sam_input(self.call.region, parameters)? else {
            return Ok(None);
        };
        let output = sam::translate(python, &input, self.started).await?;
        Ok(Some(parse(output).await?.expanded_from(template)))
    }

    /// Checks and copies everything below a template.
    fn pin(
        &mut self,
        template: Template,
        parameters: Parameters,
        depth: usize,
    ) -> BoxFuture<'_, Result<Pinned, Error>> {
        Box::pin(async move {
            let expanded = self.expand(&template, &parameters).await?;
            let template = expanded.unwrap_or(template);
            template.check_transforms(self.call.stack_observer.is_some())?;
            let Call { region, account, .. } = self.call;
            let scope = Scope { partition: PARTITION, region, account };
            let template = template.adapted(scope, &parameters);
            if !self.call.gateway.config.services.allow_http_subscriptions {
                template.deny_http_subscriptions()?;
            }
            let references = template.references(scope, &self.hosts, &parameters)?;
            self.references += references.len();
            if self.references > REFERENCES_MAX {
                return Err(template_error(format!(
                    "it has over {REFERENCES_MAX} nested templates"
                )));
            }
            let mut copies = Vec::new();
            for reference in references {
                let copy = self.copy(reference, depth + 1).await?;
                self.copied_bytes += copy.text().len();
                if self.copied_bytes > COPIED_BYTES_MAX {
                    let limit = COPIED_BYTES_MAX >> 20;
                    return Err(template_error(format!("its nested templates exceed {limit} MiB")));
                }
                copies.push(copy);
            }
            let pinned = template.pin(&copies)?;
            self.copies.extend(copies);
            Ok(pinned)
        })
    }

    async fn copy(&mut self, reference: Reference, depth: usize) -> Result<Pinned, Error> {
        match reference {
            Reference::Disabled => Ok(Pinned::empty()),
            Reference::Mappings(object) => {
                Pinned::mappings(self.authorize_and_read(&object).await?)
            }
            Reference::Stack(object, _) if depth > DEPTH_MAX => {
                Err(template_error(format!("s3://{object} is nested over {DEPTH_MAX} levels deep")))
            }
            Reference::Stack(object, parameters) => {
                let template = parse(self.authorize_and_read(&object).await?).await;
                let locate =
                    |e: Error| Error::new(e.kind, format!("{} (s3://{object})", e.message));
                self.pin(template.map_err(locate)?, parameters, depth).await
            }
        }
    }

    async fn authorize_and_read(&mut self, object: &str) -> Result<String, Error> {
        let (action, resource) = ("s3:GetObject".into(), s3_arn(object));
        let permissions = [Permission { action, resource, context: [].into() }];
        self.call.authorize(self.cx, self.signature, &permissions, self.format).await?;
        self.read(object).await
    }

    /// Reads `BUCKET/KEY`, for which the caller has `s3:GetObject`.
    async fn read(&mut self, path: &str) -> Result<String, Error> {
        let invalid = |cause: &str| {
            let message = format!("S3 error: s3://{path} {cause}");
            Error::new(ErrorKind::Service(400, "ValidationError"), message)
        };
        let (bucket, key) = path.split_once('/').ok_or_else(|| invalid("is not an object"))?;
        let (upstream, object) = (&self.call.gateway.upstream, Object::new(bucket, key));
        object_keys::check_read(self.cx, Some((self.signature, self.call.signer)), object).await?;
        let response = upstream.send(object.request(Method::GET)?).await?;
        if !response.status().is_success() {
            return Err(invalid("does not exist or cannot be read"));
        }
        match Limited::new(response.into_body(), TEMPLATE_BYTES_MAX).collect().await {
            Ok(body) => {
                String::from_utf8(body.to_bytes().into()).map_err(|_| invalid("is not UTF-8"))
            }
            Err(error) if error.is::<LengthLimitError>() => {
                Err(invalid(&format!("exceeds {} MiB", TEMPLATE_BYTES_MAX >> 20)))
            }
            Err(error) => Err(upstream.failed(&*error)),
        }
    }
}

/// Writes the copies to moto. They stay there, because a stack or change set can use them later.
pub(super) async fn store(upstream: &Upstream, copies: BTreeSet<Pinned>) -> Result<(), Error> {
    if copies.is_empty() {
        return Ok(());
    }
    let destination = || Destination { region: bucket::DEFAULT_REGION, ..upstream.s3() };
    // The bucket usually exists already. If it cannot be created, the next request fails.
    upstream
        .fetch_from(in_account(Pinned::bucket_request()?, COPIES_ACCOUNT)?, destination())
        .await?;
    for copy in copies {
        let request = in_account(copy.put_request()?, COPIES_ACCOUNT)?;
        let status = upstream.fetch_from(request, destination()).await?.status();
        if !status.is_success() {
            let message = format!("moto failed to store a nested template, with status {status}");
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
    }
    Ok(())
}
