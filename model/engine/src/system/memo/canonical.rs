//! Turns a successor into its *canonical* state: the one that represents all equivalent states.
//!
//! Each component has *flags*, whose meaning only the [`System`] knows. From their union, the
//! system predicts what canonicalization would do. Most states are canonical already, and most
//! others need only a renaming that is cached for each component.
//!
//! A successor is a [`Target`] with its sum. It is either `Edited`, and then `self.next` holds its
//! differences from the visited state `self.current`, or it is `Written` out in `self.row`.

use super::{StepMemo, Target, Visit, WORDS};
use crate::system::step::MemoTables;
use crate::system::{CanonicalForm, RowView, State, Step, System, each_bit};

impl<S: System> StepMemo<S> {
    /// Replaces a successor with its canonical state.
    ///
    /// First the messages that the system considers irrelevant are dropped. Then the cheapest of
    /// three cases applies: the state is canonical already, a cached renaming covers all of its
    /// components, or the system canonicalizes the decoded state.
    #[inline(never)]
    pub(super) fn canonicalize(
        &mut self,
        visit: &Visit<'_, S>,
        memos: &mut MemoTables<S>,
        target: Target,
    ) -> Target {
        let system = visit.system;
        let word_range = system.actors() + 1..visit.first_message();

        // Write the successor out to `self.row`, unless it is known to need no change.
        let (sum, flags) = match target {
            Target::Written(sum) => {
                let (_, flags) = self.components.sum_and_flags(visit, &self.row);
                (sum, flags)
            }
            Target::Edited(sum) if sum != self.current.sum => {
                // The flags and the words alone can show that no message is to be dropped and that
                // the state is canonical. Its row is then never built here.
                let flags = self.flags_of_next(visit);
                let words = self.next.words(&self.shared).unwrap_or(&visit.row[word_range.clone()]);
                if !system.may_drop(flags, words)
                    && system.canonical_form(flags, words) == CanonicalForm::Same
                {
                    return target;
                }
                self.next.write(&mut self.row, visit, &self.shared);
                (sum, flags)
            }
            // The step leaves the bounds, or changes nothing.
            _ => return target,
        };

        // Dropping messages can change the flags, so it precedes the prediction.
        let (sum, flags) = self.drop_messages(visit, flags).unwrap_or((sum, flags));
        let form = system.canonical_form(flags, &self.row[word_range]);
        if form == CanonicalForm::Same {
            return Target::Written(sum);
        }

        // Keep a copy, because a renaming that fails leaves the row partly renamed. It fails if
        // this thread has not yet seen what the renaming makes of one of the components.
        self.spare.clone_from(&self.row);
        if let CanonicalForm::Renamed(renaming) = form
            && self.components.rename(visit, renaming, &mut self.row).is_some()
        {
            let (sum, _) = self.sum_and_flags_of_row(visit);
            return Target::Written(sum);
        }

        // No cached renaming applies, so decode the state and ask the system.
        let before = State::with_sum(system, visit.store, &self.spare, sum);
        let mut after = before.clone();
        system.canonicalize(&mut Step::new(system, memos, &before, &mut after));
        after.write(&mut self.row);
        // Remember what became of each component, so that the cache can do this renaming next time.
        if let CanonicalForm::Renamed(renaming) = form {
            self.components.learn_renaming(visit, renaming, [&self.spare, &self.row]);
        }
        Target::Written(after.sum)
    }

    /// The combined [`System::flags`] of the components of [`Self::next`].
    #[inline]
    fn flags_of_next(&mut self, visit: &Visit<'_, S>) -> u64 {
        let mut of_actors = self.current.actor_flags;
        for (actor, number) in self.next.locals() {
            of_actors[actor] = self.components.local(visit, actor, number).flags;
        }
        let of_world = self.components.world(visit, self.next.world).flags;
        let mut flags = of_actors.into_iter().fold(of_world, |all, flags| all | flags);
        let messages = (1 << (visit.row.len() - visit.first_message())) - 1;
        each_bit(messages & !self.next.removed, |n| flags |= self.current.message_flags[n]);
        for sent in self.next.delta.sends() {
            flags |= self.components.message(visit, *sent).flags;
        }
        flags
    }

    /// Removes the messages that [`System::dropped`] selects from [`Self::row`]. Returns the new
    /// sum and flags, unless it selects none.
    #[inline]
    fn drop_messages(&mut self, visit: &Visit<'_, S>, flags: u64) -> Option<(u64, u64)> {
        let first = visit.first_message();
        let words = visit.system.actors() + 1..first;
        if !visit.system.may_drop(flags, &self.row[words]) {
            return None;
        }

        let state = RowView { store: visit.store, row: &self.row, first };
        let mut dropped = visit.system.dropped(&state);
        if dropped == 0 {
            return None;
        }
        // Remove from the back, so that the indices stay valid.
        while let Some(last) = dropped.checked_ilog2() {
            self.row.remove(first + last as usize);
            dropped ^= 1 << last;
        }
        Some(self.sum_and_flags_of_row(visit))
    }

    /// The sum of hashes and the combined flags of [`Self::row`].
    #[inline]
    fn sum_and_flags_of_row(&mut self, visit: &Visit<'_, S>) -> (u64, u64) {
        let (sum, flags) = self.components.sum_and_flags(visit, &self.row);
        let [old, new] = [visit.row, &self.row]
            .map(|row| &row[visit.system.actors() + 1..visit.first_message()]);
        let words =
            if old.iter().eq(new) { self.current.parts[WORDS] } else { visit.sum_of_words(new) };
        ((sum + words).0, flags)
    }
}
