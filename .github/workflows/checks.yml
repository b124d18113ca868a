# Runs the standard release checks every week, and the advisory check every day.
name: Scheduled checks

on:
  schedule:
    - cron: "17 3 * * 1-6"
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@91bf2b620e09e18d6eb78b92e7861937469acedb # v2.0.17
        with:
          command: check advisories

  release-checks:
    if: github.event_name == 'workflow_dispatch' || github.event.schedule == '17 3 * * 0'
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      # The checks use loop devices and network namespaces, and leave orphans for init to reap.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The upgrade check builds the previous release from its commit.
          fetch-depth: 0
      - name: Fetch the Sigma rules
        run: |
          git config --global --add safe.directory "$PWD"
          git clone --depth 1 https://github.com/SigmaHQ/sigma "$RUNNER_TEMP/sigma"
          echo "SIGMA_RULES=$RUNNER_TEMP/sigma/rules/cloud/aws/cloudtrail" >>"$GITHUB_ENV"
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: .ci/install --release-checks
      # GitHub sets CI, so a step that cannot run fails the job.
      - run: cargo xtask release-checks
