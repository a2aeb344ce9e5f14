//! All that can follow a state, in a few groups: a scenario has more states than a person can see.

use std::collections::{BTreeMap, BTreeSet};

use klog_model::bfs::Bfs;
use klog_trace::Told;
use klog_trace::property::broken;

use crate::code::Code;
use crate::search::{Go, spread};
use crate::side::Side;

/// States that show the same where one looks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// What they show.
    pub shows: Vec<String>,
    /// How many they are.
    pub states: usize,
    /// In how many of them a property does not hold.
    pub broken: usize,
    /// A shortest way to one of them.
    pub way: Vec<Code>,
    /// The groups that one step can lead to from one of them, by number.
    pub to: BTreeSet<usize>,
}

/// The groups, the nearest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Map {
    /// The state that it begins with is in the first one.
    pub groups: Vec<Group>,
    /// Whether there are more states than were looked at.
    pub is_cut: bool,
}

/// Groups what can follow a state by what `shows` says of each, looking at so many states at most.
pub(crate) fn map<S: Side>(
    side: &S,
    from: (&S::State, &Told),
    most: usize,
    shows: &dyn Fn(&Told) -> Vec<String>,
) -> Map {
    let (mut groups, mut numbers) = (Vec::<Group>::new(), BTreeMap::new());
    // The group of each state, by the state's number.
    let mut of = Vec::new();
    let mut put = |told: &Told, way: &dyn Fn() -> Vec<Code>, groups: &mut Vec<Group>| {
        let shows = shows(told);
        let number = *numbers.entry(shows.clone()).or_insert(groups.len());
        if number == groups.len() {
            groups.push(Group { shows, states: 0, broken: 0, way: way(), to: BTreeSet::new() });
        }
        groups[number].states += 1;
        groups[number].broken += usize::from(broken(told).next().is_some());
        number
    };
    of.push(put(from.1, &Vec::new, &mut groups));
    let mut is_cut = false;
    spread(side, from, &mut Bfs::default(), |edge| {
        if let Some((_, told)) = edge.new {
            if of.len() >= most {
                is_cut = true;
                return Go::Home;
            }
            of.push(put(told, edge.path, &mut groups));
        }
        if of[edge.from] != of[edge.to] {
            groups[of[edge.from]].to.insert(of[edge.to]);
        }
        Go::On
    });
    Map { groups, is_cut }
}

#[cfg(test)]
mod tests {
    use klog_model::scenario::by_name;
    use klog_show::predicate::Watch;

    use crate::models::ModelSide;
    use crate::way::{Guide, Walker};

    #[test]
    fn a_map_has_every_state_and_a_way_to_each_group() {
        let bounds = by_name("fast-failover").expect("a scenario").bounds;
        let side = ModelSide::new("klog", "fast-failover", bounds).expect("rules");
        let guide = Walker::new(side);
        let leader = Watch::parse("controller.leader").expect("a path");
        let shows = |told: &_| vec![leader.value(told).to_string()];
        let map = guide.map(&[], 1 << 20, &shows);
        // The same number as of a search that finds nothing.
        let all = guide.find(&[], 1 << 20, &|_| false);
        let states = map.groups.iter().map(|group| group.states).sum();
        assert_eq!((all, map.is_cut), (crate::search::Found::Nowhere(states), false));
        assert!(map.groups.len() > 1);
        for group in &map.groups {
            let end = guide.follow(&group.way, 0);
            assert_eq!((end.broken_at, shows(&end.told)), (None, group.shows.clone()));
            assert!(group.to.iter().all(|to| map.groups[*to] != *group));
        }
        assert!(guide.map(&[], states - 1, &shows).is_cut);
        assert!(!guide.map(&[], states, &shows).is_cut);
    }
}
