//! Starts other programs, for `conform` and for the tests. It knows neither the model nor the
//! broker, so the tests of both may use it. An error that is a `String` is one line for the user.

pub mod kafka;
pub mod maven;
pub mod pipe;
pub mod process;
