//! Traces unknown and sensitive values through expressions, locals and module calls.
//!
//! The result is an upper bound. For example, an object counts as unknown if any of its fields is.

use std::collections::BTreeMap;

use hcl_edit::Ident;
use hcl_edit::expr::{Expression, ForExpr, FuncCall, ObjectKey, Traversal, TraversalOperator};
use hcl_edit::structure::{Block, BlockLabel, Body};
use hcl_edit::template::{Directive, Element, Template};

use super::{BlockCode, Code};
use crate::plan::address::{in_module, split_resource, without_keys};
use crate::plan::instance::Instance;
use crate::plan::parse::Plan;
use crate::plan::raw::RawExt;

/// The functions whose result is unknown in every plan.
const IMPURE_FUNCTIONS: [&str; 3] = ["bcrypt", "timestamp", "uuid"];
/// The functions that return some of their arguments' strings unchanged.
const SELECTING_FUNCTIONS: [&str; 19] = [
    "coalesce",
    "coalescelist",
    "compact",
    "concat",
    "distinct",
    "element",
    "flatten",
    "lookup",
    "merge",
    "nonsensitive",
    "one",
    "sensitive",
    "sort",
    "tolist",
    "tomap",
    "toset",
    "tostring",
    "try",
    "values",
];
/// The functions that act like a template.
const EXTENDING_FUNCTIONS: [&str; 3] = ["format", "join", "lower"];

/// How unknown values reach the result of an expression, from the least to the most altered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::plan) enum Flow {
    /// It has no value, like a resource with `count = 0`.
    #[default]
    Absent,
    Known,
    /// Each unknown string in it is an attribute of a resource.
    Selected,
    /// It adds text to such an attribute.
    Extended,
    /// Its unknown parts can be anything.
    Computed,
}

/// The known facts about the result of an expression.
#[derive(Clone, Copy, Default)]
struct Facts {
    flow: Flow,
    is_sensitive: bool,
}

impl Facts {
    const KNOWN: Self = Self { flow: Flow::Known, is_sensitive: false };
    const COMPUTED: Self = Self { flow: Flow::Computed, is_sensitive: false };

    fn may_be_unknown(self) -> bool {
        self.flow > Flow::Known
    }

    /// Returns the facts about a value that is, or contains, either of two values.
    fn or(self, other: Self) -> Self {
        Self {
            flow: self.flow.max(other.flow),
            is_sensitive: self.is_sensitive || other.is_sensitive,
        }
    }

    /// Returns the facts about the result of an operation that has this `effect` on unknown values.
    fn through(self, effect: Flow) -> Self {
        let flow = if self.may_be_unknown() { self.flow.max(effect) } else { Flow::Known };
        Self { flow, ..self }
    }
}

/// The place of an expression.
#[derive(Clone)]
struct Scope<'a> {
    module: Vec<&'a str>,
    /// `each`, and the variables of `for` expressions and `dynamic` blocks.
    variables: BTreeMap<&'a str, Facts>,
}

impl<'a> Scope<'a> {
    fn new(module: &[&'a str]) -> Self {
        Self { module: module.to_vec(), variables: BTreeMap::new() }
    }

    fn with(&self, names: impl IntoIterator<Item = &'a str>, facts: Facts) -> Self {
        let mut scope = self.clone();
        scope.variables.extend(names.into_iter().map(|name| (name, facts)));
        scope
    }
}

pub(super) struct Tracer<'a> {
    plan: &'a Plan,
    code: &'a Code,
    /// The instances by the address of their block.
    instances: BTreeMap<String, Vec<&'a Instance>>,
    /// The locals, variables and outputs that were traced, by address.
    named_values: BTreeMap<String, Facts>,
}

impl<'a> Tracer<'a> {
    pub(super) fn new(plan: &'a Plan, code: &'a Code) -> Self {
        let mut instances = BTreeMap::<_, Vec<_>>::new();
        for instance in plan.instances.values() {
            instances.entry(without_keys(&instance.resource.address)).or_default().push(instance);
        }
        Self { plan, code, instances, named_values: BTreeMap::new() }
    }

    /// Traces the arguments and blocks of one resource or data source.
    pub(super) fn trace(&mut self, module: &[&str], declarations: &[&Block]) -> BlockCode {
        let scope = self.scope_of(module, declarations);
        let mut traced = BlockCode::default();
        let mut flows = BTreeMap::new();
        for declaration in declarations {
            self.add_flows(&scope, &declaration.body, &mut flows);
            for block in declaration.body.blocks() {
                let name = block.labels.first().map_or(block.ident.as_str(), BlockLabel::as_str);
                if self.for_each(&scope, block).may_be_unknown() {
                    traced.hidden_blocks.insert(name.to_owned());
                }
                if self.hides_sensitive_value(&scope, block, false) {
                    traced.unmarked_blocks.insert(name.to_owned());
                }
            }
        }
        BlockCode { flows: Some(flows), ..traced }
    }

    /// Returns the scope of the arguments of a resource or module call.
    fn scope_of<'s>(&mut self, module: &[&'s str], declarations: &[&Block]) -> Scope<'s> {
        let scope = Scope::new(module);
        let each = self.argument(&scope, declarations, "for_each");
        scope.with(["each"], each)
    }

    fn add_flows(&mut self, scope: &Scope<'_>, body: &Body, flows: &mut BTreeMap<String, Flow>) {
        for attribute in body.attributes() {
            let found = self.expression(scope, &attribute.value).flow;
            let flow = flows.entry(attribute.key.as_str().to_owned()).or_default();
            *flow = found.max(*flow);
        }
        for block in body.blocks() {
            let inner = self.enter(scope, block);
            self.add_flows(&inner, &block.body, flows);
        }
    }

    /// Returns `true` if a block has a sensitive value within a `dynamic` block whose `for_each`
    /// may be unknown. `is_hidden` is set if it is itself within one.
    fn hides_sensitive_value(&mut self, scope: &Scope<'_>, block: &Block, is_hidden: bool) -> bool {
        let is_hidden = is_hidden || self.for_each(scope, block).may_be_unknown();
        let inner = self.enter(scope, block);
        let values = block.body.attributes().map(|attribute| &attribute.value);
        (is_hidden && self.any_of(&inner, values).is_sensitive)
            || block
                .body
                .blocks()
                .any(|nested| self.hides_sensitive_value(&inner, nested, is_hidden))
    }

    /// Traces the `for_each` of a nested block. Only a `dynamic` block has one.
    fn for_each(&mut self, scope: &Scope<'_>, block: &Block) -> Facts {
        self.argument(scope, &[block], "for_each")
    }

    /// Returns the scope within a nested block, which for a `dynamic` one has its iterator.
    fn enter<'s>(&mut self, scope: &Scope<'s>, block: &'s Block) -> Scope<'s> {
        if !block.has_ident("dynamic") {
            return scope.clone();
        }
        let iterator = block.body.get_attribute("iterator");
        let named = iterator.and_then(|attribute| attribute.value.as_variable());
        let label = block.labels.first().map(BlockLabel::as_str);
        scope.with(named.map(Ident::as_str).or(label), self.for_each(scope, block))
    }

    /// Traces the argument `name` in all of `blocks` that have it.
    fn argument(&mut self, scope: &Scope<'_>, blocks: &[&Block], name: &str) -> Facts {
        let attributes = blocks.iter().filter_map(|block| block.body.get_attribute(name));
        self.any_of(scope, attributes.map(|attribute| &attribute.value))
    }

    fn any_of<'e>(
        &mut self,
        scope: &Scope<'_>,
        expressions: impl IntoIterator<Item = &'e Expression>,
    ) -> Facts {
        let all = expressions.into_iter().map(|expression| self.expression(scope, expression));
        all.fold(Facts::default(), Facts::or)
    }

    fn expression(&mut self, scope: &Scope<'_>, expression: &Expression) -> Facts {
        match expression {
            Expression::Null(_)
            | Expression::Bool(_)
            | Expression::Number(_)
            | Expression::String(_) => Facts::KNOWN,
            Expression::Array(items) => self.any_of(scope, items.iter()).or(Facts::KNOWN),
            Expression::Object(fields) => {
                let keys = fields.iter().map(|(key, _)| key).filter_map(ObjectKey::as_expr);
                let keys = self.any_of(scope, keys).through(Flow::Computed);
                keys.or(self.any_of(scope, fields.iter().map(|(_, value)| value.expr())))
            }
            Expression::StringTemplate(template) => self.template(scope, template),
            Expression::HeredocTemplate(heredoc) => self.template(scope, &heredoc.template),
            Expression::Parenthesis(group) => self.expression(scope, group.inner()),
            Expression::Variable(name) => self.reference(scope, &[name.as_str()]),
            Expression::Conditional(choice) => {
                let condition = self.expression(scope, &choice.cond_expr);
                let first = self.expression(scope, &choice.true_expr);
                let second = self.expression(scope, &choice.false_expr);
                // An unknown condition hides a known alternative.
                let has_known = first.flow == Flow::Known || second.flow == Flow::Known;
                let effect = if has_known { Flow::Computed } else { Flow::Selected };
                let flow = if condition.may_be_unknown() { effect } else { Flow::Absent };
                Facts { flow, ..condition }.or(first).or(second)
            }
            Expression::FuncCall(call) => self.call(scope, call),
            Expression::Traversal(traversal) => self.traversal(scope, traversal),
            Expression::UnaryOp(operation) => {
                self.expression(scope, &operation.expr).through(Flow::Computed)
            }
            Expression::BinaryOp(operation) => self
                .any_of(scope, [&operation.lhs_expr, &operation.rhs_expr])
                .through(Flow::Computed),
            Expression::ForExpr(each) => self.for_expression(scope, each),
        }
    }

    fn for_expression(&mut self, scope: &Scope<'_>, each: &ForExpr) -> Facts {
        let collection = self.expression(scope, &each.intro.collection_expr);
        let names = each.intro.key_var.iter().chain([&each.intro.value_var]);
        let inner = scope.with(names.map(|name| name.as_str()), collection);
        let filter = self.any_of(&inner, each.cond.as_ref().map(|condition| &condition.expr));
        let items = self.any_of(&inner, each.key_expr.iter().chain([&each.value_expr]));
        collection.or(filter.through(Flow::Computed)).or(items)
    }

    fn template(&mut self, scope: &Scope<'_>, template: &Template) -> Facts {
        let mut facts = Facts::KNOWN;
        for element in template {
            facts = facts.or(match element {
                Element::Literal(_) => Facts::KNOWN,
                Element::Interpolation(part) => self.expression(scope, &part.expr),
                Element::Directive(directive) => {
                    self.directive(scope, directive).through(Flow::Computed)
                }
            });
        }
        if template.len() > 1 { facts.through(Flow::Extended) } else { facts }
    }

    fn directive(&mut self, scope: &Scope<'_>, directive: &Directive) -> Facts {
        match directive {
            Directive::If(choice) => {
                let condition = self.expression(scope, &choice.if_expr.cond_expr);
                let facts = condition.or(self.template(scope, &choice.if_expr.template));
                match &choice.else_expr {
                    Some(other) => facts.or(self.template(scope, &other.template)),
                    None => facts,
                }
            }
            Directive::For(each) => {
                let each = &each.for_expr;
                let collection = self.expression(scope, &each.collection_expr);
                let names = each.key_var.iter().chain([&each.value_var]);
                let inner = scope.with(names.map(|name| name.as_str()), collection);
                collection.or(self.template(&inner, &each.template))
            }
        }
    }

    fn call(&mut self, scope: &Scope<'_>, call: &FuncCall) -> Facts {
        let name = call.name.name.as_str();
        let mut facts = self.any_of(scope, call.args.iter());
        facts.is_sensitive |= name == "sensitive";

        if IMPURE_FUNCTIONS.contains(&name) {
            facts.or(Facts::COMPUTED)
        } else if name == "length" && call.args.iter().all(|list| is_resource(scope, list)) {
            // The number of instances is known in every plan.
            Facts::KNOWN
        } else if matches!(name, "element" | "lookup") {
            facts.or(self.any_of(scope, call.args.get(1)).through(Flow::Computed))
        } else if SELECTING_FUNCTIONS.contains(&name) {
            facts
        } else if EXTENDING_FUNCTIONS.contains(&name) {
            facts.through(Flow::Extended)
        } else {
            facts.through(Flow::Computed)
        }
    }

    fn traversal(&mut self, scope: &Scope<'_>, traversal: &Traversal) -> Facts {
        let mut names = Vec::new();
        let mut indexes = Vec::new();
        for operator in &traversal.operators {
            match operator.value() {
                TraversalOperator::GetAttr(name) => names.push(name.as_str()),
                TraversalOperator::Index(index) => indexes.push(index),
                _ => {}
            }
        }
        let base = match traversal.expr.as_variable() {
            Some(root) => self.reference(scope, &[&[root.as_str()], names.as_slice()].concat()),
            None => self.expression(scope, &traversal.expr),
        };
        let index = self.any_of(scope, indexes);
        let flow = if index.may_be_unknown() { Flow::Computed } else { Flow::Absent };
        base.or(Facts { flow, ..index })
    }

    /// Traces a reference, given as its names without any indexes.
    fn reference(&mut self, scope: &Scope<'_>, names: &[&str]) -> Facts {
        if matches!(names, ["each", "key"]) {
            return Facts::KNOWN;
        }
        if let Some(facts) = names.first().and_then(|root| scope.variables.get(root)) {
            return *facts;
        }
        let module = scope.module.as_slice();
        match *names {
            ["count" | "path" | "terraform", ..] => Facts::KNOWN,
            ["local", name, ..] => self.named_value(module, &["local", name], |tracer| {
                let code = tracer.code;
                tracer.argument(&Scope::new(module), &code.blocks(module, "locals", &[]), name)
            }),
            ["var", name, ..] => {
                self.named_value(module, &["var", name], |tracer| tracer.variable(module, name))
            }
            ["module", call, ref rest @ ..] => {
                let child = [module, &[call]].concat();
                let name = rest.get(..1).unwrap_or_default();
                self.named_value(&child, &[&["output"], name].concat(), |tracer| {
                    tracer.outputs(&child, name)
                })
            }
            _ => self.attribute(module, names),
        }
    }

    /// Returns the result of `trace`, which runs once for each address.
    fn named_value(
        &mut self,
        module: &[&str],
        names: &[&str],
        trace: impl FnOnce(&mut Self) -> Facts,
    ) -> Facts {
        let address = in_module(module, names);
        if let Some(facts) = self.named_values.get(&address) {
            return *facts;
        }
        // A cycle of references ends at this entry.
        self.named_values.insert(address.clone(), Facts::COMPUTED);
        let facts = trace(self);
        self.named_values.insert(address, facts);
        facts
    }

    fn variable(&mut self, module: &[&str], name: &str) -> Facts {
        let declaration = self.plan.config.module(module).at("variables").at(name);
        let own = Facts { flow: Flow::Known, is_sensitive: *declaration.at("sensitive") == true };
        let Some((&call, parent)) = module.split_last() else { return own };
        let code = self.code;
        let calls = code.blocks(parent, "module", &[call]);
        if calls.is_empty() {
            return own.or(Facts::COMPUTED);
        }
        let scope = self.scope_of(parent, &calls);
        own.or(self.argument(&scope, &calls, name))
    }

    /// Traces the output with the one name in `labels`, or else all outputs of a module.
    fn outputs(&mut self, module: &[&str], labels: &[&str]) -> Facts {
        let code = self.code;
        let outputs = code.blocks(module, "output", labels);
        if outputs.is_empty() {
            return Facts::COMPUTED;
        }
        let is_sensitive = outputs.iter().any(|output| {
            let mark = output.body.get_attribute("sensitive");
            mark.is_some_and(|mark| mark.value.as_bool() != Some(false))
        });
        let own = Facts { flow: Flow::Absent, is_sensitive };
        own.or(self.argument(&Scope::new(module), &outputs, "value"))
    }

    /// Traces a reference to a resource, or to one of its attributes.
    fn attribute(&self, module: &[&str], names: &[&str]) -> Facts {
        let Some((resource, path)) = split_resource(names) else { return Facts::COMPUTED };
        let mut facts = Facts::default();
        for instance in self.instances.get(&in_module(module, resource)).into_iter().flatten() {
            let is_unknown = match path.first() {
                Some(name) => instance.deferred.contains(*name),
                None => !instance.deferred.is_empty(),
            };
            let mut masks = instance.sensitive_masks.iter();
            facts = facts.or(Facts {
                flow: if is_unknown { Flow::Selected } else { Flow::Known },
                is_sensitive: masks
                    .any(|mask| path.iter().take(1).any(|name| *mask.at(name) == true)),
            });
        }
        facts
    }
}

/// Returns `true` for a reference to all instances of a resource or data source.
fn is_resource(scope: &Scope<'_>, expression: &Expression) -> bool {
    let Some(Traversal { expr, operators, .. }) = expression.as_traversal() else { return false };
    let Some(root) = expr.as_variable() else { return false };
    match root.as_str() {
        "local" | "module" | "var" => false,
        "data" => operators.len() == 2,
        name => operators.len() == 1 && !scope.variables.contains_key(name),
    }
}
