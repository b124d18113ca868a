//! The macro that declares a set of metrics.

/// Declares a struct of metrics, with its `Default` implementation and a `register` method.
///
/// A field is written as `field: Type => "exported_name"`, and its one-line doc comment is also the
/// metric's help text. Add `= value` after a type that has no default. A field without an exported
/// name is a nested set, which must be registered separately.
macro_rules! metric_set {
    (@initial $kind:ty) => { <$kind>::default() };
    (@initial $kind:ty, $initial:expr) => { $initial };
    (
        $(#[$attribute:meta])*
        pub struct $set:ident {$(
            #[doc = $help:literal]
            $visibility:vis $field:ident: $kind:ty $(= $initial:expr)? $(=> $name:literal)?,
        )*}
    ) => {
        $(#[$attribute])*
        #[derive(Debug)]
        pub struct $set {
            $(#[doc = $help] $visibility $field: $kind,)*
        }

        impl Default for $set {
            fn default() -> Self {
                Self { $($field: metric_set!(@initial $kind $(, $initial)?),)* }
            }
        }

        impl $set {
            pub(super) fn register(&self, registry: &mut ::prometheus_client::registry::Registry) {
                // The registry appends its own period to the help text.
                $($(
                    registry.register($name, $help.trim_matches([' ', '.']), self.$field.clone());
                )?)*
            }
        }
    };
}

pub(super) use metric_set;
