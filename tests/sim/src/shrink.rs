//! Shrinks a failing fault list by delta debugging.

/// Returns the smallest subset of `0..planned` found for which `fails` is true, calling it at most
/// `max_attempts` times.
///
/// Removes halves first, then smaller parts, down to single faults (Zeller and Hildebrandt,
/// "Simplifying and isolating failure-inducing input", 2002). Removing a fault shifts later random
/// numbers, so the result may fail for a different reason than the original.
pub fn shrink(
    planned: usize,
    max_attempts: usize,
    mut fails: impl FnMut(&[usize]) -> bool,
) -> Vec<usize> {
    let mut kept: Vec<usize> = (0..planned).collect();
    let mut attempts = 0;
    let mut attempt = |list: &[usize]| {
        attempts += 1;
        (attempts <= max_attempts).then(|| fails(list))
    };
    if attempt(&[]) == Some(true) {
        return Vec::new();
    }
    let mut parts = 2;
    while kept.len() > 1 && parts <= kept.len() {
        let size = kept.len().div_ceil(parts);
        let mut smaller = None;
        for start in (0..kept.len()).step_by(size) {
            let end = (start + size).min(kept.len());
            let mut candidate = kept.clone();
            candidate.drain(start..end);
            match attempt(&candidate) {
                None => return kept,
                Some(true) => {
                    smaller = Some(candidate);
                    break;
                }
                Some(false) => {}
            }
        }
        match smaller {
            Some(candidate) => {
                kept = candidate;
                parts = (parts - 1).max(2);
            }
            None if parts == kept.len() => break,
            None => parts = (2 * parts).min(kept.len()),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_minimal_fault_set() {
        let needs = |required: &'static [usize]| {
            move |list: &[usize]| required.iter().all(|n| list.contains(n))
        };
        assert_eq!(shrink(40, 1_000, needs(&[3, 29])), [3, 29]);
        assert_eq!(shrink(40, 1_000, needs(&[])), [0_usize; 0]);
        assert_eq!(shrink(5, 1_000, needs(&[0, 1, 2, 3, 4])), [0, 1, 2, 3, 4]);
        assert_eq!(shrink(1, 1_000, needs(&[0])), [0]);
    }

    #[test]
    fn stops_after_max_attempts() {
        let mut calls = 0;
        let kept = shrink(64, 9, |list| {
            calls += 1;
            list.contains(&17) && list.contains(&40)
        });
        assert_eq!(calls, 9);
        assert!(kept.contains(&17) && kept.contains(&40) && kept.len() < 64, "{kept:?}");
    }
}
