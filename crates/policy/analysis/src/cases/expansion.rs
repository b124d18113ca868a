//! Bounds what a YAML document expands to. The parser allows aliases to square its size.

use std::{cell::Cell, fmt};

use serde::de::{self, DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

/// The largest size of a document after its aliases, or its defaults, are copied.
pub(super) const EXPANDED_BYTES_MAX: usize = 64 << 20;
/// The size that each value counts as, in addition to its text.
const VALUE_BYTES: usize = 32;

/// Fails if `text` has anchors, and is either invalid or too large with its aliases expanded.
pub(super) fn check_aliases(text: &str) -> Result<(), serde_yaml_ng::Error> {
    // Every anchor starts with this character.
    if !text.contains('&') {
        return Ok(());
    }
    Budget(&Cell::new(EXPANDED_BYTES_MAX)).deserialize(serde_yaml_ng::Deserializer::from_str(text))
}

/// A visitor that keeps nothing, and subtracts each value from the bytes that are left.
#[derive(Clone, Copy)]
struct Budget<'a>(&'a Cell<usize>);

impl Budget<'_> {
    fn spend<E: de::Error>(self, bytes: usize) -> Result<(), E> {
        let Some(bytes_left) = self.0.get().checked_sub(bytes) else {
            let message = format!("the aliases expand to over {} MiB", EXPANDED_BYTES_MAX >> 20);
            return Err(E::custom(message));
        };
        self.0.set(bytes_left);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Budget<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        self.spend::<D::Error>(VALUE_BYTES)?;
        deserializer.deserialize_any(self)
    }
}

/// Defines the methods that visit scalars of a fixed size.
macro_rules! ignore_scalars {
    ($($method:ident($($kind:ty)?)),*) => {$(
        fn $method<E>(self $(, _: $kind)?) -> Result<(), E> {
            Ok(())
        }
    )*};
}

impl<'de> Visitor<'de> for Budget<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    ignore_scalars!(visit_unit(), visit_none(), visit_bool(bool), visit_f64(f64));
    ignore_scalars!(visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128));

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.spend(text.len())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        while entries.next_entry_seed(self, self)?.is_some() {}
        Ok(())
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        let ((), content) = tagged.variant_seed(self)?;
        content.newtype_variant_seed(self)
    }
}
