# Rust, Python and the tools of the lab's faults. devcontainer.json has the flags that the lab needs.
FROM rust:1.100-bookworm
RUN apt-get update \
    && apt-get install -y --no-install-recommends iproute2 iptables libfaketime python3 python3-venv sudo \
    && rm -rf /var/lib/apt/lists/* \
    && rustup component add clippy rustfmt \
    && useradd --create-home --shell /bin/bash dev \
    && echo 'dev ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/dev
USER dev
