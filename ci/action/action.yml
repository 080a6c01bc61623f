name: Ordeal
description: Tests a distributed system by running a real cluster under faults and checking what its clients saw
author: The Ordeal authors
branding:
  icon: shield
  color: red

inputs:
  arguments:
    description: >-
      Arguments for workloads, split at spaces, such as `matrix --system mine.toml --scenarios`. Paths are relative to the
      root of the repository under test.
    default: run
  unknown:
    description: Effect of an unknown (inconclusive) verdict on the job - fail or warn
    default: fail
  cap:
    description: Size limit for the uploaded files, such as 500kB, 25MB or 1GB
    default: 25MB
  artifact-name:
    description: Name of the artifact, unique within a workflow. If it is empty, nothing is uploaded.
    default: ordeal
  retention-days:
    description: Days that GitHub keeps the artifact
    default: "14"
  archive:
    description: URL or path of a release archive, with its .sha256 file beside it; used instead of compiling
    default: ""
  program:
    description: Path of an existing workloads binary. Without it or an archive, Ordeal is built from source and cached.
    default: ""

outputs:
  verdict:
    description: valid, illegal (the run is invalid), unknown, bad-input or failure
    value: ${{ steps.run.outputs.verdict }}
  exit-code:
    description: Exit code of workloads - 0, 1, 2, 254 or 255
    value: ${{ steps.run.outputs.exit-code }}
  artifacts:
    description: Directory with the saved files
    value: ${{ steps.run.outputs.artifacts }}

runs:
  using: composite
  steps:
    - name: Allow user namespaces, which Ubuntu's AppArmor forbids, and the TUN device
      shell: bash
      # The run itself says what is missing, and fails unless ORDEAL_REQUIRE_LAB is 0.
      continue-on-error: true
      run: |
        sysctl=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
        if [ -e $sysctl ] && [ "$(cat $sysctl)" = 1 ]; then sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0; fi
        [ -c /dev/net/tun ] || sudo modprobe tun
    - name: Unpack the release archive
      if: inputs.program == '' && inputs.archive != ''
      id: archive
      shell: bash
      env:
        ACTION: ${{ github.action_path }}
        ARCHIVE: ${{ inputs.archive }}
      run: |
        "$ACTION/install" "$ARCHIVE" "$RUNNER_TEMP/ordeal-release"
        echo "program=$RUNNER_TEMP/ordeal-release/bin/workloads" >>"$GITHUB_OUTPUT"
    - name: Compute the cache key
      if: inputs.program == '' && inputs.archive == ''
      id: source
      shell: bash
      env:
        ACTION: ${{ github.action_path }}
      run: |
        root=$(cd "$ACTION/../.." && pwd)
        echo "root=$root" >>"$GITHUB_OUTPUT"
        # The programs embed files from all over the tree, so all of it is hashed.
        hash=$(cd "$root" && find . \( -name .git -o -path ./target -o -path ./store \) -prune -o -type f -print0 | sort -z | xargs -0 sha256sum | sha256sum | cut -c1-32)
        # A program needs the C library that it was built with, or a newer one.
        libc=$(getconf GNU_LIBC_VERSION 2>/dev/null || echo other)
        echo "key=ordeal-$RUNNER_OS-$RUNNER_ARCH-${libc// /-}-$hash" >>"$GITHUB_OUTPUT"
        echo "target=$RUNNER_TEMP/ordeal-target" >>"$GITHUB_OUTPUT"
    - name: Restore Ordeal from the cache
      if: inputs.program == '' && inputs.archive == ''
      id: cache
      uses: actions/cache/restore@v6
      with:
        path: |
          ${{ runner.temp }}/ordeal-target/release/workloads
          ${{ runner.temp }}/ordeal-target/release/kvnode
          ${{ runner.temp }}/ordeal-target/release/ordeal-drivers
        key: ${{ steps.source.outputs.key }}
    - name: Build Ordeal
      id: build
      if: inputs.program == '' && inputs.archive == '' && steps.cache.outputs.cache-hit != 'true'
      shell: bash
      working-directory: ${{ steps.source.outputs.root }}
      env:
        CARGO_TARGET_DIR: ${{ steps.source.outputs.target }}
      run: |
        rustup toolchain install 1.100 --profile minimal
        cargo +1.100 build --release --locked -p kvnode -p workloads -p ordeal-drivers
    - name: Save Ordeal to the cache, before a finding can fail the job
      if: steps.build.outcome == 'success'
      uses: actions/cache/save@v6
      with:
        path: |
          ${{ runner.temp }}/ordeal-target/release/workloads
          ${{ runner.temp }}/ordeal-target/release/kvnode
          ${{ runner.temp }}/ordeal-target/release/ordeal-drivers
        key: ${{ steps.source.outputs.key }}
    - name: Run Ordeal
      id: run
      shell: bash
      env:
        ACTION: ${{ github.action_path }}
        ARGUMENTS: ${{ inputs.arguments }}
        PROGRAM: ${{ inputs.program || steps.archive.outputs.program || format('{0}/release/workloads', steps.source.outputs.target) }}
        OUT: ${{ runner.temp }}/${{ inputs.artifact-name || 'ordeal' }}
        CAP: ${{ inputs.cap }}
        UNKNOWN: ${{ inputs.unknown }}
      run: |
        read -r -d '' -a arguments <<<"$ARGUMENTS" || true # All lines; at their end it says that there are no more.
        "$ACTION/run" --program "$PROGRAM" --out "$OUT" --cap "$CAP" --unknown "$UNKNOWN" -- "${arguments[@]}"
    - name: Upload the results
      if: always() && inputs.artifact-name != '' && steps.run.outputs.artifacts != ''
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact-name }}
        path: ${{ steps.run.outputs.artifacts }}
        include-hidden-files: true # A crash state may have some.
        if-no-files-found: warn
        retention-days: ${{ inputs.retention-days }}
