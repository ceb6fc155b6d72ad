//! Marks of branches that the simulator should reach.
//!
//! ```
//! # use ottla_types::sometimes;
//! # let (own_end, candidate_end) = (2, 1);
//! sometimes!(Common: "a voter gets a request for its vote");
//! sometimes!(Rare: "the log of a candidate is shorter" if candidate_end < own_end);
//! ```
//!
//! Without the cargo feature `coverage`, a point compiles to nothing. With it, the linker collects
//! all points in `POINTS`, so those that no run reaches are known, too. A point then costs one
//! branch, until `watch` is called. Its condition must have no effects.

/// Notes that this branch was reached, if the condition holds. See [`coverage`](crate::coverage).
#[cfg(not(feature = "coverage"))]
#[macro_export]
macro_rules! sometimes {
    ($rarity:ident: $name:literal $(if $condition:expr)?) => {{}};
}

/// Notes that this branch was reached, if the condition holds. See [`coverage`](crate::coverage).
#[cfg(feature = "coverage")]
#[macro_export]
macro_rules! sometimes {
    ($rarity:ident: $name:literal $(if $condition:expr)?) => {{
        use $crate::coverage;
        #[coverage::linkme::distributed_slice(coverage::POINTS)]
        #[linkme(crate = coverage::linkme)]
        static POINT: coverage::Point = coverage::Point {
            name: $name,
            rarity: coverage::Rarity::$rarity,
            file: file!(),
            line: line!(),
        };
        if coverage::is_watched() $(&& $condition)? {
            coverage::reach(&POINT);
        }
    }};
}

#[cfg(feature = "coverage")]
pub use points::*;

#[cfg(feature = "coverage")]
mod points {
    use std::cell::RefCell;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[doc(hidden)]
    pub use linkme;

    /// All points of the program, in the linker's order.
    #[linkme::distributed_slice]
    pub static POINTS: [Point];

    /// A place with `sometimes!`.
    #[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Point {
        pub file: &'static str,
        pub line: u32,
        /// What happens there. No two points have the same name.
        pub name: &'static str,
        pub rarity: Rarity,
    }

    /// The share of the simulator's seeds that is expected to reach a point.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Rarity {
        /// 2 % or more. The gate fails if none of its seeds reaches the point.
        Common,
        /// 0.1 % or more.
        Uncommon,
        /// Fewer, or none yet.
        Rare,
    }

    static IS_WATCHED: AtomicBool = AtomicBool::new(false);

    thread_local! {
        /// For each of the [`POINTS`], whether this thread has reached it.
        static REACHED: RefCell<Vec<bool>> = const { RefCell::new(Vec::new()) };
        /// The points since the last [`take_fresh`], in their order. `None` until its first call.
        static FRESH: RefCell<Option<Vec<&'static Point>>> = const { RefCell::new(None) };
    }

    /// From now on, notes the points that this thread reaches. Forgets earlier ones.
    pub fn watch() {
        IS_WATCHED.store(true, Ordering::Relaxed);
        REACHED.set(vec![false; POINTS.len()]);
        FRESH.set(None);
    }

    /// The points that this thread has reached since the last call. The first call after [`watch`]
    /// returns none.
    #[must_use]
    pub fn take_fresh() -> Vec<&'static Point> {
        FRESH.replace(Some(Vec::new())).unwrap_or_default()
    }

    /// The points that this thread has reached since [`watch`], by file and line.
    #[must_use]
    pub fn reached() -> Vec<&'static Point> {
        FRESH.set(None);
        let all = POINTS.iter().zip(REACHED.take());
        let mut points: Vec<_> = all.filter_map(|(it, is)| is.then_some(it)).collect();
        points.sort_unstable();
        points
    }

    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn is_watched() -> bool {
        IS_WATCHED.load(Ordering::Relaxed)
    }

    #[doc(hidden)]
    #[cold]
    pub fn reach(point: &'static Point) {
        let index = POINTS.element_offset(point).expect("it is in the list");
        REACHED.with_borrow_mut(|reached| {
            if let Some(is_reached) = reached.get_mut(index) {
                *is_reached = true;
            }
        });
        FRESH.with_borrow_mut(|fresh| {
            if let Some(fresh) = fresh {
                fresh.push(point);
            }
        });
    }
}
