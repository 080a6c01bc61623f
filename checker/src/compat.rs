//! Public paths of earlier releases. The crate itself does not use them.

pub use crate::generate::benchmarks as figures;
