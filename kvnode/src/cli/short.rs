//! The flags and examples of `-h`.

use short_help::ShortHelp;

pub(super) const SHORT_HELP: ShortHelp = ShortHelp {
    flags: &[
        (
            "kvnode",
            "dev node cluster data-dir config join listen-host insecure tls-cert tls-key tokens backup-to check-config log version",
        ),
        ("backup", "to from-dir urls cacert token backup-endpoint"),
        (
            "restore",
            "from node cluster data-dir cluster-id group rejoin slots backup-endpoint",
        ),
        ("list", "backup-endpoint backup-ca"),
        ("verify", "backup-endpoint backup-ca"),
    ],
    texts: &[
        (
            "rejoin",
            "Restore one lost group for the cluster that is still running",
        ),
        (
            "dev",
            "Run a single development node, with data in a temporary directory",
        ),
        (
            "tokens",
            "Require a bearer token from this file (see `kvnode token`)",
        ),
        ("check-config", "Validate and print the settings, and exit"),
    ],
    examples: &[
        "kvnode --dev",
        "kvnode --node n1 --data-dir d1 --cluster n1=127.0.0.1:8001:9001,n2=127.0.0.1:8002:9002",
        "kvnode health --url http://127.0.0.1:8001",
        "kvnode client set colour=blue",
        "kvnode admin members",
        "kvnode admin add n4 127.0.0.1:8004 127.0.0.1:9004",
        "kvnode admin remove n4",
        "kvnode admin transfer n2",
        "kvnode admin snapshot",
        "kvnode admin shards",
        "kvnode admin add-group g2 n4=127.0.0.1:8004:9004",
        "kvnode admin set-group g2 n4=127.0.0.1:8014:9014",
        "kvnode admin remove-group g2",
        "kvnode admin move 0-99 g2",
        "kvnode admin rebalance",
        "kvnode admin recover-group g2 n4=127.0.0.1:8004:9004",
        "kvnode admin discard-group g2",
        "kvnode restore --from file:///var/backups --node n1 --data-dir d1 --cluster n1=127.0.0.1:8000:9000",
        "kvnode token admin",
        "kvnode inspect /var/lib/kvnode",
        "kvnode completion bash",
    ],
};

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn every_command_has_a_short_help() {
        assert_eq!(
            super::SHORT_HELP.problems(crate::cli::command::Arguments::command()),
            [""; 0]
        );
    }
}
