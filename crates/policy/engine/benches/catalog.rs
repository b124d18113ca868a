//! Measures the time and memory needed to load the service catalog.

use tidegate_policy::catalog;

#[global_allocator]
static ALLOCATOR: divan::AllocProfiler = divan::AllocProfiler::system();

fn main() {
    divan::main();
}

/// Runs once, because the catalog is cached after the first call.
#[divan::bench(sample_count = 1, sample_size = 1)]
fn first_use() -> usize {
    catalog::services().len()
}
