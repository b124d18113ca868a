//! Formats the results as a Mermaid flowchart. Nodes are identities, and an edge has the calls that
//! lead from one to the next. A dotted edge is conditional, possible, unknown or not examined.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use tidegate_base::text::escape;
use tidegate_policy_analysis::escalation::{Call, Condition, Path, Step};

use super::{results::Results, text::split_arn};

#[derive(Default)]
struct Graph {
    /// Each node's number, by its shape and label.
    nodes: BTreeMap<String, usize>,
    edges: BTreeSet<String>,
}

#[derive(Clone, Copy)]
enum Arrow {
    Solid,
    Dotted,
}

pub(super) fn render(results: &Results) -> String {
    let mut graph = Graph::default();
    for entrance in &results.entrances {
        for name in &entrance.principals {
            let from = if entrance.is_public { "Anyone on the internet" } else { name.as_str() };
            let from = graph.identity(from);
            let to = graph.identity(&entrance.role);
            graph.add_edge(from, to, &entrance.conditions, Arrow::Dotted);
        }
    }
    for change in results.changes() {
        graph.add_remark(&change.subject, &change.reason);
    }
    for (row, path) in results.paths() {
        graph.add_path(&row.principal, path, &results.goal);
        if row.has_failed_replay() {
            graph.add_remark(&row.principal, "the replay failed");
        }
    }
    for (row, reason) in results.shown().filter_map(|row| Some((row, row.limit()?))) {
        graph.add_remark(&row.principal, &format!("unknown: {reason}"));
    }
    for step in results.crossings() {
        let from = graph.identity(&step.from);
        let to = graph.identity(&step.to);
        graph.add_edge(from, to, &["not examined".to_owned()], Arrow::Dotted);
    }
    graph.node(format!("({})", label(&results.caveats())));

    let nodes: BTreeMap<_, _> = graph.nodes.iter().map(|(shape, id)| (id, shape)).collect();
    let nodes = nodes.iter().map(|(id, shape)| format!("  n{id}{shape}\n"));
    ["flowchart LR\n".to_owned()].into_iter().chain(nodes).chain(graph.edges).collect()
}

impl Graph {
    fn node(&mut self, shape: String) -> usize {
        let next = self.nodes.len();
        *self.nodes.entry(shape).or_insert(next)
    }

    fn identity(&mut self, name: &str) -> usize {
        let name = if name == "*" { "other accounts" } else { name };
        let parts = split_arn(name).map_or(vec![name], |(account, name)| vec![name, account]);
        self.node(format!("[{}]", label(&parts)))
    }

    fn add_edge(&mut self, from: usize, to: usize, lines: &[String], arrow: Arrow) {
        let arrow = match arrow {
            Arrow::Solid => "-->",
            Arrow::Dotted => "-.->",
        };
        let text = if lines.is_empty() { String::new() } else { format!("|{}|", label(lines)) };
        self.edges.insert(format!("  n{from} {arrow}{text} n{to}\n"));
    }

    fn add_remark(&mut self, principal: &str, text: &str) {
        let from = self.identity(principal);
        let remark = self.node(format!("({})", label(&[text])));
        self.add_edge(from, remark, &[], Arrow::Dotted);
    }

    /// Adds an edge for each run of calls by one identity.
    fn add_path(&mut self, start: &str, path: &Path, goal: &str) {
        let mut from = self.identity(start);
        let mut lines = Vec::new();
        let mut arrow = Arrow::Solid;
        let calls = path.steps.iter().map(|step| (step, Some(describe(step))));
        for (step, call) in calls.chain([(&*path.end, None)]) {
            let actor = self.identity(&step.actor);
            if actor != from {
                self.add_edge(from, actor, &lines, arrow);
                from = actor;
                lines.clear();
                arrow = Arrow::Solid;
            }
            lines.extend(call);
            lines.extend(step.conditions.iter().map(Condition::phrase));
            if !step.conditions.is_empty() {
                arrow = Arrow::Dotted;
            }
        }

        let goal = if path.exceptions.is_empty() { goal } else { "administrator with exceptions" };
        let goal = self.node(format!("[[{}]]", label(&[goal, &path.account])));
        self.add_edge(from, goal, &lines, arrow);
    }
}

/// Names a call, and what it changes.
fn describe(step: &Step) -> String {
    match (&step.call, split_arn(&step.resource)) {
        (Call::Service { actions, resource: Some(arn), .. }, _) => {
            format!("{} through {arn}", actions.join(", "))
        }
        (Call::Service { actions, .. }, _) => actions.join(", "),
        (call, Some((_, name))) if call.is_change() => format!("{} on {name}", step.action),
        _ => step.action.clone(),
    }
}

/// Quotes lines as a label. Every character that Mermaid, Markdown or HTML could interpret is
/// written as an entity code.
fn label(lines: &[impl AsRef<str>]) -> String {
    let encode = |line: &str| {
        let mut encoded = String::new();
        for c in escape(line).chars() {
            // Mermaid reads `direction TB` as a statement, even inside a label.
            let is_safe_space = c == ' ' && !encoded.ends_with("direction");
            if c.is_ascii_alphanumeric() || "/-.,".contains(c) || is_safe_space {
                encoded.push(c);
            } else {
                let _ = write!(encoded, "#{};", u32::from(c));
            }
        }
        encoded
    };
    let lines: Vec<_> = lines.iter().map(|line| encode(line.as_ref())).collect();
    format!("\"{}\"", lines.join("<br>"))
}
