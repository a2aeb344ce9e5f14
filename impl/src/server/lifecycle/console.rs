//! Writes lines to standard error from a thread of its own, so that no task waits for their reader.

#![expect(clippy::disallowed_methods, reason = "it writes to the real standard error")]

use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// How many bytes may wait for the reader. That is enough for a line about every partition.
const QUEUED_BYTES: usize = 8 << 20;

/// How long a flush waits for a reader that takes nothing.
const PATIENCE: Duration = Duration::from_secs(1);

/// The standard error of this process.
pub static STANDARD_ERROR: LazyLock<Console> = LazyLock::new(|| Console::start(io::stderr()));

/// A bounded queue of lines, which a thread writes in order.
pub struct Console {
    lines: mpsc::Sender<String>,
    /// The size of the lines that have not been written yet.
    queued_bytes: Arc<AtomicUsize>,
}

impl Console {
    /// If no thread can be started, every line is dropped.
    fn start(mut out: impl Write + Send + 'static) -> Self {
        let (lines, queue) = mpsc::channel::<String>();
        let queued_bytes = Arc::<AtomicUsize>::default();
        let left_bytes = queued_bytes.clone();
        let write_lines = move || {
            for line in queue {
                // Each line is a single write, so that those of several brokers do not interleave.
                out.write_all(line.as_bytes()).ok();
                left_bytes.fetch_sub(line.len(), Ordering::SeqCst);
            }
        };

        thread::Builder::new().name("console".to_owned()).spawn(write_lines).ok();
        Self { lines, queued_bytes }
    }

    /// Queues a line. Returns false if it is dropped, because too many are waiting.
    pub fn say(&self, line: &str) -> bool {
        let line = format!("{line}\n");
        let add = |queued: usize| (queued < QUEUED_BYTES).then_some(queued + line.len());
        let has_room = self.queued_bytes.try_update(Ordering::SeqCst, Ordering::SeqCst, add);
        has_room.is_ok() && self.lines.send(line).is_ok()
    }

    /// Waits until the queued lines are written, unless their reader has stopped reading.
    pub fn flush(&self) {
        let mut least_bytes = usize::MAX;
        let mut progress_at = Instant::now();
        while progress_at.elapsed() < PATIENCE {
            let bytes = self.queued_bytes.load(Ordering::SeqCst);
            if bytes == 0 {
                return;
            }
            if bytes < least_bytes {
                least_bytes = bytes;
                progress_at = Instant::now();
            }
            thread::sleep(Duration::from_millis(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn a_reader_that_stalls_gets_the_first_lines_in_order_and_later_ones_once_it_reads_again() {
        let (reader, writer) = io::pipe().unwrap();
        let console = Console::start(writer);
        let line_of = |number: usize| format!("{number:01023}");

        let is_queued = |number: &usize| console.say(&line_of(*number));
        let queued = (0..QUEUED_BYTES).take_while(is_queued).count();
        assert!((QUEUED_BYTES >> 10..QUEUED_BYTES >> 9).contains(&queued), "{queued}");

        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.by_ref().take(queued).eq((0..queued).map(line_of)));
        assert!(console.say("again"));
        assert_eq!(lines.next().unwrap(), "again");
    }
}
