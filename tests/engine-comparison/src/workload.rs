//! Benchmark workloads: three policy shapes, and seeded requests with their expected effects.

mod exact;
mod mixed;
mod wild;

use std::collections::HashSet;

use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;

use crate::policy::Policy;

/// A request as plain values, before any engine-specific parsing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TestRequest {
    pub(crate) action: &'static str,
    pub(crate) resource: String,
    pub(crate) region: &'static str,
    pub(crate) address: String,
    pub(crate) mfa: bool,
    /// The expected decision.
    pub(crate) allowed: bool,
}

/// The style of a workload's policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Exact and wildcard actions, few resources and some conditions. Matches
    /// `testdata/decision-workload`.
    Mixed,
    /// Exact actions, 16 resources per statement and few conditions.
    Exact,
    /// Leading, inner and trailing wildcards, two conditions per statement and two denies.
    Wild,
}

impl Shape {
    pub(crate) const ALL: [Self; 3] = [Self::Mixed, Self::Exact, Self::Wild];

    /// Returns the heading for the report.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Mixed => "(a) the workload of `testdata/decision-workload`",
            Self::Exact => "(b) exact actions, 16 resources per statement",
            Self::Wild => "(c) wildcards with conditions, two denies per eight statements",
        }
    }

    /// Generates `count` policies of eight statements each.
    pub(crate) fn policies(self, count: usize) -> Vec<Policy> {
        let policy = match self {
            Self::Mixed => mixed::policy,
            Self::Exact => exact::policy,
            Self::Wild => wild::policy,
        };
        (0..count).map(|team| policy(&format!("team{team}"))).collect()
    }

    /// Generates `count` distinct, shuffled requests against `policies` policies. Half of them are
    /// allowed.
    pub(crate) fn requests(self, policies: usize, count: usize, seed: u64) -> Vec<TestRequest> {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let fill_request = match self {
            Self::Mixed => mixed::fill_request,
            Self::Exact => exact::fill_request,
            Self::Wild => wild::fill_request,
        };
        let mut seen = HashSet::with_capacity(count);
        let mut requests = Vec::with_capacity(count);
        while requests.len() < count {
            let team = format!("team{}", random.random_range(0..policies));
            let kind = requests.len() % 8;
            let mut builder = RequestBuilder::new(&mut random);
            fill_request(&mut builder, kind, &team);
            if seen.insert(builder.request.clone()) {
                requests.push(builder.request);
            }
        }
        requests.shuffle(&mut random);
        requests
    }
}

/// Builds a request. The default is allowed, from 10.0.0.0/8, in `us-east-1` and without MFA.
struct RequestBuilder {
    request: TestRequest,
    /// Six random digits that make names unique.
    number: String,
    /// A small random number that selects one of the listed resources.
    choice: usize,
}

impl RequestBuilder {
    fn new(random: &mut ChaCha8Rng) -> Self {
        let [b, c] = [random.random_range(0..256), random.random_range(0..256)];
        Self {
            request: TestRequest {
                action: "",
                resource: String::new(),
                region: "us-east-1",
                address: format!("10.{b}.{c}.{}", random.random_range(1..255)),
                mfa: false,
                allowed: true,
            },
            number: format!("{:06}", random.random_range(0..1_000_000)),
            choice: random.random_range(0..64),
        }
    }

    fn target(&mut self, action: &'static str, resource: &str) -> &mut Self {
        self.request.action = action;
        self.request.resource = format!("arn:aws:s3:::{resource}");
        self
    }

    fn source_ip(&mut self, address: &str) -> &mut Self {
        address.clone_into(&mut self.request.address);
        self
    }

    fn region(&mut self, region: &'static str) -> &mut Self {
        self.request.region = region;
        self
    }

    fn mfa(&mut self) -> &mut Self {
        self.request.mfa = true;
        self
    }

    fn denied(&mut self) {
        self.request.allowed = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mixed_shape_matches_test_data() {
        let text = include_str!(
            "../../../crates/policy/engine/testdata/decision-workload/k10/policies.json"
        );
        let expected: serde_json::Value = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_value(Shape::Mixed.policies(10)).unwrap(), expected);
    }

    #[test]
    fn requests_are_distinct_balanced_and_deterministic() {
        for shape in Shape::ALL {
            let requests = shape.requests(1, 20_000, 7);
            assert_eq!(requests.iter().filter(|q| q.allowed).count(), 10_000);
            assert_eq!(requests.iter().collect::<HashSet<_>>().len(), 20_000);
            assert_eq!(requests, shape.requests(1, 20_000, 7));
            assert_ne!(requests, shape.requests(1, 20_000, 8));
        }
    }
}
