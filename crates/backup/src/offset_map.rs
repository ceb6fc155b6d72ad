//! Which offset each record of a partition has after a restore.

/// Records that had consecutive offsets. The new offsets count up from 0 without gaps.
#[derive(Debug, Default)]
pub(super) struct OffsetMap {
    pub runs: Vec<Run>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub old: i64,
    pub new: i64,
    pub count: i64,
}

impl OffsetMap {
    /// Adds the next record. Returns its new offset.
    pub fn push(&mut self, old: i64) -> i64 {
        let new = self.end();
        match self.runs.last_mut() {
            Some(run) if run.old + run.count == old => run.count += 1,
            _ => self.runs.push(Run { old, new, count: 1 }),
        }
        new
    }

    /// The new offset of the first record at or after `old`. A consumer there gets the same records as before.
    pub fn translate(&self, old: i64) -> i64 {
        let place = self.runs.partition_point(|it| it.old + it.count <= old);
        match self.runs.get(place) {
            Some(run) => run.new + old.saturating_sub(run.old).max(0),
            None => self.end(),
        }
    }

    /// The new offset of the record that had the offset `old`, if there was one.
    pub fn of_record(&self, old: i64) -> Option<i64> {
        let new = self.translate(old);
        (self.translate(old.saturating_add(1)) > new).then_some(new)
    }

    pub fn end(&self) -> i64 {
        self.runs.last().map_or(0, |it| it.new + it.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_in_a_gap_leads_to_the_next_record() {
        let mut map = OffsetMap::default();
        assert_eq!(map.translate(7), 0);
        let old = [5, 6, 9, 12, 13];
        assert_eq!(old.map(|it| map.push(it)), [0, 1, 2, 3, 4]);
        assert_eq!(map.runs.len(), 3);
        for offset in 0..20 {
            let before = old.iter().filter(|it| **it < offset).count();
            assert_eq!(map.translate(offset), before as i64, "{offset}");
            let place = old.iter().position(|it| *it == offset);
            assert_eq!(map.of_record(offset), place.map(|it| it as i64));
        }
    }
}
