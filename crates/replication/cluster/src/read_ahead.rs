//! Overlaps two stages of loading the store.

use std::{sync::mpsc, thread};

use tidegate_store::StoreError;

/// Pages by which the first stage can be ahead of the second.
const QUEUED_PAGES_MAX: usize = 16;

/// Passes each page that `produce` emits to `consume`, in order. If `is_parallel`, `produce` runs
/// on another thread, which ends before this function returns.
pub(crate) fn pipeline<Page: Send>(
    is_parallel: bool,
    produce: impl FnOnce(&mut dyn FnMut(Page)) -> Result<(), StoreError> + Send,
    mut consume: impl FnMut(Page),
) -> Result<(), StoreError> {
    if !is_parallel {
        return produce(&mut consume);
    }
    thread::scope(|scope| {
        let (sender, pages) = mpsc::sync_channel(QUEUED_PAGES_MAX);
        let producer = scope.spawn(move || produce(&mut |page| drop(sender.send(page))));
        pages.into_iter().for_each(consume);
        producer.join().unwrap_or(Err(StoreError::Closed))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delivers_pages_in_order_and_then_the_error() {
        let caller = thread::current().id();
        for is_parallel in [false, true] {
            let produce = |emit: &mut dyn FnMut(usize)| {
                assert_eq!(thread::current().id() != caller, is_parallel);
                (0..3 * QUEUED_PAGES_MAX).for_each(emit);
                Err(StoreError::Corrupt("row".to_owned()))
            };
            let mut pages = Vec::new();
            let result = pipeline(is_parallel, produce, |page| pages.push(page));
            assert!(matches!(result, Err(StoreError::Corrupt(_))));
            assert!(pages.into_iter().eq(0..3 * QUEUED_PAGES_MAX));
        }
    }
}
