//! Faults in words, for reports and for the viewer.

use std::fmt::{self, Display, Formatter};

use protocol::ApiKey;

use super::ambush::{Ambush, Cue, FileKind, Victim};
use super::kind::Subject;
use super::{Direction, Fault, Planned, Target};

impl Display for Planned {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:>8.3}s  ", self.at_ms as f64 / 1e3)?;
        match &self.fault {
            Fault::Ambush(ambush) if self.on == Target::All => write!(f, "{ambush}"),
            Fault::Ambush(ambush) => write!(f, "only for {}: {ambush}", self.on),
            fault if matches!(fault.subject(), Subject::Client(_)) => {
                write!(f, "a client {fault}")
            }
            fault => write!(f, "{} {fault}", self.on),
        }
    }
}

impl Display for Target {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Target::Fragile => f.write_str("the fragile node"),
            Target::Nodes(ids) => match ids[..] {
                [id] => write!(f, "node {id}"),
                _ => write!(f, "each of the nodes {ids:?}"),
            },
            Target::All => f.write_str("each node"),
            Target::Controller => f.write_str("the controller"),
            Target::Leader(_) => f.write_str("the leader of a partition"),
        }
    }
}

impl Display for Direction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Direction::Both => "is cut off from",
            Direction::In => "receives nothing from",
            Direction::Out => "cannot send to",
        })
    }
}

impl Display for Ambush {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "at {}", self.cue)?;
        if self.skip > 0 {
            write!(f, " number {}", self.skip + 1)?;
        }
        let is_message = matches!(
            self.cue,
            Cue::Request(_) | Cue::Response(_) | Cue::VotersChange | Cue::AnyMessage(_)
        );
        if is_message && self.hold_ms > 0 {
            write!(f, ", which is held for {} ms", self.hold_ms)?;
        }
        let victim = match self.victim {
            Victim::Receiver if is_message => "the receiver",
            Victim::Actor | Victim::Receiver => "that node",
            Victim::Laggards => "each node outside an ISR",
            Victim::Controller => "the controller",
            Victim::All => "each node",
        };
        let Some(fault) = &self.fault else {
            return Ok(());
        };
        match self.delay_ms {
            0 => write!(f, ", {victim} {fault}"),
            ms => write!(f, ", {ms} ms later {victim} {fault}"),
        }
    }
}

impl Display for Cue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match *self {
            Cue::Request(api) => write!(f, "a node's {} request", ApiKey(api).name()),
            Cue::Response(api) => write!(f, "a node's {} response", ApiKey(api).name()),
            Cue::VotersChange => f.write_str("a node's change of voters"),
            Cue::Append => f.write_str("a node's append"),
            Cue::MetadataAppend => f.write_str("a node's append of metadata"),
            Cue::Truncation => f.write_str("a node's truncation"),
            Cue::Election => f.write_str("a node's election"),
            Cue::Rename => f.write_str("a node's renaming of a file"),
            Cue::Sync(FileKind::Segment) => f.write_str("a node's sync of a segment"),
            Cue::Sync(FileKind::Claims) => f.write_str("a node's sync of claims"),
            Cue::Sync(FileKind::Journal) => f.write_str("a node's sync of a journal"),
            Cue::Sync(FileKind::Probe) => f.write_str("a probe of a log directory"),
            Cue::LogStart => f.write_str("a node's move of a log start"),
            Cue::EmptyLog => f.write_str("a node's opening of an empty log"),
            Cue::Point(mark) => write!(f, "the point \"{}\"", mark.name()),
            Cue::AnyPoint(_) => f.write_str("a point that the run chooses"),
            Cue::AnyMessage(_) => f.write_str("a message that the run chooses"),
        }
    }
}
