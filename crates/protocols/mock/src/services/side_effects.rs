//! Operations that can affect a resource other than the one that they name.
//!
//! Most of these effects are moto's, and AWS does not have them. Each check either requires a
//! permission on the other resource too, or fails the request as AWS would. The first permission of
//! a request is always the one on the resource that it names.

use tidegate_gateway_protocol::{Error, ErrorKind, Permission, Scope};

use super::{
    convert::Evaluator,
    invalid,
    lookup::{Found, PRIMARY_REGION, Stop, Subject, is_projected},
    names,
    probe::Probe,
    quote,
    template::{PERMISSIONS_MAX, add_distinct, too_many},
    unmapped,
    value::Value,
};

impl Evaluator<'_> {
    /// Adds permissions to those of the operation's rules, or keeps the request from being
    /// forwarded.
    pub(super) fn check_side_effects(&self, permissions: &mut Vec<Permission>) -> Result<(), Stop> {
        match self.request.service() {
            "cloudformation" => self.check_stack_request(permissions)?,
            "kms" if self.request.operation() == "ReplicateKey" => {
                self.check_key_replication(permissions)?;
            }
            "lambda" if self.request.operation().ends_with("FunctionEventInvokeConfig") => {
                add_function_permission(permissions);
            }
            "secretsmanager" => self.add_replica_permissions(permissions)?,
            _ => {}
        }
        if self.request.is_for_moto {
            self.check_moto_side_effects(permissions)?;
        }
        Ok(())
    }

    fn check_moto_side_effects(&self, permissions: &mut Vec<Permission>) -> Result<(), Stop> {
        match (self.request.service(), self.request.operation()) {
            ("dynamodb", "Query" | "Scan") => self.check_index_filters(permissions)?,
            (
                "kms",
                "CreateAlias" | "DeleteAlias" | "UpdateAlias" | "CreateGrant" | "ListGrants"
                | "RetireGrant" | "RevokeGrant",
            ) => self.add_key_replica_permissions(permissions)?,
            ("kms", "CancelKeyDeletion" | "DisableKey" | "EnableKey") => {
                self.check_key_state(permissions)?;
            }
            ("kms", "ReplicateKey") => self.add_replica_alias_permissions(permissions)?,
            ("secretsmanager", "CreateSecret") => self.check_pending_version()?,
            ("secretsmanager", "UpdateSecretVersionStage") => self.check_primary()?,
            // moto replaces the attributes of an existing application, including its credentials.
            ("sns", "CreatePlatformApplication") => {
                if let Some(create) = permissions.first().cloned() {
                    let action = "sns:SetPlatformApplicationAttributes".to_owned();
                    permissions.push(Permission { action, ..create });
                }
            }
            ("sns", "Subscribe") => self.check_repeated_subscription()?,
            // moto keeps an empty record for a missing parameter, and then fails to list any.
            ("ssm", "LabelParameterVersion" | "UnlabelParameterVersion") => {
                if let Err(error) = self.pin_parameter()? {
                    self.fail(error, ());
                }
            }
            // moto would rename `/a` to `a`, or the reverse, and the parameter would lose its tags.
            ("ssm", "PutParameter") if self.overwrites_top_level_parameter()? => {
                if let Err(error) = self.pin_parameter()? {
                    self.fail_if_unavailable(error);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Fails the request with one of the service's own client errors.
    fn reject(&self, code: &'static str, message: impl Into<String>) {
        self.fail(Error::service(400, code, message), ());
    }

    /// Fails the request if a look-up had no result, but not if it found that nothing exists.
    fn fail_if_unavailable(&self, error: Error) {
        if error.kind == ErrorKind::Unavailable {
            self.fail(error, ());
        }
    }

    /// moto applies legacy conditions to the table's whole item, so they would reveal attributes
    /// that the index does not project.
    fn check_index_filters(&self, permissions: &[Permission]) -> Result<(), Stop> {
        let Some(first) = permissions.first() else { return Ok(()) };
        let (table, index) = names::table(&first.resource)?;
        if index.is_empty() {
            return Ok(());
        }
        for member in ["KeyConditions", "QueryFilter", "ScanFilter"] {
            let Some(conditions) = self.request.member(member)? else { continue };
            let Some(schema) = self.look_up_all(Subject::Table(table.to_owned()))? else { break };
            let mut attributes = conditions.map()?.keys();
            if let Some(name) = attributes.find(|name| !is_projected(schema, index, name)) {
                let message = format!("The index does not project the attribute {}", quote(name));
                self.fail(invalid(message), ());
            }
        }
        Ok(())
    }

    fn check_key_replication(&self, permissions: &[Permission]) -> Result<(), Error> {
        let region = self.request.replica_region()?.unwrap_or_default();
        Scope { region, ..self.scope }.check_region()?;
        // moto would fail, but leave a copy of the key in the other region.
        if !permissions.first().is_some_and(|key| key.resource.contains(":key/mrk-")) {
            let message = "Only a multi-Region key can be replicated.";
            self.reject("UnsupportedOperationException", message);
        }
        Ok(())
    }

    /// moto gives a replica the aliases of its key. It also replicates a single-Region key, and
    /// keeps no record of where to.
    fn add_replica_alias_permissions(&self, permissions: &mut Vec<Permission>) -> Result<(), Stop> {
        let Some(key) = permissions.first().map(|key| key.resource.clone()) else { return Ok(()) };
        if self.look_up_all(Subject::KeyRegions(key.clone()))?.is_some_and(Found::is_empty) {
            self.reject(
                "UnsupportedOperationException",
                format!("{key} is not a multi-Region key"),
            );
        }

        let Some(aliases) = self.look_up_all(Subject::KeyAliases(key))? else { return Ok(()) };
        let region = self.request.replica_region()?.unwrap_or_default();
        for alias in aliases.keys() {
            let resource = names::arn(Scope { region, ..self.scope }, "kms", alias);
            permissions.push(Permission::new("kms:CreateAlias", resource));
        }
        Ok(())
    }

    /// moto ignores a key's state, so `CancelKeyDeletion` would disable a key that is in use, and
    /// `EnableKey` or `DisableKey` would cancel a deletion.
    fn check_key_state(&self, permissions: &[Permission]) -> Result<(), Stop> {
        let Some(key) = permissions.first().map(|key| &key.resource) else { return Ok(()) };
        let must_be_pending = self.request.operation() == "CancelKeyDeletion";
        match self.look_up(Subject::KeyState(key.clone()), "")? {
            Ok(state) if (state == "PendingDeletion") == must_be_pending => {}
            Ok(state) => {
                self.reject("KMSInvalidStateException", format!("{key} is in the state {state}"));
            }
            Err(error) => self.fail(error, ()),
        }
        Ok(())
    }

    /// Repeats the permissions for an alias or a grant in each region that its keys are in, because
    /// a key and its replicas share their aliases and grants in moto.
    fn add_key_replica_permissions(&self, permissions: &mut Vec<Permission>) -> Result<(), Stop> {
        let (keys, aliases): (Vec<_>, Vec<_>) = permissions
            .iter()
            .cloned()
            .partition(|permission| permission.resource.contains(":key/"));
        for key in &keys {
            let regions = self.look_up_all(Subject::KeyRegions(key.resource.clone()))?;
            for region in regions.into_iter().flat_map(Found::keys) {
                for permission in aliases.iter().chain([key]) {
                    let resource = permission.resource.replacen(self.scope.region, region, 1);
                    add_distinct(permissions, Permission { resource, ..permission.clone() });
                }
            }
        }
        Ok(())
    }

    /// moto applies the attributes of `Subscribe` to an existing subscription. AWS rejects them
    /// unless the subscription already has them.
    fn check_repeated_subscription(&self) -> Result<(), Stop> {
        let requested = self.request.member("Attributes")?.filter(|value| !value.is_empty());
        let Some(requested) = requested else { return Ok(()) };
        let Some(current) = self.existing_subscription()? else { return Ok(()) };
        for (name, value) in requested.entries()? {
            let value = value.map(Value::text).transpose()?;
            if current.get(name).map(String::as_str) != Some(value.unwrap_or_default()) {
                let message = "Invalid parameter: Attributes Reason: Subscription already exists \
                    with different attributes";
                self.reject("InvalidParameter", message);
            }
        }
        Ok(())
    }

    /// Returns the attributes of the subscription with the request's topic, protocol and endpoint.
    fn existing_subscription(&self) -> Result<Option<&Found>, Stop> {
        let topic = self.request.text("TopicArn")?.unwrap_or_default();
        let protocol = self.request.text("Protocol")?.unwrap_or_default();
        let endpoint = self.request.text("Endpoint")?.unwrap_or_default();
        let key = format!("{protocol} {endpoint}");

        let mut token = None;
        // Each page is a look-up, so this ends with a result unless the upstream repeats a token.
        for _ in 0..=self.found.len() {
            let subject = Subject::Subscriptions { topic: topic.to_owned(), token };
            let Some(page) = self.look_up_all(subject)? else { return Ok(None) };
            if let Some(arn) = page.get(&key) {
                return self.look_up_all(Subject::Subscription(arn.clone()));
            }
            // The empty key has the token of the next page.
            token = page.get("").cloned();
            if token.is_none() {
                return Ok(None);
            }
        }
        Err(unmapped("the topic's subscriptions cannot be listed").into())
    }

    /// Requires a permission on each replica of a secret that the request adds or removes.
    fn add_replica_permissions(&self, permissions: &mut Vec<Permission>) -> Result<(), Error> {
        let (action, path) = match self.request.operation() {
            "CreateSecret" | "ReplicateSecretToRegions" => {
                ("secretsmanager:ReplicateSecretToRegions", "AddReplicaRegions[].Region")
            }
            "RemoveRegionsFromReplication" => {
                ("secretsmanager:RemoveRegionsFromReplication", "RemoveReplicaRegions[]")
            }
            _ => return Ok(()),
        };
        let Some(primary) = permissions.first().cloned() else { return Ok(()) };
        // moto replaces the region in the name too, so the replica would not have the ARN below.
        let is_renamed = self.request.is_for_moto
            && action == "secretsmanager:ReplicateSecretToRegions"
            && primary.resource.matches(self.scope.region).count() > 1;
        for value in self.request.values(path)? {
            let region = value.text()?;
            Scope { region, ..self.scope }.check_region()?;
            if is_renamed {
                let message = "A secret whose name contains its region cannot be replicated";
                self.fail(invalid(message), ());
            }
            if permissions.len() >= PERMISSIONS_MAX {
                return Err(too_many());
            }
            let keys = primary.context.keys().filter(|key| key.ends_with(":AddReplicaRegions"));
            permissions.push(Permission {
                action: action.to_owned(),
                resource: primary.resource.replacen(self.scope.region, region, 1),
                context: keys.map(|key| (key.clone(), vec![region.to_owned()])).collect(),
            });
        }
        Ok(())
    }

    /// moto applies a change to a replica's staging labels to the primary secret.
    fn check_primary(&self) -> Result<(), Stop> {
        let id = self.request.body.required("SecretId")?.text()?;
        let primary = self.look_up(Subject::Secret(id.to_owned()), PRIMARY_REGION)?;
        if primary.is_ok_and(|region| region != self.scope.region) {
            let message = "Operation not permitted on a replica secret. Use the primary's region.";
            self.reject("InvalidParameterException", message);
        }
        Ok(())
    }

    /// moto overwrites an existing secret if the request's token is that of its pending version.
    fn check_pending_version(&self) -> Result<(), Stop> {
        let Some(token) = self.request.text("ClientRequestToken")? else { return Ok(()) };
        let name = self.request.body.required("Name")?.text()?;
        match self.look_up(Subject::Secret(name.to_owned()), token)? {
            Ok(_) => {
                self.reject(
                    "ResourceExistsException",
                    format!("The secret {name} already exists."),
                );
            }
            Err(error) => self.fail_if_unavailable(error),
        }
        Ok(())
    }

    fn overwrites_top_level_parameter(&self) -> Result<bool, Error> {
        let name = self.request.body.required("Name")?.text()?;
        Ok(self.request.is_true("Overwrite")? && !name.trim_start_matches('/').contains('/'))
    }

    /// Replaces the parameter's name with the spelling that the upstream has stored. The inner
    /// error is that of the look-up.
    fn pin_parameter(&self) -> Result<Result<(), Error>, Stop> {
        let name = self.request.body.required("Name")?.text()?;
        let stored = match self.look_up(Subject::Parameter(name.to_owned()), "")? {
            Ok(stored) => stored,
            Err(error) => return Ok(Err(error)),
        };
        self.pinned.borrow_mut().insert("Name".to_owned(), Value::String(stored.to_owned()));
        Ok(Ok(()))
    }
}

/// Requires the first permission on the function too if it is for a version or alias. The rules
/// cover the `Qualifier` parameter, but a function's name can also contain one.
fn add_function_permission(permissions: &mut Vec<Permission>) {
    let Some(first) = permissions.first() else { return };
    let Some(function) = Probe::new(&first.resource) else { return };
    let resource = function.registered_arn().to_owned();
    if !permissions.iter().any(|other| other.resource == resource) {
        let permission = Permission { resource, ..first.clone() };
        permissions.push(permission);
    }
}
