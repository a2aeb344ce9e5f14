//! A sliding puzzle: numbered tiles and one gap.

use stateright::{Model, Property};

/// The model, which starts solved.
///
/// Half of all arrangements are reachable, equally many for each position of the gap. A 3 x 2
/// puzzle has 360 distinct states, 841 generated states and depth 22. A 3 x 3 puzzle has 181,440
/// distinct states, 483,841 generated states and depth 32.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slide {
    /// The number of columns.
    pub width: usize,
    /// The number of rows.
    pub height: usize,
}

/// The direction in which the gap moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Gap {
    /// A row up.
    Up,
    /// A row down.
    Down,
    /// A tile to the left.
    Left,
    /// A tile to the right.
    Right,
}

impl Model for Slide {
    /// The tiles, row by row; the gap is 0.
    type State = Vec<u8>;
    type Action = Gap;

    fn init_states(&self) -> Vec<Vec<u8>> {
        vec![(0..(self.width * self.height) as u8).collect()]
    }

    fn actions(&self, _: &Vec<u8>, actions: &mut Vec<Gap>) {
        actions.extend([Gap::Up, Gap::Down, Gap::Left, Gap::Right]);
    }

    fn next_state(&self, last: &Vec<u8>, action: Gap) -> Option<Vec<u8>> {
        // `None` means that the gap would leave the board, so that the action does nothing.
        let from = last.iter().position(|tile| *tile == 0)?;
        let column = from % self.width;
        let to = match action {
            Gap::Up => from.checked_sub(self.width)?,
            Gap::Down if from + self.width < last.len() => from + self.width,
            Gap::Left if column > 0 => from - 1,
            Gap::Right if column + 1 < self.width => from + 1,
            Gap::Down | Gap::Left | Gap::Right => return None,
        };
        let mut next = last.clone();
        next.swap(from, to);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no two tiles alone are swapped", |_, state: &Vec<u8>| {
                let moved = (0..state.len()).filter(|i| usize::from(state[*i]) != *i);
                state[0] != 0 || moved.count() != 2
            }),
            Property::sometimes("the gap is in the last corner", |_, state: &Vec<u8>| {
                state.last() == Some(&0)
            }),
            Property::sometimes("the tiles go backwards behind the gap", |_, state: &Vec<u8>| {
                state[0] == 0 && state[1..].is_sorted_by(|a, b| a > b)
            }),
        ]
    }
}
