# Functions and variables for the scripts of all steps in tiers.rs.

: "${SOAK_PERCENT:=100}"
export SOAK_PERCENT

# Prefer the tools from `.ci/install`.
export PATH=$TARGET/tools/venv/bin:$TARGET/tools/bin:$PATH
if [ -d "$TARGET/tools/conda/plugins" ]; then
  export TF_CLI_ARGS_init=-plugin-dir=$TARGET/tools/conda/plugins
fi

# Builds `tidegate` and the simulator, optimized and with assertions, and makes the tests use them.
use_integration() {
  xtask/optimized cargo test --quiet --workspace --no-run --test demo --test simulator
  export TIDEGATE=$TARGET/debug/tidegate TIDEGATE_SIM=$TARGET/debug/tidegate-sim
  export TIDEGATE_PROGRAM=$TIDEGATE
}

# Builds the binary that is shipped, and makes the tests use it.
use_release() {
  cargo build --quiet --profile dist --package tidegate
  export TIDEGATE=$TARGET/dist/tidegate TIDEGATE_PROGRAM=$TARGET/dist/tidegate
}

# Builds the benchmark driver, and the shipped binary that it measures. The builds are separate, so
# that the driver adds no features to the product's dependencies.
use_bench() {
  use_release
  cargo build --quiet --profile dist --package tidegate-bench
  BENCH=$TARGET/dist/bench
}

# Runs the ignored cluster tests that match the arguments, one at a time, on the shipped binary.
# That binary rejects `fsync = false`, so only the integration tier runs the test that sets it.
release_cluster_tests() {
  use_release
  xtask/optimized cargo test --workspace --test cluster -- --ignored --test-threads=1 \
    --skip power_loss_without_fsync "$@"
}

# Checks that a crate outside the workspace compiles, and that its lock file is current.
check_crate() {
  cargo check --quiet --locked --manifest-path "$1/Cargo.toml" --target-dir "$TARGET"
}

# Prints SOAK_PERCENT percent of a number, rounded up.
scaled() { echo $((($1 * SOAK_PERCENT + 99) / 100)); }

# Runs a command. If it fails, the step continues, and fails when it ends.
each() {
  "$@" || {
    echo "FAILED: $*" >&2
    trap 'exit 1' EXIT
  }
}
