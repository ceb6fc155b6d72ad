//! Checks that all clients finish in time after the last fault.

use super::Judge;

/// Checks that nobody is `waiting` when the time is over. `down` are the nodes that do not serve.
pub fn judge(
    invariant: &'static str,
    waiting: &[String],
    bound_ms: u64,
    down: &[String],
    judge: &mut Judge,
) {
    judge.check(invariant, waiting.is_empty(), || {
        let down = down
            .iter()
            .map(|node| format!("; {node} does not serve"))
            .collect::<Vec<_>>()
            .concat();
        format!(
            "still waiting after {bound_ms} ms without faults: {}{down}",
            waiting.join(", ")
        )
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_hangs_is_named() {
        let mut judge = Judge::default();
        super::judge("V1", &[], 100, &[], &mut judge);
        assert_eq!(judge.violation, None);
        super::judge("V1", &["producer 3".to_owned()], 100, &[], &mut judge);
        let violation = judge.violation.expect("broken");
        assert_eq!(violation.invariant, "V1");
        assert!(violation.detail.contains("producer 3"));
    }
}
