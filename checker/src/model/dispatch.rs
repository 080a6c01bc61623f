//! Maps a model's name to its domain.

use super::{
    Bag, Builtin, Counter, Fifo, General, Guarded, Lock, Model, MultiRegister, RegisterRules, Registers, Set,
    Versioned,
};
use crate::history::History;
use crate::verdict::ModelName;

/// The model and settings against which a history is checked.
#[derive(Clone, Debug)]
pub(crate) struct ModelSettings {
    pub(crate) model: ModelName,
    /// The rules for registers. Other models take only the initial value from them.
    pub(crate) rules: RegisterRules,
}

impl ModelSettings {
    /// The domain for a register model.
    pub(super) fn registers(&self) -> Registers {
        Registers {
            name: self.model.as_str(),
            rules: Guarded::new(self.rules.clone()),
        }
    }
}

/// Work to do with a domain. Each kind of domain has a method, so that callers can require more of it than
/// [`Domain`](super::Domain).
pub(crate) trait WithDomain {
    type Output;

    fn registers(self, domain: &Registers) -> Self::Output;

    /// `whole` is true if operations touch several keys at once, so that the history cannot be split by key.
    fn general<M: Model>(self, domain: &General<M>, whole: bool) -> Self::Output;
}

/// Runs `what` with the domain of a model.
///
/// # Errors
/// A message if the model does not accept the initial value, or is a broker or a program.
///
/// # Panics
/// If the model is transactional. Such models have no domain.
pub(crate) fn with_domain<W: WithDomain>(
    history: &History,
    by: &ModelSettings,
    what: W,
) -> Result<W::Output, String> {
    Ok(match by.model {
        ModelName::Register | ModelName::CasRegister | ModelName::Kv => what.registers(&by.registers()),
        ModelName::Set => what.general(&Set::domain(&by.rules.init)?.map(Builtin::Set), false),
        ModelName::Counter => what.general(&Counter::domain(&by.rules.init)?.map(Builtin::Counter), false),
        ModelName::Lock => what.general(&Lock::domain(&by.rules.init).map(Builtin::Lock), false),
        ModelName::VersionedKv => {
            what.general(&Versioned::domain(&by.rules.init).map(Builtin::Versioned), false)
        }
        ModelName::Queue if is_bag(history) => {
            what.general(&Bag::domain(&by.rules.init)?.map(Builtin::Bag), false)
        }
        ModelName::Queue => what.general(&Fifo::domain(&by.rules.init)?.map(Builtin::Fifo), false),
        ModelName::MultiRegister => what.general(
            &MultiRegister::domain(&by.rules.init).map(Builtin::MultiRegister),
            true,
        ),
        ModelName::BrokerQueue | ModelName::KafkaLog | ModelName::TotalQueue | ModelName::UniqueIds => {
            return Err("it has no order of operations to search; use `checker check` without -c".to_owned());
        }
        ModelName::Program => return Err(NEEDS_PROGRAM.to_owned()),
        ModelName::ListAppend
        | ModelName::RwRegister
        | ModelName::LongFork
        | ModelName::Bank
        | ModelName::Watch
        | ModelName::Scan
        | ModelName::Monotonic => {
            unreachable!("transactions have no domain")
        }
    })
}

const NEEDS_PROGRAM: &str = "this history is checked by its workload's own program, which runs only on request; \
                             name it with --program";

/// Whether the header declares the queue unordered.
fn is_bag(history: &History) -> bool {
    history.declared("queue").is_some_and(|kind| kind == "bag")
}
