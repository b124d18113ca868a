//! Hand-written client commands: authorization, status, and waiting for or watching propagation.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Subcommand;
use tidegate_base::text::escape;
use tidegate_client::{AgentAddress, Client, PropagationEvent, PropagationResult};
use tidegate_proto::{
    decision::v1::{
        AuthorizationRequest, AuthorizeRequest, ContextEntry, Effect, ExplainRequest,
        ExternalSubject,
    },
    propagation::v1::{
        FollowerProgress, GetReplicationStatusRequest, ListFollowersRequest,
        WatchPropagationResponse,
    },
    sts::v1::GetCallerIdentityRequest,
};

use super::{
    BoxError, CommandFuture, GlobalOptions, READ_OPTIONS,
    call::{WaitScope, parse_wait_scope, split_pair},
    human::{self, format_duration, format_proto_duration, new_table, render_table},
    output::{
        OutputFormat, eprint, message_to_json, notice, print, print_result, print_structured,
        print_structured_item, proto_to_json, to_dynamic,
    },
    plan, quarantine,
    report::{UsageError, at_agent, decision_exit_code, exit_code, usage_error, with_name_hint},
    rpc,
};
use crate::names::{Kind, Name, Resolver};

/// Top-level client commands.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Show Raft groups and nodes, as seen by one node
    Status,
    /// Show the identity of the profile's credentials
    Whoami,
    /// Check whether a principal is allowed to perform an action
    ///
    /// Exits with 0 if allowed and 2 if denied.
    Authorize(AuthorizeArgs),
    /// Check whether you are allowed to perform an action
    ///
    /// Exits with 0 if allowed and 2 if denied.
    CanI(CanIArgs),
    /// Explain why a request is allowed or denied
    ///
    /// Exits with 0 if allowed, 2 if denied, and 1 if the result depends on another account's
    /// resource policy. Use `--principal anonymous` for a request without a signature.
    Explain(AuthorizeArgs),
    /// Show which resources a principal is allowed to perform an action on
    ///
    /// Prints `always`, `never`, or a condition on the name and tags of the resources whose ARNs
    /// start with a prefix.
    #[command(mut_arg("resource", |arg| {
        let help = "ARN prefix, such as `arn:aws:docs::123456789012:document/`";
        arg.value_name("PREFIX").help(help).default_value(None::<&str>).required(true)
    }))]
    Plan {
        /// The request to plan
        #[command(flatten)]
        args: AuthorizeArgs,
        /// Application's condition key that no decision on these resources sends; repeatable
        #[arg(long = "absent-key", value_name = "KEY")]
        absent_keys: Vec<String>,
    },
    /// Wait until a change has propagated
    Wait {
        /// Consistency token of the change [default: all changes so far to your account and
        /// organization, except quarantines]
        #[arg(default_value = "", hide_default_value = true)]
        token: String,
        /// Nodes to wait for: all, followers, quorum, region:NAME or nodes:n4,n5
        ///
        /// `followers` means all nodes and the connected followers of your account, and those of
        /// the members after a change to your organization. A management account or an operator
        /// can name one account with `followers:ACCOUNT`.
        #[arg(long, default_value = "all", value_parser = parse_wait_scope)]
        scope: WaitScope,
    },
    /// Observe how changes propagate
    #[command(subcommand)]
    Propagation(PropagationCommand),
    /// Quarantine a principal, credential, session or account
    ///
    /// A break-glass operation that also works on a partitioned node.
    #[command(subcommand)]
    Quarantine(quarantine::QuarantineCommand),
}

impl ClientCommand {
    /// Returns the arguments of a command that an agent can answer.
    fn authorize_args(&self) -> Option<&AuthorizeArgs> {
        match self {
            Self::Authorize(args) | Self::Explain(args) | Self::Plan { args, .. } => Some(args),
            _ => None,
        }
    }
}

/// Subcommands of `tidegate propagation`.
#[derive(Debug, Subcommand)]
pub enum PropagationCommand {
    /// Print changes as they reach each node, until interrupted
    Watch,
    /// List the connected followers of an account, with their lag and staleness
    ///
    /// Exits with 3 if a node did not respond, because its followers are then unknown.
    Followers {
        /// ID of a member account, or of any account for operators [default: the caller's]
        #[arg(long, default_value = "", hide_default_value = true)]
        account: String,
    },
}

/// An authorization request.
#[derive(Debug, Default, clap::Args)]
pub struct AuthorizeArgs {
    /// Action, such as `s3:GetObject`
    action: String,
    /// Resource ARN
    #[arg(default_value = "*")]
    resource: String,
    /// Name or ARN of a user or role [default: the caller]
    #[arg(long)]
    principal: Option<Name>,
    /// ID of an application's user, as a session of the role in --principal
    #[arg(long, value_name = "ID", requires = "principal")]
    subject: Option<String>,
    /// Attribute of the subject or user, available as `aws:PrincipalTag/KEY`; repeatable
    #[arg(long, value_name = "KEY=VALUE", requires = "principal")]
    attribute: Vec<String>,
    /// File with an OIDC token that identifies the subject
    #[arg(long, value_name = "FILE", requires = "principal")]
    #[arg(conflicts_with_all = ["subject", "attribute"])]
    web_identity_token_file: Option<PathBuf>,
    /// File with the resource's policy
    #[arg(long, value_name = "FILE")]
    resource_policy: Option<PathBuf>,
    /// Account that owns the resource [default: the account in its ARN]
    #[arg(long, value_name = "ACCOUNT")]
    resource_owner: Option<String>,
    /// Condition key and value; repeat a key for multiple values
    #[arg(long, value_name = "KEY=VALUE")]
    context: Vec<String>,
    /// Ask a local agent instead of the profile's nodes: `unix:PATH` or `http://127.0.0.1:PORT`
    #[arg(long, value_name = "ADDRESS", env = "TIDEGATE_AGENT")]
    agent: Option<AgentAddress>,
    /// File with the agent's token
    #[arg(long, value_name = "FILE", env = "TIDEGATE_AGENT_TOKEN_FILE")]
    agent_token_file: Option<PathBuf>,
}

/// An authorization request for the caller.
#[derive(Debug, clap::Args)]
pub struct CanIArgs {
    /// Action, such as `s3:GetObject`
    action: String,
    /// Resource ARN
    #[arg(default_value = "*")]
    resource: String,
    /// Condition key and value; repeat a key for multiple values
    #[arg(long, value_name = "KEY=VALUE")]
    context: Vec<String>,
}

impl From<CanIArgs> for AuthorizeArgs {
    fn from(args: CanIArgs) -> Self {
        let CanIArgs { action, resource, context } = args;
        Self { action, resource, context, ..Self::default() }
    }
}

pub(crate) fn format_arrival(a: &PropagationEvent) -> String {
    let node = format!("{} {}", a.node, a.region);
    match (a.upper_bound.map(format_duration), a.estimate.map(format_duration)) {
        (Some(bound), Some(estimate)) => format!("{node} within {bound} (about {estimate})"),
        (Some(bound), None) => format!("{node} within {bound}"),
        // The queried node did not observe the commit, so it has no latency measurement.
        (None, _) => format!("{node} applied"),
    }
}

/// Runs a client command.
pub fn run(command: ClientCommand, globals: &GlobalOptions) -> CommandFuture<'_> {
    Box::pin(async move {
        let agent = command.authorize_args().and_then(|args| args.agent.clone());
        execute(command, globals).await.map_err(|error| match agent {
            Some(address) => at_agent(error, address),
            None => error,
        })
    })
}

async fn execute(command: ClientCommand, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    if let ClientCommand::Quarantine(command) = command {
        return quarantine::run(command, globals).await;
    }
    let is_authorization =
        command.authorize_args().is_some() || matches!(command, ClientCommand::CanI(_));
    globals.allow_only(if is_authorization { READ_OPTIONS } else { &[] })?;
    let client = &connect(&command, globals).await?;
    let mut resolver = Resolver::new(client, globals.consistency.0.clone());
    let principal = match command.authorize_args().and_then(|args| args.principal.as_ref()) {
        Some(name) => Box::pin(resolver.arn(name, Kind::PRINCIPALS)).await?,
        None => String::new(),
    };
    let request = |args: AuthorizeArgs| build_request(args, principal);
    let result = match command {
        ClientCommand::Status => status(client, globals.output).await,
        ClientCommand::Whoami => whoami(client, globals.output).await,
        ClientCommand::Authorize(args) => authorize(client, request(args)?, globals).await,
        ClientCommand::CanI(args) => authorize(client, request(args.into())?, globals).await,
        ClientCommand::Explain(args) => explain(client, request(args)?, globals).await,
        ClientCommand::Plan { args, absent_keys } => {
            plan::run(client, request(args)?, absent_keys, globals).await
        }
        ClientCommand::Wait { token, scope } => {
            let result = follow_propagation(client, &token, &scope, globals).await?;
            let followers = result.followers.iter();
            let followers = followers
                .map(|follower| proto_to_json("tidegate.propagation.v1.FollowerProgress", follower))
                .collect::<Result<Vec<_>, _>>()?;
            let json = serde_json::json!({
                "covered": result.covered, "reached": result.reached, "missing": result.missing,
                "followers": followers,
            });
            print_result(globals.output, &json, || format!("{}\n", summarize(&result)))?;
            Ok(propagation_exit_code(&result))
        }
        ClientCommand::Propagation(PropagationCommand::Watch) => {
            watch(client, globals.output).await
        }
        ClientCommand::Propagation(PropagationCommand::Followers { account }) => {
            list_followers(client, account, globals.output).await
        }
        ClientCommand::Quarantine(command) => quarantine::run(command, globals).await,
    };
    with_name_hint(result, &resolver).await
}

/// Connects to the agent that the command names, which needs no profile, or else to the nodes.
async fn connect(command: &ClientCommand, globals: &GlobalOptions) -> Result<Client, BoxError> {
    if let Some(args) = command.authorize_args()
        && let Some(agent) = &args.agent
    {
        if !globals.at.is_empty() {
            let message = "--at selects a node, but --agent or TIDEGATE_AGENT selects an agent; \
                           remove one of them";
            return Err(usage_error(message));
        }
        if let Some(name) = args.principal.as_ref().filter(|name| name.short().is_some()) {
            return Err(usage_error(format!("an agent cannot look up `{name}`: pass its ARN")));
        }
        let client = Client::connect_agent(agent, args.agent_token_file.as_deref()).await?;
        return Ok(client.with_retries(globals.retries()));
    }
    super::connect(globals).await
}

async fn whoami(client: &Client, format: OutputFormat) -> Result<ExitCode, BoxError> {
    let response = client.send(&GetCallerIdentityRequest {}).await?;
    let response = to_dynamic("tidegate.sts.v1.GetCallerIdentityResponse", &response)?;
    if !print_structured(format, &message_to_json(&response)?)? {
        human::print_fields(&response)?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn status(client: &Client, format: OutputFormat) -> Result<ExitCode, BoxError> {
    let (response, json) = rpc::send(client, GetReplicationStatusRequest {}).await?;
    if print_structured(format, &json)? {
        return Ok(ExitCode::SUCCESS);
    }
    let mut groups = new_table(&["group", "home", "leader", "position", "max staleness"]);
    for g in &response.groups {
        groups.add_row([
            format!("g{}", g.group),
            g.region.clone(),
            if g.leader.is_empty() { "-" } else { &g.leader }.to_owned(),
            g.published.to_string(),
            format_proto_duration(g.staleness_bound.as_ref()),
        ]);
    }
    let mut nodes = new_table(&["node", "region", "alive", "round trip", "positions"]);
    for n in &response.nodes {
        let positions: Vec<String> = n.published.iter().map(|(g, p)| format!("g{g}:{p}")).collect();
        let alive = match (n.alive, n.unknown) {
            (true, _) => "yes",
            (false, true) => "unknown",
            (false, false) => "NO",
        };
        nodes.add_row([
            n.node.clone(),
            n.region.clone(),
            alive.to_owned(),
            format_proto_duration(n.round_trip.as_ref()),
            positions.join(" "),
        ]);
    }
    let mut header = format!("As seen by {} in {}:", response.node, response.region);
    if !response.restored.is_empty() {
        header = format!("This cluster was restored {}.\n{header}", response.restored);
    }
    print(&format!("{header}\n\n{}\n{}", render_table(&groups), render_table(&nodes)))?;
    Ok(ExitCode::SUCCESS)
}

/// Reads an optional file. An empty one is an error, because the API would take it as absent.
fn read_optional(path: Option<&Path>) -> Result<String, UsageError> {
    let Some(path) = path else { return Ok(String::new()) };
    let text = tidegate_files::read_text(path)
        .map_err(|error| UsageError(format!("cannot read {}: {error}", path.display())))?;
    if text.trim().is_empty() {
        return Err(UsageError(format!("{} is empty", path.display())));
    }
    Ok(text.trim_end().to_owned())
}

fn build_subject(args: &AuthorizeArgs) -> Result<Option<ExternalSubject>, UsageError> {
    if args.subject.is_none() && args.attribute.is_empty() {
        return Ok(None);
    }
    let id = args.subject.clone().unwrap_or_default();
    let mut subject = ExternalSubject { id, ..ExternalSubject::default() };
    for pair in &args.attribute {
        let (key, value) = split_pair("attribute", pair)?;
        if subject.attributes.insert(key.to_owned(), value.to_owned()).is_some() {
            return Err(UsageError(format!("the attribute `{key}` can have only one value")));
        }
    }
    Ok(Some(subject))
}

fn build_request(args: AuthorizeArgs, principal: String) -> Result<AuthorizationRequest, BoxError> {
    let mut context: Vec<ContextEntry> = Vec::new();
    for pair in &args.context {
        let (key, value) = split_pair("context entry", pair)?;
        match context.iter_mut().find(|e| e.key == key) {
            Some(entry) => entry.values.push(value.to_owned()),
            None => {
                context.push(ContextEntry { key: key.to_owned(), values: vec![value.to_owned()] });
            }
        }
    }
    // A node would treat an empty field as absent.
    if args.resource_owner.as_deref() == Some("") {
        return Err(usage_error("--resource-owner needs a 12-digit account ID"));
    }
    Ok(AuthorizationRequest {
        include_message: true,
        subject: build_subject(&args)?,
        web_identity_token: read_optional(args.web_identity_token_file.as_deref())?,
        resource_policy: read_optional(args.resource_policy.as_deref())?,
        resource_owner: args.resource_owner.unwrap_or_default(),
        as_caller: args.principal.is_none(),
        principal,
        action: args.action,
        resource: args.resource,
        context,
    })
}

async fn authorize(
    client: &Client,
    request: AuthorizationRequest,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let message =
        AuthorizeRequest { request: Some(request), consistency: globals.consistency.0.clone() };
    let (response, json) = rpc::send(client, message).await?;
    let decision = response.decision.as_ref().ok_or("the response has no decision")?;
    let allowed = decision.effect() == Effect::Allow;
    if print_structured(globals.output, &json)? {
        return Ok(decision_exit_code(allowed));
    }
    let mut text = escape(if allowed { "allowed" } else { &decision.message }).into_owned();
    for s in &decision.statements {
        let sid = if s.sid.is_empty() { String::new() } else { format!(" `{}`", escape(&s.sid)) };
        let (policy, line, column) = (escape(&s.policy), s.line, s.column);
        write!(
            text,
            "\n  by {policy} statement {}{sid} (line {line}, column {column})",
            s.index + 1
        )?;
    }
    if let Some(metadata) = &response.consistency_metadata {
        let age = format_proto_duration(metadata.staleness_bound.as_ref());
        let (node, region) = (&metadata.node, &metadata.region);
        write!(text, "\n  evaluated by {node} in {region}, max staleness {age}")?;
    }
    print(&(text + "\n"))?;
    Ok(decision_exit_code(allowed))
}

async fn explain(
    client: &Client,
    request: AuthorizationRequest,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let message =
        ExplainRequest { request: Some(request), consistency: globals.consistency.0.clone() };
    let (response, json) = rpc::send(client, message).await?;
    print_result(globals.output, &json, || response.text.clone())?;
    let decision = response.decision.ok_or("the response has no decision")?;
    if decision.error.is_some() {
        return Ok(ExitCode::from(exit_code::CHECK_UNKNOWN));
    }
    Ok(decision_exit_code(decision.effect() == Effect::Allow))
}

/// Waits for a change to propagate, printing each arrival to stderr.
async fn follow_propagation(
    client: &Client,
    token: &str,
    scope: &WaitScope,
    globals: &GlobalOptions,
) -> Result<PropagationResult, BoxError> {
    let report = |a: PropagationEvent| notice!("{}", format_arrival(&a));
    Ok(client.wait_for_propagation(token, scope.0.clone(), *globals.timeout, report).await?)
}

fn format_follower(follower: &FollowerProgress) -> String {
    let FollowerProgress { follower_id, name, node, .. } = follower;
    let name = if name.is_empty() { String::new() } else { format!("{}, ", escape(name)) };
    let node = if node.is_empty() { "not connected".to_owned() } else { format!("at {node}") };
    format!("\n  follower {} ({name}{node})", escape(follower_id))
}

/// Lists the nodes and followers that a change has reached or, if the wait timed out, has not.
pub(crate) fn format_targets(result: &PropagationResult) -> String {
    let nodes = if result.covered { &result.reached } else { &result.missing };
    let followers = result.followers.iter().filter(|follower| follower.reached == result.covered);
    nodes.join(" ") + &followers.map(format_follower).collect::<String>()
}

fn summarize(result: &PropagationResult) -> String {
    let heading = if result.covered { "propagated to" } else { "not yet propagated to" };
    format!("{heading}: {}", format_targets(result))
}

fn propagation_exit_code(result: &PropagationResult) -> ExitCode {
    if result.covered {
        return ExitCode::SUCCESS;
    }
    explain_missing(&result.missing);
    ExitCode::from(exit_code::NOT_PROPAGATED)
}

/// Says what to do about the nodes that have not confirmed a change, if there are any.
pub(crate) fn explain_missing(nodes: &[String]) {
    if let Some(node) = nodes.iter().find_map(|name| name.strip_prefix('n')?.parse::<u64>().ok()) {
        notice!(
            "note: a node that has not confirmed may still allow the old access. Run `tidegate \
             doctor`. To give up on n{node}, stop it and run `tidegate cluster decommission \
             {node}`."
        );
    }
}

/// Implements `--show-token` and `--wait` for the change that `token` covers, if there was one.
/// Exits with 3 if it does not propagate in time.
pub(crate) async fn wait(
    client: &Client,
    token: Option<String>,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let Some(token) = token else { return Ok(ExitCode::SUCCESS) };
    if globals.show_token && matches!(globals.output, OutputFormat::Table) {
        print(&format!("token  {token}\n"))?;
    }
    let Some(scope) = &globals.wait else { return Ok(ExitCode::SUCCESS) };
    let result = follow_propagation(client, &token, scope, globals)
        .await
        .inspect_err(|_| notice!("note: the change was applied, but waiting for it failed"))?;
    eprint(&format!("{}\n", summarize(&result)));
    Ok(propagation_exit_code(&result))
}

async fn watch(client: &Client, format: OutputFormat) -> Result<ExitCode, BoxError> {
    let show = |event: WatchPropagationResponse| {
        if event.skipped > 0 {
            notice!("skipped {} events to keep up", event.skipped);
        }
        let json = proto_to_json("tidegate.propagation.v1.WatchPropagationResponse", &event)?;
        if !print_structured_item(format, &json)? {
            let arrival = event.arrival.map_or("unknown".into(), |a| format_arrival(&a.into()));
            print(&format!("g{} revision {} at {arrival}\n", event.group, event.revision))?;
        }
        Ok(())
    };
    super::stream::follow(client, async || client.watch_propagation().await, show).await?;
    Ok(ExitCode::SUCCESS)
}

async fn list_followers(
    client: &Client,
    account_id: String,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    let mut request = ListFollowersRequest { account_id, page_size: 1_000, ..Default::default() };
    let mut all = client.send(&request).await?;
    while !all.next_page_token.is_empty() {
        request.page_token = all.next_page_token;
        let page = client.send(&request).await?;
        all.followers.extend(page.followers);
        all.unreachable_nodes.extend(page.unreachable_nodes);
        all.next_page_token = page.next_page_token;
    }
    all.unreachable_nodes.sort();
    all.unreachable_nodes.dedup();
    let json = proto_to_json("tidegate.propagation.v1.ListFollowersResponse", &all)?;
    if !print_structured(format, &json)? {
        let mut rows =
            new_table(&["follower", "name", "node", "region", "lag", "max staleness", "principal"]);
        for follower in all.followers {
            rows.add_row([
                follower.follower_id,
                follower.name,
                follower.node,
                follower.region,
                format_proto_duration(follower.lag.as_ref()),
                format_proto_duration(follower.staleness_bound.as_ref()),
                follower.principal_arn,
            ]);
        }
        print(&render_table(&rows))?;
    }
    if all.unreachable_nodes.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    notice!("no response from {}: their followers are unknown", all.unreachable_nodes.join(" "));
    Ok(ExitCode::from(exit_code::NOT_PROPAGATED))
}
