//! Keys and values as JSON.
