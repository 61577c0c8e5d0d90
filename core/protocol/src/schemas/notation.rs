//! The notation of schemas.

/// Defines the schemas of some APIs, and for each the constant of its key.
///
/// `request` and `response` name the types of `kafka_protocol`, which `bodies` then exports, and have their fields in the
/// notation of [`layout`]. `errors` has the paths to the error codes of the response. `derived` names types of
/// `derived::structs` instead, in modules beside the schemas. An API with a codec of its own has none of these.
macro_rules! schemas {
    ($(
        $name:ident = $key:literal, versions $min:literal..=$max:literal $(, flexible $flexible:literal..)?
        $(,
            request $($request_module:ident::$request:ident)? { $($request_fields:tt)* }
            response $($response_module:ident::$response:ident)? { $($response_fields:tt)* }
            $(errors $errors:tt)?
        )?
        $(,
            derived $own_request_module:ident::$own_request:ident -> $own_response_module:ident::$own_response:ident
            errors $own_errors:tt
        )?;
    )*) => {
        use $crate::{
            apis::ApiKey,
            response_errors::error_paths,
            schema::Schema,
            schemas::notation::{first, layout},
        };

        impl ApiKey {
            $(pub const $name: Self = Self($key);)*
        }

        pub(super) const SCHEMAS: &[Schema] = &[$(Schema {
            key: ApiKey::$name,
            name: stringify!($name),
            min: $min,
            max: $max,
            flexible: first!($($flexible,)? i16::MAX),
            request: first!($(Some(layout!($($request_fields)*)),)? $(Some(layout!(@of generated::$own_request)),)? None),
            response: first!($(Some(layout!($($response_fields)*)),)? $(Some(layout!(@of generated::$own_response)),)? None),
        }),*];

        pub(super) mod generated {
            $($($(pub use kafka_protocol::messages::{$request_module, $request, $response_module, $response};)?)?)*
            $($(pub use super::{
                $own_request_module::{self, $own_request},
                $own_response_module::{self, $own_response},
            };)?)*
        }

        $($($(error_paths!(generated::$response, $errors);)?)?)*

        $(schemas!(@derived $name, $min..=$max $(, $own_request -> $own_response, $own_errors)?);)*

        #[test]
        fn layouts_match_the_codec() {
            $($($($crate::bodies::tests::prove_both::<generated::$request>();)?)?)*
            $($($crate::bodies::tests::prove_both::<generated::$own_request>();)?)*
        }
    };
    (@derived $name:ident, $min:literal..=$max:literal) => {};
    (@derived $name:ident, $min:literal..=$max:literal, $request:ident -> $response:ident, $errors:tt) => {
        $crate::derived::message!(generated::$request, header 2, versions $min..=$max);
        $crate::derived::message!(generated::$response, header 1, versions $min..=$max);
        error_paths!(generated::$response, $errors);

        impl $crate::own_bodies::Request for generated::$request {
            const KEY: i16 = ApiKey::$name.0;
            type Response = generated::$response;
        }
    };
}

/// Lists the fields of a struct in the order of their encoding.
///
/// | field | meaning |
/// |--|--|
/// | `timeout_ms: int32` | also `bool`, `int8`, `int16`, `uint16`, `int64`, `float64`, `uuid`, `string` and `bytes` |
/// | `topic_id(10..): uuid` | only in these versions; also `..=3` and `8..=10` |
/// | `replicas: [int32]`, `topics: [{ name: string }]` | an array |
/// | `cursor: { name: string } or null` | a nullable struct; strings, bytes and arrays may always be null |
/// | `#[tag = 0] epoch: int64` | a tagged field |
///
/// In flexible versions, lengths are compact and every struct ends with tagged fields.
macro_rules! layout {
    ($($(#[tag = $tag:literal])? $name:ident $(($($versions:tt)+))?: $kind:tt $(or $null:ident)?),* $(,)?) => {
        &[$($crate::schema::Field {
            kind: layout!(@kind $kind $($null)?),
            versions: layout!(@versions $($($versions)+)?),
            tag: $crate::schemas::notation::first!($(Some($tag),)? None),
            is_throttle_time: layout!(@is_throttle_time $name),
        }),*]
    };
    (@of $derived:ty) => { <$derived as $crate::derived::Struct>::LAYOUT };
    (@is_throttle_time throttle_time_ms) => { true };
    (@is_throttle_time $other:ident) => { false };
    (@versions) => { 0..=i16::MAX };
    (@versions ..=$max:literal) => { 0..=$max };
    (@versions $min:literal..) => { $min..=i16::MAX };
    (@versions $min:literal..=$max:literal) => { $min..=$max };
    (@kind bool) => { $crate::schema::Kind::Fixed(1) };
    (@kind int8) => { $crate::schema::Kind::Fixed(1) };
    (@kind int16) => { $crate::schema::Kind::Fixed(2) };
    (@kind uint16) => { $crate::schema::Kind::Fixed(2) };
    (@kind int32) => { $crate::schema::Kind::Fixed(4) };
    (@kind int64) => { $crate::schema::Kind::Fixed(8) };
    (@kind float64) => { $crate::schema::Kind::Fixed(8) };
    (@kind uuid) => { $crate::schema::Kind::Fixed(16) };
    (@kind string) => { $crate::schema::Kind::String };
    (@kind bytes) => { $crate::schema::Kind::Bytes };
    (@kind [$element:tt]) => { $crate::schema::Kind::Array(&layout!(@kind $element)) };
    (@kind { $($fields:tt)* }) => { $crate::schema::Kind::Struct(layout!($($fields)*)) };
    (@kind { $($fields:tt)* } null) => { $crate::schema::Kind::NullableStruct(layout!($($fields)*)) };
}

/// Selects an optional part of the notation, or else the default that follows it.
macro_rules! first {
    ($first:expr $(, $default:expr)?) => {
        $first
    };
}

pub(crate) use {first, layout, schemas};
