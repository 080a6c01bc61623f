//! Converts subcommands to faults.

use super::args::{Aimed, ClockVerb, DamageVerb, DiskVerb, Lasting, Verb, Way};
use crate::backend::kubernetes::DELETE_POD;
use crate::fault::grudge::{Direction, Shape, ShapeError};
use crate::fault::link::{Delay, Link};
use crate::fault::{ClockFault, Damage, DiskFault, FaultKind, HoldPoint, Meanwhile};
use units::Span;

impl Verb {
    /// The fault that this subcommand asks for, and its `--for`.
    pub(super) fn fault(&self) -> Result<(FaultKind, Option<Span>), String> {
        let (fault, Lasting { lasting }) = match self.clone() {
            Verb::Partition {
                spec,
                one_way,
                lasting,
            } => {
                let shape = shape(&spec)?;
                let direction = one_way.map_or(Direction::Both, |way| match way {
                    Way::Out => Direction::Out,
                    Way::In => Direction::In,
                });
                (FaultKind::Partition { shape, direction }, lasting)
            }
            Verb::Flap {
                spec,
                down,
                up,
                lasting,
            } => {
                let fault = FaultKind::Flap {
                    shape: shape(&spec)?,
                    direction: Direction::Both,
                    down,
                    up,
                };
                (fault, lasting)
            }
            Verb::Links {
                from,
                to,
                delay,
                jitter,
                distribution,
                loss,
                duplicate,
                reorder,
                corrupt,
                bandwidth,
                stall,
                both,
                lasting,
            } => {
                let link = Link {
                    cut: false,
                    delay: delay.map(|mean| Delay {
                        mean,
                        jitter: jitter.unwrap_or_default(),
                        distribution,
                    }),
                    loss: loss.unwrap_or_default(),
                    duplicate: duplicate.unwrap_or_default(),
                    reorder: reorder.unwrap_or_default(),
                    corrupt: corrupt.unwrap_or_default(),
                    bandwidth: bandwidth.map(|bandwidth| bandwidth.0),
                    stall,
                };
                if link.is_good() {
                    let flags = "--delay, --loss, --duplicate, --reorder, --corrupt, --bandwidth or --stall";
                    return Err(format!("specify at least one of {flags}"));
                }
                (FaultKind::Links { from, to, link, both }, lasting)
            }
            Verb::Kill(Aimed { target, lasting }) => (FaultKind::Kill { target }, lasting),
            Verb::Stop(Aimed { target, lasting }) => (FaultKind::Stop { target }, lasting),
            Verb::Upgrade(Aimed { target, lasting }) => (FaultKind::Upgrade { target }, lasting),
            Verb::Downgrade(Aimed { target, lasting }) => (FaultKind::Downgrade { target }, lasting),
            Verb::Wipe(Aimed { target, lasting }) => (FaultKind::Wipe { target }, lasting),
            Verb::KillElection { lasting } => (FaultKind::KillElection, lasting),
            Verb::DeletePod { target } => {
                let name = DELETE_POD.to_owned();
                (FaultKind::Action { name, target }, Lasting::default())
            }
            Verb::Pause(Aimed { target, lasting }) => (FaultKind::Pause { target }, lasting),
            Verb::Restart { target, rolling } => (FaultKind::Restart { target, rolling }, Lasting::default()),
            Verb::CrashLoop {
                target,
                up,
                down,
                lasting,
            } => (FaultKind::CrashLoop { target, up, down }, lasting),
            Verb::PowerFailure {
                target,
                torn,
                lasting,
            } => (FaultKind::PowerFailure { target, torn }, lasting),
            Verb::Disk { target, disk } => {
                let (disk, lasting) = disk.fault();
                (FaultKind::Disk { target, disk }, lasting)
            }
            Verb::Hold {
                target,
                point,
                reset,
                lasting,
            } => {
                let point = point.join(" ").parse()?;
                if reset && !matches!(point, HoldPoint::Connection { .. }) {
                    return Err("only a connection can be reset; remove --reset".to_owned());
                }
                (
                    FaultKind::hold(target, point, Vec::from_iter(reset.then_some(Meanwhile::Reset))),
                    lasting,
                )
            }
            Verb::Damage {
                target,
                files,
                damage,
            } => {
                let (damage, lasting) = match damage {
                    DamageVerb::Truncate { bytes, lasting } => (Damage::Truncate { bytes }, lasting),
                    DamageVerb::BitFlip { bits, lasting } => (Damage::BitFlip { bits }, lasting),
                };
                (
                    FaultKind::Damage {
                        target,
                        damage,
                        files,
                    },
                    lasting,
                )
            }
            Verb::Clock { target, clock } => {
                let (clock, lasting) = clock.fault()?;
                (FaultKind::Clock { target, clock }, lasting)
            }
            Verb::Member {
                change,
                target,
                lasting,
            } => (FaultKind::Membership { target, change }, lasting),
            _ => return Err("this command is not a fault".to_owned()),
        };
        Ok((fault, lasting))
    }
}

fn shape(spec: &[String]) -> Result<Shape, String> {
    spec.join(" ")
        .parse()
        .map_err(|error: ShapeError| error.to_string())
}

impl DiskVerb {
    fn fault(self) -> (DiskFault, Lasting) {
        match self {
            DiskVerb::Full { lasting } => (DiskFault::Full, lasting),
            DiskVerb::Error {
                read,
                write,
                fsync,
                lasting,
            } => (DiskFault::Errors { read, write, fsync }, lasting),
            DiskVerb::Slow { fsync_time, lasting } => (DiskFault::Slow { fsync: fsync_time }, lasting),
            DiskVerb::BitFlip { bits } => (DiskFault::BitFlip { bits }, Lasting::default()),
        }
    }
}

impl ClockVerb {
    fn fault(self) -> Result<(ClockFault, Lasting), String> {
        Ok(match self {
            ClockVerb::Jump { ms, lasting } => (ClockFault::Jump { offset_ms: ms }, lasting),
            ClockVerb::Rate { rate, lasting } => {
                if !(0.01..=100.0).contains(&rate) {
                    return Err(format!("the rate must be from 0.01 to 100, not {rate}"));
                }
                (ClockFault::Rate { rate }, lasting)
            }
            ClockVerb::Strobe { ms, period, lasting } => {
                let offset_ms = ms;
                (ClockFault::Strobe { offset_ms, period }, lasting)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::super::args::Args;
    use super::*;

    fn fault(line: &str) -> Result<(FaultKind, Option<Span>), String> {
        let args = Args::try_parse_from(line.split(' ')).map_err(|error| error.to_string())?;
        args.verb.ok_or("no verb")?.fault()
    }

    #[test]
    fn verbs_mean_faults() {
        for (line, expected) in [
            ("nemesis partition halves", "partition halves"),
            (
                "nemesis partition one n2 --one-way",
                "partition one n2 one-way (out)",
            ),
            (
                "nemesis partition one n2 --one-way=in",
                "partition one n2 one-way (in)",
            ),
            (
                "nemesis partition n1,n2/n3,n4,n5 --for 10s",
                "partition n1,n2/n3,n4,n5",
            ),
            ("nemesis kill n3 --for 10s", "kill n3"),
            (
                "nemesis links all leader --delay 50ms --jitter 20ms",
                "links all -> leader: delay 50ms +- 20ms",
            ),
            ("nemesis hold n1 after write", "hold n1 after write *"),
            (
                "nemesis hold n1 connection to n2 --reset",
                "hold n1 connection to n2, while it is reset",
            ),
            ("nemesis clock n1 jump --ms -500", "clock n1: -500 ms"),
            ("nemesis disk n1 error --fsync 20%", "disk n1: EIO on fsync 20%"),
            (
                "nemesis restart all --rolling 2s",
                "restart all, rolling every 2s",
            ),
        ] {
            assert_eq!(
                fault(line).map(|(fault, _)| fault.to_string()).as_deref(),
                Ok(expected),
                "{line}"
            );
        }
        for line in ["nemesis kill n3 --for 10s", "nemesis kill n3 --for 10"] {
            let lasting = fault(line).map(|(_, lasting)| lasting);
            assert_eq!(lasting, Ok(Some(Span::from_secs(10))), "{line}");
        }
    }

    #[test]
    fn nonsense_is_refused() {
        for line in [
            "nemesis partition",
            "nemesis partition n1,n2/n2",
            "nemesis kill",
            "nemesis kill n3 --for 10x",
            "nemesis links all all",
            "nemesis links all all --loss 120%",
            "nemesis clock n1 rate 0",
            "nemesis hold n1 before fsync --reset",
        ] {
            assert!(fault(line).is_err(), "{line}");
        }
    }
}
