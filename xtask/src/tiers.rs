//! The steps of the integration tier and the release checks. CONTRIBUTING.md explains the tiers.
//!
//! Cargo commands use `--workspace` even for a single target. With `--package`, Cargo selects
//! different features and compiles the dependencies again.

use crate::runner::{Requirement, Step};

const CARGO_DENY: Requirement =
    Requirement { description: "cargo-deny", probe: "cargo deny --version" };
const TEST_TOOLS: Requirement = Requirement {
    description: "the pinned test tools (run tests/install-tools)",
    probe: "tests/install-tools --check",
};
const LOOP_DEVICES: Requirement = Requirement {
    description: "root, loop devices and mkfs.ext4",
    probe: "[ $(id -u) = 0 ] && losetup --find && command -v mkfs.ext4",
};

/// Checks that take seconds and compile nothing.
pub(crate) const QUICK: &[Step] = &[
    Step { name: "tidy", script: "cargo xtask tidy", requires: &[] },
    Step { name: "rustfmt", script: "cargo fmt --all --check", requires: &[] },
    Step {
        name: "dependencies",
        script: "cargo deny --locked check --hide-inclusion-graph bans licenses sources",
        requires: &[CARGO_DENY],
    },
    Step {
        name: "book",
        script: "mdbook build docs --dest-dir \"$TARGET/book\"",
        requires: &[Requirement { description: "mdBook", probe: "mdbook --version" }],
    },
    Step {
        name: "buf",
        script: "tests/python/node_modules/.bin/buf lint",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "ruff",
        script: "cd tests/python; ruff format --check --quiet . ../../examples ../../deploy \
                 ../../clients; ruff check --quiet . ../../examples ../../deploy ../../clients; \
                 cd ../../clients/python; mypy --cache-dir /dev/null",
        requires: &[TEST_TOOLS],
    },
];

/// The rest of the integration tier. All steps test the same optimized binaries.
pub(crate) const INTEGRATION: &[Step] = &[
    Step {
        name: "clippy",
        script: "cargo clippy --workspace --all-targets --quiet -- -D warnings",
        requires: &[],
    },
    Step { name: "build", script: "build integration", requires: &[] },
    Step {
        name: "seeds",
        script: "build integration
                 $TIDEGATE_SIM --world nodes --seeds 0..20 --seconds 60 --jobs 2",
        requires: &[],
    },
    Step {
        name: "cluster",
        // Each test runs five processes that mostly wait, so use more threads than cores.
        script: "build integration
                 cargo test --workspace --tests --quiet -- --ignored --test-threads=4 \
                   --skip release:: --skip privileged::",
        requires: &[],
    },
    Step {
        name: "disk-faults",
        script: "build integration
                 cargo test --workspace --test cluster -- --ignored --test-threads=4 \
                   --skip release:: privileged::",
        requires: &[LOOP_DEVICES],
    },
    Step {
        name: "python",
        script: "build integration; cd tests/python; pytest -n 3 --dist loadfile --durations 10",
        requires: &[TEST_TOOLS],
    },
];

/// Checks that measure time, take hours or need network access.
pub(crate) const RELEASE: &[Step] = &[
    Step {
        name: "advisories",
        script: "cargo deny --locked check advisories",
        requires: &[
            CARGO_DENY,
            Requirement {
                description: "network access to the RustSec advisory database",
                probe: "cargo deny fetch db",
            },
        ],
    },
    Step {
        name: "property-tests",
        script: r#"export PROPTEST_RNG_SEED=$RANDOM$RANDOM
                   echo "PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
                   cargo test --workspace --tests"#,
        requires: &[],
    },
    Step {
        name: "timing",
        script: "cargo test --release --workspace --tests --no-fail-fast -- --ignored \
                 --test-threads=1 --nocapture --skip privileged:: release::",
        requires: &[],
    },
    Step {
        name: "disk-faults",
        script: "cargo test --release --workspace --test cluster -- --ignored \
                 --test-threads=1 privileged::",
        requires: &[LOOP_DEVICES],
    },
    Step {
        name: "python",
        script: "build release; cd tests/python; pytest -s release",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "packages",
        script: "build release; cd tests/python; pytest packages",
        requires: &[
            TEST_TOOLS,
            Requirement { description: "maturin", probe: "maturin --version" },
            Requirement { description: "umoci and skopeo", probe: "umoci -v && skopeo -v" },
            Requirement {
                description: "Helm, kubectl, kube-apiserver and etcd",
                probe: "hash helm kubectl kube-apiserver etcd",
            },
            Requirement { description: "systemd-analyze", probe: "hash systemd-analyze" },
            Requirement {
                description: "root and network namespaces",
                probe: "[ $(id -u) = 0 ] && unshare --net ip link add type bridge",
            },
        ],
    },
    Step {
        name: "workflows",
        script: "actionlint",
        requires: &[Requirement {
            description: "actionlint and ShellCheck",
            probe: "hash actionlint shellcheck",
        }],
    },
    Step {
        name: "terraform",
        script: "build release; tests/terraform/all",
        requires: &[
            TEST_TOOLS,
            Requirement { description: "Terraform", probe: "terraform version" },
        ],
    },
    Step { name: "auditors", script: "build release; tests/auditors/run", requires: &[TEST_TOOLS] },
    Step {
        name: "audit-log-tools",
        script: "build release; tests/auditors/run trail",
        requires: &[
            TEST_TOOLS,
            Requirement {
                description: "SIGMA_RULES, the path of SigmaHQ's rules/cloud/aws/cloudtrail",
                probe: r#"[ -d "$SIGMA_RULES" ]"#,
            },
        ],
    },
    Step {
        name: "seeds",
        script: r#"sim() { cargo run --profile seeds --package tidegate-sim -- --jobs 2 "$@"; }
                   sim --world pure --seeds 0..100000 --require-coverage
                   sim --world nodes --seeds 0..2000 --seconds 300 --require-coverage
                   for name in operator-errors majority-store-loss hostile-peer \
                       password-guessing wrong-clocks inactivity power-loss; do
                     sim --scenario crates/sim/scenarios/$name.toml --seeds 0..500
                   done"#,
        requires: &[],
    },
    Step {
        name: "benchmarks",
        script: "cargo build --release --workspace
                 for name in aws propagation urgent backup audit; do
                   $TARGET/release/bench $name
                 done
                 cargo bench --workspace --bench '*'",
        requires: &[],
    },
    Step {
        name: "comparison",
        script: "tests/bench --no-update",
        requires: &[Requirement {
            description: "micromamba, npm and strace",
            probe: "hash micromamba npm strace",
        }],
    },
    Step {
        name: "gateway-benchmark",
        script: "cargo build --release --workspace; $TARGET/release/bench gateway",
        requires: &[Requirement { description: "Garage", probe: "garage --version" }],
    },
];

/// The steps of `cargo xtask fix`.
pub(crate) const FIX: &[Step] = &[
    Step {
        name: "clippy",
        script: "cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged",
        requires: &[],
    },
    Step { name: "rustfmt", script: "cargo fmt --all", requires: &[] },
    Step {
        name: "ruff",
        script: "cd tests/python; ruff check --fix .; ruff format .",
        requires: &[TEST_TOOLS],
    },
];
