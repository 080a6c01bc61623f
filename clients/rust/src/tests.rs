use super::*;

fn respond(request: Value) -> Value {
    let workload = Workload::<()> {
        generate: Some(|random, n| ("add", None, json!([random, n]))),
        invariants: Some(|history| vec![("lost".into(), vec![history[0].id])]),
        ..Workload::default()
    };
    workload.respond(&decode(&request)).expect("a response")
}

#[test]
fn operations_depend_on_the_seed_but_not_on_the_batch() {
    let batch = |seed: u64, from: u64| {
        respond(json!({"f": "generate", "seed": seed.to_string(), "from": from, "count": 3}))
    };
    assert_eq!(batch(1, 0)["operations"][2], batch(1, 2)["operations"][0]);
    assert_ne!(batch(1, 0), batch(u64::MAX, 0));
}

#[test]
fn invariants_name_their_operations() {
    let found = respond(json!({"f": "invariants", "operations": [{"id": 5, "key": null}]}));
    assert_eq!(
        found["violations"],
        json!([{"message": "lost", "operations": [5]}])
    );
}

#[test]
fn expect_rejects_only_another_known_result() {
    let op: Op = decode(&json!({"type": "ok", "result": 1}));
    assert_eq!(op.expect(&1.0, "no"), Ok(()));
    assert!(op.expect(&2, "no").is_err() && op.expect(&true, "no").is_err());
    assert_eq!(decode::<Op>(&json!({"type": "info"})).expect(&2, "no"), Ok(()));
}

#[test]
fn client_errors_are_indeterminate_by_default() {
    let response = |outcome| client_response("cas", outcome);
    assert_eq!(response(Err(io::Error::other("reset").into()))["type"], "info");
    assert_eq!(response(Err(Error::Fail("mismatch".into())))["type"], "fail");
    assert_eq!(response(Ok(json!(7)))["rev"], 7);
}
