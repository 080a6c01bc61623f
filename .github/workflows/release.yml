name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  ORDEAL_REQUIRE_LAB: ${{ vars.ORDEAL_REQUIRE_LAB || '1' }}

jobs:
  archive:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The guest kernel requires the glibc that it was built with, and must run on Debian 12.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - name: Build the archive and the wheel
        run: ci/dist
      - name: The tag must name the version
        run: test -f "target/dist/ordeal-${GITHUB_REF_NAME#v}-$(uname -m)-linux.tar.gz"
      - name: Test the archive
        run: ci/package/test-install archive
      - name: Test the wheel
        run: |
          python3 -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" install pytest target/dist/ordeal_suite-*.whl
          "$RUNNER_TEMP/venv/bin/pytest" clients/tests/test_wheel.py
      - uses: actions/upload-artifact@v7
        with:
          name: archive-${{ matrix.runner }}
          path: |
            target/dist/ordeal-*.tar.gz*
            target/dist/ordeal_suite-*.whl*
            target/dist/ordeal-linux-*-source.tar
          if-no-files-found: error

  publish:
    needs: archive
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: archives
          merge-multiple: true
      - name: Publish the archives, the wheels and their checksums
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" archives/* --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes
