//! Pages of results: `MaxItems` and `Marker`.

use super::{SimulationError, SimulationRequest};

/// Default page size.
const DEFAULT: usize = 100;
/// Maximum page size.
const MAX: i64 = 1000;

/// A range of actions to simulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) start: usize,
    pub(super) end: usize,
    fingerprint: u64,
}

impl Page {
    /// Returns the page that the request selects.
    pub(super) fn from_request(request: &SimulationRequest) -> Result<Self, SimulationError> {
        let max = match request.max_items {
            None => DEFAULT,
            Some(found @ 1..=MAX) => usize::try_from(found).unwrap_or(DEFAULT),
            Some(found) => return Err(SimulationError::MaxItems(found)),
        };
        let fingerprint = fingerprint(request);
        let start = match &request.marker {
            None => 0,
            Some(marker) => parse_marker(marker, fingerprint).ok_or(SimulationError::Marker)?,
        };
        let all = request.action_names.len();
        if start >= all && start > 0 {
            return Err(SimulationError::Marker);
        }
        Ok(Self { start, end: start.saturating_add(max).min(all), fingerprint })
    }

    /// Returns the marker for the next page, if any.
    pub(super) fn next(self, all: usize) -> Option<String> {
        (self.end < all).then(|| format!("{}.{:016x}", self.end, self.fingerprint))
    }
}

fn parse_marker(marker: &str, fingerprint: u64) -> Option<usize> {
    let (start, found) = marker.split_once('.')?;
    (*found == format!("{fingerprint:016x}")).then(|| start.parse().ok()).flatten()
}

/// Hashes the request (FNV-1a) to detect a marker from a different request. Not a security measure.
fn fingerprint(request: &SimulationRequest) -> u64 {
    let lists = [&request.action_names, &request.resource_arns, &request.policy_input_list];
    let texts = lists.into_iter().flatten();
    let bytes = texts.flat_map(|text| text.bytes().chain([0xff]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(actions: usize, max_items: i64, marker: Option<String>) -> SimulationRequest {
        SimulationRequest {
            action_names: (0..actions).map(|n| format!("s3:A{n}")).collect(),
            max_items: Some(max_items),
            marker,
            ..SimulationRequest::default()
        }
    }

    #[test]
    fn pages_follow_each_other_to_the_end() {
        let (mut marker, mut seen) = (None, Vec::new());
        loop {
            let page = Page::from_request(&request(7, 3, marker)).unwrap();
            seen.push((page.start, page.end));
            marker = page.next(7);
            if marker.is_none() {
                break;
            }
        }
        assert_eq!(seen, [(0, 3), (3, 6), (6, 7)]);
    }

    #[test]
    fn rejects_foreign_marker() {
        let first = Page::from_request(&request(7, 3, None)).unwrap();
        let marker = first.next(7).unwrap();
        for marker in [marker.clone(), "x".to_owned(), "3.0".to_owned(), format!("9{marker}")] {
            let other = request(8, 3, Some(marker));
            assert_eq!(Page::from_request(&other), Err(SimulationError::Marker));
        }
        let beyond = format!("700.{}", marker.split_once('.').unwrap().1);
        assert_eq!(Page::from_request(&request(7, 3, Some(beyond))), Err(SimulationError::Marker));
        for wrong in [0, -1, 1001, i64::MAX] {
            assert_eq!(
                Page::from_request(&request(7, wrong, None)),
                Err(SimulationError::MaxItems(wrong))
            );
        }
    }
}
