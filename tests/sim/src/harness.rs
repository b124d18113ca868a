//! Helpers for scripted runs.

use std::time::Duration;

use turmoil::Sim;

use crate::{BoxError, network::host, plan::NODES, world::SimCluster};

/// The simulation and cluster of a scripted run.
pub(crate) struct Harness<'a, 'b> {
    pub(crate) sim: &'a mut Sim<'b>,
    pub(crate) cluster: &'a mut SimCluster,
}

impl Harness<'_, '_> {
    pub(crate) fn advance(&mut self, millis: u64) -> Result<(), BoxError> {
        let end = self.sim.elapsed() + Duration::from_millis(millis);
        while self.sim.elapsed() < end {
            self.cluster.supervise(self.sim);
            self.sim.step()?;
        }
        Ok(())
    }

    /// Runs `request` as a client called `name` and steps the simulation until it completes.
    pub(crate) fn run_client<T: 'static>(
        &mut self,
        name: &str,
        request: impl Future<Output = Result<T, BoxError>> + 'static,
    ) -> Result<T, BoxError> {
        let (result, mut receiver) = tokio::sync::oneshot::channel();
        self.sim.client(name, async move {
            drop(result.send(request.await));
            Ok(())
        });
        loop {
            self.advance(1)?;
            if let Ok(result) = receiver.try_recv() {
                return result;
            }
        }
    }

    /// Partitions a node from all others, or heals that partition.
    pub(crate) fn isolate(&mut self, node: u64, isolated: bool) {
        for (other, _) in NODES.into_iter().filter(|(other, _)| *other != node) {
            if isolated {
                self.sim.partition(host(node), host(other));
            } else {
                self.sim.repair(host(node), host(other));
            }
        }
    }
}
