name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: First seed (default - days since 1970, times 1000)
        required: false

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        with:
          # ci/checks/upgrade builds the last release.
          fetch-depth: 0
      - name: Rust
        run: rustup toolchain install 1.95 --profile minimal --component rustfmt,clippy && rustup default 1.95
      - uses: mamba-org/setup-micromamba@v2
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
      - name: Allow user namespaces, which Ubuntu's AppArmor forbids, and load the lab's drivers
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo modprobe --all tun fuse
      - name: Many seeds, every planted bug, one long run
        env:
          ORDEAL_SEED: ${{ inputs.seed }}
        run: ci/nightly
      - name: What the runs left, the worst first
        if: always()
        run: |
          target/release/workloads annotate store
          target/release/workloads bundle store --out "$RUNNER_TEMP/runs" --cap 500MB
      - name: Reports, histories and the scorecard
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: runs
          path: |
            ${{ runner.temp }}/runs
            store/scorecard/scorecard.*
            store/scorecard/trials.jsonl
          if-no-files-found: warn
          retention-days: 14

  dependencies:
    # New advisories appear without any change of ours.
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check advisories
