//! The account's own services: a list, and one service's actions, resource types and keys.

use tidegate_policy::catalog::ServiceDefinition;
use tidegate_proto::definition::v1 as pb;

use crate::{
    command::Command,
    context::{PageContext, decode_error},
    html::Html,
    layout::{DetailPage, Page},
    node::ConsoleError,
    request::link,
    section::{Row, Section},
};

const LIST: &str = "/tidegate.definition.v1.DefinitionService/ListServiceDefinitions";
const GET: &str = "/tidegate.definition.v1.DefinitionService/GetServiceDefinition";

fn parse(stored: &pb::ServiceDefinition) -> Result<ServiceDefinition, ConsoleError> {
    ServiceDefinition::parse_stored(&stored.document)
        .map_err(|error| ConsoleError::new("InternalFailure", error.to_string()))
}

/// Appends a description, which may be empty.
fn described(text: &str, description: &str) -> String {
    if description.is_empty() { text.to_owned() } else { format!("{text}: {description}") }
}

pub(crate) async fn list(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let request = pb::ListServiceDefinitionsRequest::default();
    let response: pb::ListServiceDefinitionsResponse = ctx.grpc(LIST, &request).await?;
    let mut section = Section::new("This account");
    for stored in &response.definitions {
        let url = link("/service", &[("name", &stored.prefix)]);
        section
            .rows
            .push(Row::new(&stored.prefix, parse(stored)?.description()).linked_if_open(ctx, url));
    }
    let lead = "Your own services. Policies for them are checked like policies for AWS services.";
    let sections = vec![
        section.into_html_or("No service definitions. Add one with tidegate service put."),
        Html::render(&Command::new("tidegate service list")),
    ];
    Ok(DetailPage::new("Service definitions", lead, sections).into())
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let prefix = ctx.query("name").to_owned();
    let request = pb::GetServiceDefinitionRequest { prefix, consistency: None };
    let response: pb::GetServiceDefinitionResponse = ctx.grpc(GET, &request).await?;
    let definition = parse(&response.definition.ok_or_else(decode_error)?)?;
    let prefix = definition.prefix();
    let mut actions = Section::new("Actions");
    actions.rows.extend(definition.actions().map(|(name, level, description)| {
        let action = format!("{prefix}:{name}");
        let url = link("/simulator", &[("action", &action)]);
        Row::new(action, described(&level.to_string(), description)).linked_if_open(ctx, url)
    }));
    let mut types = Section::new("Resource types");
    types.rows.extend(
        definition.resource_types().map(|(name, arn, text)| Row::new(name, described(arn, text))),
    );
    let mut keys = Section::new("Condition keys");
    keys.rows.extend(definition.condition_keys().map(|(key, description)| {
        let list = if key.multivalued { "ArrayOf" } else { "" };
        Row::new(key.name, described(&format!("{list}{}", key.value_type), description))
    }));
    let sections = vec![
        actions.into_html(),
        types.into_html_or("No resource types."),
        keys.into_html_or("No condition keys."),
        Html::render(&Command::new("tidegate service get").value("", prefix)),
    ];
    Ok(DetailPage::new(prefix, definition.description(), sections).into())
}
