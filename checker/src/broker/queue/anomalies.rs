//! Finds the anomalies of a queue, one function each. There is at most one case of an anomaly for each message.

use super::messages::{Message, Queue, Queues};
use crate::history::{NEVER, Operation, Outcome};
use crate::sort::ColdSort;

/// One message's anomaly.
pub(super) struct Case<'a> {
    pub(super) queue: &'a Queue<'a>,
    pub(super) message: &'a Message<'a>,
    pub(super) evidence: Evidence<'a>,
}

/// The operations that show an anomaly, besides the message's publish.
pub(super) enum Evidence<'a> {
    Lost {
        drain: Operation<'a>,
    },
    Unexpected {
        delivery: Operation<'a>,
    },
    AfterAck {
        ack: Operation<'a>,
        delivery: Operation<'a>,
    },
    ConsumedTwice([Operation<'a>; 2]),
    DeliveredTwice([Operation<'a>; 2]),
    Overtaken {
        by: &'a Message<'a>,
        delivery: Operation<'a>,
    },
}

/// The cases that `find` returns for single messages.
fn each<'a>(queues: &'a Queues<'a>, find: impl Fn(&'a Message<'a>) -> Option<Evidence<'a>>) -> Vec<Case<'a>> {
    let mut cases = Vec::new();
    for queue in &queues.all {
        cases.extend(queue.messages.iter().filter_map(|message| {
            let evidence = find(message)?;
            Some(Case {
                queue,
                message,
                evidence,
            })
        }));
    }
    cases
}

fn is_drain(operation: Operation<'_>) -> bool {
    operation.f() == "drain"
}

/// The lost messages: the broker had them, no client can have consumed them, and a later complete drain did not find
/// them. Also returns the undecided messages, which were not consumed but which the history does not prove lost.
pub(super) fn lost<'a>(queues: &'a Queues<'a>) -> (Vec<Case<'a>>, Vec<&'a Message<'a>>) {
    let (mut cases, mut undecided) = (Vec::new(), Vec::new());
    for queue in &queues.all {
        let mut missing = Vec::new();
        for message in &queue.messages {
            if queues.is_consumed(message) {
                continue;
            }
            let confirmed = message.publish.filter(|publish| publish.outcome() == Outcome::Ok);
            let Some(last_seen) = confirmed
                .iter()
                .chain(&message.deliveries)
                .map(|&op| op.end())
                .max()
            else {
                continue;
            };
            match queue.last_drain.filter(|&drain| last_seen < drain.start()) {
                Some(drain) => missing.push(Case {
                    queue,
                    message,
                    evidence: Evidence::Lost { drain },
                }),
                None => undecided.push(message),
            }
        }
        // Without acknowledgements, each indeterminate receive may have consumed one of the missing messages.
        let excused = if queues.has_acks {
            0
        } else {
            queue.blind_receives.len()
        };
        if queue.blind_drain.is_some() || missing.len() <= excused {
            undecided.extend(missing.iter().map(|case| case.message));
        } else {
            cases.extend(missing);
        }
    }
    (cases, undecided)
}

/// Messages that were delivered, although their publish failed, was invoked later, or does not exist.
pub(super) fn unexpected<'a>(queues: &'a Queues<'a>) -> Vec<Case<'a>> {
    each(queues, |message| {
        let delivery = message.first_completed_delivery()?;
        let explains =
            |publish: Operation<'_>| publish.outcome() != Outcome::Fail && publish.start() < delivery.end();
        (!message.publish.is_some_and(explains)).then_some(Evidence::Unexpected { delivery })
    })
}

/// Messages that were delivered to an operation that began after the broker had confirmed their acknowledgement.
pub(super) fn redelivered_after_ack<'a>(queues: &'a Queues<'a>) -> Vec<Case<'a>> {
    each(queues, |message| {
        let ack = message.acks.iter().copied().min_by_key(|&ack| ack.end())?;
        let delivery = message
            .deliveries
            .iter()
            .copied()
            .find(|&op| ack.end() < op.start())?;
        Some(Evidence::AfterAck { ack, delivery })
    })
}

/// Messages of which two deliveries were certainly consumed: by a complete drain, or by a confirmed acknowledgement
/// of the process that received them.
pub(super) fn duplicated<'a>(queues: &'a Queues<'a>) -> Vec<Case<'a>> {
    each(queues, |message| {
        let deliveries = message.deliveries.get(1).map(|_| &message.deliveries)?;
        let is_acknowledged = |at: usize| {
            let own = |op: &&Operation<'_>| op.process() == deliveries[at].process();
            let next = deliveries[at + 1..]
                .iter()
                .find(own)
                .map_or(NEVER, |&next| next.start());
            let mut confirmed = message
                .acks
                .iter()
                .filter(own)
                .filter(|ack| ack.outcome() == Outcome::Ok);
            confirmed.any(|&ack| (deliveries[at].start()..next).contains(&ack.start()))
        };
        let mut consumed = (0..deliveries.len()).filter(|&at| match deliveries[at] {
            drain if is_drain(drain) => drain.outcome() == Outcome::Ok,
            _ => !queues.has_acks || is_acknowledged(at),
        });
        Some(Evidence::ConsumedTwice([
            deliveries[consumed.next()?],
            deliveries[consumed.next()?],
        ]))
    })
}

/// Messages that were delivered more than once, acknowledged or not.
pub(super) fn redelivered<'a>(queues: &'a Queues<'a>) -> Vec<Case<'a>> {
    each(queues, |message| {
        Some(Evidence::DeliveredTwice(*message.deliveries.first_chunk()?))
    })
}

/// Messages that were overtaken: a message published after them was delivered before them. An indeterminate receive
/// may have been a message's true first delivery, so each such receive excuses one overtaken message if the broker
/// `may_redeliver`.
pub(super) fn out_of_order<'a>(queues: &'a Queues<'a>, may_redeliver: bool) -> Vec<Case<'a>> {
    let mut cases = Vec::new();
    for queue in &queues.all {
        let mut overtaken = overtaken_between_operations(queue);
        overtake_within_drains(queue, &mut overtaken);
        let overtaken = queue.messages.iter().zip(overtaken);
        let mut overtaken: Vec<_> = overtaken
            .filter_map(|(message, by)| Some((message, by?)))
            .collect();
        // A receive excuses a message only if it was invoked before the overtaking delivery completed. Taking the
        // messages in order of that deadline excuses as many as possible.
        overtaken.cold_sort_by_key(|&(_, (_, delivery))| delivery.end());
        let mut excuses = queue.blind_receives.iter().peekable();
        for (message, (by, delivery)) in overtaken {
            let is_in_time = |invoked: u32| invoked < delivery.end();
            let is_excused = queue.blind_drain.is_some_and(is_in_time)
                || excuses.next_if(|&&invoked| is_in_time(invoked)).is_some();
            if !(may_redeliver && is_excused) {
                let evidence = Evidence::Overtaken { by, delivery };
                cases.push(Case {
                    queue,
                    message,
                    evidence,
                });
            }
        }
    }
    cases
}

/// The message that overtook another one (it was published later and delivered earlier), with its delivery.
type Overtaker<'a> = Option<(&'a Message<'a>, Operation<'a>)>;

/// For each message, the message that overtook it, if any: the first to be delivered among those published later,
/// provided that this delivery completed before the message's own first delivery began.
fn overtaken_between_operations<'a>(queue: &'a Queue<'a>) -> Vec<Overtaker<'a>> {
    let delivered = queue.messages.iter().filter_map(|message| {
        Some((
            message.publish?.start(),
            message,
            message.first_completed_delivery()?,
        ))
    });
    let mut earliest: Vec<_> = delivered.collect();
    earliest.sort_by_key(|&(published, ..)| published);
    // Suffix minimum: each entry gets the earliest delivery among its own message and all those published later.
    for at in (1..earliest.len()).rev() {
        let (_, message, delivery) = earliest[at];
        if delivery.end() < earliest[at - 1].2.end() {
            earliest[at - 1] = (earliest[at - 1].0, message, delivery);
        }
    }
    let overtaker = |message: &Message<'_>| {
        let (confirmed, first) = (message.confirmed()?.end(), *message.deliveries.first()?);
        let &(_, by, delivery) =
            earliest.get(earliest.partition_point(|&(published, ..)| published < confirmed))?;
        (delivery.end() < first.start()).then_some((by, delivery))
    };
    queue.messages.iter().map(overtaker).collect()
}

/// Adds to `overtaken` each message that a drain lists after one that was published later, unless another delivery of
/// the message may have come first.
fn overtake_within_drains<'a>(queue: &'a Queue<'a>, overtaken: &mut [Overtaker<'a>]) {
    let mut is_listed = vec![false; queue.messages.len()];
    for &(drain, ref numbers) in &queue.drains {
        let mut latest: Option<(u32, &Message<'_>)> = None;
        for &number in numbers {
            let message = &queue.messages[number];
            let is_first = !std::mem::replace(&mut is_listed[number], true)
                && (message.deliveries.iter())
                    .all(|&other| other.id() == drain.id() || drain.end() < other.start());
            if let (Some((published, by)), Some(own)) = (latest, message.confirmed())
                && is_first
                && own.end() < published
            {
                overtaken[number].get_or_insert((by, drain));
            }
            if let Some(published) = message.publish.map(Operation::start)
                && latest.is_none_or(|(before, _)| before < published)
            {
                latest = Some((published, message));
            }
        }
    }
}

impl<'a> Message<'a> {
    fn confirmed(&self) -> Option<Operation<'a>> {
        self.publish.filter(|publish| publish.outcome() == Outcome::Ok)
    }

    fn first_completed_delivery(&self) -> Option<Operation<'a>> {
        self.deliveries
            .iter()
            .copied()
            .min_by_key(|&delivery| delivery.end())
    }
}
