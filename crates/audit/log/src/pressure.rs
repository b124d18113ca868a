//! Decides how a node responds to the size of its archive.

use tidegate_cluster::config::audit::Keep;

/// How close the archive is to its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pressure {
    None,
    /// The oldest blocks are evicted.
    Evict,
    /// The remaining room is reserved for this node's own events.
    PausePulls,
    Full,
}

pub(crate) fn pressure(keep: Keep, size: u64, limit: u64) -> Pressure {
    match keep {
        _ if size >= limit => Pressure::Full,
        Keep::Window if size >= limit - limit / 8 => Pressure::PausePulls,
        Keep::Window if size >= limit - limit / 4 => Pressure::Evict,
        Keep::Window | Keep::Full => Pressure::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_window_makes_room_before_the_limit() {
        use Pressure::{Evict, Full, None, PausePulls};
        let at = |keep| [59, 60, 70, 80].map(|size| pressure(keep, size, 80));
        assert_eq!(at(Keep::Window), [None, Evict, PausePulls, Full]);
        assert_eq!(at(Keep::Full), [None, None, None, Full]);
    }
}
