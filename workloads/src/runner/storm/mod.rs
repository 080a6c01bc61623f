//! The policies of a storm. The [driver](super::driver) carries them out.

pub(super) mod rounds;
pub(super) mod saves;
pub(super) mod traffic;
