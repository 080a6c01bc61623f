//! tc qdiscs that degrade a node's outgoing packets.
//!
//! Our root qdisc (`htb`) has a class for each kind of degraded link, and `u32` filters assign packets to
//! classes by address. Each class holds a `netem`, or a short queue if it only limits bandwidth. All other
//! traffic passes straight through the root. Packet loss is left to iptables, which supports it on more
//! kernels than tc does.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;

use super::Shell;
use crate::backend::Unsupported;
use crate::fault::Ability;
use crate::fault::link::{Delay, Distribution, Link, Probability};

/// The handle of our root qdisc, by which we recognise it.
pub(crate) const ROOT: &str = "d1e:";
/// The longest queueing delay on a bandwidth-limited link in milliseconds, as in the lab's switch.
const QUEUE_MS: u64 = 200;
/// The maximum number of packets that netem queues.
const HELD: u32 = 100_000;

/// The settings of a link that tc implements.
fn shaped(link: &Link) -> Link {
    if link.cut {
        return Link::default();
    }
    Link {
        loss: Probability::NEVER,
        ..*link
    }
}

/// A sample link that requires `ability`.
pub(super) fn sample(ability: Ability) -> Link {
    let tenth = Probability::new(0.1).expect("a share");
    match ability {
        Ability::Loss => Link {
            loss: tenth,
            ..Link::default()
        },
        Ability::Bandwidth => Link {
            bandwidth: Some(1_000_000),
            ..Link::default()
        },
        _ => Link {
            delay: Some(Delay {
                mean: units::Span::from_millis(1),
                jitter: units::Span::default(),
                distribution: Distribution::Uniform,
            }),
            duplicate: tenth,
            reorder: tenth,
            corrupt: tenth,
            ..Link::default()
        },
    }
}

/// Checks that tc accepts both links on one device. It uses the loopback device, so `shell` must run in
/// a spare network namespace.
pub(super) fn try_on_loopback(shell: &impl Shell, links: [Link; 2]) -> std::io::Result<()> {
    let addresses = [1, 2].map(|host| Ipv4Addr::new(127, 0, 0, host));
    let sent: Vec<(Ipv4Addr, Link)> = addresses.into_iter().zip(links).collect();
    let text = batch("lo", &sent);
    let outcome = shell.run(&["tc", "-batch", "-"], Some(&text)).map(drop);
    let _ = shell.run(&["tc", "qdisc", "del", "dev", "lo", "root"], None);
    outcome
}

/// The input for `tc -batch` that degrades the links to these addresses. The device must not have our root
/// qdisc yet.
fn batch(device: &str, sent: &[(Ipv4Addr, Link)]) -> String {
    let mut text = format!("qdisc add dev {device} root handle {ROOT} htb default 0\n");
    for (class, (link, addresses)) in (1..).zip(classes(sent)) {
        let rate = link
            .bandwidth
            .map_or_else(|| "10gbit quantum 60000".to_owned(), |bits| format!("{bits}bit"));
        let _ = writeln!(
            text,
            "class add dev {device} parent {ROOT} classid {ROOT}{class:x} htb rate {rate}"
        );
        let queue = match (netem(&link), link.bandwidth) {
            (Some(netem), _) => netem,
            (None, Some(bits)) => format!("bfifo limit {}", (bits / 8 * QUEUE_MS / 1000).max(3000)),
            (None, None) => continue,
        };
        let _ = writeln!(
            text,
            "qdisc add dev {device} parent {ROOT}{class:x} handle {:x}: {queue}",
            0xd1e + class
        );
        for address in addresses {
            let _ = writeln!(
                text,
                "filter add dev {device} parent {ROOT} protocol ip prio 1 u32 match ip dst {address}/32 flowid {ROOT}{class:x}"
            );
        }
    }
    text
}

/// Groups equal links, so that they share one netem: some kernels, such as 6.12.50, refuse a duplicating netem beside
/// any other on a device (`check_netem_in_tree` in `sch_netem.c`). Links with a bandwidth limit are never grouped,
/// because they would then share that bandwidth.
fn classes(sent: &[(Ipv4Addr, Link)]) -> Vec<(Link, Vec<Ipv4Addr>)> {
    let mut classes: Vec<(Link, Vec<Ipv4Addr>)> = Vec::new();
    for (address, link) in sent {
        let shared = |(other, _): &&mut (Link, _)| other == link && link.bandwidth.is_none();
        match classes.iter_mut().find(shared) {
            Some((_, addresses)) => addresses.push(*address),
            None => classes.push((*link, vec![*address])),
        }
    }
    classes
}

/// Explains why tc refused duplicating links that could not share one netem.
pub(super) fn no_mixed_duplication(error: &std::io::Error) -> Unsupported {
    Unsupported::new(
        format!("this kernel refuses a duplicating netem beside another netem on one device ({error})"),
        "give all degraded links of a node the same settings and no bandwidth limit, or use the lab's switch",
    )
}

/// The netem arguments for a link; `None` if it needs no netem.
fn netem(link: &Link) -> Option<String> {
    let mut text = format!("netem limit {HELD}");
    let before = text.len();
    let percent = |share: Probability| format!("{}%", share.get() * 100.0);
    let reorders = link.reorder != Probability::NEVER;
    let micros = |delay: Delay| {
        (
            delay.mean.0.as_micros(),
            delay.jitter.0.as_micros(),
            delay.distribution,
        )
    };
    match link.delay.map(micros) {
        // netem reorders only what it delays.
        None | Some((0, 0, _)) if reorders => text += " delay 1000us",
        None => {}
        // tc refuses a distribution unless both mean and jitter are above zero.
        Some((mean, 0, _)) => text += &format!(" delay {mean}us 0us"),
        Some((mean, jitter, distribution)) => {
            let _ = write!(text, " delay {}us {jitter}us", mean.max(1));
            text += match distribution {
                Distribution::Normal => " distribution normal",
                Distribution::Pareto => " distribution pareto",
                Distribution::Uniform => "",
            };
        }
    }
    if reorders {
        let _ = write!(text, " reorder {}", percent(link.reorder));
    }
    if link.duplicate != Probability::NEVER {
        let _ = write!(text, " duplicate {}", percent(link.duplicate));
    }
    if link.corrupt != Probability::NEVER {
        let _ = write!(text, " corrupt {}", percent(link.corrupt));
    }
    (text.len() > before).then_some(text)
}

/// Degrades a node's outgoing links to these addresses, and restores all others.
pub(super) fn lay(shell: &impl Shell, sent: &[(Ipv4Addr, Link)]) -> std::io::Result<()> {
    let bad: Vec<(Ipv4Addr, Link)> = sent
        .iter()
        .map(|(address, link)| (*address, shaped(link)))
        .filter(|(_, link)| !link.is_good())
        .collect();
    let before = match shell.run(&["tc", "qdisc", "show"], None) {
        Ok(shown) => roots(&shown),
        // Without tc our qdisc cannot exist, so there is nothing to remove, and no link needs a new one.
        Err(error) if bad.is_empty() && is_missing(&error) => return Ok(()),
        Err(error) => return Err(error),
    };
    let mut by_device: BTreeMap<String, Vec<(Ipv4Addr, Link)>> = BTreeMap::new();
    for (address, link) in bad {
        let route = shell.run(&["ip", "-o", "route", "get", &address.to_string()], None)?;
        let device = device_of(&route)
            .ok_or_else(|| std::io::Error::other(format!("no route to {address}: {}", route.trim())))?;
        by_device.entry(device).or_default().push((address, link));
    }
    for (device, root) in &before {
        match root.as_str() {
            ROOT => drop(shell.run(&["tc", "qdisc", "del", "dev", device, "root"], None)?),
            // The kernel's default qdisc has handle 0.
            "0:" => {}
            other if by_device.contains_key(device) => {
                return Err(std::io::Error::other(format!(
                    "{device} already has a qdisc (root {other}), which would be replaced: remove it first (tc qdisc del dev {device} root)"
                )));
            }
            _ => {}
        }
    }
    for (device, sent) in &by_device {
        let text = batch(device, sent);
        if let Err(error) = shell.run(&["tc", "-batch", "-"], Some(&text)) {
            // Remove the partial configuration.
            let _ = shell.run(&["tc", "qdisc", "del", "dev", device, "root"], None);
            if error.to_string().contains("duplicating netems") {
                return Err(std::io::Error::other(no_mixed_duplication(&error)));
            }
            return Err(error);
        }
    }
    Ok(())
}

/// Whether the error means that tc is missing or cannot list qdiscs, locally or in a remote shell.
fn is_missing(error: &std::io::Error) -> bool {
    let message = error.to_string();
    let missing = ["not found", "not supported"];
    error.kind() == std::io::ErrorKind::NotFound || missing.iter().any(|words| message.contains(words))
}

/// Devices and the handles of their roots, from `qdisc htb d1e: dev eth0 root ...`.
fn roots(shown: &str) -> Vec<(String, String)> {
    let line = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let device = words.iter().position(|word| *word == "dev")?;
        (words.first() == Some(&"qdisc") && words.contains(&"root"))
            .then(|| Some((words.get(device + 1)?.to_string(), words.get(2)?.to_string())))?
    };
    shown.lines().filter_map(line).collect()
}

/// The device of `10.0.0.2 dev eth0 src 10.0.0.1 uid 0`.
fn device_of(route: &str) -> Option<String> {
    let mut words = route.split_whitespace();
    words.find(|word| *word == "dev")?;
    words.next().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::super::tests::MockShell;
    use super::*;

    const N2: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
    const N3: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 3);

    fn link(json: &str) -> Link {
        serde_json::from_str(json).expect("a link")
    }

    #[test]
    fn each_bad_link_has_a_class_of_its_own() {
        let slow =
            link(r#"{"delay":{"mean":"50ms","jitter":"20ms","distribution":"normal"},"duplicate":0.25}"#);
        let narrow = link(r#"{"bandwidth":1000000}"#);
        let expected = "\
qdisc add dev eth0 root handle d1e: htb default 0
class add dev eth0 parent d1e: classid d1e:1 htb rate 10gbit quantum 60000
qdisc add dev eth0 parent d1e:1 handle d1f: netem limit 100000 delay 50000us 20000us distribution normal duplicate 25%
filter add dev eth0 parent d1e: protocol ip prio 1 u32 match ip dst 10.0.0.2/32 flowid d1e:1
class add dev eth0 parent d1e: classid d1e:2 htb rate 1000000bit
qdisc add dev eth0 parent d1e:2 handle d20: bfifo limit 25000
filter add dev eth0 parent d1e: protocol ip prio 1 u32 match ip dst 10.0.0.3/32 flowid d1e:2
";
        assert_eq!(batch("eth0", &[(N2, slow), (N3, narrow)]), expected);
    }

    #[test]
    fn netem_is_given_every_setting_that_it_supports() {
        for (json, expected) in [
            ("{}", None),
            (r#"{"loss":0.5}"#, None),
            (
                r#"{"reorder":0.2}"#,
                Some("netem limit 100000 delay 1000us reorder 20%"),
            ),
            (
                r#"{"delay":{"mean":"10ms"},"reorder":0.5,"corrupt":0.01}"#,
                Some("netem limit 100000 delay 10000us 0us reorder 50% corrupt 1%"),
            ),
            (
                r#"{"delay":{"mean":"10ms","jitter":"2ms","distribution":"pareto"}}"#,
                Some("netem limit 100000 delay 10000us 2000us distribution pareto"),
            ),
            // tc refuses a distribution with a mean or jitter of zero, and reordering with a mean of zero.
            (
                r#"{"delay":{"mean":"10ms","distribution":"normal"}}"#,
                Some("netem limit 100000 delay 10000us 0us"),
            ),
            (
                r#"{"delay":{"mean":"0ms","jitter":"2ms","distribution":"normal"}}"#,
                Some("netem limit 100000 delay 1us 2000us distribution normal"),
            ),
            (
                r#"{"delay":{"mean":"0ms","distribution":"pareto"},"reorder":0.5}"#,
                Some("netem limit 100000 delay 1000us reorder 50%"),
            ),
        ] {
            assert_eq!(netem(&shaped(&link(json))).as_deref(), expected, "{json}");
        }
    }

    #[test]
    fn duplication_needs_one_netem_unless_links_differ() {
        let shell = MockShell::refusing_mixed_duplication();
        let doubled = link(r#"{"duplicate":0.2}"#);
        lay(&shell, &[(N2, doubled), (N3, doubled)]).expect("one netem serves both");
        let ran = shell.ran();
        for address in [N2, N3] {
            assert!(ran.contains(&format!("dst {address}/32 flowid d1e:1")), "{ran}");
        }
        let slow = link(r#"{"delay":{"mean":"10ms"}}"#);
        let narrow = link(r#"{"duplicate":0.2,"bandwidth":1000000}"#);
        for (one, other) in [(doubled, slow), (narrow, narrow)] {
            let error = lay(&shell, &[(N2, one), (N3, other)]).expect_err("two netems");
            assert!(error.to_string().ends_with("or use the lab's switch"), "{error}");
            assert!(shell.ran().ends_with("$ tc qdisc del dev eth0 root\n"));
        }
    }

    #[test]
    fn what_tc_and_ip_show_is_read() {
        let shown = "qdisc noqueue 0: dev lo root refcnt 2 \n\
                     qdisc htb d1e: dev eth0 root refcnt 2 r2q 10 default 0 direct_packets_stat 0\n\
                     qdisc netem d1f: dev eth0 parent d1e:1 limit 1000 delay 50ms\n";
        let expected = [("lo", "0:"), ("eth0", "d1e:")].map(|(a, b)| (a.to_owned(), b.to_owned()));
        assert_eq!(roots(shown), expected);
        let route = "10.0.0.2 dev eth0 src 10.0.0.1 uid 0 \\    cache \n";
        assert_eq!(device_of(route).as_deref(), Some("eth0"));
        assert_eq!(device_of("unreachable"), None);
    }

    #[test]
    fn a_delay_is_laid_in_three_commands_and_taken_away_whole() {
        let slow = link(r#"{"delay":{"mean":"50ms","jitter":"20ms"}}"#);
        let shell = MockShell::lacking("no such word");
        lay(&shell, &[(N2, slow), (N3, Link::default())]).expect("lays");
        assert_eq!(
            shell.ran(),
            "$ tc qdisc show\n\
             $ ip -o route get 10.0.0.2\n\
             $ tc -batch -\n\
             qdisc add dev eth0 root handle d1e: htb default 0\n\
             class add dev eth0 parent d1e: classid d1e:1 htb rate 10gbit quantum 60000\n\
             qdisc add dev eth0 parent d1e:1 handle d1f: netem limit 100000 delay 50000us 20000us\n\
             filter add dev eth0 parent d1e: protocol ip prio 1 u32 match ip dst 10.0.0.2/32 flowid d1e:1\n"
        );
        // If the kernel fails halfway, the partial configuration is removed.
        let shell = MockShell::lacking("netem");
        lay(&shell, &[(N2, slow)]).expect_err("there is no netem");
        assert!(shell.ran().ends_with("$ tc qdisc del dev eth0 root\n"));
        // With no link to degrade and no qdisc of ours installed, nothing changes.
        lay(&shell, &[(N2, Link::CUT)]).expect("nothing to do");
        assert_eq!(shell.ran(), "$ tc qdisc show\n");
    }
}
