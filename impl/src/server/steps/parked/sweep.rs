//! Visits every position of a session once in each period. The visits are spread evenly, so that no
//! fetch has to wait for all of them.

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Sweep {
    /// The positions that this period has yet to visit. The last is next.
    left: Vec<usize>,
    /// How many positions the period began with.
    total: usize,
    ends_ms: i64,
}

impl Sweep {
    /// Returns the positions whose turn has come. Once a period is over, the next one begins with
    /// `positions`.
    pub fn take_due<'a>(
        &mut self,
        positions: impl Iterator<Item = &'a usize>,
        period_ms: i64,
        now_ms: i64,
    ) -> Vec<usize> {
        if now_ms < self.ends_ms {
            let later = self.total * (self.ends_ms - now_ms) as usize / period_ms as usize;
            return self.left.split_off(later.min(self.left.len()));
        }

        let next: Vec<_> = positions.copied().collect();
        self.total = next.len();
        self.ends_ms = now_ms + period_ms;
        std::mem::replace(&mut self.left, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_position_has_one_turn_in_a_period_and_few_have_theirs_at_once() {
        let positions: Vec<_> = (0..100).collect();
        let mut sweep = Sweep::default();
        assert_eq!(sweep.take_due(positions.iter(), 1000, 0), [0; 0]);

        let mut visited = Vec::new();
        for now_ms in (50..=1000).step_by(50) {
            let due = sweep.take_due(positions.iter(), 1000, now_ms);
            assert_eq!(due.len(), 5);
            visited.extend(due);
        }
        visited.sort_unstable();
        assert_eq!(visited, positions);

        // After a long pause, all are due.
        assert_eq!(sweep.take_due(positions.iter(), 1000, 9000), positions);
    }
}
