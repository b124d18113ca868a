//! Decides which faults a cluster supports, and resolves `--nemesis` to a list of them.

use clap::{
    ValueEnum as _,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser},
};
use tidegate_cli::commands::report::UsageError;

use super::nemesis::FaultKind;

/// A value of `--nemesis`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultChoice {
    /// Every fault that the topology supports.
    Standard,
    Kind(FaultKind),
}

impl FaultChoice {
    /// Returns the parser of the flag's values.
    pub(crate) fn parser() -> impl TypedValueParser<Value = Self> {
        let standard = PossibleValue::new("standard").help("Every fault that the cluster supports");
        let kinds = FaultKind::value_variants().iter().filter_map(FaultKind::to_possible_value);
        PossibleValuesParser::new(std::iter::once(standard).chain(kinds))
            .map(|name| FaultKind::from_str(&name, false).map_or(Self::Standard, Self::Kind))
    }
}

/// The properties of a cluster that faults depend on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Topology {
    /// The number of nodes, if the checker starts them.
    pub(crate) local_nodes: Option<u64>,
    pub(crate) has_pids: bool,
    pub(crate) has_several_regions: bool,
    pub(crate) is_development: bool,
}

impl Topology {
    /// Returns the topology that the arguments imply. For an existing cluster, it assumes the best
    /// until the caller has connected.
    pub(crate) fn planned(
        local_nodes: Option<u64>,
        has_pids: bool,
        choices: &[FaultChoice],
    ) -> Self {
        let spans_regions = choices.contains(&FaultChoice::Standard)
            || choices.contains(&FaultChoice::Kind(FaultKind::Region));
        // Unless the voters span regions, the first three nodes share one.
        let nodes_needed = if spans_regions { 3 } else { 4 };
        let has_several_regions = local_nodes.is_none_or(|nodes| nodes >= nodes_needed);
        Self { local_nodes, has_pids, has_several_regions, is_development: true }
    }

    /// Returns the requirement of `kind` that the cluster does not meet.
    fn missing(self, kind: FaultKind) -> Option<&'static str> {
        match kind {
            FaultKind::Kill | FaultKind::Pause => {
                (self.local_nodes.is_none() && !self.has_pids).then_some("--local or --pids")
            }
            _ if kind.is_link_fault() && !self.is_development => {
                Some("a cluster in development mode")
            }
            FaultKind::Partition
            | FaultKind::Delay
            | FaultKind::Bandwidth
            | FaultKind::OneWay
            | FaultKind::BrokenLink => (!self.has_several_regions)
                .then_some("nodes in two regions, as with --local 4 or more"),
            FaultKind::Region | FaultKind::Voters | FaultKind::Disk | FaultKind::Damage => {
                self.local_nodes.is_none_or(|nodes| nodes < 3).then_some("--local 3 or more")
            }
        }
    }

    /// Returns the faults to inject.
    ///
    /// # Errors
    ///
    /// Fails if a choice would inject nothing.
    pub(crate) fn resolve(self, choices: &[FaultChoice]) -> Result<Vec<FaultKind>, UsageError> {
        let mut kinds = Vec::new();
        for choice in choices {
            match *choice {
                FaultChoice::Kind(kind) => {
                    if let Some(missing) = self.missing(kind) {
                        return Err(UsageError(format!("--nemesis {kind} requires {missing}")));
                    }
                    kinds.push(kind);
                }
                FaultChoice::Standard => {
                    let all = FaultKind::value_variants().iter();
                    kinds.extend(all.filter(|kind| self.missing(**kind).is_none()));
                }
            }
        }
        if kinds.is_empty() && !choices.is_empty() {
            let message = "--nemesis standard has no fault for this cluster: use --local, --pids, \
                           or a development cluster with two regions";
            return Err(UsageError(message.to_owned()));
        }
        Ok(kinds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STANDARD: &[FaultChoice] = &[FaultChoice::Standard];
    const PARTITION: &[FaultChoice] = &[FaultChoice::Kind(FaultKind::Partition)];

    #[track_caller]
    fn check(topology: Topology, choices: &[FaultChoice], expected: &str) {
        let result = match topology.resolve(choices) {
            Ok(kinds) => kinds.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            Err(error) => error.0,
        };
        assert_eq!(result.split(':').next(), Some(expected));
    }

    #[test]
    fn resolves_only_to_faults_that_can_be_injected() {
        let local = |nodes, choices, expected| {
            check(Topology::planned(Some(nodes), false, choices), choices, expected);
        };
        let one_region =
            "--nemesis partition requires nodes in two regions, as with --local 4 or more";
        local(3, PARTITION, one_region);
        local(4, PARTITION, "partition");
        local(2, STANDARD, "kill,pause");
        let all =
            "kill,pause,partition,delay,bandwidth,one-way,broken-link,region,voters,disk,damage";
        local(3, STANDARD, all);

        let development = Topology::planned(None, false, STANDARD);
        check(development, STANDARD, "partition,delay,bandwidth,one-way,broken-link");
        check(Topology { has_several_regions: false, ..development }, PARTITION, one_region);
        let production = Topology { is_development: false, ..development };
        check(production, &[], "");
        check(production, STANDARD, "--nemesis standard has no fault for this cluster");
        check(Topology { has_pids: true, ..production }, STANDARD, "kill,pause");
    }
}
