//! Evaluates a template's intrinsic functions, before or after its deployment.
//!
//! Safety does not depend on moto computing the same results.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use serde_yaml_ng::Value;
use tidegate_gateway_protocol::Scope;

/// The deepest nesting of functions and conditions.
const DEPTH_MAX: usize = 32;
/// The most text that the evaluations for one template can process.
const WORK_BYTES_MAX: usize = 16 << 20;
/// The size that each step counts as, in addition to its text.
const STEP_BYTES: usize = 16;

/// The parameters that a stack is given. `None` is a value that is not known yet.
pub type Parameters = BTreeMap<String, Option<String>>;

/// The evaluator for one template. Its methods return `None` if the result is not known.
pub(super) struct Functions<'a> {
    template: &'a Value,
    scope: Scope<'a>,
    parameters: &'a Parameters,
    /// True if `parameters` has every known value, including those of resources and exports.
    is_deployed: bool,
    budget: usize,
    depth: usize,
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}

/// Returns the name and the arguments of a function.
fn call(value: &Value) -> Option<(&str, &[Value])> {
    let (name, argument) = value.as_mapping().filter(|map| map.len() == 1)?.iter().next()?;
    let arguments = argument.as_sequence().map_or(std::slice::from_ref(argument), Vec::as_slice);
    Some((name.as_str()?, arguments))
}

impl<'a> Functions<'a> {
    pub(super) fn new(template: &'a Value, scope: Scope<'a>, parameters: &'a Parameters) -> Self {
        Self { template, scope, parameters, is_deployed: false, budget: WORK_BYTES_MAX, depth: 0 }
    }

    pub(super) fn deployed(template: &'a Value, scope: Scope<'a>, values: &'a Parameters) -> Self {
        Self { is_deployed: true, ..Self::new(template, scope, values) }
    }

    /// Returns whether a value is known to be `AWS::NoValue`.
    pub(super) fn is_absent(&mut self, value: &'a Value) -> bool {
        self.choose(value).and_then(|value| value.get("Ref")).is_some_and(|n| n == "AWS::NoValue")
    }

    /// Returns a result as text, which counts as work.
    pub(super) fn copy(&mut self, value: &Json) -> Option<String> {
        self.spend(0)?;
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        self.spend(text.len()).map(|()| text)
    }

    /// Evaluates a structure. Its scalars become strings, and its unknown parts become `null`.
    pub(super) fn json(&mut self, value: &'a Value) -> Option<Json> {
        let value = self.choose(value)?;
        let is_list = |name: &Value| {
            let kind = self.template.get("Parameters")?.get(name)?.get("Type")?;
            Some(kind.as_str()?.contains("List"))
        };
        let is_list = value.get("Ref").and_then(is_list) == Some(true);
        let function = call(value).map_or_default(|call| call.0);
        self.descend(|this| match value {
            _ if is_list || function == "Fn::Split" => this.list(value).map(Json::from),
            Value::Sequence(items) => {
                let mut all = Vec::new();
                for item in items {
                    match this.json(item) {
                        Some(Json::Array(nested)) => all.extend(nested),
                        None if this.is_absent(item) => {}
                        other => all.push(other.unwrap_or_default()),
                    }
                }
                Some(all.into())
            }
            Value::Mapping(members) if function != "Ref" && !function.starts_with("Fn::") => {
                let mut all = serde_json::Map::new();
                for (key, value) in members {
                    let key = this.text(key).filter(|key| !key.starts_with("Fn::"))?;
                    if !value.is_null() && !this.is_absent(value) {
                        all.insert(key, this.json(value).unwrap_or_default());
                    }
                }
                Some(all.into())
            }
            _ => this.text(value).map(Json::from),
        })
    }

    fn spend(&mut self, bytes: usize) -> Option<()> {
        self.budget = self.budget.saturating_sub(bytes).saturating_sub(STEP_BYTES);
        (self.budget > 0).then_some(())
    }

    fn descend<T>(&mut self, step: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        self.spend(0).filter(|()| self.depth < DEPTH_MAX)?;
        self.depth += 1;
        let result = step(self);
        self.depth -= 1;
        result
    }

    /// Returns the `Parameters` of a nested stack.
    pub(super) fn arguments(&mut self, given: Option<&'a Value>) -> Option<Parameters> {
        let mut all = Parameters::new();
        let Some(given) = given.filter(|given| !given.is_null()) else { return Some(all) };
        for (name, value) in self.choose(given)?.as_mapping()? {
            if !self.is_absent(value) {
                all.insert(scalar(name)?, self.text(value));
            }
        }
        Some(all)
    }

    /// Evaluates the condition with this name.
    pub(super) fn condition(&mut self, name: &'a Value) -> Option<bool> {
        let name = self.text(name)?;
        self.test(self.template.get("Conditions")?.get(name)?)
    }

    fn test(&mut self, value: &'a Value) -> Option<bool> {
        let Some(call) = call(value) else { return self.text(value)?.parse().ok() };
        self.descend(|this| match call {
            ("Condition", [name]) => this.condition(name),
            ("Fn::Equals", [left, right]) => Some(this.text(left)? == this.text(right)?),
            ("Fn::Not", [operand]) => Some(!this.test(operand)?),
            ("Fn::And", all) => all.iter().try_fold(true, |a, b| Some(a && this.test(b)?)),
            ("Fn::Or", all) => all.iter().try_fold(false, |a, b| Some(a || this.test(b)?)),
            _ => None,
        })
    }

    /// Applies the functions that select another part of the template.
    fn choose(&mut self, value: &'a Value) -> Option<&'a Value> {
        self.descend(|this| match call(value) {
            Some(("Fn::If", [name, if_true, if_false])) => {
                let branch = if this.condition(name)? { if_true } else { if_false };
                this.choose(branch)
            }
            Some(("Fn::FindInMap", keys)) => {
                let mappings = this.template.get("Mappings")?;
                keys.iter().try_fold(mappings, |map, key| map.get(this.text(key)?))
            }
            _ => Some(value),
        })
    }

    pub(super) fn text(&mut self, value: &'a Value) -> Option<String> {
        let value = self.choose(value)?;
        let text = self.descend(|this| match call(value) {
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
                let (separator, items) = (this.text(separator)?, this.list(items)?);
                this.spend(separator.len().saturating_mul(items.len()))?;
                Some(items.join(&separator))
            }
            Some(("Fn::Select", [index, items])) => {
                this.list(items)?.into_iter().nth(this.text(index)?.parse().ok()?)
            }
            _ => scalar(value),
        })?;
        self.spend(text.len()).map(|()| text).filter(|text| !text.contains("{{resolve:"))
    }

    fn list(&mut self, value: &'a Value) -> Option<Vec<String>> {
        let value = self.choose(value)?;
        let (separator, text) = match call(value) {
            Some(("Fn::Split", [separator, text])) => (self.text(separator)?, self.text(text)?),
            Some(_) => (",".to_owned(), self.text(value)?.replace(", ", ",")),
            None => return serde_json::from_value(self.json(value)?).ok(),
        };
        text.split(&separator).map(|item| self.spend(0).map(|()| item.to_owned())).collect()
    }

    fn substitute(&mut self, pattern: &'a Value, variables: Option<&'a Value>) -> Option<String> {
        let pattern = self.text(pattern)?;
        let mut pieces = pattern.split("${");
        let start = pieces.next()?.to_owned();
        pieces.try_fold(start, |text, piece| {
            let (name, rest) = piece.split_once('}')?;
            let value = match variables.and_then(|variables| variables.get(name)) {
                Some(value) => self.text(value)?,
                None if name.starts_with('!') => name.replacen('!', "${", 1) + "}",
                None => self.reference(name)?,
            };
            self.spend(value.len()).map(|()| text + &value + rest)
        })
    }

    pub(super) fn reference(&mut self, name: &str) -> Option<String> {
        self.spend(name.len())?;
        let given = self.parameters.get(name);
        match name {
            "AWS::AccountId" => Some(self.scope.account.into()),
            "AWS::Partition" => Some(self.scope.partition.into()),
            "AWS::Region" => Some(self.scope.region.into()),
            "AWS::StackName" => given?.clone(),
            "AWS::URLSuffix" => Some("amazonaws.com".into()),
            _ if self.is_deployed => given?.clone(),
            _ => {
                let declared = self.template.get("Parameters")?.get(name)?;
                if declared.get("Type")?.as_str()?.starts_with("AWS::SSM::Parameter::Value") {
                    return None;
                }
                given.cloned().unwrap_or_else(|| scalar(declared.get("Default")?))
            }
        }
    }
}
