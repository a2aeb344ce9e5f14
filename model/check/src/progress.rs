//! Status output on standard error during a long search (`--show-progress`).

use std::io::{IsTerminal, Write};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use klog_search::Observer;
use klog_search::report::Report;
use klog_terminal::screen::status_width;
use klog_trace::usage::print_error;
use klog_verify::Listener;
use levelwise::Progress;
use serde::Serialize;

use super::args::ShowProgress;

/// The minimum time between redraws.
const REDRAW: Duration = Duration::from_millis(100);

/// The default width of the status line, which fits an 80-column terminal.
const WIDTH: usize = 79;

/// The width of the progress bar, in characters.
const BAR: u64 = 20;

/// Reports the status of a command's searches. Clears its line when dropped.
pub struct ProgressReporter {
    mode: ShowProgress,
    searches: usize,
    /// What the searches stand for, if the status only counts them.
    parts: Option<&'static str>,
    /// The expected number of states in all searches. `done` counts the states searched so far.
    total: u64,
    done: AtomicU64,
    started: Instant,
    state: Mutex<ReporterState>,
}

#[derive(Default)]
struct ReporterState {
    /// When the next report is due, measured from the start.
    next: Duration,
    /// Searches that have ended.
    ended: usize,
    /// Whether a status line is on the screen.
    drawn: bool,
    note: Option<&'static str>,
}

/// One report; `--show-progress json` prints it as is.
#[derive(Debug, Serialize)]
struct Status<'a> {
    scenario: &'a str,
    ended: usize,
    searches: usize,
    seconds: f64,
    level: u64,
    generated: u64,
    unique: u64,
    queue: u64,
    per_second: u64,
    bytes: u64,
}

/// One search among several. It counts as ended when it is dropped.
struct Task {
    reporter: Arc<ProgressReporter>,
    size: u64,
    /// The part of `size` that the bar shows already.
    shown: AtomicU64,
}

/// Shows how far the searches of one question have come.
pub struct StatusLine {
    mode: ShowProgress,
    reporter: OnceLock<Arc<ProgressReporter>>,
}

impl StatusLine {
    pub fn new(mode: ShowProgress) -> Self {
        Self { mode, reporter: OnceLock::new() }
    }

    /// Erases the line, so that other output can be printed.
    pub fn clear(&self) {
        if let Some(reporter) = self.reporter.get() {
            reporter.clear_line();
        }
    }
}

impl Listener for StatusLine {
    fn planned(&self, sizes: &[u64]) {
        self.reporter.get_or_init(|| ProgressReporter::of_searches(self.mode, sizes));
    }

    fn begins(&self, name: &str, size: u64) -> Observer {
        self.reporter.get().map_or_default(|reporter| reporter.watch(name, size))
    }

    fn walks(&self) -> Observer {
        Counter::of_walks(self.mode)
    }

    fn ended(&self, run: &Report) {
        if let Some(reporter) = self.reporter.get().filter(|_| run.violated().next().is_some()) {
            reporter.note("violated; looking for a loss");
        }
    }

    fn warns(&self, advice: &str) {
        // A program that has chosen a form of progress expects nothing else on standard error.
        if self.mode == ShowProgress::Auto {
            print_error(&format!("check: note: {advice}"));
        }
    }
}

/// Reports the progress of work other than a search, as a count of finished parts.
pub struct Counter {
    parts: &'static str,
    reporter: Arc<ProgressReporter>,
}

impl Counter {
    pub fn new(parts: &'static str) -> Self {
        Self { parts, reporter: ProgressReporter::new(ShowProgress::Auto) }
    }

    /// Returns the progress callback of random walks.
    fn of_walks(mode: ShowProgress) -> Observer {
        let counter = Self { parts: "walks", reporter: ProgressReporter::new(mode) };
        Observer::by(move |now| match mode {
            ShowProgress::None => {}
            ShowProgress::Json => counter.report(&format!("{{\"walks\":{}}}", now.generated)),
            _ if now.unique > 0 => {
                let [walks, states] = [now.generated, now.unique].map(abbreviate);
                counter.report(&format!("{walks} walks, and {states} states from where they led"));
            }
            _ => counter.report(&format!("{} {}", abbreviate(now.generated), counter.parts)),
        })
    }

    pub fn show(&self, done: usize, all: usize) {
        self.report(&format!("{done} of {all} {}", self.parts));
    }

    fn report(&self, text: &str) {
        let ProgressReporter { mode, started, state, .. } = &*self.reporter;
        let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
        if *mode == ShowProgress::Line {
            state.drawn = true;
            draw(&format!("\x1b[K{text}\r"));
        } else if started.elapsed() >= state.next {
            state.next = next_due(started.elapsed());
            let label = if *mode == ShowProgress::Json { "" } else { "check: so far: " };
            print_error(&format!("{label}{text}"));
        }
    }
}

/// Whether standard error is a terminal on which a line can be redrawn.
pub fn can_redraw() -> bool {
    std::io::stderr().is_terminal() && anstyle_query::term_supports_color()
}

impl ProgressReporter {
    /// Creates a reporter for a single search.
    pub fn new(mode: ShowProgress) -> Arc<Self> {
        Self::of_searches(mode, &[1])
    }

    /// Creates a reporter for several searches. `sizes` has the estimated state count of each.
    pub fn of_searches(mode: ShowProgress, sizes: &[u64]) -> Arc<Self> {
        Self::with_parts(mode, sizes, None, Instant::now())
    }

    /// Creates a reporter for many short searches, which says only how many `parts` are done.
    /// With a `count` of 0, it says only that. The command has been running since `started`.
    pub fn of_parts(
        mode: ShowProgress,
        count: usize,
        parts: &'static str,
        started: Instant,
    ) -> Arc<Self> {
        Self::with_parts(mode, &vec![1; count], Some(parts), started)
    }

    /// Does some work, and reports the status also while no search does.
    pub fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        if self.mode == ShowProgress::None {
            return work();
        }
        let idle = Progress { depth: 0, unique: 0, generated: 0, queue: 0, bytes: 0, seconds: 0.0 };
        thread::scope(|scope| {
            // Nothing is sent. The sender is dropped when the work ends, which wakes the thread.
            let (_working, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(REDRAW) == Err(RecvTimeoutError::Timeout) {
                    self.update("", &idle, 0);
                }
            });
            work()
        })
    }

    /// Returns the progress callback for a search of this size. It is done when that is dropped.
    pub fn watch(self: &Arc<Self>, name: &str, size: u64) -> Observer {
        let task = Task { reporter: Arc::clone(self), size, shown: AtomicU64::new(0) };
        self.observer(name, move |states| task.advance(states))
    }

    fn with_parts(
        mode: ShowProgress,
        sizes: &[u64],
        parts: Option<&'static str>,
        started: Instant,
    ) -> Arc<Self> {
        let mode = match mode {
            ShowProgress::Auto if can_redraw() => ShowProgress::Line,
            ShowProgress::Auto => ShowProgress::Plain,
            mode => mode,
        };
        let next = if mode == ShowProgress::Line { REDRAW } else { next_due(started.elapsed()) };
        Arc::new(Self {
            mode,
            searches: sizes.len(),
            parts,
            total: sizes.iter().sum(),
            done: AtomicU64::new(0),
            started,
            state: Mutex::new(ReporterState { next, ..ReporterState::default() }),
        })
    }

    /// Erases the status line, so that other output can be printed.
    pub fn clear_line(&self) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).clear_line();
    }

    /// Shows this text beside the bar, in place of the current scenario.
    pub fn note(&self, words: &'static str) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).note = Some(words);
    }

    /// Creates the callback for a search. `advance` maps the search's state count to the amount by
    /// which the bar moves.
    fn observer(
        self: &Arc<Self>,
        scenario: &str,
        advance: impl Fn(u64) -> u64 + Send + Sync + 'static,
    ) -> Observer {
        if self.mode == ShowProgress::None {
            return Observer::default();
        }

        let reporter = Arc::clone(self);
        let scenario = scenario.to_owned();
        // A resumed search starts with the checkpoint's states, which must not count for the rate.
        let first = OnceLock::new();
        Observer::by(move |now| {
            reporter.done.fetch_add(advance(now.unique), Relaxed);
            let (unique, seconds) = *first.get_or_init(|| (now.unique, now.seconds));
            let per_second = rate(now.unique.saturating_sub(unique), now.seconds - seconds);
            reporter.update(&scenario, now, per_second);
        })
    }

    fn update(&self, scenario: &str, now: &Progress, per_second: u64) {
        let elapsed = self.started.elapsed();
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if elapsed < state.next {
            return;
        }
        let now = Status {
            scenario,
            ended: state.ended.min(self.searches),
            searches: self.searches,
            seconds: elapsed.as_secs_f64(),
            level: now.depth,
            generated: now.generated,
            unique: now.unique,
            queue: now.queue,
            per_second,
            bytes: now.bytes,
        };
        let parts_done = self.parts.map(|parts| match now.searches {
            0 => parts.to_owned(),
            all => format!("{} of {all} {parts}", now.ended),
        });

        if self.mode == ShowProgress::Line {
            state.next = elapsed + REDRAW;
            state.drawn = true;
            // Leave the cursor at the start, so that any other output overwrites the line.
            let note = parts_done.as_deref().or(state.note);
            let line = match self.searches {
                1 => now.text(),
                _ => now.bar(self.done.load(Relaxed) * 100 / self.total.max(1), note),
            };
            // Truncate the line to the terminal's width, because the next redraw cannot overwrite a
            // line that has wrapped.
            let width = status_width().map_or(WIDTH, |columns| columns.saturating_sub(1));
            let line: String = line.chars().take(width).collect();
            draw(&format!("\x1b[K{line}\r"));
        } else {
            state.next = next_due(elapsed);
            print_error(&match (self.mode, parts_done) {
                (ShowProgress::Json, _) => serde_json::to_string(&now).expect("plain figures"),
                (_, Some(parts_done)) => {
                    format!("check: so far: {:.0} s, {parts_done}", now.seconds)
                }
                (_, None) => format!("check: so far: {}", now.text()),
            });
        }
    }
}

impl Task {
    /// Returns how far the bar moves, now that the search has reached this many states.
    fn advance(&self, states: u64) -> u64 {
        // Do not show the search as complete until it has finished.
        let states = states.min(self.size.saturating_sub(1));
        states.saturating_sub(self.shown.fetch_max(states, Relaxed))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.reporter.done.fetch_add(self.size - self.shown.load(Relaxed), Relaxed);
        self.reporter.state.lock().unwrap_or_else(PoisonError::into_inner).ended += 1;
    }
}

impl Drop for ProgressReporter {
    fn drop(&mut self) {
        self.state.get_mut().unwrap_or_else(PoisonError::into_inner).clear_line();
    }
}

impl ReporterState {
    fn clear_line(&mut self) {
        if std::mem::take(&mut self.drawn) {
            draw("\x1b[K");
        }
    }
}

/// Writes to standard error. Errors are ignored, because status output is not part of the result.
fn draw(text: &str) {
    let mut err = std::io::stderr().lock();
    let _ = err.write_all(text.as_bytes()).and_then(|()| err.flush());
}

/// Returns when the next status line is due: after 1, 2, 5 and 10 seconds, then every 10.
fn next_due(elapsed: Duration) -> Duration {
    let seconds = elapsed.as_secs();
    let first = [1, 2, 5, 10].into_iter().find(|due| seconds < *due);
    Duration::from_secs(first.unwrap_or((seconds / 10 + 1) * 10))
}

impl Status<'_> {
    fn bar(&self, percent: u64, note: Option<&str>) -> String {
        let Self { scenario, seconds, unique, .. } = self;
        let filled = percent * BAR / 100;
        let bar: String = (0..BAR).map(|cell| if cell < filled { '#' } else { '.' }).collect();
        // A scenario may be searched twice, so the percentage can reach 100 before the end.
        let percent = percent.min(99);

        let mut current = format!("{scenario}, {} states", abbreviate(*unique));
        if self.level == 0 {
            current = format!("{current}, {} sets queued", abbreviate(self.queue));
        }
        format!("[{bar}] {percent:>2} % in {seconds:.0} s; {}", note.unwrap_or(&current))
    }

    fn text(&self) -> String {
        let suite = match self.searches {
            1 => String::new(),
            searches => format!(", {} of {searches} searches; {}", self.ended, self.scenario),
        };
        let [generated, unique, queue] = [self.generated, self.unique, self.queue].map(abbreviate);
        let counts = match self.level {
            // A symbolic search has no levels.
            0 => format!("{unique} states done, {queue} sets queued"),
            level => {
                format!("level {level}, {generated} generated, {unique} unique, {queue} queued")
            }
        };
        format!(
            "{:.0} s{suite}: {counts}, {}/s, {} MiB",
            self.seconds,
            abbreviate(self.per_second),
            self.bytes >> 20
        )
    }
}

#[expect(clippy::cast_precision_loss, reason = "a rate")]
fn rate(states: u64, seconds: f64) -> u64 {
    (states as f64 / seconds.max(0.001)) as u64
}

/// Abbreviates a number, as in 950, 12.3k or 4.5M.
#[expect(clippy::cast_precision_loss, reason = "it is rounded")]
fn abbreviate(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        1_000..1_000_000 => format!("{:.1}k", number as f64 / 1e3),
        _ => format!("{:.1}M", number as f64 / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_due_after_1_2_5_and_10_seconds_and_then_every_10() {
        let mut due = vec![next_due(Duration::ZERO)];
        for at in 0..6 {
            due.push(next_due(due[at]));
        }
        assert_eq!(due, [1, 2, 5, 10, 20, 30, 40].map(Duration::from_secs));
        assert_eq!(next_due(Duration::from_millis(17_300)), Duration::from_secs(20));
    }

    #[test]
    fn the_bar_advances_by_the_size_of_each_search() {
        let reporter = ProgressReporter::of_searches(ShowProgress::None, &[30, 70]);
        drop(reporter.watch("small", 30));
        assert_eq!((reporter.done.load(Relaxed), reporter.total), (30, 100));
    }

    #[test]
    fn a_part_is_done_once_its_callback_is_dropped() {
        let reporter = ProgressReporter::of_parts(ShowProgress::Plain, 3, "sets", Instant::now());
        let ended = || reporter.state.lock().unwrap().ended;

        let watch = reporter.watch("first", 1);
        assert_eq!(ended(), 0);
        drop(watch);
        assert_eq!((ended(), reporter.searches), (1, 3));
    }

    #[test]
    fn a_line_fits_on_a_terminal() {
        let large = 999_949_999;
        let now = Status {
            scenario: "three-brokers",
            ended: 0,
            searches: 1,
            seconds: 3599.0,
            level: 40,
            generated: large,
            unique: large,
            queue: 99_949_999,
            per_second: 949_999,
            bytes: 9999 << 20,
        };
        let text = "3599 s: level 40, 999.9M generated, 999.9M unique, 99.9M queued, 950.0k/s, \
                    9999 MiB";
        assert_eq!(now.text(), text);
        assert!(text.len() <= WIDTH + 10, "{}", text.len());
    }
}
