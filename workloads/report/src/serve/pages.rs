//! The pages for one run, a comparison of two, and a run in progress.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use super::frame::page;
use super::index::{Run, State};
use super::live::View;
use super::route::link;
use super::table::mark;
use crate::report::{Escaped, Figure, count};

/// The maximum number of files listed for one run; the nodes' data may have many more.
const FILES: usize = 500;
/// The maximum directory depth of the file list.
const DEPTH: usize = 4;

/// The page of the run in `folder`.
pub(super) fn run(run: &Run, folder: &Path) -> String {
    let title = format!("{} {}", run.settings.system, run.settings.workload);
    let class = match run.state {
        State::Valid => "valid",
        State::Illegal => "invalid",
        _ => "unknown",
    };
    let mut content = format!(
        "<section class=\"verdict {class}\"><p class=\"word\">{} <small>{}, started {}</small></p><h1>{}</h1>",
        mark(run.state),
        Escaped(&title),
        Escaped(&run.started),
        Escaped(if run.results.sentence.is_empty() {
            "This run has no verdict."
        } else {
            &run.results.sentence
        }),
    );
    // An invalid run stops early, so the reasons that would make it inconclusive are irrelevant.
    if run.state != State::Illegal && !run.results.doubts.is_empty() {
        content.push_str("<ul>");
        for doubt in &run.results.doubts {
            let _ = write!(content, "<li>{}</li>", Escaped(doubt));
        }
        content.push_str("</ul>");
    }
    content.push_str("</section>\n");
    let mut files = Vec::new();
    list(folder, "", DEPTH, &mut files);
    if files.iter().any(|(name, _)| name == "report.html") {
        let to = link("file", &format!("{}/report.html", run.path));
        let _ = writeln!(
            content,
            "<p><a href=\"{}\"><b>Open the report</b></a></p>",
            Escaped(to)
        );
    }
    if run.state == State::Running {
        let _ = writeln!(
            content,
            "<p><a href=\"{}\"><b>Watch live</b></a></p>",
            Escaped(link("live", &run.path))
        );
    } else if !files.iter().any(|(name, _)| name == "history.jsonl") {
        content.push_str("<p class=\"muted\">The history was deleted: <code>soak</code> and <code>matrix</code> keep the histories of valid runs only with <code>--keep-all</code>.</p>\n");
    }
    if !run.settings.again.is_empty() {
        let _ = writeln!(
            content,
            "<div class=\"again\"><code>{}</code></div>",
            Escaped(&run.settings.again)
        );
    }
    content.push_str(
        "<h2>Files</h2><table><thead><tr><th>name</th><th class=\"n\">bytes</th></tr></thead><tbody>\n",
    );
    for (name, size) in &files {
        let to = link("file", &format!("{}/{name}", run.path));
        let _ = writeln!(
            content,
            "<tr><td><a href=\"{}\">{}</a></td><td class=\"n\">{}</td></tr>",
            Escaped(to),
            Escaped(name),
            count(*size)
        );
    }
    content.push_str("</tbody></table>");
    if files.len() >= FILES {
        let _ = write!(
            content,
            "<p class=\"muted\">Only the first {FILES} are listed.</p>"
        );
    }
    page(&title, "", &content)
}

/// Collects the files below `folder` with their sizes, those in subdirectories last. Links are not followed.
fn list(folder: &Path, before: &str, depth: usize, found: &mut Vec<(String, u64)>) {
    let Ok(entries) = fs::read_dir(folder) else { return };
    let mut entries: Vec<_> = entries
        .flatten()
        .filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?)))
        .collect();
    entries.sort_by_key(|(name, meta)| (meta.is_dir(), name.clone()));
    for (name, meta) in entries {
        if found.len() >= FILES {
            break;
        } else if meta.is_file() {
            found.push((format!("{before}{name}"), meta.len()));
        } else if meta.is_dir() && depth > 0 {
            list(&folder.join(&name), &format!("{before}{name}/"), depth - 1, found);
        }
    }
}

/// Two runs side by side, with their differences marked.
pub(super) fn compare(a: &Run, b: &Run) -> String {
    let mut content = String::from(
        "<h1>Two runs side by side</h1>\n<div class=\"scroll\"><table id=\"comparison\"><thead><tr><th></th>",
    );
    for run in [a, b] {
        let to = link("run", &run.path);
        let _ = write!(
            content,
            "<th><a href=\"{}\">{}</a></th>",
            Escaped(to),
            Escaped(&run.path)
        );
    }
    content.push_str("</tr></thead><tbody>\n");
    let mut row = |name: &str, one: String, two: String| {
        let differs = if one == two { "" } else { " class=\"differs\"" };
        let _ = writeln!(
            content,
            "<tr{differs}><td>{}</td><td>{one}</td><td>{two}</td></tr>",
            Escaped(name)
        );
    };
    let mut both = |name: &str, of: &dyn Fn(&Run) -> String| row(name, of(a), of(b));
    both("verdict", &|run| mark(run.state));
    both("result", &|run| Escaped(&run.results.sentence).to_string());
    both("anomaly", &|run| {
        let found = run.results.analysis.anomaly();
        found.map_or_else(nothing, |name| Escaped(name).to_string())
    });
    both("operations", &|run| count(run.results.operations()));
    both("operations per second during the load", &|run| {
        let seconds = run.results.conduct.load_end_ns as f64 / 1e9;
        let total = run.results.figures.under_load;
        if seconds > 0.0 && total > 0 {
            format!("{:.0}", total as f64 / seconds)
        } else {
            nothing()
        }
    });
    both("success rate on nodes in a connected majority", &|run| {
        let available = &run.results.conduct.available;
        if available.owed > 0 {
            let share = available.kept as f64 / available.owed as f64 * 100.0;
            format!("{share:.2} % ({} of {})", available.kept, available.owed)
        } else {
            nothing()
        }
    });
    both("faults", &|run| {
        let faults = &run.results.conduct.faults;
        let bit = faults.iter().filter(|fault| fault.bit).count();
        let kinds: BTreeSet<&str> = faults.iter().map(|fault| fault.kind.as_str()).collect();
        let kinds: Vec<&str> = kinds.into_iter().collect();
        if kinds.is_empty() {
            return "none".to_owned();
        }
        format!(
            "{bit} of {} took effect ({})",
            faults.len(),
            Escaped(kinds.join(", "))
        )
    });
    let names: BTreeSet<&String> = a
        .results
        .figures
        .by_f
        .keys()
        .chain(b.results.figures.by_f.keys())
        .collect();
    let figure = |run: &Run, f: Option<&String>| match f {
        None => Some(run.results.figures.all.clone()),
        Some(f) => run.results.figures.by_f.get(f).cloned(),
    };
    for f in std::iter::once(None).chain(names.into_iter().map(Some)) {
        let title = f.map_or("all operations", String::as_str);
        both(&format!("{title}: ok / mismatch / fail / unknown"), &|run| {
            figure(run, f).map_or_else(nothing, |figure| {
                [figure.ok, figure.mismatch, figure.fail, figure.unknown]
                    .map(count)
                    .join(" / ")
            })
        });
        both(&format!("{title}: p50 / p95 / p99 / max, ms"), &|run| {
            figure(run, f).map_or_else(nothing, |figure| latencies(&figure))
        });
    }
    let settings: BTreeSet<&String> = a.settings.all.keys().chain(b.settings.all.keys()).collect();
    // The command and its arguments only repeat the other settings.
    for name in settings
        .into_iter()
        .filter(|name| !matches!(name.as_str(), "again" | "arguments" | "version"))
    {
        both(name, &|run| {
            let value = run.settings.all.get(name);
            value.map_or_else(nothing, |value| Escaped(value.to_string()).to_string())
        });
    }
    content.push_str("</tbody></table></div>");
    page("two runs", "", &content)
}

fn nothing() -> String {
    "–".to_owned()
}

fn latencies(figure: &Figure) -> String {
    let all = [figure.p50_ms, figure.p95_ms, figure.p99_ms, figure.max_ms];
    all.map(|latency| latency.map_or_else(nothing, |latency| format!("{latency:.1}")))
        .join(" / ")
}

/// The page of a run in progress. A script keeps it up to date; without JavaScript, the page reloads itself.
pub(super) fn live(run: &Run, view: &View) -> String {
    let title = format!("{} {}, live", run.settings.system, run.settings.workload);
    let mut content = format!(
        "<div id=\"live\" data-events=\"{}\" data-run=\"{}\">\n\
         <section class=\"verdict {}\"><p class=\"word\">▸ <span data-live=\"phase\">{}</span> <small>{}, started {}</small></p>\
         <h1 data-live=\"verdict\" aria-live=\"polite\">{}</h1></section>\n<ul class=\"tiles\">",
        Escaped(link("events", &run.path)),
        Escaped(link("run", &run.path)),
        if view.violated { "invalid" } else { "unknown" },
        view.phase,
        Escaped(&title),
        Escaped(&run.started),
        Escaped(&view.verdict),
    );
    for (name, value, meaning) in [
        ("at", format!("{:.1} s", view.at_s), "elapsed"),
        ("rate", format!("{:.0} /s", view.rate), "recent rate"),
        ("ok", view.ok.to_string(), "ok"),
        ("mismatch", view.mismatch.to_string(), "mismatch"),
        ("fail", view.fail.to_string(), "fail"),
        ("unknown", view.unknown.to_string(), "unknown"),
        ("p50", format!("{:.1} ms", view.p50_ms), "recent p50"),
        ("p99", format!("{:.1} ms", view.p99_ms), "recent p99"),
    ] {
        let _ = write!(
            content,
            "<li><b data-live=\"{name}\">{value}</b><span>{meaning}</span></li>"
        );
    }
    content.push_str("</ul>\n<h2>Active faults</h2><ul class=\"live-faults\" data-live=\"faults\">");
    if view.faults.is_empty() {
        content.push_str("<li>none</li>");
    }
    for fault in &view.faults {
        let _ = write!(content, "<li>{}</li>", Escaped(fault));
    }
    let _ = write!(
        content,
        "</ul>\n<p class=\"muted\">This status is provisional. The checker gives the verdict when the run ends.</p>\n\
         <p><a href=\"{}\">Files of this run</a></p></div>",
        Escaped(link("run", &run.path))
    );
    page(
        &title,
        "<noscript><meta http-equiv=\"refresh\" content=\"5\"></noscript>\n",
        &content,
    )
}
