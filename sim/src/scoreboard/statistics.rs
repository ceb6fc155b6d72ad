//! What some finds in some seeds say about the probability of a find.

/// The 95 % interval of Wilson for a probability. Unlike the usual one, it also holds near 0 and 1.
pub(super) fn interval(finds: u64, seeds: u64) -> (f64, f64) {
    const Z: f64 = 1.959_964;
    if seeds == 0 {
        return (0.0, 1.0);
    }
    let (finds, seeds) = (finds as f64, seeds as f64);
    let middle = finds + Z * Z / 2.0;
    let half = Z * (finds * (seeds - finds) / seeds + Z * Z / 4.0).sqrt();
    let scale = seeds + Z * Z;
    let low = if finds == 0.0 { 0.0 } else { middle - half };
    (low / scale, ((middle + half) / scale).min(1.0))
}

/// The number of seeds that find the bug with a probability of 99 %, by the low end of the
/// interval. `None` without a find.
pub(super) fn seeds_for_99_percent(finds: u64, seeds: u64) -> Option<u64> {
    let miss = 1.0 - interval(finds, seeds).0;
    (finds > 0).then(|| ((0.01_f64.ln() / miss.ln()).ceil() as u64).max(1))
}

/// The median of the seeds until the first find, or the higher of the two in the middle. A bug that was
/// not found counts as the slowest, so the result is `None` unless more than half were found.
pub(super) fn median(firsts: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    let mut firsts: Vec<_> = firsts.collect();
    firsts.sort_by_key(|it| it.unwrap_or(u64::MAX));
    *firsts.get(firsts.len() / 2)?
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: Newcombe, "Two-sided confidence intervals for the single proportion" (1998), table II.
    #[test]
    fn intervals_are_the_published_ones() {
        let shown = |(finds, seeds)| format!("{:.4?}", interval(finds, seeds));
        assert_eq!(
            [(81, 263), (15, 148), (0, 20), (1, 29)].map(shown),
            [
                "(0.2553, 0.3662)",
                "(0.0624, 0.1605)",
                "(0.0000, 0.1611)",
                "(0.0061, 0.1718)"
            ]
        );
        assert_eq!(shown((20, 20)), "(0.8389, 1.0000)");
        assert_eq!(shown((0, 0)), "(0.0000, 1.0000)");
    }

    #[test]
    fn seeds_for_a_likely_find() {
        assert_eq!(seeds_for_99_percent(10, 20), Some(13));
        assert_eq!(seeds_for_99_percent(1, 1_000), Some(26_083));
        assert_eq!(seeds_for_99_percent(10, 10), Some(4));
        assert_eq!(seeds_for_99_percent(0, 10), None);
    }

    #[test]
    fn a_missed_bug_raises_the_median() {
        let of = |firsts: &[Option<u64>]| median(firsts.iter().copied());
        assert_eq!(of(&[Some(9), Some(1), Some(4)]), Some(4));
        assert_eq!(of(&[None, Some(1), Some(4)]), Some(4));
        assert_eq!(of(&[None, Some(1)]), None);
        assert_eq!(of(&[]), None);
    }
}
