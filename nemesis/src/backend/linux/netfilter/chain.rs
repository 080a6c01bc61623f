//! iptables rules that drop a node's incoming packets.
//!
//! All our rules are in one chain, which `iptables-restore --noflush` replaces atomically. Packets are
//! dropped in the receiver's `INPUT` chain by source address. So each rule cuts one direction of a link, and
//! clients are unaffected because they have other addresses.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;

use super::Shell;
use crate::fault::link::{Link, Probability};

/// Our chain.
pub(crate) const CHAIN: &str = "ORDEAL";

/// Which packets the chain counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counting {
    /// Only dropped packets.
    Stopped,
    /// All packets from every node. This shows what arrives on a machine where we cannot open a socket.
    All,
}

/// The chain's packet counts for one sender.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    /// Packets dropped.
    pub(crate) stopped: u64,
    /// Packets that passed. Counted only with `Counting::All`.
    pub(crate) passed: u64,
}

/// The input for `iptables-restore` that makes exactly these links cut or lossy. `hooks` is the number of
/// existing jumps from `INPUT` to our chain: saving and restoring a table may have duplicated the jump.
/// Traffic on the TCP port `entrance` always passes.
pub(crate) fn restore_text(
    incoming: &[(Ipv4Addr, Link)],
    counting: Counting,
    hooks: usize,
    entrance: Option<u16>,
) -> String {
    let mut text = format!("*filter\n:{CHAIN} - [0:0]\n");
    let begun = text.len();
    let mut empty = true;
    for (sender, link) in incoming {
        let fate = match (link.cut, link.loss) {
            (true, _) => " -j DROP".to_owned(),
            (false, Probability::NEVER) if counting == Counting::Stopped => continue,
            (false, Probability::NEVER) => String::new(),
            // Use a plain DROP for 100% loss: the statistic match compares with less-than, so it cannot
            // match every packet.
            (false, Probability::ALWAYS) => " -j DROP".to_owned(),
            (false, loss) => {
                format!(
                    " -m statistic --mode random --probability {:.8} -j DROP",
                    loss.get()
                )
            }
        };
        empty = false;
        let _ = writeln!(text, "-A {CHAIN} -s {sender}/32{fate}");
        if counting == Counting::All && fate.contains("statistic") {
            let _ = writeln!(text, "-A {CHAIN} -s {sender}/32");
        }
    }
    if let Some(port) = entrance.filter(|_| !empty) {
        // Exempt the source port too. If we run on one of the nodes, the responses to our connections
        // come from that port.
        for end in ["sport", "dport"] {
            let spared = format!("-A {CHAIN} -p tcp -m tcp --{end} {port} -j RETURN\n");
            text.insert_str(begun, &spared);
        }
    }
    if empty {
        text += &format!("-D INPUT -j {CHAIN}\n").repeat(hooks);
        let _ = writeln!(text, "-X {CHAIN}");
    } else if hooks == 0 {
        let _ = writeln!(text, "-I INPUT 1 -j {CHAIN}");
    }
    text + "COMMIT\n"
}

/// Replaces our rules on a node with those for the incoming links `incoming`.
pub(super) fn lay(
    shell: &impl Shell,
    incoming: &[(Ipv4Addr, Link)],
    counting: Counting,
) -> std::io::Result<()> {
    let saved = shell.run(&["iptables-save", "-t", "filter"], None)?;
    let hook = format!("-A INPUT -j {CHAIN}");
    let hooks = saved.lines().filter(|line| *line == hook).count();
    let exists = hooks > 0 || saved.lines().any(|line| line.starts_with(&format!(":{CHAIN} ")));
    let good = incoming
        .iter()
        .all(|(_, link)| !link.cut && link.loss == Probability::NEVER);
    if good && counting == Counting::Stopped && !exists {
        return Ok(());
    }
    let text = restore_text(incoming, counting, hooks, shell.entrance());
    shell
        .run(&["iptables-restore", "--noflush", "--wait", "5"], Some(&text))
        .map(drop)
}

/// The packet counts by sender since the rules were installed.
pub(crate) fn counts(shell: &impl Shell) -> std::io::Result<BTreeMap<Ipv4Addr, Count>> {
    let saved = shell.run(&["iptables-save", "-c", "-t", "filter"], None)?;
    Ok(parse_counts(&saved))
}

/// Reads `[12:720] -A ORDEAL -s 172.28.0.11/32 -j DROP`.
fn parse_counts(saved: &str) -> BTreeMap<Ipv4Addr, Count> {
    let ours = format!("-A {CHAIN} -s ");
    let line = |line: &str| {
        let (count, rule) = line.strip_prefix('[')?.split_once("] ")?;
        let sender: Ipv4Addr = rule.strip_prefix(&ours)?.split(['/', ' ']).next()?.parse().ok()?;
        let packets: u64 = count.split(':').next()?.parse().ok()?;
        Some((sender, rule.ends_with("-j DROP"), packets))
    };
    let mut counts: BTreeMap<Ipv4Addr, Count> = BTreeMap::new();
    for (sender, drops, packets) in saved.lines().filter_map(line) {
        let count = counts.entry(sender).or_default();
        *(if drops {
            &mut count.stopped
        } else {
            &mut count.passed
        }) += packets;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    const N2: Ipv4Addr = Ipv4Addr::new(172, 28, 0, 12);
    const N3: Ipv4Addr = Ipv4Addr::new(172, 28, 0, 13);

    fn lossy(share: &str) -> Link {
        Link {
            loss: share.parse().expect("a share"),
            ..Link::default()
        }
    }

    #[test]
    fn one_text_replaces_the_chain_as_a_whole() {
        let incoming = [(N2, Link::CUT), (N3, lossy("12.5%")), (N3, lossy("100%"))];
        assert_eq!(
            restore_text(&incoming, Counting::Stopped, 0, None),
            "*filter\n:ORDEAL - [0:0]\n-A ORDEAL -s 172.28.0.12/32 -j DROP\n\
             -A ORDEAL -s 172.28.0.13/32 -m statistic --mode random --probability 0.12500000 -j DROP\n\
             -A ORDEAL -s 172.28.0.13/32 -j DROP\n-I INPUT 1 -j ORDEAL\nCOMMIT\n"
        );
        // On a second installation the jump already exists. A good link needs no rule.
        assert_eq!(
            restore_text(
                &[(N2, Link::CUT), (N3, Link::default())],
                Counting::Stopped,
                1,
                None
            ),
            "*filter\n:ORDEAL - [0:0]\n-A ORDEAL -s 172.28.0.12/32 -j DROP\nCOMMIT\n"
        );
        let none = "*filter\n:ORDEAL - [0:0]\n-D INPUT -j ORDEAL\n-D INPUT -j ORDEAL\n-X ORDEAL\nCOMMIT\n";
        assert_eq!(
            restore_text(&[(N2, Link::default())], Counting::Stopped, 2, None),
            none
        );
        assert_eq!(restore_text(&[], Counting::Stopped, 2, None), none);
    }

    #[test]
    fn whoever_comes_over_the_network_can_come_back() {
        let text = restore_text(&[(N2, Link::CUT)], Counting::Stopped, 1, Some(22));
        let rules = "-A ORDEAL -p tcp -m tcp --dport 22 -j RETURN\n-A ORDEAL -p tcp -m tcp --sport 22 -j RETURN\n\
                     -A ORDEAL -s 172.28.0.12/32 -j DROP\n";
        assert_eq!(text, format!("*filter\n:ORDEAL - [0:0]\n{rules}COMMIT\n"));
        assert!(!restore_text(&[], Counting::Stopped, 1, Some(22)).contains("dport"));
    }

    #[test]
    fn where_all_are_counted_each_sender_has_a_rule() {
        assert_eq!(
            restore_text(&[(N2, Link::default()), (N3, Link::CUT)], Counting::All, 1, None),
            "*filter\n:ORDEAL - [0:0]\n-A ORDEAL -s 172.28.0.12/32\n\
             -A ORDEAL -s 172.28.0.13/32 -j DROP\nCOMMIT\n"
        );
    }

    #[test]
    fn counters_are_read_from_what_iptables_saves() {
        let saved = "*filter\n:INPUT ACCEPT [0:0]\n:ORDEAL - [0:0]\n[30:2000] -A INPUT -j ORDEAL\n\
                     [12:720] -A ORDEAL -s 172.28.0.11/32 -j DROP\n[5:60] -A ORDEAL -s 172.28.0.12/32\nCOMMIT\n";
        assert_eq!(
            parse_counts(saved),
            BTreeMap::from([
                (
                    Ipv4Addr::new(172, 28, 0, 11),
                    Count {
                        stopped: 12,
                        passed: 0
                    }
                ),
                (
                    N2,
                    Count {
                        stopped: 0,
                        passed: 5
                    }
                )
            ])
        );
    }
}
