# Ordeal in GitLab CI. Copy this file into your repository as ci/ordeal.yml, and add to your .gitlab-ci.yml:
#
#   include:
#     - local: ci/ordeal.yml
#
#   ordeal:
#     extends: .ordeal
#     variables:
#       ORDEAL_ARGUMENTS: run --system systems/mine.toml --time-limit 60s
#
# To run all scenarios of the file for each merge request, use: matrix --system systems/mine.toml --scenarios
#
# Then set ORDEAL_REPOSITORY and ORDEAL_COMMIT to the repository and commit to build Ordeal from, or set
# ORDEAL_ARCHIVE to the URL of a release archive, which needs no compiling. Set them in the job, at the top level, or
# in the project's settings.
#
# The lab uses user namespaces and a TUN device, so the runner needs `privileged = true`, or the
# shell executor on a machine that has both. Without namespaces the job fails, unless you set
# ORDEAL_REQUIRE_LAB to "0", which allows a test with fewer faults. See docs/ci.md.
.ordeal:
  image: rust:1.100-bookworm
  # The scripts below have the defaults of the ORDEAL_ variables. A default here would override your top-level value.
  variables:
    CARGO_HOME: $CI_PROJECT_DIR/.ordeal/cargo
  cache:
    # A key cannot contain a slash, as ORDEAL_COMMIT may. Cargo rebuilds what differs between commits.
    key: ordeal-build
    when: always
    paths:
      - .ordeal/cargo/registry
      - .ordeal/target/release
  before_script:
    - test -n "${ORDEAL_ARCHIVE:-}${ORDEAL_REPOSITORY:-}" || { echo "set ORDEAL_ARCHIVE to the URL of a release archive, or ORDEAL_REPOSITORY to that of Ordeal's repository"; exit 254; }
    - rm -rf .ordeal/source ordeal-artifacts
    - export CARGO_TARGET_DIR="$CI_PROJECT_DIR/.ordeal/target"
    - |
      if [ -n "${ORDEAL_ARCHIVE:-}" ]; then
        mkdir -p .ordeal/source
        (cd .ordeal/source &&
          curl --fail --silent --show-error --location --remote-name-all "$ORDEAL_ARCHIVE" "$ORDEAL_ARCHIVE.sha256" &&
          sha256sum --check ./*.sha256 && tar -xzf ./*.tar.gz --strip-components 1) || exit 255
        ordeal_program=.ordeal/source/bin/workloads
      else
        git clone --quiet "$ORDEAL_REPOSITORY" .ordeal/source
        git -C .ordeal/source checkout --quiet "${ORDEAL_COMMIT:-main}"
        (cd .ordeal/source && cargo build --release --locked -p kvnode -p workloads -p ordeal-drivers) || exit 255
        ordeal_program=$CARGO_TARGET_DIR/release/workloads
      fi
    - test -c /dev/net/tun || { mkdir -p /dev/net && mknod /dev/net/tun c 10 200; }
  script:
    # shellcheck disable=SC2086 -- the arguments are to be split at spaces
    - .ordeal/source/ci/action/run --program "$ordeal_program" --store .ordeal/store --cap "${ORDEAL_CAP:-25MB}" -- ${ORDEAL_ARGUMENTS:-run}
  # An unknown verdict (exit code 2) is only a warning; remove allow_failure to make it fail the pipeline. This applies to
  # every command in the job, and make also exits with 2, so build with `make my-store || exit 255`.
  allow_failure:
    exit_codes: [2]
  artifacts:
    when: always
    expose_as: Ordeal
    paths:
      - ordeal-artifacts/
    reports:
      junit: ordeal-artifacts/*/*/junit.xml
    expire_in: 2 weeks
