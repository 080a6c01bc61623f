//! The records of the released `nemesis`. If one does not compile, a change has broken users' programs:
//! see docs/compatibility.md. Written by ci/released/record_api.py; do not edit.
#[path = "5551782/nemesis.rs"]
mod at_5551782;
#[path = "777c2567/nemesis.rs"]
mod at_777c2567;
#[path = "846802c/nemesis.rs"]
mod at_846802c;
#[path = "96365427/nemesis.rs"]
mod at_96365427;
#[path = "b048e19e/nemesis.rs"]
mod at_b048e19e;
#[path = "bccdf68d/nemesis.rs"]
mod at_bccdf68d;
#[path = "c9009e75/nemesis.rs"]
mod at_c9009e75;
