//! The declaration of a coordinator's requests.

/// Declares the requests with their responses, so that the caller of a request gets the response of its type.
macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident -> $response:ty,)*) => {
        #[derive(Clone, Debug)]
        pub enum Request {
            $($(#[$doc])* $name($name),)*
        }

        #[derive(Clone, Debug, PartialEq)]
        pub enum Response {
            $($name($response),)*
        }

        /// A request with the type of its response.
        #[deprecated(since = "0.3.0", note = "use `quorate_coordinator::Call`, which serves every coordinator")]
        pub trait Call {
            type Response;

            fn into_request(self) -> Request;

            /// Returns `None` for the response to another type of request.
            fn response(response: Response) -> Option<Self::Response>;
        }

        $(
            #[expect(deprecated, reason = "`call` derives the present trait from it")]
            impl Call for $name {
                type Response = $response;

                fn into_request(self) -> Request {
                    Request::$name(self)
                }

                fn response(response: Response) -> Option<$response> {
                    if let Response::$name(response) = response { Some(response) } else { None }
                }
            }
        )*
    };
}

pub(crate) use requests;
