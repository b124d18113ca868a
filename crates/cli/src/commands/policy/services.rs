//! The options that give the policy commands an account's service definitions.

use std::path::PathBuf;

use tidegate_policy::catalog::{ServiceDefinition, ServiceDefinitions};
use tidegate_proto::definition::v1::ListServiceDefinitionsRequest;

use crate::commands::{BoxError, GlobalOptions, connect, report::usage_error, service};

/// The option of the commands that reject actions that are in no catalog.
#[derive(Debug, clap::Args)]
pub(super) struct CatalogArgs {
    /// Accept actions that are newer than the built-in catalog
    ///
    /// A misspelled action is then analyzed as written. For your own services, use --service.
    #[arg(long)]
    pub(super) allow_unknown_actions: bool,
}

/// The sources of service definitions.
#[derive(Debug, clap::Args)]
pub(super) struct ServiceArgs {
    /// Definition of one of your own services (repeatable)
    ///
    /// See docs/guides/service-definitions.md.
    #[arg(long = "service", value_name = "FILE")]
    service_files: Vec<PathBuf>,
    /// Read your account's service definitions from the cluster
    ///
    /// A --service file replaces the stored definition with the same prefix.
    #[arg(long)]
    pub(super) online: bool,
}

impl ServiceArgs {
    pub(super) async fn load(
        &self,
        globals: &GlobalOptions,
    ) -> Result<ServiceDefinitions, BoxError> {
        let mut definitions = ServiceDefinitions::default();
        if self.online {
            let consistency = globals.consistency.0.clone();
            let request = ListServiceDefinitionsRequest { consistency };
            let response = connect(globals).await?.send(&request).await?;
            for stored in response.definitions {
                definitions.insert(ServiceDefinition::parse_stored(&stored.document)?);
            }
        }
        let mut prefixes = Vec::new();
        for path in &self.service_files {
            let (definition, _) = service::read(path)?;
            let prefix = definition.prefix().to_owned();
            if prefixes.contains(&prefix) {
                return Err(usage_error(format!("two --service files define `{prefix}`")));
            }
            prefixes.push(prefix);
            definitions.insert(definition);
        }
        Ok(definitions)
    }
}
