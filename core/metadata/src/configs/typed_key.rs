//! Keys with the Rust type of their values.

use std::{marker::PhantomData, ops::Deref, time::Duration};

use super::{Configs, Key};

/// A key whose values are read as `T`, which is an `Option` if the key has no default.
#[derive(Debug)]
pub struct TypedKey<T> {
    pub key: Key,
    value: PhantomData<fn() -> T>,
}

impl<T: Value> TypedKey<T> {
    pub(super) const fn new(key: Key) -> Self {
        Self { key, value: PhantomData }
    }

    /// Returns the value that applies if none is set.
    #[must_use]
    pub fn default_value(&self) -> T {
        self.default.and_then(T::parse).unwrap_or_default()
    }

    /// Returns the value that `configs` set, if it is a `T`.
    #[must_use]
    pub fn set_in(&self, configs: &Configs) -> Option<T> {
        T::parse(configs.get(self.name)?)
    }

    #[cfg(test)]
    pub(super) fn assert_type(&self) {
        let (name, value) = (self.name, std::any::type_name::<T>());
        assert_eq!(self.default.is_none(), value.contains("Option"), "{name} as {value}");
        assert!(
            self.default.is_none_or(|text| T::parse(text).is_some()),
            "the default of {name} is no {value}"
        );
        assert!(name.ends_with(".ms") || !value.contains("Duration"), "{name} is not in milliseconds");
    }
}

impl<T> Deref for TypedKey<T> {
    type Target = Key;

    fn deref(&self) -> &Key {
        &self.key
    }
}

/// A type of config values.
pub trait Value: Default {
    /// Parses a [canonical text](Key::read); `None` if this type cannot hold the value.
    fn parse(text: &str) -> Option<Self>;
}

macro_rules! values_from_str {
    ($($type:ty),+) => {$(
        impl Value for $type {
            fn parse(text: &str) -> Option<Self> {
                text.parse().ok()
            }
        }
    )+};
}

values_from_str!(bool, i16, i32, i64, u32, u64, usize, f64, String);

/// Milliseconds.
impl Value for Duration {
    fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(Self::from_millis)
    }
}

impl<T: Value> Value for Option<T> {
    fn parse(text: &str) -> Option<Self> {
        T::parse(text).map(Some)
    }
}
