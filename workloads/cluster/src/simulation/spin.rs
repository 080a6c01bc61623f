//! Names the programs that loop without a system call, from the lines that `nemesis/kernel/spin_user.c` logs.

use std::collections::BTreeMap;

/// A thread that has spun this often is no longer waiting for a short lock. Each time stands for 5 ms.
const MANY_SPINS: usize = 40;

/// Each event in the kernel's log, and its program.
fn events(log: &str) -> impl Iterator<Item = (&str, String)> {
    log.lines().filter_map(|line| {
        let (event, thread) = line.strip_prefix("thread ")?.split_once(' ')?;
        let name = match thread.split_once(' ')? {
            ("-", program) => format!("`{program}`"),
            (node, program) => format!("`{program}` on {node}"),
        };
        Some((event, nemesis::os::out::one_line(&name)))
    })
}

/// The program that is computing as the log ends.
pub(super) fn stuck(log: &str) -> Option<String> {
    let (event, name) = events(log).last()?;
    (event != "continues").then_some(name)
}

/// A sentence about the programs that have spun for long.
pub(super) fn note(log: &str) -> Option<String> {
    let mut spins = BTreeMap::<String, usize>::new();
    for (_, name) in events(log).filter(|(event, _)| *event == "spins") {
        *spins.entry(name).or_default() += 1;
    }
    spins.retain(|_, count| *count >= MANY_SPINS);
    let names = Vec::from_iter(spins.into_keys()).join(" and ");
    (!names.is_empty())
        .then(|| format!("{names} spun in a loop without system calls, which slows the guest down"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_spin_or_an_unfinished_computation_is_named() {
        let brief = "thread spins n1 java\nthread computes n3 store\nthread continues n3 store\n";
        assert_eq!((stuck(brief), note(brief)), (None, None));
        let log = format!(
            "{brief}{}thread computes - my client\n",
            "thread spins n2 store\n".repeat(MANY_SPINS)
        );
        assert_eq!(stuck(&log).as_deref(), Some("`my client`"));
        assert!(note(&log).is_some_and(|it| it.starts_with("`store` on n2 spun")));
    }
}
