//! What the results page shows of which command, and how.

use klog_model::text::thousands;
use serde_json::Value;

/// A figure of the page.
pub struct Figure {
    /// The command that a reader gives to see it, which is also its mark in the page.
    pub name: &'static str,
    /// What is run, one document each.
    pub commands: &'static [&'static str],
    /// How it can be compared.
    pub kind: Kind,
    /// A sentence above the table; `{/0/steps}` is what stands there in the first document.
    says: &'static str,
    rows: Option<Rows>,
}

/// How a figure can be compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It is the same each time.
    Count,
    /// The same, and it takes long.
    Long,
    /// It is measured, and another one each time.
    Time,
}

/// A table, a row for each entry of a list.
struct Rows {
    /// Where the list stands.
    list: &'static str,
    /// The heading of each column, and where its value stands in an entry.
    columns: &'static [(&'static str, &'static str)],
    /// Whether the sums of the columns stand below.
    sums: bool,
}

/// Every figure, in the order of the page.
pub const FIGURES: &[Figure] = &[
    Figure {
        name: "edges --all",
        commands: &["edges --all"],
        kind: Kind::Long,
        says: "",
        rows: Some(Rows {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("steps", "/edges/executed"),
                ("differences", "/differences"),
                ("states", "/model_states"),
                ("with all that the code goes by", "/core_states"),
                ("with all that it holds", "/product_states"),
            ],
            sums: true,
        }),
    },
    Figure {
        name: "crash-points",
        commands: &["crash-points"],
        kind: Kind::Count,
        says: "Of {/0/traces} traces these are {/0/moments} moments and **{/0/recoveries} \
               recoveries**; {/0/wrong} are wrong.",
        rows: None,
    },
    Figure {
        name: "cover",
        commands: &["cover"],
        kind: Kind::Count,
        says: "",
        rows: Some(Rows {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("edges", "/edges"),
                ("traces", "/traces"),
                ("steps", "/steps"),
                ("least", "/least_steps"),
                ("ratio", "/ratio"),
                ("differences", "/differences"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "core --check",
        commands: &["core --check"],
        kind: Kind::Count,
        says: "{/0/traces} traces, {/0/steps} steps, {/0/bytes} bytes.",
        rows: None,
    },
    Figure {
        name: "corrupt",
        commands: &["corrupt"],
        kind: Kind::Count,
        says: "**{/0/refused_percent} %** of the changed fields are refused, and \
               **{/0/untrue_refused_percent} %** of all changes that are not true as well.",
        rows: Some(Rows {
            list: "/0/rows",
            columns: &[
                ("change", "/change"),
                ("changes", "/changes"),
                ("when read", "/refused_when_read"),
                ("by the replay", "/refused_by_replay"),
                ("by the header", "/refused_by_header"),
                ("accepted", "/accepted"),
                ("of these true as well", "/true_as_well"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "simulate --runs 8000 --accept",
        commands: &["simulate --runs 8000 --accept"],
        kind: Kind::Count,
        says: "**{/0/runs} runs, {/0/events} events, {/0/refused} refused.**",
        rows: None,
    },
    Figure {
        name: "accept RUNS --controls",
        commands: &["simulate --runs 14 --steps 60 --out RUNS", "accept RUNS --controls"],
        kind: Kind::Count,
        says: "Of {/1/controls/changes} ways to change one thing in the logs of {/1/runs} runs \
               {/1/controls/unreadable} are refused by the reader and {/1/controls/refused} by the \
               model.",
        rows: None,
    },
    Figure {
        name: "simulate --runs 14 --coverage",
        commands: &[
            "simulate --runs 14 --steps 250 --coverage",
            "simulate --runs 14 --steps 1000 --coverage",
            "simulate --runs 14 --steps 5000 --coverage",
        ],
        kind: Kind::Count,
        says: "",
        rows: Some(Rows {
            list: "",
            columns: &[
                ("steps", "/blind/steps"),
                ("classes by chance", "/blind/classes"),
                ("guided", "/guided/classes"),
                ("classes of the core set", "/core_set"),
                ("by chance", "/blind/of_core_set"),
                ("guided", "/guided/of_core_set"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "edges --threads 1",
        commands: &["edges --threads 1 --scenario three-lag --scenario clock-jump"],
        kind: Kind::Time,
        says: "",
        rows: Some(Rows {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("steps on the real code", "/executions"),
                ("seconds", "/seconds"),
                ("edges a second", "/edges_per_second"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "edges --threads 2 --memo",
        commands: &["edges --threads 2 --memo"],
        kind: Kind::Time,
        says: "",
        rows: Some(Rows {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("edges", "/edges/executed"),
                ("differences", "/differences"),
                ("brokers really ran", "/executions"),
                ("edges a second", "/edges_per_second"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "cover --threads 1",
        commands: &[
            "cover --threads 1 --scenario fast-failover --disk memory",
            "cover --threads 1 --scenario min-isr --disk memory",
            "cover --threads 1 --scenario fast-failover --disk files",
            "cover --threads 1 --scenario min-isr --disk files",
        ],
        kind: Kind::Time,
        says: "",
        rows: Some(Rows {
            list: "",
            columns: &[
                ("disk", "/runs/0/disk"),
                ("scenario", "/runs/0/scenario"),
                ("steps", "/runs/0/executions"),
                ("steps a second", "/runs/0/steps_per_second"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "simulate --accept",
        commands: &[
            "simulate --runs 1 --seed 5 --steps 20000 --bound min_isr=2 --accept",
            "simulate --runs 1 --seed 5 --steps 200000 --bound min_isr=2 --accept",
        ],
        kind: Kind::Time,
        says: "",
        rows: Some(Rows {
            list: "",
            columns: &[("events", "/events"), ("judged a second", "/judged_per_second")],
            sums: false,
        }),
    },
];

impl Figure {
    /// What stands in the page: the sentence and the table, each with an empty line around it.
    pub fn text(&self, documents: &Value) -> String {
        let mut parts = vec![String::new()];
        if !self.says.is_empty() {
            parts.push(self.sentence(documents) + "\n");
        }
        parts.extend(self.rows.iter().map(|rows| rows.table(documents)));
        parts.join("\n") + "\n"
    }

    fn sentence(&self, documents: &Value) -> String {
        let mut parts = self.says.split(['{', '}']);
        let mut text = parts.next().unwrap_or_default().to_owned();
        while let (Some(place), Some(rest)) = (parts.next(), parts.next()) {
            text += &(shown(documents, place) + rest);
        }
        text
    }
}

impl Rows {
    fn table(&self, documents: &Value) -> String {
        let list = documents.pointer(self.list).and_then(Value::as_array);
        let entries = list.map_or(&[][..], Vec::as_slice);
        let is_name =
            |at: &str| entries.iter().any(|e| e.pointer(at).is_some_and(Value::is_string));
        let sum = |at: &str| entries.iter().filter_map(|e| e.pointer(at)?.as_u64()).sum();
        let line = |cell: &dyn Fn(&str, &str) -> String| {
            let cells = self.columns.iter().map(|(name, at)| cell(name, at));
            format!("| {} |\n", cells.collect::<Vec<_>>().join(" | "))
        };
        let mut lines = vec![
            line(&|name, _| name.to_owned()),
            line(&|_, at| if is_name(at) { "---" } else { "--:" }.to_owned()),
        ];
        lines.extend(entries.iter().map(|entry| line(&|_, at| shown(entry, at))));
        if self.sums {
            let all = |at: &str| if is_name(at) { "all".to_owned() } else { thousands(sum(at)) };
            lines.push(line(&|_, at| all(at)));
        }
        lines.concat()
    }
}

/// The value that stands there, as a person reads it.
fn shown(document: &Value, place: &str) -> String {
    match document.pointer(place) {
        Some(Value::String(name)) => format!("`{name}`"),
        Some(Value::Number(number)) => match number.as_u64() {
            Some(count) => thousands(count),
            None => format!("{:.2}", number.as_f64().unwrap_or_default()),
        },
        other => panic!("{other:?} stands at {place} of what the command prints"),
    }
}
