//! Consumers. Each reads all partitions, and fetches those with the same leader in one request.
//!
//! A method returns `None` if it gives up, and the next round then starts afresh.

use std::collections::BTreeMap;

use klog::types::ErrorCode;
use klog::wire::{ApiId, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};

use super::client::Client;
use super::reads::{Fetch, Wanted};
use super::{Place, work};
use crate::simulator::chance::Chance as _;

pub struct Consumer {
    client: Client,
    plan: work::Consumer,
    uses_sessions: bool,
    /// The next offset to fetch, keyed by partition and topic incarnation.
    positions: BTreeMap<(Place, usize), u64>,
}

impl Consumer {
    pub async fn run(mut client: Client, plan: work::Consumer) {
        let uses_sessions = client.rng.ratio(1, 2);
        let mut consumer = Self { client, plan, uses_sessions, positions: BTreeMap::new() };
        while consumer.client.pause().await {
            consumer.round().await;
        }
    }

    /// Fetches once from the leader of a random partition, and advances the positions.
    async fn round(&mut self) -> Option<()> {
        let place = self.client.rng.one_of(&self.client.scene.places);
        // This is usually the leader that the client knows, and now and then a random broker.
        let broker = self.client.route(place).await?;
        if self.client.rng.ratio(1, 4) {
            self.look_up(broker, place).await?;
        }

        let mut fetch = self.plan_fetch(place);
        if self.uses_sessions {
            // A session usually keeps its version. Version 7 is the first that has sessions.
            let version = self.client.session(broker).and_then(|session| session.version());
            let keeps_version = self.client.rng.ratio(15, 16);
            fetch.version = version.filter(|_| keeps_version).unwrap_or(fetch.version.max(7));
        }
        let results = self.client.fetch(broker, &fetch).await?;
        for (Wanted { place, layout, offset, .. }, fetched) in fetch.parts.iter().zip(results) {
            // A position that is out of range may have been deleted, so ask for the log start.
            // `polled.next` is the offset after the last fetched batch, if there is one.
            let next = match fetched.error {
                ErrorCode::None => fetched.polled.next,
                ErrorCode::OffsetOutOfRange => {
                    self.client.list_offset(broker, *place, layout, EARLIEST_TIMESTAMP).await
                }
                _ => None,
            };

            // Never move the position back. If it is beyond the log end, the broker may be a
            // deposed leader.
            match next.filter(|next| next > offset) {
                Some(next) => _ = self.positions.insert((*place, layout.incarnation), next),
                None if fetched.error == ErrorCode::None => {}
                None => self.client.maybe_expire_metadata(),
            }
        }
        Some(())
    }

    /// Asks for the end of a recent epoch or for an offset, so that the judge sees such responses.
    /// A consumer that seeks may then continue from a little before that offset.
    async fn look_up(&mut self, broker: u8, place: Place) -> Option<()> {
        let layout = self.client.view.get(&place)?.clone();
        let rng = &mut self.client.rng;
        if rng.ratio(1, 5) {
            let epoch = (layout.epoch - rng.size(3) as i32).max(0);
            self.client.epoch_end(broker, place, &layout, epoch).await;
            return Some(());
        }

        let earlier = self.client.scene.host.wall_ms() - rng.size(14) as i64;
        let timestamp =
            rng.one_of(&[LATEST_TIMESTAMP, LATEST_TIMESTAMP, EARLIEST_TIMESTAMP, earlier]);
        let offset = self.client.list_offset(broker, place, &layout, timestamp).await?;

        if self.plan.seeks && self.client.rng.ratio(1, 3) {
            let offset = offset.saturating_sub(self.client.rng.size(6) as u64);
            self.positions.insert((place, layout.incarnation), offset);
        }
        Some(())
    }

    /// Chooses a fetch, with random limits, of all partitions that share this one's leader.
    fn plan_fetch(&mut self, place: Place) -> Fetch {
        let places = self.client.neighbours(place);
        let Client { rng, view, .. } = &mut self.client;
        // A tight limit has room for about one batch, which tests the rules on oversized batches.
        let mut choose_limit = || {
            let is_tight = self.plan.is_tight && rng.ratio(1, 2);
            if is_tight { rng.one_of(&[0, 200, 600, 2000]) + rng.size(9) } else { 1 << 20 }
        };

        let wanted = |place| {
            let layout = view.get(&place)?.clone();
            let offset = self.positions.get(&(place, layout.incarnation)).copied().unwrap_or(0);
            Some(Wanted { place, layout, offset, max_bytes: choose_limit() })
        };
        let parts = places.into_iter().filter_map(wanted).collect();

        let versions = *ApiId::FetchByName.versions().start()..=*ApiId::Fetch.versions().end();
        Fetch {
            parts,
            uses_session: self.uses_sessions,
            max_bytes: choose_limit(),
            version: rng.version(versions),
            max_wait_ms: rng.one_of(&[0, 50, 300, 500]),
            min_bytes: rng.one_of(&[0, 1, 1, 1, 500, 20_000]),
        }
    }
}
