# A proposal returns a promise, and positions have no order.
s/propose_command\(\)/&.log_position()/
s/self.node.get_commit_status\(\*at\).is_committed\(\)/\
CommitPromise::Pending(LogPosition { term: at.0, index: at.1 }).poll(\&self.node).is_accepted()/
s/(BTreeSet<|BTreeMap<|at: &)LogPosition/\1(Term, LogIndex)/
s/insert\(position/insert((position.term, position.index)/
s/(get\(&|json!\(records\[&)at/\1(at.term, at.index)/
s/\(entries.last_position\(\), record/((entries.last_position().term, entries.last_position().index), record/
s/at.index.get\(\) - 1/at.1.get() - 1/
