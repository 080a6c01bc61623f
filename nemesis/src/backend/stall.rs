//! Decides when one direction of a TCP connection stalls, on a link with [`Link::stall`](crate::fault::link::Link::stall).

use std::ops::Range;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use units::Span;

use super::Unsupported;

/// The chance that the first bytes of a connection stall.
const FIRST_CHANCE: f64 = 0.05;
/// The chance that later bytes stall, after a silence as long as the shortest stall. It grows with the silence, so that
/// a busy connection stalls no more often than a quiet one, and rare messages such as votes are hit most.
const CHANCE_PER_SILENCE: f64 = 0.1;
const HIGHEST_CHANCE: f64 = 0.3;
/// The length of a stall, as a multiple of the shortest.
const LENGTHS: Range<f64> = 1.0..6.0;

/// How long the bytes that arrive now stall, if they do. `silence` is the time since the connection's last bytes.
pub(crate) fn draw(shortest: Span, silence: Option<Duration>, random: &mut ChaCha8Rng) -> Option<Duration> {
    let chance = silence.map_or(FIRST_CHANCE, |silence| {
        (CHANCE_PER_SILENCE * silence.div_duration_f64(shortest.0)).min(HIGHEST_CHANCE)
    });
    (random.random_bool(chance)).then(|| shortest.0.mul_f64(random.random_range(LENGTHS)))
}

pub(crate) fn needs_switch() -> Unsupported {
    Unsupported::new(
        "only the lab's switch and the proxies of plain processes can stall a connection",
        "run the cluster in the lab, with --net switch",
    )
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn message_after_a_silence_stalls_more_often_and_for_a_bounded_time() {
        let (shortest, mut random) = (Span::from_millis(300), ChaCha8Rng::seed_from_u64(1));
        let percent = [None, Some(30), Some(300), Some(60_000)].map(|millis| {
            let silence = millis.map(Duration::from_millis);
            let stalls = Vec::from_iter((0..100_000).filter_map(|_| draw(shortest, silence, &mut random)));
            assert!(stalls.iter().all(|it| (300..1800).contains(&it.as_millis())));
            (stalls.len() + 500) / 1000
        });
        assert_eq!(percent, [5, 1, 10, 30]);
    }
}
