//! The manual's example of a model in Rust.

#[path = "../../examples/own_model.rs"]
mod example;

#[test]
fn the_manuals_model_compiles_and_finds_the_violation() {
    let manual = include_str!("../../../docs/reference/checker.md");
    assert!(manual.contains(include_str!("../../examples/own_model.rs")));
    example::main().expect("the example runs");
}
