//! The policies of a storm. The [driver](super::driver) carries them out.

pub(crate) mod rounds;
pub(crate) mod saves;
pub(crate) mod traffic;
