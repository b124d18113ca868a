//! Checks that the nodes agree on their CAs, which shows the progress of a CA rotation.

use std::collections::BTreeMap;

use crate::{Findings, Sample, level};

pub(crate) fn check_authorities(samples: &[Sample], findings: &mut Findings) {
    // Nodes report their CAs only to operators.
    let samples: Vec<_> = samples.iter().filter(|s| !s.info.node.trusted_cas.is_empty()).collect();
    let mut counts = BTreeMap::<&str, (usize, usize)>::new();
    for ca in samples.iter().flat_map(|sample| &sample.info.node.trusted_cas) {
        let (trusted, issued) = counts.entry(&ca.name).or_default();
        *trusted += 1;
        *issued += usize::from(ca.issuer);
    }
    let nodes = samples.len();
    for (name, (trusted, issued)) in counts {
        let advice = if trusted < nodes {
            "give every node the same `tls.ca`; a node rejects peers whose CA it does not trust"
        } else {
            "finish the CA rotation: no node uses this CA, but its certificates are accepted"
        };
        findings.add(
            level(trusted < nodes && issued > 0, issued == 0),
            "ca-trust",
            name,
            format!("trusted by {trusted} of {nodes} nodes, used by {issued}"),
            advice,
        );
    }
}
