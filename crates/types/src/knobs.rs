//! Constants that split work into batches, and that the simulator can make tiny.
//!
//! ```
//! # use ottla_types::knob;
//! const GROUPS_MAX: usize = 10_000;
//! const PIECE_BYTES: u64 = 1 << 20;
//! assert_eq!(knob!("groups in a tick": GROUPS_MAX), GROUPS_MAX);
//! assert_eq!(knob!("bytes of a piece": PIECE_BYTES, 64..=4096), PIECE_BYTES);
//! ```
//!
//! A simulated cluster has too little data to reach the second batch of such work. A knob has a range
//! of tiny values, by default 1 to 3, and the code must be correct with each of them. Places with the
//! same name have the same value, which stays the same for a whole run.
//!
//! Without the cargo feature `coverage`, a knob compiles to its constant. With it, a knob costs one branch.

/// The constant, or a tiny value in a simulated run. See [`knobs`](crate::knobs).
#[cfg(not(feature = "coverage"))]
#[macro_export]
macro_rules! knob {
    ($name:literal: $value:expr $(, $tiny:expr)?) => {
        $value
    };
}

/// The constant, or a tiny value in a simulated run. See [`knobs`](crate::knobs).
#[cfg(feature = "coverage")]
#[macro_export]
macro_rules! knob {
    ($name:literal: $value:expr) => {
        $crate::knob!($name: $value, 1..=3)
    };
    ($name:literal: $value:expr, $tiny:expr) => {{
        #[$crate::coverage::linkme::distributed_slice($crate::knobs::KNOBS)]
        #[linkme(crate = $crate::coverage::linkme)]
        static KNOB: $crate::knobs::Knob = $crate::knobs::Knob {
            name: $name,
            tiny: $tiny,
        };
        $crate::knobs::value(&KNOB, $value)
    }};
}

#[cfg(feature = "coverage")]
pub use list::*;

#[cfg(feature = "coverage")]
mod list {
    use std::cell::RefCell;
    use std::ops::RangeInclusive;

    /// All knobs of the program, in the linker's order.
    #[linkme::distributed_slice]
    pub static KNOBS: [Knob];

    /// A place with `knob!`.
    #[derive(Debug)]
    pub struct Knob {
        pub name: &'static str,
        /// The values that the simulator draws from.
        pub tiny: RangeInclusive<u32>,
    }

    thread_local! {
        /// For each of the [`KNOBS`], its value in this thread.
        static VALUES: RefCell<Vec<Option<u32>>> = const { RefCell::new(Vec::new()) };
    }

    /// Gives each knob in this thread the value for its name, or its constant for `None`. It has an
    /// effect after [`coverage::watch`](crate::coverage::watch).
    pub fn set(value_of: impl Fn(&str) -> Option<u32>) {
        VALUES.set(KNOBS.iter().map(|knob| value_of(knob.name)).collect());
    }

    #[doc(hidden)]
    #[inline]
    pub fn value<T: TryFrom<u32>>(knob: &'static Knob, constant: T) -> T {
        if !crate::coverage::is_watched() {
            return constant;
        }
        (tiny_value(knob).and_then(|it| it.try_into().ok())).unwrap_or(constant)
    }

    #[cold]
    fn tiny_value(knob: &'static Knob) -> Option<u32> {
        let index = KNOBS.element_offset(knob).expect("it is in the list");
        VALUES.with_borrow(|values| values.get(index).copied().flatten())
    }

    #[cfg(test)]
    #[allow(unsafe_code, reason = "linkme puts each knob into a section")]
    mod tests {
        #[test]
        fn only_the_named_knob_changes() {
            let both = || (knob!("first": 100_usize), knob!("second": 200_i32, 5..=9));
            crate::coverage::watch();
            super::set(|name| (name == "second").then_some(7));
            assert_eq!(both(), (100, 7));
            super::set(|_| None);
            assert_eq!(both(), (100, 200));
        }
    }
}
