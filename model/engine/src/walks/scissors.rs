//! Leaves steps out of a path, and checks that what remains still hits its goal.

/// Takes the steps of a *script* that are enabled, and skips the others. It returns the steps that
/// it has taken, if they hit the goal.
pub type Follower<'f, A> = &'f mut dyn FnMut(&[A]) -> Option<Vec<A>>;

/// Leaves out ever smaller runs of steps, wherever that works.
pub fn without_runs<A: Copy>(mut path: Vec<A>, follow: Follower<'_, A>) -> Vec<A> {
    for width in [16, 8, 4, 2] {
        let mut start = 0;
        while start + width <= path.len() {
            match follow(&[&path[..start], &path[start + width..]].concat()) {
                Some(shorter) => path = shorter,
                None => start += width / 2,
            }
        }
    }
    path
}

/// Leaves out the last step that can go.
pub fn without_one<A: Copy>(path: &[A], follow: Follower<'_, A>) -> Option<Vec<A>> {
    (0..path.len()).rev().find_map(|one| follow(&[&path[..one], &path[one + 1..]].concat()))
}

/// Leaves out a pair of steps, such as a failure and what makes up for it.
pub fn without_two<A: Copy>(path: &[A], follow: Follower<'_, A>) -> Option<Vec<A>> {
    let mut pairs = (0..path.len()).flat_map(|last| (0..last).map(move |first| (first, last)));
    pairs.find_map(|(first, last)| {
        follow(&[&path[..first], &path[first + 1..last], &path[last + 1..]].concat())
    })
}
