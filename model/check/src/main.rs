//! `check`: does this replication rule lose a committed record under any interleaving?

/// A search allocates many small vectors; mimalloc takes a fifth off its run time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    klog_check::main()
}
