//! The formats of Java's numbers other than `Long`.

use bytes::Bytes;
use client::typed::{Converted, Serde};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $item:ty) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        pub struct $name;

        impl Serde for $name {
            type Item = $item;
            type Error = String;

            fn serialize(&self, item: &$item) -> Converted<Bytes, Self> {
                Ok(Bytes::copy_from_slice(&item.to_be_bytes()))
            }

            fn deserialize(&self, bytes: &Bytes) -> Converted<$item, Self> {
                let number = bytes[..].try_into().map(<$item>::from_be_bytes);
                let size = size_of::<$item>();
                number.map_err(|_| format!("it has {} bytes instead of {size}", bytes.len()))
            }
        }
    };
}

number!(
    /// A number in two bytes, as Java's `ShortSerializer` writes it.
    Short,
    i16
);
number!(
    /// A number in four bytes, as Java's `IntegerSerializer` writes it.
    Int,
    i32
);
number!(
    /// A floating-point number in eight bytes, as Java's `DoubleSerializer` writes it.
    Double,
    f64
);
