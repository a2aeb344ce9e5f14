//! What a broker does with records, as step functions: bytes, time and disk results go in, and
//! bytes come out. Nothing here waits. A [`Node`](crate::node::Node) runs these same files.
//!
//! | file | job |
//! |---|---|
//! | `requests.rs` | splits a request into each shard's work |
//! | `exchange.rs` | gathers the results, and encodes the response |
//! | `hosted.rs` | one partition, with the requests that wait for it |
//! | `fetcher.rs` | a follower's fetches as a request, and the response as inputs |
//! | `retention.rs` | what goes from a log |
//! | `times.rs` | a log's time index |
//! | `parts.rs` | what these pass to each other |

pub mod exchange;
pub mod fetcher;
pub mod hosted;
pub mod parts;
pub mod requests;
pub mod retention;
mod times;
