# Runs the steps of `.ci/run` on every pull request, in parallel jobs.
name: Pull request

on:
  pull_request:

permissions:
  contents: read

concurrency:
  group: pull-request-${{ github.event.pull_request.number }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        # Steps that need the same build share a job. A test in xtask/src/tiers requires every step
        # to be in exactly one.
        include:
          - name: Lints
            steps: tidy rustfmt dependencies book buf lint clippy
          - name: Unit and cluster tests
            steps: test cluster disk-faults
          - name: Simulator
            steps: build simulator
          - name: Python
            steps: python
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # The tests use loop devices and network namespaces, and leave orphans for init to reap.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: rustup component add clippy rustfmt
      - run: .ci/run ${{ matrix.steps }}

  # The one check to require in a branch rule. GitHub counts a skipped job as passed, so this one
  # also runs after a failure.
  all-passed:
    name: All steps passed
    if: always()
    needs: test
    runs-on: ubuntu-latest
    steps:
      - run: test "$RESULT" = success
        env:
          RESULT: ${{ needs.test.result }}
