//! `tidegate service`: manages the definitions of an account's own services.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Subcommand;
use serde_json::Value;
use tidegate_policy::catalog::ServiceDefinition;
use tidegate_proto::{common::v1::ResponseMetadata, definition::v1 as pb};

use super::{
    BoxError, GlobalOptions, READ_OPTIONS, WRITE_OPTIONS, client, connect,
    document::pretty_print,
    human::{new_table, render_table},
    output::{print, print_result, print_structured},
    rpc,
};
use crate::files::read_input;

/// Subcommands of `tidegate service`.
#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Create or replace a service definition
    ///
    /// See docs/guides/service-definitions.md for the format.
    Put {
        /// JSON file, or - for stdin
        file: PathBuf,
    },
    /// Print a service definition
    Get {
        /// Service prefix, such as `docs`
        prefix: String,
    },
    /// List the account's service definitions
    List,
    /// Delete a service definition
    ///
    /// Policies for the service keep working.
    Delete {
        /// Service prefix, such as `docs`
        prefix: String,
    },
}

/// Reads and validates a definition file. Returns its text too.
pub(super) fn read(path: &Path) -> Result<(ServiceDefinition, String), BoxError> {
    let text = read_input(path)?;
    let parsed = ServiceDefinition::parse(&text).map_err(|e| format!("{}: {e}", path.display()))?;
    Ok((parsed, text))
}

pub(crate) async fn run(
    command: ServiceCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let is_read = matches!(command, ServiceCommand::Get { .. } | ServiceCommand::List);
    globals.allow_only(if is_read { READ_OPTIONS } else { WRITE_OPTIONS })?;
    let request_id = globals.request_id_or_random();
    let (validate_only, consistency) = (globals.dry_run, globals.consistency.0.clone());
    match command {
        ServiceCommand::Put { file } => {
            let (_, document) = read(&file)?;
            let request = pb::PutServiceDefinitionRequest { document, request_id, validate_only };
            let client = connect(globals).await?;
            let (response, json) = rpc::send(&client, request).await?;
            let summary = format!("defined service {}", response.prefix);
            finish_write(&client, &json, &summary, response.metadata, globals).await
        }
        ServiceCommand::Delete { prefix } => {
            let summary = format!("deleted service {prefix}");
            let request = pb::DeleteServiceDefinitionRequest { prefix, request_id, validate_only };
            let client = connect(globals).await?;
            let (response, json) = rpc::send(&client, request).await?;
            finish_write(&client, &json, &summary, response.metadata, globals).await
        }
        ServiceCommand::Get { prefix } => {
            let request = pb::GetServiceDefinitionRequest { prefix, consistency };
            let (response, json) = rpc::send(&connect(globals).await?, request).await?;
            if !print_structured(globals.output, &json)? {
                let document =
                    response.definition.ok_or("the response has no definition")?.document;
                print(&format!("{}\n", pretty_print(document.trim())))?;
            }
            Ok(ExitCode::SUCCESS)
        }
        ServiceCommand::List => {
            let request = pb::ListServiceDefinitionsRequest { consistency };
            let (response, json) = rpc::send(&connect(globals).await?, request).await?;
            if !print_structured(globals.output, &json)? {
                print(&to_table(&response.definitions)?)?;
            }
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Prints the result of a write, and waits for it to propagate if `--wait` is set.
pub(super) async fn finish_write(
    client: &tidegate_client::Client,
    json: &Value,
    summary: &str,
    metadata: Option<ResponseMetadata>,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let summary =
        if globals.dry_run { "dry run, nothing changed: the change is valid" } else { summary };
    print_result(globals.output, &globals.mark_dry_run(json.clone()), || format!("{summary}\n"))?;
    client::wait(client, metadata.map(|metadata| metadata.token), globals).await
}

fn to_table(definitions: &[pb::ServiceDefinition]) -> Result<String, BoxError> {
    if definitions.is_empty() {
        return Ok("no service definitions\n".to_owned());
    }
    let mut table =
        new_table(&["prefix", "actions", "resource types", "condition keys", "description"]);
    for stored in definitions {
        let definition = ServiceDefinition::parse_stored(&stored.document)?;
        table.add_row([
            definition.prefix().to_owned(),
            definition.actions().count().to_string(),
            definition.resource_types().count().to_string(),
            definition.condition_keys().count().to_string(),
            definition.description().to_owned(),
        ]);
    }
    Ok(render_table(&table))
}
