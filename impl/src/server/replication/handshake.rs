//! The first request on a connection between brokers, which proves who has opened it.
//!
//! A replica id proves nothing, since any client can send one. So a broker begins with an empty
//! fetch whose client id ends in its [token](crate::server::metadata::Metadata::token). A release
//! that knows no tokens takes that for an ordinary fetch.

use std::io::{self, ErrorKind};
use std::time::Duration;

use crate::security::fingerprint;
use crate::server::metadata::Metadata;
use crate::server::shared::Shared;
use crate::server::shared::frames::{Reader, invalid};
use crate::server::steps::exchange::Asked;
use crate::server::steps::fetcher;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, ApiId, CorrelationId, Header, ReplicaState, RequestBody};

/// How long a handshake waits for the sender's registration to reach this broker.
const METADATA_WAIT: Duration = Duration::from_secs(1);

/// The limit on the size of the response.
const MAX_BYTES: u32 = 1 << 10;

/// Returns the client id of a broker's fetches.
pub fn client_id(broker: BrokerId) -> String {
    format!("klog-replica-{broker}")
}

/// Proves to `receiver` that this broker has opened the connection. Fails with `PermissionDenied`
/// if the two do not know the same registrations.
pub async fn send(shared: &Shared, reader: &mut Reader, receiver: BrokerId) -> io::Result<()> {
    let Shared { settings, host, .. } = shared;
    let me = settings.node_id;
    let metadata = shared.metadata();
    let token = metadata.token(me, receiver).ok_or(ErrorKind::PermissionDenied)?;
    let replica_epoch = metadata.brokers().get(&me).map(|broker| broker.epoch);

    let replica_state = ReplicaState { replica_id: Some(me), replica_epoch };
    let fetch = wire::FetchRequest { replica_state, ..fetcher::message(&[], 0) };
    let client = format!("{}-{token}", client_id(me));
    let mut request = Vec::new();
    wire::encode_request(&mut request, CorrelationId(0), Some(&client), &fetch);
    reader.socket.write_all(&request).await?;

    // A broker that is slow to respond has not broken the protocol.
    let deadline = host.now() + settings.fetch_timeout;
    reader.await_bytes(deadline).await?;
    let frame = reader.frame(MAX_BYTES, deadline).await?;
    let (_, response): (_, wire::FetchResponse<'_>) =
        wire::decode_versioned_response(&frame, ApiId::Fetch.version()).map_err(invalid)?;
    match response.error {
        ErrorCode::None => Ok(()),
        _ => Err(ErrorKind::PermissionDenied.into()),
    }
}

/// Handles a request if it is a handshake. Returns the broker that it proves the sender to be, if
/// any, and the response.
pub async fn receive(
    shared: &Shared,
    header: &Header<'_>,
    request: &RequestBody<'_>,
) -> Option<(Option<BrokerId>, Vec<u8>)> {
    let RequestBody::Fetch(fetch) = request else { return None };
    let ReplicaState { replica_id, replica_epoch } = fetch.replica_state;
    let sender = replica_id.filter(|_| fetch.topics.is_empty() && fetch.session_epoch < 0)?;
    let token = header.client_id?.strip_prefix(&client_id(sender))?.strip_prefix('-')?;

    // A broker that has just started may hear of its registration before this one does.
    let has_registration =
        |metadata: &Metadata| metadata.brokers().get(&sender).map(|it| it.epoch) >= replica_epoch;
    shared.await_metadata(METADATA_WAIT, has_registration).await;

    // Comparing hashes takes no longer for a token whose beginning is right.
    let expected = shared.metadata().token(sender, shared.settings.node_id);
    let hash = |token: &str| fingerprint(token.as_bytes());
    let is_proven = expected.as_deref().map(hash) == Some(hash(token));

    let error = if is_proven { ErrorCode::None } else { ErrorCode::ClusterAuthorizationFailed };
    let response =
        wire::FetchResponse { throttle_time_ms: 0, error, session_id: 0, topics: Vec::new() };
    let asked = Asked { version: header.version, id: header.correlation_id };
    Some((is_proven.then_some(sender), asked.response(&response)))
}
