//! The common benchmark interface for all engines.

mod casbin;
mod cedar;
mod iam;
mod plain;
mod rego;
#[cfg(feature = "rustfs")]
mod rustfs;
mod tidegate;

use std::{
    error::Error,
    hint::black_box,
    ops::Range,
    time::{Duration, Instant},
};

use crate::{allocator::measure_retained, policy::Policy, workload::TestRequest};

/// A policy engine. Implementations must not cache requests or decisions.
pub(crate) trait Engine: Sized {
    /// Display name in the report.
    const NAME: &'static str;
    /// Policies in the engine's own language.
    type Source;
    /// A request in the engine's own types.
    type Request;

    /// Translates policies into the engine's language. Not timed.
    fn translate(policies: &[Policy]) -> Self::Source;

    /// Parses and compiles the policies.
    fn load(source: &Self::Source) -> Result<Self, Box<dyn Error>>;

    /// Builds the engine's request from plain values.
    fn request(&self, input: &TestRequest) -> Self::Request;

    /// Returns `true` if the request is allowed.
    fn decide(&mut self, request: &Self::Request) -> bool;
}

/// A type-erased engine with loaded policies. Each method times a whole batch, which keeps dynamic
/// dispatch out of the measurement.
pub(crate) trait Runner {
    fn name(&self) -> &'static str;

    /// Decides one request, untimed.
    fn is_allowed(&mut self, input: &TestRequest) -> bool;

    /// Builds the requests for [`Runner::decide`].
    fn prepare(&mut self, inputs: &[TestRequest]);

    /// Times deciding a range of the prepared requests.
    fn decide(&mut self, range: Range<usize>) -> Duration;

    /// Times building, deciding and dropping the requests.
    fn build_and_decide(&mut self, inputs: &[TestRequest]) -> Duration;

    /// Times loading the policies once, excluding the drop.
    fn load(&self) -> Duration;

    /// Returns the heap bytes retained by the loaded policies.
    fn bytes(&self) -> isize;
}

struct Loaded<E: Engine> {
    source: E::Source,
    engine: E,
    prepared: Vec<E::Request>,
}

impl<E: Engine> Loaded<E> {
    fn reload(&self) -> E {
        E::load(&self.source).expect("the source loaded successfully before")
    }
}

impl<E: Engine> Runner for Loaded<E> {
    fn name(&self) -> &'static str {
        E::NAME
    }

    fn is_allowed(&mut self, input: &TestRequest) -> bool {
        let request = self.engine.request(input);
        self.engine.decide(&request)
    }

    fn prepare(&mut self, inputs: &[TestRequest]) {
        self.prepared = inputs.iter().map(|q| self.engine.request(q)).collect();
    }

    fn decide(&mut self, range: Range<usize>) -> Duration {
        let start = Instant::now();
        for request in &self.prepared[range] {
            black_box(self.engine.decide(black_box(request)));
        }
        start.elapsed()
    }

    fn build_and_decide(&mut self, inputs: &[TestRequest]) -> Duration {
        let start = Instant::now();
        for input in inputs {
            let request = self.engine.request(black_box(input));
            black_box(self.engine.decide(black_box(&request)));
        }
        start.elapsed()
    }

    fn load(&self) -> Duration {
        let start = Instant::now();
        let engine = black_box(self.reload());
        let elapsed = start.elapsed();
        drop(engine);
        elapsed
    }

    fn bytes(&self) -> isize {
        measure_retained(|| self.reload()).1
    }
}

/// Loads policies into an engine, or returns the reason it cannot.
type Loader = fn(&[Policy]) -> Result<Box<dyn Runner>, String>;

fn load<E: Engine + 'static>(policies: &[Policy]) -> Result<Box<dyn Runner>, String> {
    let source = E::translate(policies);
    let engine = E::load(&source).map_err(|error| format!("{}: {error}", E::NAME))?;
    Ok(Box::new(Loaded { source, engine, prepared: Vec::new() }))
}

/// All engines in report order. The first is the baseline.
pub(crate) const ALL: &[Loader] = &[
    load::<tidegate::Composed>,
    load::<tidegate::EffectOnly>,
    load::<tidegate::PerPolicy>,
    load::<plain::Plain>,
    load::<iam::Iam>,
    #[cfg(feature = "rustfs")]
    load::<rustfs::Rustfs>,
    load::<rego::Rego>,
    load::<cedar::Cedar>,
    load::<casbin::Casbin>,
];
