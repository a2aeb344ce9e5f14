# Heartbeats told how many brokers the sender reaches, and the highest ballot among them won.
s/ballot: promise, leader: highest, happy: false/ballot: next, connectivity: u8::MAX/
s/let highest = .*/let next = Ballot::with(promise.config_id, promise.n + 1, 0, from);/

# To read all of an empty log overflowed.
s/([a-z.]*paxos)\.read_entries\(\.\.\)/\1.read(0).and_then(|_| &)/
