//! The one store of others that the gate runs.

use std::env;

/// Whether it is installed. Where it is not, says that a test is skipped; in CI none may be.
pub(crate) fn is_installed() -> bool {
    let paths = env::var_os("PATH").unwrap_or_default();
    let there = env::split_paths(&paths).any(|path| path.join("etcd").is_file());
    if !there {
        assert!(
            env::var_os("CI").is_none(),
            "CI needs etcd: apt-get install etcd-server"
        );
        eprintln!("SKIPPED: etcd is not installed");
    }
    there
}
