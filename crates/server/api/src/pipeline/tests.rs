//! Bounds the size of the futures that every request allocates and moves.

use super::*;

/// A codec that adds nothing to a future's size.
struct Empty;

impl Codec for Empty {
    type Input = ();
    type Output = ();

    fn decode(&self, _: &Context, _: Payload) -> Result<(), ApiError> {
        Ok(())
    }

    fn dispatch<'a>(
        &'a self,
        _: &'a ClusterContext,
        (): (),
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async { Ok(()) })
    }
}

fn future_bytes<A, B, C, D, F: Future>(_: impl FnOnce(A, B, C, D) -> F) -> usize {
    size_of::<F>()
}

#[test]
fn the_futures_of_a_request_stay_small() {
    let sizes = [future_bytes(run::<Empty>), future_bytes(attempt::<Empty>)];
    assert!(sizes.iter().all(|bytes| *bytes <= 2_560), "{sizes:?}: box the branch that grew");
}
