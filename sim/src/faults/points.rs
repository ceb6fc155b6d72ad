//! Lets a fault wait for a point of `sometimes!`, by its name or as the run goes.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::coverage::{self, POINTS, Point, Rarity};
use types::fnv1a;
use world::World;
use world::seed::mix;

use super::ambush::{Cue, spring};
use super::supervisor::Site;

/// A point of `sometimes!`. A scenario file has its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(u32, &'static Point);

impl Mark {
    /// The point with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Mark> {
        POINTS.iter().find(|it| it.name == name).map(Mark::of)
    }

    /// The line comes first, because it is faster to compare than the file.
    fn of(point: &'static Point) -> Mark {
        Mark(point.line, point)
    }

    /// What happens there.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.1.name
    }

    /// Whether [`Cue::AnyPoint`] with `salt` takes the visit number `nth` of a run.
    ///
    /// The chance falls with each visit. So a step that a run takes once is hit about as often as one
    /// that it takes a thousand times. A point that few runs reach must be hit in many of them.
    pub(super) fn is_chosen(self, salt: u32, nth: u64) -> bool {
        let one_in = match self.1.rarity {
            Rarity::Common => 80,
            Rarity::Uncommon => 12,
            Rarity::Rare => 4,
        };
        mix(mix(salt.into(), fnv1a(self.1.name)), nth).is_multiple_of(one_in * nth)
    }
}

impl Serialize for Mark {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Mark {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Mark, D::Error> {
        let name = String::deserialize(deserializer)?;
        Mark::named(&name).ok_or_else(|| {
            D::Error::custom(format!(
                "no point has the name {name:?}; `ottla sim run --coverage FILE` lists the branches"
            ))
        })
    }
}

/// From now on, each point that a task reaches is a cue of its machine.
pub(crate) fn watch(world: &mut World, site: Site) {
    drop(coverage::take_fresh());
    world.after_each_poll(move |world, machine| {
        for point in coverage::take_fresh() {
            spring(world, &site, Cue::Point(Mark::of(point)), machine, None);
        }
    });
}
