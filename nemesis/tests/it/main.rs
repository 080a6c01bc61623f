//! Integration tests of the nemesis, except `docker` and `lab`, which re-execute their own binary.

mod cli;
mod paper;
