//! One flag for each [`Budget`].

use std::sync::LazyLock;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use klog_terminal::arguments::in_range;
use klog_trace::bounds::Budget;

use crate::model_args::CLUSTER;

const FAILURES: &str = "Failure budgets";

/// The name of each flag, and that of its value.
static NAMES: LazyLock<[(String, String); Budget::ALL.len()]> = LazyLock::new(|| {
    Budget::ALL.map(|budget| (budget.field().replace('_', "-"), budget.field().to_uppercase()))
});

/// The budgets that the user has given.
#[derive(Clone, Debug, Default)]
pub struct Budgets(pub Vec<(Budget, u8)>);

fn flag(budget: Budget) -> Arg {
    let (name, value_name) = &NAMES[budget as usize];
    Arg::new(budget.field())
        .long(name.as_str())
        .value_name(value_name.as_str())
        .value_parser(in_range(0..=20))
        .allow_negative_numbers(true)
        .help(budget.help())
        .help_heading(if budget == Budget::Sends { CLUSTER } else { FAILURES })
}

impl Args for Budgets {
    fn augment_args(command: Command) -> Command {
        command.args(Budget::ALL.map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Budgets {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |budget: Budget| Some((budget, *matches.get_one(budget.field())?));
        Ok(Self(Budget::ALL.into_iter().filter_map(given).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}
