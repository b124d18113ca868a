//! The world of a story: it lets time pass, and runs clients to their end.

use std::time::Duration;

use turmoil::Sim;

use crate::{Failure, network::host, plan::NODES, world::Cluster};

/// The world of one run.
pub(crate) struct Stage<'a, 'b> {
    pub(crate) sim: &'a mut Sim<'b>,
    pub(crate) cluster: &'a mut Cluster,
}

impl Stage<'_, '_> {
    pub(crate) fn pass(&mut self, millis: u64) -> Result<(), Failure> {
        let end = self.sim.elapsed() + Duration::from_millis(millis);
        while self.sim.elapsed() < end {
            self.cluster.tend(self.sim);
            self.sim.step()?;
        }
        Ok(())
    }

    /// Lets time pass until a client of this name has its answer.
    pub(crate) fn ask<T: 'static>(
        &mut self,
        name: &str,
        asked: impl Future<Output = Result<T, Failure>> + 'static,
    ) -> Result<T, Failure> {
        let (answer, mut answered) = tokio::sync::oneshot::channel();
        self.sim.client(name, async move {
            drop(answer.send(asked.await));
            Ok(())
        });
        loop {
            self.pass(1)?;
            if let Ok(answer) = answered.try_recv() {
                return answer;
            }
        }
    }

    /// Cuts a node off from all others, or ends that.
    pub(crate) fn isolate(&mut self, node: u64, cut: bool) {
        for (other, _) in NODES.into_iter().filter(|(other, _)| *other != node) {
            if cut {
                self.sim.partition(host(node), host(other));
            } else {
                self.sim.repair(host(node), host(other));
            }
        }
    }
}
