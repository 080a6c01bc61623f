//! Chooses a workload that fits the system, or says which operation the system lacks.

use anyhow::{Result, bail};
use ordeal_judge::consistency::Consistency;
use ordeal_model::{AnyWorkload, System, WRITE_ONCE, Workload};

/// The workload to run: the given one, unless it is the default and cannot test this system or consistency model.
pub(super) fn fitting_workload(
    given: AnyWorkload,
    is_omitted: bool,
    consistency: Option<&str>,
    system: &System,
) -> Result<AnyWorkload> {
    let consistency = Consistency::named(consistency)?;
    let built_in = |name| Workload::named(name).expect("a built-in workload");
    let named = |name| AnyWorkload::BuiltIn(built_in(name));
    if let Some(name) = system
        .workloads
        .keys()
        .find(|name| !["scan", WRITE_ONCE.name].contains(&name.as_str()) && Workload::named(name).is_some())
    {
        bail!(
            "[workload.{name}] of system {} has the name of a built-in workload: rename it",
            system.name
        );
    }
    let is_usable =
        |workload: &AnyWorkload| workload.is_verbatim(system) && unsupported_by(*workload, system).is_none();
    let own_first = AnyWorkload::all_of(system)
        .filter(is_usable)
        .min_by_key(|workload| workload.built_in().is_some());
    let workload = match built_in("list-append") {
        // A system file may define a workload with the name of a built-in one, such as `scan`. The file's definition
        // takes precedence.
        _ if system.workloads.contains_key(given.name()) => AnyWorkload::own(given.name()),
        _ if !given.is_default() => given,
        _ if matches!(consistency, Consistency::Queue(_)) => named("broker"),
        // The default workload overwrites its values, so it cannot show that every write has survived.
        _ if consistency == Consistency::Durable => match unsupported_by(named("set"), system) {
            None => named("set"),
            Some(_) => AnyWorkload::BuiltIn(&WRITE_ONCE),
        },
        _ if matches!(consistency, Consistency::Sessions(_) | Consistency::Eventual(_))
            && system.operation.contains_key("get") =>
        {
            named("register")
        }
        // The client program runs transactions but has no `get`, so it cannot run the default workload.
        lists if lists.is_interactive(system) && !system.operation.contains_key("get") => {
            AnyWorkload::BuiltIn(lists)
        }
        _ => own_first
            .or_else(|| {
                let simpler = ["cas-register", "register"]
                    .map(named)
                    .into_iter()
                    .chain([AnyWorkload::Exercise]);
                simpler
                    .filter(|_| is_omitted)
                    .find(|it| unsupported_by(*it, system).is_none())
            })
            .filter(|_| unsupported_by(given, system).is_some())
            .unwrap_or(given),
    };
    if workload.needs("scan")
        && consistency != Consistency::Linearizable
        && matches!(system.scans, Some(ordeal_model::ScanPromise::PerKey))
    {
        bail!("per-key scans can be checked only with --consistency linearizable");
    }
    if !matches!(workload, AnyWorkload::Exercise | AnyWorkload::Sequences) {
        consistency.require_fit(workload.name(), workload.model())?;
    }
    if matches!(consistency, Consistency::Eventual(_))
        && workload.name() == "set"
        && !workload.is_verbatim(system)
    {
        bail!(
            "under eventual consistency, concurrent appends may overwrite each other, so the set workload needs the operations set-add and set-read; add them, or use --workload register"
        );
    }
    Ok(workload)
}

/// Whether a storm should use `write-once` in place of the `usual` workload, whose writes would hide earlier losses.
pub fn prefers_write_once(usual: &Workload, consistency: Option<&str>, system: &System) -> bool {
    usual.model == WRITE_ONCE.model
        && !system.scope.except.iter().any(|name| name == WRITE_ONCE.name)
        && Consistency::named(consistency).is_ok_and(|it| it == Consistency::Linearizable)
        && missing_operation(&WRITE_ONCE, system).is_none()
}

/// Why `system` cannot run `workload`, if it cannot.
pub fn unsupported_by(workload: AnyWorkload, system: &System) -> Option<String> {
    match workload.resolved(system) {
        AnyWorkload::BuiltIn(workload) => missing_operation(workload, system),
        AnyWorkload::Exercise | AnyWorkload::Sequences => system.exercise.is_none().then(|| {
            format!(
                "the exercise workload needs [exercise] in the file of system {}; see `workloads init exercise`",
                system.name
            )
        }),
        AnyWorkload::Own(name) => (!system.workloads.contains_key(name)).then(|| {
            let names = Vec::from_iter(AnyWorkload::all_of(system).map(AnyWorkload::name));
            format!("unknown workload `{name}`; choose from {}", names.join(", "))
        }),
    }
}

/// What the file of `system` lacks for a built-in workload.
pub(super) fn missing_operation(workload: &Workload, system: &System) -> Option<String> {
    if workload.name == "scan" {
        let has_range = |scan: &ordeal_model::Operation| {
            scan.names("prefix") || scan.names("to") && (scan.names("from") || scan.names("after"))
        };
        let lacks = match system.operation.get("scan") {
            _ if system.scans.is_none() => {
                Some("an operation `scan`, and its promise `scans = \"snapshot\"` or `\"per-key\"`,")
            }
            Some(scan) if system.client.is_none() && !has_range(scan) => {
                Some("{prefix}, or {from} and {to}, in [operation.scan]")
            }
            _ => None,
        };
        if let Some(what) = lacks {
            return Some(format!(
                "the scan workload needs {what} in the file of system {}",
                system.name
            ));
        }
    }
    if workload.is_interactive(system) || workload.is_native(system) {
        return None;
    }
    let is_program = || system.client.is_some();
    let missing = |f: &&&str| !(system.operation.contains_key(**f) || **f == "create" && system.can_begin());
    if let Some(f) = workload.needs.iter().find(missing)
        && !workload.is_over_cas(system)
    {
        let or = match workload.model {
            "list-append" | "rw-register" if is_program() => ", or `get` and `cas`,",
            "list-append" | "rw-register" => {
                ", or [operation.get] and an [operation.cas] that can expect a missing key,"
            }
            _ => "",
        };
        let without = match (*f, workload.name) {
            ("cas", name) if name != "register" => "; `--workload register` needs no cas",
            _ => "",
        };
        let what = system.place_of_operation(f);
        let native: Vec<&str> = workload
            .native_operations()
            .iter()
            .map(|(_, name)| *name)
            .collect();
        let without = match native.is_empty() {
            true => without.to_owned(),
            false => format!(
                "{without}; the system's own operations also do: {}",
                native.join(", ")
            ),
        };
        return Some(format!(
            "the {} workload needs {what}{or} in the file of system {}{without}",
            workload.name, system.name
        ));
    }
    if workload.is_about_members() && !system.can_change_members() {
        return Some(format!(
            "the {} workload needs [requests.add] and [requests.remove] in the file of system {}, or the same in [membership]",
            workload.name, system.name
        ));
    }
    if workload.begins_by_cas() && !system.can_begin() {
        return Some(format!(
            "the {} workload needs a cas that can create a key: add [operation.create] to the file of system \
             {}, or use {{old}} in the JSON body of [operation.cas], where it is null for a missing key",
            workload.name, system.name
        ));
    }
    let lacks_rev = |f: &&&str| matches!(**f, "set" | "delete") && !system.operation[**f].tells_revisions();
    if workload.model == "watch"
        && let Some(f) = workload.needs.iter().find(lacks_rev)
    {
        return Some(format!(
            "the {} workload needs `rev` in the ok rule of [operation.{f}] in the file of system {}",
            workload.name, system.name
        ));
    }
    (workload.name == "retries" && !system.operation["append"].can_repeat()).then(|| {
        let what = match is_program() {
            true => "`idempotent = true` in [client]",
            false => "{request.sequence}, or a header with {request} in [operation.append]",
        };
        format!(
            "the retries workload needs {what} of the file of system {}",
            system.name
        )
    })
}
