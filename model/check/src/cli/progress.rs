//! Status output on standard error during a long search (`--show-progress`).

use std::io::{IsTerminal, Write};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use klog_model::search::Observer;
use klog_trace::usage::print_error;
use levelwise::Progress;
use serde::Serialize;

use super::args::ShowProgress;

/// The minimum time between redraws.
const REDRAW: Duration = Duration::from_millis(100);

/// Fits an 80-column terminal.
const WIDTH: usize = 79;

/// Reports the status of a command's searches. Clears its line when dropped.
pub struct ProgressReporter {
    mode: ShowProgress,
    searches: usize,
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

impl ProgressReporter {
    pub fn new(mode: ShowProgress, searches: usize) -> Arc<Self> {
        let redraws = || std::io::stderr().is_terminal() && anstyle_query::term_supports_color();
        let mode = match mode {
            ShowProgress::Auto if redraws() => ShowProgress::Line,
            ShowProgress::Auto => ShowProgress::Plain,
            mode => mode,
        };
        let next = if mode == ShowProgress::Line { REDRAW } else { next_due(Duration::ZERO) };
        let state = Mutex::new(ReporterState { next, ..ReporterState::default() });
        Arc::new(Self { mode, searches, started: Instant::now(), state })
    }

    /// The callback for one search.
    pub fn watch(self: &Arc<Self>, scenario: &str) -> Observer {
        if self.mode == ShowProgress::None {
            return Observer::default();
        }
        let (reporter, scenario) = (Arc::clone(self), scenario.to_owned());
        // A resumed search starts with the checkpoint's states, which must not count for the rate.
        let first = OnceLock::new();
        Observer::by(move |now| {
            let (unique, seconds) = *first.get_or_init(|| (now.unique, now.seconds));
            let per_second = rate(now.unique - unique, now.seconds - seconds);
            reporter.update(&scenario, now, per_second);
        })
    }

    /// Counts a finished search, and clears the line for its result.
    pub fn ended(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.ended += 1;
        state.clear_line();
    }

    fn update(&self, scenario: &str, now: &Progress, per_second: u64) {
        let elapsed = self.started.elapsed();
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if elapsed < state.next {
            return;
        }
        let now = Status {
            scenario,
            ended: state.ended,
            searches: self.searches,
            seconds: elapsed.as_secs_f64(),
            level: now.depth,
            generated: now.generated,
            unique: now.unique,
            queue: now.queue,
            per_second,
            bytes: now.bytes,
        };
        if self.mode == ShowProgress::Line {
            state.next = elapsed + REDRAW;
            state.drawn = true;
            // Leave the cursor at the start, so that any other output overwrites the line.
            let line: String = now.text().chars().take(WIDTH).collect();
            draw(&format!("\x1b[K{line}\r"));
        } else {
            state.next = next_due(elapsed);
            print_error(&match self.mode {
                ShowProgress::Json => serde_json::to_string(&now).expect("plain figures"),
                _ => format!("check: so far: {}", now.text()),
            });
        }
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

/// Write errors are ignored: status output is not part of the result.
fn draw(text: &str) {
    let mut err = std::io::stderr().lock();
    let _ = err.write_all(text.as_bytes()).and_then(|()| err.flush());
}

/// When a line is due again: after 1, 2, 5 and 10 seconds, then every 10.
fn next_due(elapsed: Duration) -> Duration {
    let seconds = elapsed.as_secs();
    let first = [1, 2, 5, 10].into_iter().find(|due| seconds < *due);
    Duration::from_secs(first.unwrap_or((seconds / 10 + 1) * 10))
}

impl Status<'_> {
    fn text(&self) -> String {
        let suite = match self.searches {
            1 => String::new(),
            searches => format!(", {} of {searches} searches; {}", self.ended, self.scenario),
        };
        format!(
            "{:.0} s{suite}: level {}, {} generated, {} unique, {} queued, {}/s, {} MiB",
            self.seconds,
            self.level,
            abbreviate(self.generated),
            abbreviate(self.unique),
            abbreviate(self.queue),
            abbreviate(self.per_second),
            self.bytes >> 20
        )
    }
}

#[expect(clippy::cast_precision_loss, reason = "a rate")]
fn rate(states: u64, seconds: f64) -> u64 {
    (states as f64 / seconds.max(0.001)) as u64
}

/// A number in a few characters: 950, 12.3k, 4.5M.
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
