//! A path as a table: the sentence of each step, and beside it the replicas and the ISR after it.

use klog_trace::action::Node;
use klog_trace::{ClusterView, Role, World as _};
use textwrap::{Options, WordSplitter};

use crate::narrator::{NarratedStep, Narration};
use crate::text::{capitalized, node};

/// The width of a step's number, with the gap after it.
const NUMBER_WIDTH: usize = 6;

/// A narrower column would break a sentence after every few words.
const MIN_SENTENCE_WIDTH: usize = 28;

/// How the replicas are shown, from the easiest to read to the narrowest.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// Every broker, with its role as a word.
    Words,
    /// Every broker, with its role as a letter.
    Letters,
    /// Only the broker that the step changes, and all of them after the last step.
    Changes,
}

/// The steps of a path, in the words of the table.
pub struct Table {
    /// The replicas before the first step, broker 1 first.
    pub start: Vec<Replica>,
    pub rows: Vec<Row>,
}

pub struct Row {
    pub number: usize,
    pub sentence: String,
    /// The replicas after the step.
    pub replicas: Vec<Replica>,
    /// The controller's ISR, if there is a controller.
    pub isr: Option<Vec<Node>>,
}

/// Formats a path of the model in at most `width` columns.
pub fn table(narration: &Narration, width: usize) -> String {
    let replicas = |view: &ClusterView| view.nodes().map(|id| Replica::of(view, id)).collect();
    let row = |NarratedStep { step, sentence, scene }: &NarratedStep| Row {
        number: step.step,
        sentence: sentence.stressed(),
        replicas: replicas(&scene.view),
        isr: Some(scene.view.controller.image.isr.clone()),
    };
    let rows = narration.steps.iter().map(row).collect();
    Table { start: replicas(&narration.start.view), rows }.text(width)
}

impl Table {
    /// Formats the steps in at most `width` columns, in the first layout that leaves most sentences
    /// on one line.
    pub fn text(&self, width: usize) -> String {
        // A table is short enough if about a third of its sentences take a second line. The 3 is
        // for the header and the footer.
        let max_lines = 3 + self.rows.len() * 4 / 3;
        let layouts = [Layout::Words, Layout::Letters, Layout::Changes];
        let tables = layouts.into_iter().filter_map(|layout| layout.table(self, width));

        // All tables of up to `max_lines` count as equally short, and `min_by_key` takes the first
        // of those. If none is that short, it takes the shortest.
        let best = tables.min_by_key(|table| table.lines().count().max(max_lines));
        best.expect("the last layout serves at any width")
    }
}

impl Layout {
    /// Formats the table in this layout. Returns `None` if that leaves too little room for the
    /// sentences, unless there is no narrower layout.
    fn table(self, table: &Table, width: usize) -> Option<String> {
        let states = self.states(table);
        let (header, states) = states.split_first().expect("there is a header");
        let state_width = states.iter().chain([header]).map(String::len).max().unwrap_or(0);

        // The sentences get the width that the numbers, the states and a gap of two columns leave.
        let sentence_room = width.saturating_sub(NUMBER_WIDTH + 2 + state_width);
        if sentence_room < MIN_SENTENCE_WIDTH && self != Self::Changes {
            return None;
        }
        let options = Options::new(sentence_room.max(MIN_SENTENCE_WIDTH));
        let options = options.word_splitter(WordSplitter::NoHyphenation);
        let wrap = |row: &Row| -> Vec<String> {
            textwrap::wrap(&row.sentence, &options).into_iter().map(String::from).collect()
        };
        let sentences: Vec<Vec<String>> = table.rows.iter().map(wrap).collect();

        // A step's number and state stand on the first line of its sentence.
        let sentence_width = sentences.iter().flatten().map(String::len).max().unwrap_or(0);
        let line = |number: &str, words: &str, state: &str| {
            format!("{number:>4}  {words:sentence_width$}  {state}").trim_end().to_owned() + "\n"
        };
        let mut text = line("step", "", header);
        for ((row, lines), state) in table.rows.iter().zip(&sentences).zip(states) {
            text += &line(&row.number.to_string(), &lines[0], state);
            text.extend(lines[1..].iter().map(|words| line("", words, "")));
        }

        Some(text + &self.footer(table, width))
    }

    /// The header, and the state after each step, in aligned columns.
    fn states(self, table: &Table) -> Vec<String> {
        let brokers = 1..=table.start.len() as Node;
        let mut header: Vec<Vec<String>> = match self {
            Self::Words => brokers.map(|id| vec![node(id), "log".into(), "HW".into()]).collect(),
            Self::Letters => brokers.map(|id| vec![node(id)]).collect(),
            Self::Changes => vec![["", "role", "log", "HW"].map(String::from).into()],
        };
        let has_isr = table.rows.iter().all(|row| row.isr.is_some());
        header.push(vec![if has_isr { "ISR" } else { "" }.into()]);

        let mut lines = vec![header];
        let mut before = &table.start;
        for row in &table.rows {
            let mut line = self.replicas(before, &row.replicas);
            line.push(vec![self.isr(row.isr.as_deref().unwrap_or_default())]);
            lines.push(line);
            before = &row.replicas;
        }
        aligned(&lines)
    }

    /// Returns a group of cells for each broker that is shown.
    fn replicas(self, before: &[Replica], after: &[Replica]) -> Vec<Vec<String>> {
        match self {
            Self::Words => after.iter().map(Replica::cells).collect(),
            Self::Letters => after.iter().map(|replica| vec![replica.in_short()]).collect(),
            Self::Changes => {
                let changed = (1..).zip(after).zip(before).find(|((_, new), old)| new != old);
                vec![match changed {
                    Some(((id, replica), _)) => [vec![node(id)], replica.cells()].concat(),
                    None => vec![String::new(); 4],
                }]
            }
        }
    }

    fn isr(self, isr: &[Node]) -> String {
        let name = |id: &Node| if self == Self::Letters { id.to_string() } else { node(*id) };
        isr.iter().map(name).collect::<Vec<_>>().join(" ")
    }

    fn footer(self, table: &Table, width: usize) -> String {
        let end = table.rows.last().map_or(&table.start, |row| &row.replicas);
        let text = match self {
            Self::Words => return String::new(),
            Self::Letters => {
                let has_role = |role: &&str| {
                    let mut replicas = table.rows.iter().flat_map(|row| &row.replicas);
                    replicas.any(|replica| replica.role == *role)
                };
                // The capital of each word explains the letter that stands for it.
                let roles = ["leader", "zombie", "follower", "elected", "starting", "down"];
                let roles: Vec<String> =
                    roles.into_iter().filter(has_role).map(capitalized).collect();
                format!("Each broker has its role ({}), [log] and HW.", roles.join(", "))
            }
            Self::Changes => {
                let log = |(id, replica): (Node, &Replica)| format!("b{id} {}", replica.log);
                let logs: Vec<String> = (1..).zip(end).map(log).collect();
                format!("The logs at the end: {}.", logs.join(", "))
            }
        };
        let indent = " ".repeat(NUMBER_WIDTH);
        let options = Options::new(width).initial_indent(&indent).subsequent_indent(&indent);
        textwrap::fill(&text, options) + "\n"
    }
}

#[derive(PartialEq, Eq)]
pub struct Replica {
    pub role: &'static str,
    pub log: String,
    pub hw: String,
}

impl Replica {
    fn of(view: &ClusterView, id: Node) -> Self {
        let broker = view.broker(id);
        let role = match broker.role {
            _ if !view.is_up(id) => "down",
            // The broker has applied no metadata since it started.
            Role::None => "starting",
            // The broker may lead only once the controller has recorded where its epoch starts.
            _ if broker.checks.is_some_and(|checks| checks.awaits_start) => "elected",
            // The controller has replaced this leader, which does not know it yet.
            Role::Leader { .. } if view.controller.image.leader != Some(id) => "zombie",
            Role::Leader { .. } => "leader",
            Role::Follower { .. } => "follower",
        };

        let deleted = (0..broker.log_start).map(|_| "-".to_owned());
        let records = broker.records().map(|(_, record)| format!("v{}", record.value));
        let log = format!("[{}]", deleted.chain(records).collect::<Vec<_>>().join(" "));

        let hw = if view.is_up(id) { broker.hw.to_string() } else { "-".to_owned() };
        Self { role, log, hw }
    }

    fn cells(&self) -> Vec<String> {
        vec![self.role.to_owned(), self.log.clone(), self.hw.clone()]
    }

    fn in_short(&self) -> String {
        format!("{} {} {}", self.role[..1].to_uppercase(), self.log, self.hw)
    }
}

/// Pads the cells of each column to one width. The gap within a group of cells is narrower than the
/// gap between groups.
fn aligned(rows: &[Vec<Vec<String>>]) -> Vec<String> {
    let width = |group: usize, cell: usize| {
        rows.iter().map(|row| row[group][cell].len()).max().unwrap_or(0)
    };
    let widths_in = |(group, cells): (usize, &Vec<String>)| -> Vec<usize> {
        (0..cells.len()).map(|cell| width(group, cell)).collect()
    };
    let widths: Vec<Vec<usize>> = rows[0].iter().enumerate().map(widths_in).collect();

    let padded = |(cells, widths): (&Vec<String>, &Vec<usize>)| {
        let each = cells.iter().zip(widths).map(|(text, width)| format!("{text:width$}"));
        each.collect::<Vec<_>>().join(" ")
    };
    let line = |row: &Vec<Vec<String>>| row.iter().zip(&widths).map(padded).collect::<Vec<_>>();
    rows.iter().map(|row| line(row).join("  ").trim_end().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::committed;

    #[test]
    fn every_stored_trace_fits_the_width_and_loses_no_word() {
        for (name, trace) in committed() {
            let narration = Narration::of(&trace);
            for width in [80, 100] {
                let table = table(&narration, width);
                assert!(table.lines().all(|line| line.len() <= width), "{name}:\n{table}");

                let mut words = table.split_whitespace();
                for narrated in &narration.steps {
                    for word in narrated.sentence.stressed().split(' ') {
                        assert!(words.any(|own| own == word), "{name}: {word} in\n{table}");
                    }
                }
            }
        }
    }
}
