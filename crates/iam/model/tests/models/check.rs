//! Runs the model checker over all reachable states.

use std::{fmt::Debug, hash::Hash, io};

use stateright::{Checker, HasDiscoveries, Model, report::WriteReporter};

/// Threads per search. The CI machine has two cores.
const THREADS: usize = 2;

/// Explores all states and asserts every `always` and `sometimes` property. Returns the number of
/// states.
pub(crate) fn assert_holds<M>(name: &str, model: M) -> usize
where
    M: Model + Send + Sync + 'static,
    M::State: Debug + Hash + Clone + PartialEq + Send + Sync,
    M::Action: Debug + Clone + PartialEq + Send + Sync,
{
    let checker = model
        .checker()
        .threads(THREADS)
        .spawn_bfs()
        .report(&mut WriteReporter::new(&mut io::stdout()));
    let states = checker.unique_state_count();
    println!(
        "{name}: {states} states, {} steps, depth {}",
        checker.state_count(),
        checker.max_depth()
    );
    checker.assert_properties();
    states
}

/// Asserts that a model with an injected bug violates `property`.
pub(crate) fn assert_violates<M>(name: &str, model: M, property: &'static str)
where
    M: Model + Send + Sync + 'static,
    M::State: Debug + Hash + Clone + PartialEq + Send + Sync,
    M::Action: Debug + Clone + PartialEq + Send + Sync,
{
    let checker = model
        .checker()
        .threads(THREADS)
        .finish_when(HasDiscoveries::AnyOf([property].into()))
        .spawn_bfs()
        .join();
    let states = checker.unique_state_count();
    let found = checker.discovery(property);
    let steps = found.map(stateright::Path::into_actions);
    println!("{name}: `{property}` violated within {states} states: {steps:?}");
    assert!(steps.is_some(), "{name} must violate `{property}`");
}
