//! `conform`: checks the implementation against the model.

use mimalloc::MiMalloc;

/// A faster allocator, because a replay allocates and frees many small vectors.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> std::process::ExitCode {
    klog_harness::main()
}
