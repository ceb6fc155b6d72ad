//! Each partition must hold exactly the acknowledged records, at their offsets, in the order in which they were sent.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub partition: i32,
    pub offset: i64,
    pub value: i32,
}

/// `acknowledged` is in the order of sending, `read` in the order of reading.
pub fn audit(acknowledged: &[Entry], read: &[Entry]) -> Result<(), String> {
    let [acknowledged, read] = [acknowledged, read].map(|entries| {
        let mut entries = entries.to_vec();
        entries.sort_by_key(|entry| entry.partition);
        entries
    });
    let mut pairs = (0..=read.len()).map(|at| (acknowledged.get(at), read.get(at)));
    match pairs.find(|(acknowledged, read)| acknowledged != read) {
        Some((acknowledged, read)) => {
            Err(format!("acknowledged {acknowledged:?}, but read {read:?}"))
        }
        None => Ok(()),
    }
}

#[test]
fn lost_doubled_and_swapped_records_are_found() {
    let log = |values: &[i32]| {
        let entry = |(offset, &value)| Entry {
            partition: 0,
            offset,
            value,
        };
        (0..).zip(values).map(entry).collect::<Vec<_>>()
    };
    assert_eq!(audit(&log(&[1, 2]), &log(&[1, 2])), Ok(()));
    for wrong in [&[1][..], &[1, 2, 2], &[2, 1]] {
        assert!(audit(&log(&[1, 2]), &log(wrong)).is_err());
    }
}
