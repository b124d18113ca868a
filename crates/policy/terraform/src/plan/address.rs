//! Splits addresses and references, such as `module.app["a"].aws_iam_role.worker[0]`.
//!
//! A step is the text between two dots. A key is the part of a step in brackets, which selects one
//! instance of a block that has `count` or `for_each`.

/// Splits an address at the dots that are outside of its keys.
pub(super) fn steps(address: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_separator = |character| {
        if character == '"' && !is_escaped {
            is_quoted = !is_quoted;
        }
        is_escaped = character == '\\' && !is_escaped;
        character == '.' && !is_quoted
    };
    address.split(is_separator).collect()
}

/// Returns `worker` for the step `worker[0]`.
pub(super) fn step_name(step: &str) -> &str {
    step.split_once('[').map_or(step, |(name, _)| name)
}

/// Returns `[0]` for the step `worker[0]`, and an empty string for a step without a key.
pub(super) fn step_key(step: &str) -> &str {
    step.strip_prefix(step_name(step)).unwrap_or_default()
}

/// Returns the address of the block that declares an instance.
pub(super) fn without_keys(address: &str) -> String {
    let names: Vec<_> = steps(address).into_iter().map(step_name).collect();
    names.join(".")
}

/// Returns the module calls at the start of an address, such as `app["a"]`.
pub(super) fn module_path(address: &str) -> Vec<&str> {
    let mut calls = Vec::new();
    for pair in steps(address).chunks(2) {
        let ["module", call] = pair else { break };
        calls.push(*call);
    }
    calls
}

/// Returns the full address of the resource that has the steps `local` in a module.
pub(super) fn in_module(module: &[&str], local: &[&str]) -> String {
    let mut steps = Vec::new();
    for call in module {
        steps.extend(["module", call]);
    }
    steps.extend(local);
    steps.join(".")
}

/// Splits the steps of a reference into those of the resource and those of its attribute.
pub(super) fn split_resource<'a, 's>(
    reference: &'s [&'a str],
) -> Option<(&'s [&'a str], &'s [&'a str])> {
    let length = if reference.first() == Some(&"data") { 3 } else { 2 };
    reference.split_at_checked(length)
}
