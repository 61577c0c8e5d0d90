//! Enums whose variants have a number and a name in Kafka.

/// Defines such an enum. The numbers are persisted. A variant is its own name unless `as` gives another.
macro_rules! kafka_enum {
    ($(#[$meta:meta])* $type:ident { $($variant:ident = $code:literal $(as $name:literal)?),+ $(,)? }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $type {
            $($variant = $code),+
        }

        impl $type {
            pub const VALUES: [Self; [$($code),+].len()] = [$(Self::$variant),+];

            #[must_use]
            pub const fn code(self) -> i8 {
                self as i8
            }

            #[must_use]
            pub const fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)+
                    _ => None,
                }
            }

            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => [$($name,)? stringify!($variant)][0]),+
                }
            }

            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                Self::VALUES.into_iter().find(|value| value.name() == name)
            }

            /// Decodes a field of protobuf, which has no shorter integer.
            pub(crate) fn from_field(field: i32) -> Option<Self> {
                Self::from_code(field.try_into().ok()?)
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.pad(self.name())
            }
        }
    };
}

pub(super) use kafka_enum;
