//! Tests of the protocol as transcripts: the inputs, then `----`, then the effects.
//!
//! `transcripts/NAME.txt` contains the commands, one per line, and `transcripts/NAME.snap` the
//! transcript. After a change, read the difference, then accept it with `INSTA_UPDATE=always`.

#![allow(
    clippy::unwrap_used,
    reason = "a script that makes no sense ends the test"
)]

use crate::script::run;

macro_rules! transcripts {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            let transcript = run(include_str!(concat!("transcripts/", stringify!($name), ".txt")));
            let mut settings = insta::Settings::clone_current();
            settings.set_snapshot_path("transcripts");
            settings.set_prepend_module_to_snapshot(false);
            settings.set_omit_expression(true);
            settings.bind(|| insta::assert_snapshot!(stringify!($name), transcript));
        })*
    };
}

transcripts! {
    disk_failure
    elections
    epochs_used_up
    following
    observer_ahead
    old_disk
    only_voter
    proposals
    restart
    several_voters
    voter_changes
}
