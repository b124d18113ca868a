//! Reads and validates the `operation` option of every public method.

use std::collections::BTreeMap;

use protox::prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MethodDescriptor, ReflectMessage as _, Value,
};

/// The services whose undeclared methods are transcoded, with AWS's model of their operations.
const TRANSCODED_SERVICES: [(&str, &str); 2] = [
    ("tidegate.iam.v1.IamService", include_str!("../../../crates/protocols/aws/data/iam.json")),
    ("tidegate.sts.v1.StsService", include_str!("../../../crates/protocols/aws/data/sts.json")),
];

/// The only read action that authorizes writes. A backup changes no account, but it is declared as
/// a write so that it is audited like one.
const BACKUP_ACTION: &str = "CreateBackup";

/// The public API.
#[derive(Default)]
pub(crate) struct Api {
    /// All methods, including the transcoded ones.
    pub(crate) methods: Vec<MethodDescriptor>,
    /// The methods that have a handler of their own.
    pub(crate) operations: Vec<Operation>,
    /// The `tidegate:` actions, by their names without the prefix.
    pub(crate) actions: BTreeMap<String, Action>,
}

/// A declared method. Enum values are spelled as the variants in `tidegate_api`.
pub(crate) struct Operation {
    pub(crate) method: MethodDescriptor,
    pub(crate) event_source: &'static str,
    pub(crate) kind: String,
    pub(crate) flags: Vec<String>,
    /// The actions that authorize the method, with their prefixes.
    actions: Vec<String>,
}

/// A `tidegate:` action. `options.proto` describes the fields.
pub(crate) struct Action {
    pub(crate) access: String,
    pub(crate) resources: Vec<String>,
    pub(crate) dependent_actions: Vec<String>,
    pub(crate) section: String,
    pub(crate) description: String,
    pub(crate) resource_description: Option<String>,
}

impl Api {
    /// Reads all declarations. Fails if one is missing, incomplete or contradicts another.
    pub(crate) fn read(pool: &DescriptorPool) -> Result<Self, String> {
        let extension = pool.get_extension_by_name("tidegate.options.v1.operation").unwrap();
        let mut api = Self::default();
        for service in pool.services().filter(|s| s.package_name() != "tidegate.peer.v1") {
            let transcoded = aws_operations(service.full_name());
            for method in service.methods() {
                let (name, options) = (method.name(), method.options());
                if options.has_extension(&extension) {
                    let option = options.get_extension(&extension);
                    api.declare(&method, option.as_message().unwrap())
                        .map_err(|error| format!("{name}: {error}"))?;
                } else if !transcoded.iter().any(|operation| operation == name) {
                    return Err(format!("{name}: add the option `{}`", extension.full_name()));
                }
                api.methods.push(method);
            }
        }
        for operation in &api.operations {
            api.check_actions(operation)
                .map_err(|error| format!("{}: {error}", operation.method.name()))?;
        }
        Ok(api)
    }

    fn declare(
        &mut self,
        method: &MethodDescriptor,
        option: &DynamicMessage,
    ) -> Result<(), String> {
        let kind = required(option, "kind")?;
        let mut actions = strings(option, "uses");
        for definition in values(option, "defines") {
            let definition = definition.as_message().unwrap();
            let name = optional(definition, "name").unwrap_or_else(|| method.name().to_owned());
            if name == method.name() {
                actions.push(format!("tidegate:{name}"));
            }
            if self.actions.insert(name.clone(), Action::read(definition)?).is_some() {
                return Err(format!("`tidegate:{name}` is defined twice"));
            }
        }
        if actions.is_empty() && !option.has_field_by_name("authorized_by") {
            return Err("define the method's action, or set `uses` or `authorized_by`".to_owned());
        }
        let mut flags = strings(option, "flags");
        if method.is_client_streaming() {
            flags.push("StreamingInput".to_owned());
        }
        flags.extend(optional(option, "queue").map(|queue| format!("Expensive({queue})")));
        let is_cloudtrail = option.has_field_by_name("audited_as_cloudtrail");
        let event_source = if is_cloudtrail { "CloudTrail" } else { "Tidegate" };
        let method = method.clone();
        self.operations.push(Operation { method, event_source, kind, flags, actions });
        Ok(())
    }

    /// Checks that an operation's `tidegate:` actions exist. If the operation makes a change, the
    /// policies for compromised keys must also deny them.
    fn check_actions(&self, operation: &Operation) -> Result<(), String> {
        let is_read_only = matches!(operation.kind.as_str(), "Read" | "Decision");
        for name in operation.actions.iter().filter_map(|action| action.strip_prefix("tidegate:")) {
            let Some(action) = self.actions.get(name) else {
                return Err(format!("no method defines `tidegate:{name}`"));
            };
            if !is_read_only && action.access != "Write" && name != BACKUP_ACTION {
                return Err(format!("`tidegate:{name}` allows a change, so it needs ACCESS_WRITE"));
            }
        }
        Ok(())
    }
}

impl Action {
    fn read(definition: &DynamicMessage) -> Result<Self, String> {
        Ok(Self {
            access: required(definition, "access")?,
            resources: strings(definition, "resources"),
            dependent_actions: strings(definition, "dependent_actions"),
            section: required(definition, "section")?,
            description: required(definition, "description")?,
            resource_description: optional(definition, "resource_description"),
        })
    }
}

/// Returns the AWS operations that a gRPC service's methods can be transcoded onto.
fn aws_operations(service: &str) -> Vec<String> {
    let Some((_, model)) = TRANSCODED_SERVICES.iter().find(|(name, _)| *name == service) else {
        return Vec::new();
    };
    let model: serde_json::Value = serde_json::from_str(model).unwrap();
    model.get("operations").unwrap().as_object().unwrap().keys().cloned().collect()
}

/// Returns the values of a field. A field that is unset or has its default value has none.
fn values(message: &DynamicMessage, field: &str) -> Vec<Value> {
    match message.get_field_by_name(field).unwrap().into_owned() {
        Value::List(items) => items,
        value if message.has_field_by_name(field) => vec![value],
        _ => Vec::new(),
    }
}

/// Returns the values of a string or enum field.
fn strings(message: &DynamicMessage, field: &str) -> Vec<String> {
    let kind = message.descriptor().get_field_by_name(field).unwrap().kind();
    let text = |value: &Value| match (&kind, value) {
        (Kind::Enum(names), Value::EnumNumber(number)) => {
            variant_name(names.get_value(*number).unwrap().name())
        }
        _ => value.as_str().unwrap().to_owned(),
    };
    values(message, field).iter().map(text).collect()
}

fn optional(message: &DynamicMessage, field: &str) -> Option<String> {
    strings(message, field).pop()
}

fn required(message: &DynamicMessage, field: &str) -> Result<String, String> {
    optional(message, field).ok_or_else(|| format!("`{field}` is required"))
}

/// Converts a name such as `FLAG_OMIT_RESPONSE` to `OmitResponse`.
pub(crate) fn variant_name(value: &str) -> String {
    let mut name = String::new();
    for word in value.split('_').skip(1) {
        let (initial, rest) = word.split_at(1);
        name.push_str(initial);
        name.push_str(&rest.to_ascii_lowercase());
    }
    name
}
