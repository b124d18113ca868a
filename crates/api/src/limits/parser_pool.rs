//! Bounded worker pool for parsing unauthenticated input.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tokio::sync::Semaphore;

use tidegate_net::connection_limiter::ConnectionLimiter;

/// Documents that are read at once.
const READERS_MAX: usize = 2;
/// Strangers who wait until theirs is read.
const WAITING_MAX: usize = 64;
/// How long one of them waits.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Reads documents of strangers.
#[derive(Debug)]
pub struct ParserPool {
    waiting: Arc<ConnectionLimiter>,
    turns: Arc<Semaphore>,
}

impl Default for ParserPool {
    fn default() -> Self {
        Self {
            waiting: ConnectionLimiter::new(WAITING_MAX),
            turns: Arc::new(Semaphore::new(READERS_MAX)),
        }
    }
}

impl ParserPool {
    /// What `read` gives, once it is this stranger's turn; `None`: others were first for too long, or too
    /// many came from his address. What has begun ends: the parser bounds what it costs.
    pub async fn read<T: Send + 'static>(
        &self,
        from: IpAddr,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let place = self.waiting.take(from)?;
        let turn = tokio::select! {
            biased;
            turn = Arc::clone(&self.turns).acquire_owned() => turn.ok()?,
            () = place.gone() => return None,
            () = tokio::time::sleep(WAIT_MAX) => return None,
        };
        drop(place);
        let done = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            read()
        });
        done.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn who_floods_keeps_himself_waiting() {
        let readers = Arc::new(ParserPool::default());
        let (bad, good) = (IpAddr::from([127, 0, 0, 2]), IpAddr::from([127, 0, 0, 1]));
        let held: Vec<_> =
            (0..READERS_MAX).map(|_| Arc::clone(&readers.turns).try_acquire_owned()).collect();
        let flood: Vec<_> = (0..2 * WAITING_MAX)
            .map(|_| {
                let readers = Arc::clone(&readers);
                tokio::spawn(async move { readers.read(bad, || ()).await.is_some() })
            })
            .collect();
        tokio::time::sleep(Duration::from_millis(1)).await;
        let mine = tokio::spawn({
            let readers = Arc::clone(&readers);
            async move { readers.read(good, || 7).await }
        });
        tokio::time::sleep(Duration::from_millis(1)).await;
        drop(held);
        assert_eq!(mine.await.unwrap(), Some(7));
        let mut read = 0;
        for one in flood {
            read += usize::from(one.await.unwrap());
        }
        assert_eq!(read, WAITING_MAX - 1);
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_for_ever() {
        let readers = ParserPool::default();
        let _held: Vec<_> =
            (0..READERS_MAX).map(|_| Arc::clone(&readers.turns).try_acquire_owned()).collect();
        assert!(readers.read(IpAddr::from([127, 0, 0, 1]), || ()).await.is_none());
    }
}
