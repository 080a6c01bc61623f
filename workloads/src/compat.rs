//! Released module paths. The crate itself does not import through them.

/// The program that nodes run.
pub mod binary {
    pub use crate::cluster::binary::*;
}

/// The `ci` subcommands.
pub mod ci {
    pub use crate::cli::ci::*;
}

/// Runs of real systems with known verdicts.
pub mod controls {
    pub use crate::campaign::controls::*;
}

/// The `doctor` subcommand.
pub mod doctor {
    pub use crate::cli::doctor::*;
}

/// Analysis of a history beyond the verdict.
pub mod evidence {
    pub use crate::analysis::*;
}

/// The `export` subcommand.
pub mod export {
    pub use crate::cli::export::*;
}

/// The `up`, `down` and `status` subcommands.
pub mod hand {
    pub use crate::cli::up::*;
}

/// The `list` subcommand.
pub mod list {
    pub use crate::cli::list::*;
}

/// Progress output.
pub mod live {
    pub use crate::runner::progress::*;
}

/// The `matrix` subcommand.
pub mod matrix {
    pub use crate::campaign::matrix::*;
}

/// The history writer.
pub mod recorder {
    pub use crate::record::recorder::*;
}

/// The `reduce` subcommand.
pub mod reduce {
    pub use crate::campaign::reduce::*;
}

/// The `scorecard` subcommand.
pub mod scorecard {
    pub use crate::campaign::scorecard::*;
}

/// The `soak` subcommand.
pub mod soak {
    pub use crate::campaign::soak::*;
}

/// Run folders.
pub mod store {
    pub use crate::record::folder::*;
}
