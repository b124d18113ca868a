//! The steps of the integration tier and the release checks. CONTRIBUTING.md explains the tiers.
//!
//! Cargo selects features from the packages that a command names, and compiles the dependencies
//! again if they differ. Tests are therefore always built with `--workspace`.

use crate::runner::{Requirement, Step};

const CARGO_DENY: Requirement =
    Requirement { description: "cargo-deny", probe: "cargo deny --version" };
const TEST_TOOLS: Requirement = Requirement {
    description: "the pinned test tools (run tests/install-tools)",
    probe: "tests/install-tools --check",
};
const LINTERS: Requirement = Requirement {
    description: "actionlint, Go, a JDK, ShellCheck and Terraform",
    probe: "hash actionlint go gofmt javac shellcheck terraform",
};
const LOOP_DEVICES: Requirement = Requirement {
    description: "root, loop devices and mkfs.ext4",
    probe: "[ $(id -u) = 0 ] && losetup --find && command -v mkfs.ext4",
};

/// Where the steps below look for Rust tests with each `#[ignore]` reason. Building all test
/// targets with optimization would take longer than the checks. Tidy reports such a test elsewhere.
pub(crate) const TEST_FOLDERS: [(&str, &[&str]); 2] = [
    (
        "release check",
        &[
            "crates/tidegate/tests/cluster",
            "crates/tidegate/tests/cli",
            "crates/policy/analysis/src",
            "crates/iam/escalation-replay/src",
        ],
    ),
    (
        "soak test",
        &[
            "crates/tidegate/tests/cluster",
            "crates/policy/engine/tests/evaluation",
            "crates/replication/cluster/src",
        ],
    ),
];

/// Checks that take seconds and compile no Rust.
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
        script: "PATH=$PWD/tests/python/node_modules/.bin:$PATH; buf lint
                 python3 tests/compatibility/check_api.py",
        requires: &[TEST_TOOLS],
    },
    Step { name: "lint", script: "python3 xtask/lint", requires: &[TEST_TOOLS, LINTERS] },
];

/// The rest of the integration tier. All steps test the same optimized binaries.
pub(crate) const INTEGRATION: &[Step] = &[
    Step {
        name: "clippy",
        // With the tests' profile, it reuses their build scripts and procedural macros.
        script: "xtask/optimized cargo clippy --profile test --workspace --all-targets --quiet \
                   -- -D warnings",
        requires: &[],
    },
    Step { name: "build", script: "use_integration", requires: &[] },
    Step {
        name: "simulator",
        script: "use_integration
                 xtask/optimized cargo test --workspace --test simulator -- --ignored
                 $TIDEGATE_SIM --world nodes --seeds 0..20 --seconds 60 --jobs 2",
        requires: &[],
    },
    Step {
        name: "cluster",
        // Each test runs five processes that mostly wait, so use more threads than cores.
        script: "use_integration
                 xtask/optimized cargo test --workspace --tests --quiet -- --ignored \
                   --test-threads=4 --skip release:: --skip soak:: --skip privileged:: \
                   --skip optimized::",
        requires: &[],
    },
    Step {
        name: "disk-faults",
        script: "use_integration
                 xtask/optimized cargo test --workspace --test cluster -- --ignored \
                   --test-threads=4 --skip release:: --skip soak:: privileged::",
        requires: &[LOOP_DEVICES],
    },
    Step {
        name: "python",
        script: "use_integration; cd tests/python
                 pytest -n 3 --dist loadfile --durations 10 --ignore clients -m 'not slow'",
        requires: &[TEST_TOOLS],
    },
];

/// The steps that use the cores while the later ones wait. Their results must not depend on time.
pub(crate) const BACKGROUND: &[&str] = &["simulator"];

/// The standard release checks. Their budget is one hour after a release build, plus fuzzing.
pub(crate) const RELEASE: &[Step] = &[
    Step { name: "build", script: "use_release", requires: &[] },
    // `.ci/run` runs these two commands only on the optimized build.
    Step { name: "unoptimized", script: "cargo demo; cargo test --workspace", requires: &[] },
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
        name: "fuzz",
        script: "CARGO_TARGET_DIR=$TARGET tests/fuzz/run 120",
        requires: &[Requirement { description: "a C++ compiler", probe: "hash c++" }],
    },
    Step {
        name: "engine-comparison",
        script: "check_crate tests/engine-comparison",
        requires: &[],
    },
    Step {
        name: "policy-analysis",
        script: "cargo test --profile integration -p tidegate-policy-analysis --lib -- \
                   --ignored --nocapture",
        requires: &[],
    },
    Step {
        name: "analysis-commands",
        script: "use_release
                 xtask/optimized cargo test --workspace --test cli -- --ignored --nocapture \
                   random::",
        requires: &[],
    },
    Step {
        name: "escalation-walk",
        script: "cargo test --profile integration -p tidegate-escalation-replay --lib -- \
                   --ignored --nocapture",
        requires: &[],
    },
    Step {
        name: "cluster",
        script: "release_cluster_tests --nocapture --skip privileged:: release::",
        requires: &[],
    },
    Step {
        name: "disk-faults",
        script: "release_cluster_tests privileged::release::",
        requires: &[LOOP_DEVICES],
    },
    Step {
        name: "python",
        script: "use_release; cd tests/python
                 pytest -n 3 --durations 20 release \
                   -m 'not (timing or instructions or upgrade or soak)'",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "upgrade",
        script: "use_release; cd tests/python; pytest -s release -m upgrade",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "python-slow",
        script: "use_release; cd tests/python; pytest -n 3 --dist loadfile -m slow",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "client-libraries",
        script: "use_release; cargo build --quiet --workspace --example driver; cd tests/python
                 pytest -n 3 --dist loadfile -m 'not timing' clients; pytest -m timing clients",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "python-timing",
        script: "use_release; cd tests/python
                 pytest -s --durations 20 -m 'timing and not soak' release",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "replica-cost",
        // Only the nodes are measured, so the driver does not need an optimized build.
        script: "use_release; cargo build --quiet --workspace --bin bench
                 $TARGET/debug/bench nodes --binary $TIDEGATE --nodes 5,35,200 --check",
        requires: &[Requirement { description: "ss from iproute2", probe: "hash ss" }],
    },
    Step {
        name: "churn",
        // An unoptimized driver would limit the rate. With a test target, it shares their build.
        script: "use_release
                 xtask/optimized cargo build --quiet --profile test --workspace --bin bench \
                   --test demo
                 $TARGET/debug/bench churn --binary $TIDEGATE --check",
        requires: &[],
    },
    Step {
        name: "instructions",
        script: "use_release; cd tests/python; pytest -s release/test_instruction_counts.py",
        requires: &[
            TEST_TOOLS,
            Requirement { description: "Valgrind", probe: "hash valgrind vgdb" },
        ],
    },
    Step {
        name: "packages",
        script: "use_release; cd tests/python; pytest packages --ignore packages/test_git.py",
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
        name: "git-install",
        script: "cd tests/python; pytest packages/test_git.py",
        requires: &[TEST_TOOLS, Requirement { description: "Git", probe: "hash git" }],
    },
    Step {
        name: "terraform",
        script: "use_release; tests/terraform/all",
        requires: &[
            TEST_TOOLS,
            Requirement { description: "Terraform", probe: "terraform version" },
        ],
    },
    Step { name: "auditors", script: "use_release; tests/auditors/run", requires: &[TEST_TOOLS] },
    Step {
        name: "audit-log-tools",
        script: "use_release; tests/auditors/run trail",
        requires: &[
            TEST_TOOLS,
            Requirement {
                description: "SIGMA_RULES, the path of SigmaHQ's rules/cloud/aws/cloudtrail",
                probe: r#"[ -d "$SIGMA_RULES" ]"#,
            },
        ],
    },
];

/// The release checks that take as long as they need. `$SOAK_PERCENT` scales the numbers of
/// seeds and cases, and the duration of the cluster tests.
pub(crate) const SOAK: &[Step] = &[
    Step {
        name: "property-tests",
        script: r#"export PROPTEST_RNG_SEED=$RANDOM$RANDOM
                   echo "PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
                   cargo test --workspace --tests --no-fail-fast"#,
        requires: &[],
    },
    Step {
        name: "evaluator",
        script: "export PROPTEST_CASES=$(scaled 200000)
                 cargo test --release -p tidegate-policy --test evaluation -- --ignored",
        requires: &[],
    },
    Step {
        name: "seeds",
        // A shortened search cannot be expected to reach every situation.
        script: r#"use_integration
                   sim() { each $TIDEGATE_SIM --jobs 2 --seeds 0..$(scaled $1) "${@:2}"; }
                   coverage=$([ $SOAK_PERCENT -lt 100 ] || echo --require-coverage)
                   sim 100000 --world pure $coverage
                   sim 2000 --world nodes --seconds 300 $coverage
                   sim 2000 --scenario tests/sim/scenarios/membership.toml $coverage
                   for name in operator-errors majority-store-loss hostile-peer \
                       password-guessing wrong-clocks inactivity power-loss organizations \
                       damaged-disks region-loss spares missed-deletion suspend \
                       peers/{slow-link,broken-link,nat,hung-disk,restart,balance}; do
                     sim 500 --scenario tests/sim/scenarios/$name.toml
                   done"#,
        requires: &[],
    },
    Step {
        name: "cluster",
        script: "release_cluster_tests --nocapture --skip privileged:: soak::",
        requires: &[],
    },
    Step {
        name: "disk-faults",
        script: "release_cluster_tests --skip release:: privileged::",
        requires: &[LOOP_DEVICES],
    },
    Step {
        name: "python",
        script: "use_release; cd tests/python; pytest -s --durations 20 -m soak release",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "benchmarks",
        script: "use_bench
                 for name in aws propagation urgent backup audit; do each $BENCH $name; done",
        requires: &[],
    },
    Step {
        name: "python-benchmarks",
        script: "use_release; cd tests/python
                 for name in reset console-viewer scaling; do
                   each python -m benchmarks $name $TIDEGATE
                 done",
        requires: &[TEST_TOOLS],
    },
    Step {
        name: "comparison",
        script: "tests/bench/run --no-update $([ $SOAK_PERCENT -ge 100 ] || echo --quick)",
        requires: &[Requirement {
            description: "Debian, micromamba, npm and strace",
            probe: "hash apt-get micromamba npm strace",
        }],
    },
    Step {
        name: "microbenchmarks",
        script: "each cargo bench --workspace --bench '*'
                 each cargo test --release -p tidegate-cluster --lib -- --ignored --nocapture",
        requires: &[],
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
    Step { name: "lint", script: "python3 xtask/lint --fix", requires: &[TEST_TOOLS, LINTERS] },
];

#[cfg(test)]
mod tests;
