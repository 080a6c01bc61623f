//! The records of the released `checker`. If one does not compile, a change has broken users' programs:
//! see docs/compatibility.md. Written by ci/released/record_api.py; do not edit.
#[path = "5551782/checker.rs"]
mod at_5551782;
#[path = "777c2567/checker.rs"]
mod at_777c2567;
#[path = "846802c/checker.rs"]
mod at_846802c;
#[path = "96365427/checker.rs"]
mod at_96365427;
#[path = "b048e19e/checker.rs"]
mod at_b048e19e;
#[path = "bccdf68d/checker.rs"]
mod at_bccdf68d;
#[path = "c9009e75/checker.rs"]
mod at_c9009e75;
