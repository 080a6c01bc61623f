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

env:
  ORDEAL_SEED: ${{ inputs.seed }}
  ORDEAL_REQUIRE_LAB: ${{ vars.ORDEAL_REQUIRE_LAB || '1' }}

jobs:
  nightly:
    name: ${{ matrix.job }}
    strategy:
      fail-fast: false
      matrix:
        job:
          - readme
          - slow-tests
          - clients
          - docs
          - macos
          - archive
          - install
          - checker
          - fuzz
          - verdicts
          - nemesis
          - kvnode
          - seeds
          - hunt-planted
          - hunt-raft
          - scorecard-preset
          - scorecard-default
          - scorecard-clean
          - guest-tests
          - guest-planted
          - guest-clean
        include:
          - { job: system, root: true }
          - { job: containers, root: true }
          - { job: kubernetes, root: true }
          - { job: templates, root: true }
          - { job: disks, root: true }
          # Their expected verdicts are those of Debian 12's packages.
          - { job: drivers, image: "rust:1.100-bookworm" }
          - { job: controls, image: "rust:1.100-bookworm" }
          - { job: stores, image: "rust:1.100-bookworm" }
          - { job: published, image: "rust:1.100-bookworm" }
    runs-on: ubuntu-latest
    # Without an image, the job runs on the machine itself.
    container:
      image: ${{ matrix.image || '' }}
      options: --privileged --init
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        with:
          # ci/checks/upgrade builds the last release, and `cargo install --git` clones this repository.
          fetch-depth: 0
      - name: Rust
        run: rustup toolchain install 1.100 --profile minimal --component rustfmt,clippy && rustup default 1.100
      - uses: mamba-org/setup-micromamba@v2
        if: contains(fromJSON('["macos", "kvnode", "kubernetes", "controls", "stores", "published"]'), matrix.job)
      - name: Allow user namespaces, which Ubuntu's AppArmor forbids, and load the lab's drivers
        if: ${{ !matrix.image }}
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo modprobe --all tun fuse
      - name: Run
        if: ${{ !matrix.root }}
        # The rest of the job's time is for its results.
        timeout-minutes: 345
        run: ci/nightly ${{ matrix.job }}
      - name: Run as root
        if: matrix.root
        timeout-minutes: 345
        run: |
          trap 'sudo chown --recursive "$USER" .' EXIT
          sudo --preserve-env=CI,ORDEAL_REQUIRE_LAB,ORDEAL_SEED,GITHUB_ACTIONS,GITHUB_OUTPUT,GITHUB_STEP_SUMMARY \
            env "PATH=$PATH" "HOME=$HOME" ci/nightly ${{ matrix.job }}
      - name: What the runs left, the worst first
        if: always() && hashFiles('target/release/workloads') != ''
        # These fail if the job has left no runs.
        continue-on-error: true
        run: |
          target/release/workloads annotate store
          target/release/workloads bundle store --out runs --cap 100MB
      - name: Reports and histories
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.job }}
          path: |
            runs
          if-no-files-found: ignore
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
