//! Replicas, inputs and effects as bytes, for the flight recorder.
//!
//! A value is its fields in order, without names. Each number is a zigzag varint. `layouts` lists the
//! fields of public types; a type with private fields lists them below its definition. These lists
//! do not compile if they lack a field or a variant. The list of [`Input`](crate::Input) is its definition.
//!
//! Only the simulator unpacks. Those functions are `#[inline]`, so a node has no code for them.

mod layouts;

use std::collections::{BTreeMap, BTreeSet};

use types::SharedMap;

/// Raise this when a list of fields changes. No other format can be read.
pub const FORMAT: u32 = 5;

pub trait Pack: Sized {
    fn pack(&self, out: &mut Vec<u8>);

    /// Takes a value from the start of `from`. `None` if there is none. It does not check invariants.
    fn unpack(from: &mut &[u8]) -> Option<Self>;
}

/// Implements [`Pack`] for `struct Name { fields }`, `struct Name(field)`, or `enum Name { TAG Variant, ... }`.
/// Around the definition of a `pub enum`, it takes the fields from there, and the tags from the order of the variants.
macro_rules! packed {
    ($(#[$doc:meta])* pub enum $name:ident {
        $($(#[$variant_doc:meta])* $variant:ident $({ $($(#[$field_doc:meta])* $field:ident: $type:ty),* $(,)? })?,)*
    }) => {
        $(#[$doc])*
        pub enum $name {
            $($(#[$variant_doc])* $variant $({ $($(#[$field_doc])* $field: $type),* })?,)*
        }

        const _: () = {
            enum Tag { $($variant),* }
            $crate::pack::packed! { enum $name { $({ Tag::$variant as u8 } $variant $({ $($field),* })?,)* } }
        };
    };
    (struct $name:ident $fields:tt) => {
        impl $crate::pack::Pack for $name {
            fn pack(&self, out: &mut Vec<u8>) {
                let $name $fields = self;
                $crate::pack::packed!(@pack out $fields);
            }

            #[inline]
            fn unpack(from: &mut &[u8]) -> Option<Self> {
                $crate::pack::packed!(@unpack from $fields);
                Some($name $fields)
            }
        }
    };
    (enum $name:ident { $($tag:tt $variant:ident $({ $($field:ident),* })? $(($($part:ident),*))?,)* }) => {
        impl $crate::pack::Pack for $name {
            fn pack(&self, out: &mut Vec<u8>) {
                match self {
                    $($name::$variant $({ $($field),* })? $(($($part),*))? => {
                        out.push($tag);
                        $crate::pack::packed!(@pack out ($($($field),*)? $($($part),*)?));
                    })*
                }
            }

            #[inline]
            fn unpack(from: &mut &[u8]) -> Option<Self> {
                match *from.split_off_first()? {
                    $(tag if tag == $tag => {
                        $crate::pack::packed!(@unpack from ($($($field),*)? $($($part),*)?));
                        Some($name::$variant $({ $($field),* })? $(($($part),*))?)
                    })*
                    _ => None,
                }
            }
        }
    };
    (@$verb:ident $bytes:ident { $($field:ident),* }) => {
        $crate::pack::packed!(@$verb $bytes ($($field),*))
    };
    (@pack $out:ident ($($field:ident),*)) => {
        $($crate::pack::Pack::pack($field, $out);)*
    };
    (@unpack $from:ident ($($field:ident),*)) => {
        $(let $field = $crate::pack::Pack::unpack($from)?;)*
    };
}
pub(crate) use packed;

impl Pack for i64 {
    // It has some hundred callers.
    #[inline(never)]
    fn pack(&self, out: &mut Vec<u8>) {
        let mut rest = ((self << 1) ^ (self >> 63)).cast_unsigned();
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }

    #[inline]
    fn unpack(from: &mut &[u8]) -> Option<i64> {
        let mut number = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = *from.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
            }
        }
        None
    }
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Pack for $number {
            fn pack(&self, out: &mut Vec<u8>) {
                (*self as i64).pack(out);
            }

            #[inline]
            fn unpack(from: &mut &[u8]) -> Option<Self> {
                i64::unpack(from).map(|number| number as $number)
            }
        }
    )*};
}
numbers!(u8, i16, i32, u64, usize);

impl Pack for bool {
    fn pack(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    #[inline]
    fn unpack(from: &mut &[u8]) -> Option<bool> {
        from.split_off_first().map(|byte| *byte != 0)
    }
}

impl Pack for String {
    fn pack(&self, out: &mut Vec<u8>) {
        self.len().pack(out);
        out.extend_from_slice(self.as_bytes());
    }

    #[inline]
    fn unpack(from: &mut &[u8]) -> Option<String> {
        let length = usize::unpack(from)?;
        String::from_utf8(from.split_off(..length)?.to_vec()).ok()
    }
}

impl<T: Pack> Pack for Option<T> {
    fn pack(&self, out: &mut Vec<u8>) {
        self.is_some().pack(out);
        self.iter().for_each(|value| value.pack(out));
    }

    fn unpack(from: &mut &[u8]) -> Option<Self> {
        match bool::unpack(from)? {
            true => T::unpack(from).map(Some),
            false => Some(None),
        }
    }
}

impl<T: Pack, E: Pack> Pack for Result<T, E> {
    fn pack(&self, out: &mut Vec<u8>) {
        self.is_ok().pack(out);
        match self {
            Ok(value) => value.pack(out),
            Err(error) => error.pack(out),
        }
    }

    fn unpack(from: &mut &[u8]) -> Option<Self> {
        match bool::unpack(from)? {
            true => T::unpack(from).map(Ok),
            false => E::unpack(from).map(Err),
        }
    }
}

impl<A: Pack, B: Pack> Pack for (A, B) {
    fn pack(&self, out: &mut Vec<u8>) {
        self.0.pack(out);
        self.1.pack(out);
    }

    fn unpack(from: &mut &[u8]) -> Option<Self> {
        Some((A::unpack(from)?, B::unpack(from)?))
    }
}

impl<T: Pack, const N: usize> Pack for [T; N] {
    fn pack(&self, out: &mut Vec<u8>) {
        self.iter().for_each(|item| item.pack(out));
    }

    fn unpack(from: &mut &[u8]) -> Option<Self> {
        let items: Option<Vec<T>> = (0..N).map(|_| T::unpack(from)).collect();
        items?.try_into().ok()
    }
}

impl<T: Pack> Pack for Vec<T> {
    fn pack(&self, out: &mut Vec<u8>) {
        self.len().pack(out);
        self.iter().for_each(|item| item.pack(out));
    }

    fn unpack(from: &mut &[u8]) -> Option<Self> {
        unpack_items(from)
    }
}

impl<T: Pack + Ord> Pack for BTreeSet<T> {
    fn pack(&self, out: &mut Vec<u8>) {
        self.len().pack(out);
        self.iter().for_each(|item| item.pack(out));
    }

    fn unpack(from: &mut &[u8]) -> Option<Self> {
        unpack_items(from)
    }
}

macro_rules! packed_maps {
    ($($map:ident),*) => {$(
        impl<K: Pack + Ord + Clone, V: Pack + Clone> Pack for $map<K, V> {
            fn pack(&self, out: &mut Vec<u8>) {
                self.len().pack(out);
                for (key, value) in self.iter() {
                    key.pack(out);
                    value.pack(out);
                }
            }

            fn unpack(from: &mut &[u8]) -> Option<Self> {
                unpack_items::<(K, V), _>(from)
            }
        }
    )*};
}

packed_maps!(BTreeMap, SharedMap);

/// Each item takes at least one byte, so a wrong count reserves no memory.
fn unpack_items<T: Pack, C: FromIterator<T>>(from: &mut &[u8]) -> Option<C> {
    let count = usize::unpack(from)?;
    (0..count).map(|_| T::unpack(from)).collect()
}
