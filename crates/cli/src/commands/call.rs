//! Executes a generated command: builds the request, paginates, and prints the response.

use std::{path::Path, process::ExitCode, time::Duration};

use clap::ArgMatches;
use prost::Message;
use prost_reflect::{
    DynamicMessage, Kind as FieldKind, MessageDescriptor, MethodDescriptor, ReflectMessage, Value,
};
use tidegate_base::shell;
use tidegate_client::Client;
use tidegate_proto::{
    common::v1::{AtLeastAsFresh, Consistency, consistency::Mode},
    propagation::v1::{Followers, Nodes, Scope, scope::Scope as ScopeKind},
};

use super::{
    BoxError, GlobalOptions,
    client::wait,
    connect, credentials, human, migration, new_user,
    output::{self, message_to_json, notice, print_structured, string_field},
    refresh,
    report::{UsageError, exit_code, usage_error, with_name_hint},
    rpc, verb_names,
    verbs::{ArgKind, Verb},
    voter_change::VoterChange,
};
use crate::{files::read_input, names::Resolver};

const PAGE_SIZE: u32 = 1_000;
const NO_SUCH_FIELD: &str = "field not found in the protobuf descriptors";

pub(crate) fn wire_duration(d: Duration) -> prost_types::Duration {
    let seconds = i64::try_from(d.as_secs()).unwrap_or(i64::MAX);
    prost_types::Duration { seconds, nanos: i32::try_from(d.subsec_nanos()).unwrap_or(0) }
}

/// Parsed `--consistency` value. `None` means eventual.
#[derive(Clone, Debug, PartialEq)]
pub struct ConsistencyArg(pub Option<Consistency>);

/// Parsed `--wait` scope. `None` means all nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct WaitScope(pub(crate) Option<Scope>);

/// Parses the value of `--consistency`.
pub(crate) fn parse_consistency(text: &str) -> Result<ConsistencyArg, BoxError> {
    let mode = match text.split_once(':') {
        None if text == "eventual" => return Ok(ConsistencyArg(None)),
        None if text == "strong" => Mode::Strong(true),
        Some(("at-least-as-fresh", consistency_token)) => Mode::AtLeastAsFresh(AtLeastAsFresh {
            tokens: consistency_token.split(',').map(str::to_owned).collect(),
        }),
        Some(("bounded", age)) => {
            Mode::Bounded(wire_duration(tidegate_base::duration::parse(age)?))
        }
        _ => return Err("expected eventual, strong, bounded:2s or at-least-as-fresh:TOKEN".into()),
    };
    Ok(ConsistencyArg(Some(Consistency { mode: Some(mode) })))
}

/// Parses the value of `--wait`.
pub(crate) fn parse_wait_scope(text: &str) -> Result<WaitScope, BoxError> {
    let scope = match text.split_once(':') {
        None if text == "all" => return Ok(WaitScope(None)),
        None if text == "quorum" => ScopeKind::QuorumOfEachRegion(true),
        None if text == "followers" => ScopeKind::Followers(Followers::default()),
        Some(("followers", account)) => ScopeKind::Followers(Followers {
            account_id: account.to_owned(),
            follower_ids: Vec::new(),
        }),
        Some(("region", region)) => ScopeKind::Region(region.to_owned()),
        Some(("nodes", nodes)) => {
            let number = |n: &str| {
                n.trim_start_matches('n')
                    .parse::<u64>()
                    .map_err(|_| format!("invalid node name `{n}`"))
            };
            ScopeKind::Nodes(Nodes {
                nodes: nodes.split(',').map(number).collect::<Result<_, _>>()?,
            })
        }
        _ => return Err("expected all, followers, quorum, region:NAME or nodes:n4,n5".into()),
    };
    Ok(WaitScope(Some(Scope { scope: Some(scope) })))
}

/// Rejects a secret that was passed in place of its file, without printing it.
fn check_secret_file(field: &str, path: &str) -> Result<(), BoxError> {
    let is_secret = ["password", "secret", "seed"].iter().any(|word| field.contains(word));
    if is_secret && path != "-" && !crate::redact::is_path(path, Path::new(".")) {
        return Err(format!("no such file: pass the {field} in a file, or - for stdin").into());
    }
    Ok(())
}

/// Parses a command-line argument as a protobuf field value.
fn parse_value(kind: &FieldKind, name: &str, text: &str) -> Result<Value, BoxError> {
    let invalid = |expected: &str| {
        usage_error(format!("invalid value `{text}` for {name}: expected a {expected}"))
    };
    Ok(match kind {
        FieldKind::String => Value::String(text.to_owned()),
        FieldKind::Uint32 => Value::U32(text.parse().map_err(|_| invalid("number"))?),
        FieldKind::Uint64 => {
            Value::U64(text.trim_start_matches('n').parse().map_err(|_| invalid("number"))?)
        }
        FieldKind::Double => Value::F64(text.parse().map_err(|_| invalid("number"))?),
        FieldKind::Bool => Value::Bool(text == "true"),
        FieldKind::Message(descriptor) if descriptor.full_name() == "google.protobuf.Duration" => {
            let time = tidegate_base::duration::parse(text)
                .map_err(|_| invalid("duration such as 40ms"))?;
            let bytes = wire_duration(time).encode_to_vec();
            Value::Message(DynamicMessage::decode(descriptor.clone(), bytes.as_slice())?)
        }
        FieldKind::Message(descriptor) if descriptor.full_name() == "google.protobuf.Timestamp" => {
            let millis = tidegate_base::parse_date(text)
                .ok_or_else(|| invalid("date such as 2030-03-31 or 2030-03-31T17:00Z"))?;
            let time = prost_types::Timestamp { seconds: millis / 1000, nanos: 0 };
            let bytes = time.encode_to_vec();
            Value::Message(DynamicMessage::decode(descriptor.clone(), bytes.as_slice())?)
        }
        other => return Err(format!("{name} has unsupported type {other:?}").into()),
    })
}

fn set_field(
    message: &mut DynamicMessage,
    path: &str,
    name: &str,
    text: &str,
) -> Result<(), BoxError> {
    if let Some((head, rest)) = path.split_once('.') {
        let inner = message.get_field_by_name_mut(head).and_then(Value::as_message_mut);
        return set_field(inner.ok_or(NO_SUCH_FIELD)?, rest, name, text);
    }
    let field = message.descriptor().get_field_by_name(path).ok_or(NO_SUCH_FIELD)?;
    if field.is_list() {
        let items = text.split(',').map(|item| parse_value(&field.kind(), name, item.trim()));
        message.set_field(&field, Value::List(items.collect::<Result<_, _>>()?));
        return Ok(());
    }
    message.set_field(&field, parse_value(&field.kind(), name, text)?);
    Ok(())
}

/// Splits `KEY=VALUE`. `noun` names the argument in the error.
pub(super) fn split_pair<'a>(noun: &str, text: &'a str) -> Result<(&'a str, &'a str), UsageError> {
    let invalid = || UsageError(format!("invalid {noun} `{text}`: expected KEY=VALUE"));
    text.split_once('=').ok_or_else(invalid)
}

fn parse_tags<'a>(
    descriptor: &MessageDescriptor,
    args: impl Iterator<Item = &'a String>,
) -> Result<Value, BoxError> {
    let mut tags = Vec::new();
    for text in args {
        let (key, value) = split_pair("tag", text)?;
        let mut tag = DynamicMessage::new(descriptor.clone());
        tag.set_field_by_name("key", Value::String(key.to_owned()));
        tag.set_field_by_name("value", Value::String(value.to_owned()));
        tags.push(Value::Message(tag));
    }
    Ok(Value::List(tags))
}

/// Builds the request from the command-line arguments, except for the names in [`verb_names`].
fn build_request(
    verb: &Verb,
    descriptor: &MessageDescriptor,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<DynamicMessage, BoxError> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in verb.fields.iter().filter(|field| verb.name_use(field).is_none()) {
        match field.kind {
            ArgKind::Flag | ArgKind::NegatedFlag | ArgKind::RequiredFlag => {
                if matches.get_flag(field.name) {
                    set_field(&mut message, field.path, field.name, "true")?;
                }
            }
            ArgKind::Tags => {
                let tags_field = descriptor.get_field_by_name(field.path).ok_or(NO_SUCH_FIELD)?;
                let FieldKind::Message(tag) = tags_field.kind() else {
                    return Err("tags field is not a message type".into());
                };
                let tags = matches.get_many::<String>(field.name).into_iter().flatten();
                message.set_field(&tags_field, parse_tags(&tag, tags)?);
            }
            ArgKind::LocalFile | ArgKind::LocalOption | ArgKind::LocalFlag => {}
            ArgKind::File | ArgKind::FileOption | ArgKind::OptionalFileOption => {
                if let Some(path) = matches.get_one::<String>(field.name) {
                    check_secret_file(field.path, path)?;
                    let text = read_input(Path::new(path))?;
                    // The server cannot tell an empty value from an omitted option.
                    if text.is_empty() && field.kind == ArgKind::OptionalFileOption {
                        return Err(usage_error(format!("the file for --{} is empty", field.name)));
                    }
                    set_field(&mut message, field.path, field.name, &text)?;
                }
            }
            ArgKind::Required | ArgKind::Optional | ArgKind::Option | ArgKind::RequiredOption => {
                if let Some(text) = matches.get_one::<String>(field.name) {
                    set_field(&mut message, field.path, field.name, text)?;
                }
            }
        }
    }
    let require_field = |field: &str, option: &str| match descriptor.get_field_by_name(field) {
        Some(_) => Ok(()),
        None => {
            Err(usage_error(format!("`{} {}` does not support {option}", verb.noun, verb.name)))
        }
    };
    if globals.request_id.is_some() {
        require_field("request_id", "--request-id")?;
    }
    if globals.show_token {
        require_field("request_id", "--show-token")?;
    }
    if globals.wait.is_some() {
        require_field("request_id", "--wait because it is read-only")?;
    }
    if descriptor.get_field_by_name("request_id").is_some() {
        let name = globals.request_id_or_random();
        message.set_field_by_name("request_id", Value::String(name));
    }
    if globals.dry_run {
        require_field("validate_only", "--dry-run")?;
        message.set_field_by_name("validate_only", Value::Bool(true));
    }
    if let Some(consistency) = &globals.consistency.0 {
        require_field("consistency", "--consistency")?;
        let consistency = output::to_dynamic("tidegate.common.v1.Consistency", consistency)?;
        message.set_field_by_name("consistency", Value::Message(consistency));
    }
    Ok(message)
}

/// Fetches pages until the list ends or the limit is reached. Returns the last page with all items
/// merged into it.
async fn fetch_pages(
    client: &Client,
    method: &MethodDescriptor,
    mut request: DynamicMessage,
    list: &str,
    max_items: usize,
) -> Result<DynamicMessage, BoxError> {
    let mut all: Vec<Value> = Vec::new();
    loop {
        let remaining = u32::try_from(max_items.saturating_sub(all.len())).unwrap_or(u32::MAX);
        if request.descriptor().get_field_by_name("page_size").is_some() {
            request.set_field_by_name("page_size", Value::U32(PAGE_SIZE.min(remaining)));
        }
        let mut response = rpc::send_dynamic(client, method, &request).await?;
        if let Some(Value::List(items)) = response.get_field_by_name(list).as_deref() {
            all.extend(items.iter().cloned());
        }
        match string_field(&response, "next_page_token") {
            Some(next) if all.len() < max_items => {
                request.set_field_by_name("page_token", Value::String(next));
            }
            next => {
                truncate_list(&mut all, next.is_some(), max_items);
                response.set_field_by_name(list, Value::List(all));
                return Ok(response);
            }
        }
    }
}

/// Applies `--max-items`, with a warning if that omits items or pages.
pub(super) fn truncate_list<T>(items: &mut Vec<T>, has_next_page: bool, max_items: usize) {
    if has_next_page || items.len() > max_items {
        notice!("showing the first {max_items} items; use --max-items to see more");
    }
    items.truncate(max_items);
}

/// Executes a command that has no names on one node, and returns the response without printing it.
pub(crate) async fn execute(
    client: &Client,
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<DynamicMessage, BoxError> {
    let method = rpc::method(verb.method)?;
    let request = build_request(verb, &method.input(), matches, globals)?;
    send(client, verb, &method, request, globals).await
}

async fn send(
    client: &Client,
    verb: &Verb,
    method: &MethodDescriptor,
    request: DynamicMessage,
    globals: &GlobalOptions,
) -> Result<DynamicMessage, BoxError> {
    if verb.list.0.is_empty() {
        rpc::send_dynamic(client, method, &request).await
    } else {
        fetch_pages(client, method, request, verb.list.0, globals.max_items).await
    }
}

/// Prints the response to a dry run. `names` are the resolved names in the request.
fn print_dry_run(
    verb: &Verb,
    names: &[(&str, String)],
    response: &DynamicMessage,
    globals: &GlobalOptions,
) -> Result<(), BoxError> {
    let json = globals.mark_dry_run(message_to_json(response)?);
    if !print_structured(globals.output, &json)? {
        human::print_fields(response)?;
        let sent = names.iter().filter(|(path, _)| !matches!(*path, "" | "path"));
        let words = [verb.noun, verb.name].into_iter().chain(sent.map(|(_, name)| name.as_str()));
        let command = words.map(shell::quote).collect::<Vec<_>>().join(" ");
        output::print(&format!("dry run, nothing changed: `{command}` would succeed\n"))?;
    }
    if globals.save_profile.is_some() {
        notice!("note: a dry run saves no profile");
    }
    Ok(())
}

/// Returns a command's request without sending it.
pub(crate) fn request<M: Message + Default>(
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<M, BoxError> {
    Ok(build_request(verb, &rpc::method(verb.method)?.input(), matches, globals)?.transcode_to()?)
}

/// Executes a command and prints the response. With `--wait`, then waits for it to propagate.
pub(crate) async fn run(
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    Box::pin(run_on(&connect(globals).await?, verb, matches, globals)).await
}

/// Like [`run`], with the given client.
pub(super) async fn run_on(
    client: &Client,
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    if let Some(path) = &globals.save_profile {
        credentials::check_can_save(verb, path)?;
    }
    let method = rpc::method(verb.method)?;
    let mut request = build_request(verb, &method.input(), matches, globals)?;
    let mut resolver = match method.input().get_field_by_name("request_id") {
        Some(_) => Resolver::for_write(client),
        None => Resolver::new(client, globals.consistency.0.clone()),
    };
    let names = Box::pin(verb_names::resolve(&mut resolver, verb, matches)).await?;
    let mut attach = None;
    for (path, value) in &names {
        match *path {
            "" => attach = Some(value.as_str()),
            path => set_field(&mut request, path, path, value)?,
        }
    }
    let is_compound = attach.is_some() || globals.save_profile.is_some();
    let result = if verb.method == credentials::CREATE_USER && is_compound {
        Box::pin(new_user::create(client, &request, attach, globals)).await
    } else {
        send(client, verb, &method, request, globals).await
    };
    let mut response = with_name_hint(result, &resolver).await?;
    if globals.dry_run {
        print_dry_run(verb, &names, &response, globals)?;
        return Ok(ExitCode::SUCCESS);
    }
    let saved = match &globals.save_profile {
        Some(path) => credentials::save(&mut response, &globals.profile, path),
        None => Ok(()),
    };
    if !print_structured(globals.output, &message_to_json(&response)?)? {
        let (list, columns) = verb.list;
        match response.get_field_by_name(list).as_deref() {
            Some(Value::List(items)) => human::print_list(items, columns)?,
            _ => human::print_fields(&response)?,
        }
    }
    // A secret that was not saved has now been printed.
    saved?;
    let token = string_field(&response, "metadata.token");
    let mut code = wait(client, token.clone(), globals).await?;
    if verb.method == migration::METHOD {
        client.observe_token(token.as_deref().unwrap_or_default());
        if !Box::pin(migration::wait(client, verb, matches, globals)).await? {
            code = ExitCode::from(exit_code::NOT_PROPAGATED);
        }
    }
    if let Some(change) = VoterChange::of_command(verb, matches, globals)? {
        // A view from before the change would look as if another command had replaced it.
        client.observe_token(&token.unwrap_or_default());
        if !Box::pin(change.wait(client, *globals.timeout)).await? {
            code = ExitCode::from(exit_code::NOT_PROPAGATED);
        }
    }
    if verb.noun == "cluster" {
        refresh::after_change(client, &globals.profile).await;
    }
    Ok(code)
}
