//! The released decoder must agree with the broker's, except that it knows only the released APIs.
//!
//! The released decoder is `decode_versioned_request`, with the enum `Api`, which cannot get new
//! variants. The broker's is `RequestBody::decode`. `cases(100, false)` returns a valid frame of
//! every message in every version, with values that count up from 100 and no nulls.

use super::every::cases;
use crate::wire::{Api, Reason, RequestBody, decode_versioned_request};

#[test]
fn the_released_decoder_reads_its_apis_and_rejects_the_others() {
    let mut rejected = 0;
    // Each request is followed by its response.
    for case in cases(100, false).into_iter().step_by(2) {
        let (header, body) = RequestBody::decode(&case.frame).unwrap();
        let decoded = decode_versioned_request(&case.frame);
        let Some(&api) = Api::ALL.iter().find(|api| api.name() == case.api.name()) else {
            let error = decoded.unwrap_err();
            let reason = Reason::UnsupportedApi { key: case.api.key(), version: case.version };
            assert_eq!((error.field, error.reason), ("api version", reason));
            rejected += 1;
            continue;
        };
        let (released, version, request) = decoded.unwrap();
        assert_eq!((released.api, version), (api, case.version));
        assert_eq!(released.correlation_id, header.correlation_id);
        assert_eq!(released.client_id, header.client_id);
        assert_eq!(format!("{request:?}"), format!("{body:?}"));
        assert_eq!(request.partitions(), body.partitions());
    }
    assert_eq!(Api::ALL.len(), 35, "the released list is closed");
    assert!(rejected >= 10, "{rejected}");
}
