name: ci

on:
  push:
    branches: [main]
  pull_request:

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

permissions:
  contents: read

env:
  CARGO_TERM_COLOR: always
  ORDEAL_REQUIRE_LAB: ${{ vars.ORDEAL_REQUIRE_LAB || '1' }}

jobs:
  check:
    # The parts of ci/check, in parallel.
    strategy:
      fail-fast: false
      matrix:
        part: [lint, readme, test, compat, slow, clients, guest, system]
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - name: Rust
        # The version matters: the check of public items reads rustdoc's unstable JSON.
        run: rustup toolchain install 1.100 --profile minimal --component rustfmt,clippy && rustup default 1.100
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.part }}
      - name: Allow user namespaces, which Ubuntu's AppArmor forbids, and load the lab's drivers
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo modprobe --all tun fuse
      - name: As an ordinary user
        if: matrix.part != 'system'
        run: ci/check ${{ matrix.part }}
      - name: As root
        if: matrix.part == 'system'
        run: |
          trap 'sudo chown --recursive "$USER" . ~/.cargo' EXIT
          sudo --preserve-env=CI,ORDEAL_REQUIRE_LAB,CARGO_TERM_COLOR,CARGO_INCREMENTAL,GITHUB_ACTIONS,GITHUB_OUTPUT,GITHUB_STEP_SUMMARY \
            env "PATH=$PATH" "HOME=$HOME" ci/check system
      - name: What the runs left, the worst first
        if: always() && matrix.part == 'system'
        # The gate's own run is annotated and summed up by ci/action/run, which ci/check calls.
        run: |
          target/debug/workloads bundle store --out "$RUNNER_TEMP/runs" --cap 100MB
      - name: Reports and histories
        if: always() && matrix.part == 'system'
        uses: actions/upload-artifact@v7
        with:
          name: runs
          path: ${{ runner.temp }}/runs
          if-no-files-found: warn
          retention-days: 14
      - name: The pages as the browser showed them
        if: always() && matrix.part == 'test'
        uses: actions/upload-artifact@v7
        with:
          name: screenshots
          path: target/debug/*-samples/**/*.png
          if-no-files-found: warn
          retention-days: 14

  drivers:
    # This part of ci/check needs Debian 12's PostgreSQL and MariaDB.
    runs-on: ubuntu-latest
    container:
      image: rust:1.100-bookworm
      options: --privileged
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: ci/check drivers

  action:
    # The action that others use, on ourselves: builds, runs, annotates, keeps.
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - name: The ordeal
        id: ordeal
        uses: ./ci/action
        with:
          arguments: run --system docs/tutorial/notes.toml:fresh --nodes 3 --nemesis partition,pause
          artifact-name: ordeal-of-the-tutorial
      - name: It says so
        run: test "$VERDICT" = valid
        env:
          VERDICT: ${{ steps.ordeal.outputs.verdict }}

  image:
    # The way a user builds it: Dockerfile from the Rust image, compose v2, no ci/image.
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - name: Build and start
        run: |
          docker compose version
          docker compose build
          docker compose up --detach --wait --wait-timeout 60
      - name: Write at one node, read at another
        run: |
          curl --fail --silent --show-error 'http://127.0.0.1:8001/set?key=greeting&value=hello'
          curl --fail --silent --show-error 'http://127.0.0.1:8005/get?key=greeting' | tee /dev/stderr | grep --quiet hello
      - name: What the nodes said
        if: failure()
        run: docker compose ps --all; docker compose logs --tail 50
      - name: Stop
        if: always()
        run: docker compose down --volumes

  dependencies:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check advisories licenses bans sources
