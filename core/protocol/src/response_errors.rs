//! Finds the error codes in responses, as Kafka's `AbstractResponse.errorCounts` does. They are counted for metrics, and a
//! forwarded request is retried if one of them is NOT_CONTROLLER: a schema must list every path to a code.

use super::errors::ErrorCode;

/// A response, or a part of one. A handler cannot send a response that lacks this trait.
pub trait ResponseErrors {
    /// Calls `visit` with each error code, also with NONE.
    fn for_each_code(&self, visit: &mut impl FnMut(ErrorCode));
}

impl ResponseErrors for ErrorCode {
    fn for_each_code(&self, visit: &mut impl FnMut(ErrorCode)) {
        visit(*self);
    }
}

impl ResponseErrors for i16 {
    fn for_each_code(&self, visit: &mut impl FnMut(ErrorCode)) {
        visit(ErrorCode(*self));
    }
}

/// Implements [`ResponseErrors`] from the paths to the codes. All fields of a path but the last are arrays.
macro_rules! error_paths {
    (@visit $visit:ident, $parent:expr, $code:tt) => {
        $crate::response_errors::ResponseErrors::for_each_code(&$parent.$code, $visit)
    };
    (@visit $visit:ident, $parent:expr, $array:tt $($rest:tt)+) => {
        for element in &$parent.$array {
            error_paths!(@visit $visit, element, $($rest)+);
        }
    };
    ($response:ty, [$($($field:tt)/+),+]) => {
        impl $crate::response_errors::ResponseErrors for $response {
            fn for_each_code(&self, visit: &mut impl FnMut($crate::errors::ErrorCode)) {
                $(error_paths!(@visit visit, self, $($field)+);)+
            }
        }
    };
}

pub(crate) use error_paths;
