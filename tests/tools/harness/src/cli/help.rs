//! The examples and exit codes that follow the flags in each command's help.

pub const CONFORM: &str = "\
Examples:
  conform search --exec ./replica  can your own replica lose an acknowledged record?
  conform replay                   replay the model's traces on the real code
  conform drill --list             the losses that it can try on any real system
  conform replay --help            show a command's flags and examples

Exit codes:
  0   every check passed
  2   usage error or unreadable input
  3   INCOMPLETE: a drill did not run its course, or a limit ended a search
  15  VACUOUS: the check never reached its subject, such as an acknowledged record
  17  the model and the implementation differ, a search has a finding, or clients see an anomaly
  18  a trace does not replay (a step is not enabled, or a predicted divergence is missing)
  70  internal error
";

pub const SEARCH: &str = "\
Without a size, it does a fixed amount of work, which takes a fast replica about a minute on two
cores. It walks at random with two to five brokers, and exhausts small sizes. The result depends on
the seed, and never on the machine. It exits with 17 on a finding, with 15 if too little happened
for a pass, with 3 if it could not decide, and with 2 if the program does not keep to the protocol.

Examples:
  conform search --exec 'python3 tests/examples/backup.py'
  conform search --exec ./replica --effort 100 --seed 7
  conform search --exec ./replica --brokers 3 --records 1 --failures 2
  conform search --exec ./replica --record out --format junit
";

pub const REPLAY: &str = "\
Examples:
  conform replay traces/diverge/truncate-to-hw.jsonl  explain where the code diverges from it
  conform replay                                      replay every committed trace
  conform replay traces/conform --verbose             replay a folder, with a row for each trace
  conform replay x.jsonl --disk memory                replay one trace, in memory only
  conform replay --exec 'python3 replica.py'          replay on a replica in any language
  conform replay --format json                        print the results as JSON
";

pub const DRILL: &str = "\
Exits with 17 if a record is lost, and 15 if a drill has no failure. Exits with 3 if one went off
course, did not recover or could not be set up.

Steps: write, read, wait, sleep 5s; and with a role: pause, resume, kill, stop, start, cut, heal,
back, replace-disk, drop-tail, move. After a step with ! the next comes at once, and after the last
the brokers return at once. But write!, and resume! before a pause or kill, first wait up to three
times --pace-ms for the acknowledgement.
Roles: leader, follower, other (the second follower), followers, all; oldest and newest of those
that are away; b1, which leads at first, b2 and b3.

Examples:
  conform drill --list                                   the drills, as --steps takes them
  conform drill KIP-101 --system kafka --release 0.10.2  one drill, on stock brokers
  conform drill --driver ./my-driver --junit drills.xml  every drill, on your own system
  conform drill --system klog --steps 'write!, kill all' your own steps
";

pub const EDGES: &str = "\
Examples:
  conform edges                     compare every transition of six scenarios
  conform edges --scenario unclean  ... of one scenario
  conform edges --all               ... of the standard suite (slow)
";

pub const SIMULATE: &str = "\
Examples:
  conform simulate --runs 100             simulate 100 seeds, and explain the first failure
  conform simulate --episode power-loss   allow only one kind of failure
  conform simulate --seed 7 --out run     repeat one seed exactly, and keep its logs
";

pub const EXPLORE: &str = "\
Examples:
  conform explore --scenario shutdown                  step through a scenario
  conform explore traces/diverge/truncate-to-hw.jsonl  open a trace
";

pub const ACCEPT: &str = "\
Examples:
  conform accept run  validate the logs that `conform simulate --out run` wrote
";

pub const KAFKA: &str = "\
Examples:
  conform kafka lose X1  make stock brokers lose an acknowledged record
  conform kafka replay   replay the committed traces on Kafka's own classes

These need JDK 25, Maven 3.10 (which downloads Kafka), and the checkout that this program was
built from.

Exit codes:
  0   the expected outcome occurred, and every difference is explained
  1   lose: the opposite outcome occurred
  2   usage error, unreadable trace, no Java, or no checkout
  3   lose: the scenario could not be set up
  15  replay: no step was compared, or --corrupt had nothing to alter
  16  an altered field is not detected, or a class of step is not covered
  17  Kafka differs from the model for no known reason
  70  internal error
";

pub const KAFKA_LOSE: &str = "\
Examples:
  conform kafka lose X1                  make stock brokers lose an acknowledged record
  conform kafka lose X1 --control        run the steps without the cause: nothing is lost
  conform kafka lose X1 --release 4.2.2  use another Kafka release
";

pub const KAFKA_REPLAY: &str = "\
Examples:
  conform kafka replay          replay the committed traces on Kafka's own classes
  conform kafka replay x.jsonl  replay one trace
";

pub const KAFKA_WALK: &str = "\
Examples:
  conform kafka walk               compare the model's protocol kafka-4.x with Kafka
  conform kafka walk --walks 2000  ... on more random walks
";
