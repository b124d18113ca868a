//! Replay protection for requests that are signed with the recovery key.

use parking_lot::Mutex;

/// The random value that the next request with the recovery key must sign.
///
/// It exists only in this process and changes with every use, so a request cannot be replayed here,
/// on another node or after a restart. Unlike a timestamp, it needs no correct clock.
#[derive(Debug, Default)]
pub(crate) struct Challenge(Mutex<Option<[u8; 16]>>);

impl Challenge {
    /// Consumes the challenge if it is `signed`. Otherwise returns the one to sign, which is
    /// `random` if there is none yet. A replay therefore cannot invalidate the operator's.
    pub(crate) fn redeem(&self, signed: &[u8], random: [u8; 16]) -> Result<(), [u8; 16]> {
        let mut current = self.0.lock();
        match current.take_if(|challenge| *challenge == *signed) {
            Some(_) => Ok(()),
            None => Err(*current.get_or_insert(random)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenge_is_valid_once_and_survives_replays() {
        let challenge = Challenge::default();
        assert_eq!(challenge.redeem(&[1; 16], [1; 16]), Err([1; 16]), "none was issued yet");
        assert_eq!(challenge.redeem(&[], [2; 16]), Err([1; 16]));
        assert_eq!(challenge.redeem(&[1; 16], [3; 16]), Ok(()));
        assert_eq!(challenge.redeem(&[1; 16], [4; 16]), Err([4; 16]));
    }
}
