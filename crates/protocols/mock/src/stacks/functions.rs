//! Evaluates a template's intrinsic functions, such as `Ref` and `Fn::Sub`, before or after its
//! deployment.
//!
//! A template is untrusted, and a small one can expand to a huge result. Every step is therefore
//! charged to a budget of bytes. Once that is spent, all further results are unknown.
//!
//! Safety does not depend on moto computing the same results.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use tidegate_gateway_protocol::Scope;
use tidegate_yaml::{Mapping, Value};

use super::tree::{as_list, is_function_name};

/// The deepest nesting of functions and conditions.
const DEPTH_MAX: usize = 32;
/// The most text that the evaluations for one template can process.
const WORK_BYTES_MAX: usize = 16 << 20;
/// The size that each step counts as, in addition to its text.
const STEP_BYTES: usize = 16;
/// The start of a dynamic reference, whose value CloudFormation reads from another service.
const DYNAMIC_REFERENCE: &str = "{{resolve:";

/// The parameters that a stack is given. `None` is a value that is not known yet.
pub type Parameters = BTreeMap<String, Option<String>>;

/// The evaluator for one template. Its methods return `None` if the result is not known.
pub(super) struct Functions<'a> {
    template: &'a Value,
    scope: Scope<'a>,
    parameters: &'a Parameters,
    /// True if `parameters` has every known value, including those of resources and exports.
    is_deployed: bool,
    /// The bytes of work that are left.
    budget: usize,
    depth: usize,
}

/// Returns the text of a string, number or Boolean.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}

/// Returns the name and the arguments if `value` has the form of a function call, which is a
/// mapping with one key.
fn as_call(value: &Value) -> Option<(&str, &[Value])> {
    let members = value.as_mapping().filter(|members| members.len() == 1)?;
    let (name, arguments) = members.iter().next()?;
    Some((name.as_str()?, as_list(arguments)))
}

impl<'a> Functions<'a> {
    /// Returns an evaluator for a template that has not been deployed yet.
    pub(super) fn new(template: &'a Value, scope: Scope<'a>, parameters: &'a Parameters) -> Self {
        Self { template, scope, parameters, is_deployed: false, budget: WORK_BYTES_MAX, depth: 0 }
    }

    /// Returns an evaluator for a deployed template. `values` also has the results of `Ref`,
    /// `Fn::GetAtt` and `Fn::ImportValue`, under the keys `ID`, `ID.ATTRIBUTE` and `Export NAME`.
    pub(super) fn deployed(template: &'a Value, scope: Scope<'a>, values: &'a Parameters) -> Self {
        Self { is_deployed: true, ..Self::new(template, scope, values) }
    }

    /// Returns whether a value is known to be `AWS::NoValue`.
    pub(super) fn is_absent(&mut self, value: &'a Value) -> bool {
        let Some(value) = self.choose(value) else { return false };
        value.get("Ref").is_some_and(|name| name == "AWS::NoValue")
    }

    /// Returns a copy of a result as text, and charges it to the budget.
    pub(super) fn copy(&mut self, value: &Json) -> Option<String> {
        // Do not serialize the value if the budget is already spent.
        self.spend(0)?;
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        self.spend(text.len())?;
        Some(text)
    }

    /// Evaluates a structure. Its scalars become strings, and its unknown parts become `null`.
    pub(super) fn json(&mut self, value: &'a Value) -> Option<Json> {
        let value = self.choose(value)?;
        let function = as_call(value).map_or_default(|(name, _)| name);
        let returns_list = function == "Fn::Split"
            || value.get("Ref").is_some_and(|name| self.is_list_parameter(name));
        self.descend(|this| {
            if returns_list {
                return this.list(value).map(Json::from);
            }
            match value {
                Value::Sequence(items) => Some(this.json_array(items)),
                Value::Mapping(members) if !is_function_name(function) => this.json_object(members),
                _ => this.text(value).map(Json::from),
            }
        })
    }

    fn is_list_parameter(&self, name: &Value) -> bool {
        let parameters = self.template.get("Parameters").and_then(Value::as_mapping);
        let declared = parameters.and_then(|section| section.get(name));
        let kind = declared.and_then(|parameter| parameter.get("Type")?.as_str());
        kind.is_some_and(|kind| kind.contains("List"))
    }

    /// Evaluates a list. Nested lists are flattened, and `AWS::NoValue` is dropped.
    fn json_array(&mut self, items: &'a [Value]) -> Json {
        let mut array = Vec::new();
        for item in items {
            match self.json(item) {
                Some(Json::Array(nested)) => array.extend(nested),
                Some(known) => array.push(known),
                None if self.is_absent(item) => {}
                None => array.push(Json::Null),
            }
        }
        array.into()
    }

    fn json_object(&mut self, members: &'a Mapping) -> Option<Json> {
        let mut object = serde_json::Map::new();
        for (key, value) in members {
            let key = self.text(key)?;
            // A function next to other members, such as a transform, can change all of them.
            if key.starts_with("Fn::") {
                return None;
            }
            if !value.is_null() && !self.is_absent(value) {
                object.insert(key, self.json(value).unwrap_or_default());
            }
        }
        Some(object.into())
    }

    /// Charges one step and `bytes` of text to the budget. Returns `None` if it is spent.
    fn spend(&mut self, bytes: usize) -> Option<()> {
        self.budget = self.budget.saturating_sub(bytes).saturating_sub(STEP_BYTES);
        if self.budget > 0 { Some(()) } else { None }
    }

    /// Runs `step` one level deeper, unless that would exceed the budget or [`DEPTH_MAX`].
    fn descend<T>(&mut self, step: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        self.spend(0)?;
        if self.depth >= DEPTH_MAX {
            return None;
        }
        self.depth += 1;
        let result = step(self);
        self.depth -= 1;
        result
    }

    /// Evaluates the `Parameters` property of a nested stack.
    pub(super) fn arguments(&mut self, given: Option<&'a Value>) -> Option<Parameters> {
        let mut arguments = Parameters::new();
        let Some(given) = given.filter(|given| !given.is_null()) else { return Some(arguments) };
        for (name, value) in self.choose(given)?.as_mapping()? {
            if !self.is_absent(value) {
                arguments.insert(scalar(name)?, self.text(value));
            }
        }
        Some(arguments)
    }

    /// Returns whether a resource or an output has no `Condition`, or one that is true.
    pub(super) fn is_enabled(&mut self, declaration: &'a Value) -> Option<bool> {
        match declaration.get("Condition") {
            Some(name) => self.condition(name),
            None => Some(true),
        }
    }

    /// Evaluates the condition with this name.
    fn condition(&mut self, name: &'a Value) -> Option<bool> {
        let name = self.text(name)?;
        self.boolean(self.template.get("Conditions")?.get(&name)?)
    }

    /// Evaluates a Boolean expression. `Fn::And` and `Fn::Or` stop at the first deciding operand.
    fn boolean(&mut self, value: &'a Value) -> Option<bool> {
        let Some(call) = as_call(value) else { return self.text(value)?.parse().ok() };
        self.descend(|this| match call {
            ("Condition", [name]) => this.condition(name),
            ("Fn::Equals", [left, right]) => Some(this.text(left)? == this.text(right)?),
            ("Fn::Not", [operand]) => Some(!this.boolean(operand)?),
            ("Fn::And", operands) => {
                for operand in operands {
                    if !this.boolean(operand)? {
                        return Some(false);
                    }
                }
                Some(true)
            }
            ("Fn::Or", operands) => {
                for operand in operands {
                    if this.boolean(operand)? {
                        return Some(true);
                    }
                }
                Some(false)
            }
            _ => None,
        })
    }

    /// Applies the functions that select another part of the template, `Fn::If` and
    /// `Fn::FindInMap`. Returns any other value as it is.
    fn choose(&mut self, value: &'a Value) -> Option<&'a Value> {
        self.descend(|this| match as_call(value) {
            Some(("Fn::If", [name, if_true, if_false])) => {
                let branch = if this.condition(name)? { if_true } else { if_false };
                this.choose(branch)
            }
            Some(("Fn::FindInMap", keys)) => {
                let mut selected = this.template.get("Mappings")?;
                for key in keys {
                    selected = selected.get(&this.text(key)?)?;
                }
                Some(selected)
            }
            _ => Some(value),
        })
    }

    /// Evaluates a scalar. A result that contains a dynamic reference is unknown.
    pub(super) fn text(&mut self, value: &'a Value) -> Option<String> {
        let value = self.choose(value)?;
        let text = self.descend(|this| match as_call(value) {
            Some(("Ref", [name])) => this.reference(name.as_str()?),
            Some(("Fn::GetAtt", path)) => {
                let path: Option<Vec<_>> = path.iter().map(|part| this.text(part)).collect();
                this.reference(&path?.join("."))
            }
            Some(("Fn::ImportValue", [name])) => {
                let name = this.text(name)?;
                this.reference(&format!("Export {name}"))
            }
            Some(("Fn::Sub", [pattern, rest @ ..])) => this.substitute(pattern, rest.first()),
            Some(("Fn::Join", [separator, items])) => {
                let separator = this.text(separator)?;
                let items = this.list(items)?;
                this.spend(separator.len().saturating_mul(items.len()))?;
                Some(items.join(&separator))
            }
            Some(("Fn::Select", [index, items])) => {
                let items = this.list(items)?;
                let index = this.text(index)?.parse().ok()?;
                items.into_iter().nth(index)
            }
            _ => scalar(value),
        })?;

        self.spend(text.len())?;
        if text.contains(DYNAMIC_REFERENCE) { None } else { Some(text) }
    }

    /// Evaluates a list of scalars. It is unknown if any item is.
    fn list(&mut self, value: &'a Value) -> Option<Vec<String>> {
        let value = self.choose(value)?;
        match as_call(value) {
            Some(("Fn::Split", [separator, text])) => {
                let separator = self.text(separator)?;
                let text = self.text(text)?;
                self.split(&text, &separator)
            }
            // The value of a list parameter is a text with commas.
            Some(_) => {
                let text = self.text(value)?.replace(", ", ",");
                self.split(&text, ",")
            }
            None => serde_json::from_value(self.json(value)?).ok(),
        }
    }

    fn split(&mut self, text: &str, separator: &str) -> Option<Vec<String>> {
        let mut items = Vec::new();
        for item in text.split(separator) {
            self.spend(0)?;
            items.push(item.to_owned());
        }
        Some(items)
    }

    /// Evaluates `Fn::Sub`, which replaces each `${NAME}` with a variable or a reference.
    fn substitute(&mut self, pattern: &'a Value, variables: Option<&'a Value>) -> Option<String> {
        let pattern = self.text(pattern)?;
        let mut pieces = pattern.split("${");
        let mut text = pieces.next()?.to_owned();
        for piece in pieces {
            let (name, literal) = piece.split_once('}')?;
            let value = if let Some(variable) = variables.and_then(|all| all.get(name)) {
                self.text(variable)?
            } else if let Some(escaped) = name.strip_prefix('!') {
                // `${!NAME}` stands for the literal text `${NAME}`.
                format!("${{{escaped}}}")
            } else {
                self.reference(name)?
            };
            self.spend(value.len())?;
            text.push_str(&value);
            text.push_str(literal);
        }
        Some(text)
    }

    /// Returns the value of a parameter or pseudo parameter. After the deployment, `name` can be
    /// any key of the values in [`Self::deployed`].
    pub(super) fn reference(&mut self, name: &str) -> Option<String> {
        self.spend(name.len())?;
        match name {
            "AWS::AccountId" => Some(self.scope.account.into()),
            "AWS::Partition" => Some(self.scope.partition.into()),
            "AWS::Region" => Some(self.scope.region.into()),
            "AWS::URLSuffix" => Some("amazonaws.com".into()),
            name if self.is_deployed || name == "AWS::StackName" => {
                self.parameters.get(name)?.clone()
            }
            name => self.declared_parameter(name),
        }
    }

    /// Returns the given value of a parameter that the template declares, or else its default.
    fn declared_parameter(&self, name: &str) -> Option<String> {
        let declared = self.template.get("Parameters")?.get(name)?;
        // The given text is only the name of the SSM parameter that has the value.
        if declared.get("Type")?.as_str()?.starts_with("AWS::SSM::Parameter::Value") {
            return None;
        }
        match self.parameters.get(name) {
            Some(given) => given.clone(),
            None => scalar(declared.get("Default")?),
        }
    }
}
