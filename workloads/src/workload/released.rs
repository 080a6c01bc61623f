//! The adapter between [`AnyWorkload`] and the released arguments and settings, which hold a `&'static Workload`.
//!
//! There, a workload of a system file is a placeholder with its name and the model `program`. Only this file knows that.

use checker::ModelName;
use parking_lot::Mutex;

use super::{AnyWorkload, Load, Workload, plainly};
use crate::generator::{Context, Generator, Invocation, Next};

impl AnyWorkload {
    pub(crate) fn from_released(workload: &'static Workload) -> Self {
        workload.own_name().map_or(Self::BuiltIn(workload), Self::Own)
    }

    pub(crate) fn released(self) -> &'static Workload {
        static PLACEHOLDERS: Mutex<Vec<&'static Workload>> = Mutex::new(Vec::new());
        let name = match self {
            Self::BuiltIn(workload) => return workload,
            Self::Own(_) | Self::Exercise => self.name(),
        };
        let mut placeholders = PLACEHOLDERS.lock();
        if let Some(workload) = placeholders.iter().find(|workload| workload.name == name) {
            return workload;
        }
        let workload = &*Box::leak(Box::new(Workload {
            name,
            about: "defined by the system file",
            finds: "violations of its own rules",
            often: "every change",
            model: ModelName::Program.as_str(),
            header: &[],
            needs: &[],
            faults: None,
            load: |_| Box::new(Nothing),
            speak: plainly,
        }));
        placeholders.push(workload);
        workload
    }
}

impl Workload {
    /// Its name, if it is a placeholder.
    pub(crate) fn own_name(&self) -> Option<&'static str> {
        (self.model == ModelName::Program.as_str()).then_some(self.name)
    }
}

/// A load without operations.
struct Nothing;

impl Generator for Nothing {
    fn next(&mut self, _context: Context) -> Next {
        Next::Done
    }
}

impl Load for Nothing {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        Vec::new()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }
}
