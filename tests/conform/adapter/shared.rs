//! Values that many clusters have in common, until one of them changes its own.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

/// A value whose clones are one, until somebody changes one of them. A walk over all steps clones a
/// cluster for each, and a step changes a broker or two.
///
/// `N` is what was found out about the value. It holds for all clones, and not for a changed one.
pub(super) struct Shared<T, N = OnceLock<u64>>(Arc<Noted<T, N>>);

struct Noted<T, N> {
    value: T,
    notes: N,
}

impl<T, N: Default> Shared<T, N> {
    pub fn new(value: T) -> Self {
        Self(Arc::new(Noted { value, notes: N::default() }))
    }

    /// What was found out about the value.
    pub fn notes(&self) -> &N {
        &self.0.notes
    }
}

impl<T, N> Clone for Shared<T, N> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T, N> Deref for Shared<T, N> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T: Clone, N: Default> DerefMut for Shared<T, N> {
    fn deref_mut(&mut self) -> &mut T {
        if Arc::get_mut(&mut self.0).is_none() {
            *self = Self::new(self.0.value.clone());
        }
        let noted = Arc::get_mut(&mut self.0).expect("nobody else has it");
        noted.notes = N::default();
        &mut noted.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_one_s_own_and_forgets_what_was_noted() {
        let one: Shared<_> = Shared::new(vec![1]);
        let noted = |of: &Shared<Vec<u64>>| *of.notes().get_or_init(|| of.len() as u64);
        assert_eq!(noted(&one), 1);
        let mut other = one.clone();
        assert_eq!(other.notes().get(), Some(&1), "it holds for all clones");
        other.push(2);
        assert_eq!((one.len(), noted(&one), noted(&other)), (1, 1, 2));
    }
}
