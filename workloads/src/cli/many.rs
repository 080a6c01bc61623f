//! The flags of the commands that start many runs; each is defined beside its command.

pub use crate::campaign::ManyArgs;
pub use crate::matrix::MatrixArgs;
pub use crate::reduce::{ReduceArgs, ReductionArgs};
pub use crate::soak::SoakArgs;
