//! Uses the public items of `kvnode` at 777c2567 that no earlier record uses in the same way.
//! Written by ci/released/record_api.py; do not edit.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]
