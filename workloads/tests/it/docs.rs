//! Checks the manual: links resolve, commands parse, and its lists of workloads and faults match the code.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use workloads::cli::{check, one_line};
use workloads::{DEFAULT_FAULTS, Workload};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Every page: those at the root, the manual, and the pages elsewhere that the book includes.
fn pages() -> Vec<PathBuf> {
    let root = Path::new(ROOT).canonicalize().expect("the repository");
    let mut pages: Vec<PathBuf> = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"]
        .map(|name| root.join(name))
        .into();
    let mut folders = ["docs", "kvnode/docs", "ci/bugs", "workloads/examples/plans"]
        .map(|name| root.join(name))
        .to_vec();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a folder of docs") {
            let entry = entry.expect("an entry");
            if entry.file_type().expect("a type").is_dir() {
                folders.push(entry.path());
            } else if entry
                .path()
                .extension()
                .is_some_and(|extension| extension == "md")
            {
                pages.push(entry.path());
            }
        }
    }
    pages.sort();
    pages
}

/// A line of a page, either prose or code.
#[derive(PartialEq)]
enum Line<'a> {
    Prose(&'a str),
    Code(&'a str),
}

fn lines(text: &str) -> Vec<(usize, Line<'_>)> {
    let (mut fenced, mut after_blank, mut indented) = (false, true, false);
    let mut lines = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        // An indented line after a blank line counts as code. After a list it really continues the list, but that
        // makes no difference for commands and links.
        indented = line.starts_with("    ") && (after_blank || indented);
        after_blank = line.trim().is_empty();
        if fence {
            continue;
        }
        lines.push((
            number,
            if fenced || indented {
                Line::Code(line.trim())
            } else {
                Line::Prose(line)
            },
        ));
    }
    lines
}

/// The targets of links and pictures in a line of prose.
fn links(line: &str) -> Vec<&str> {
    // Text between backticks is not a link.
    let mut found = Vec::new();
    for (part, number) in line.split('`').zip(0..) {
        if number % 2 == 1 {
            continue;
        }
        let mut rest = part;
        while let Some(start) = rest.find("](") {
            rest = &rest[start + 2..];
            if let Some(end) = rest.find(')') {
                found.push(&rest[..end]);
            }
        }
    }
    found
}

/// The anchors of a page's headings, as GitHub makes them.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut seen = BTreeMap::<String, usize>::new();
    let mut anchors = BTreeSet::new();
    for (_, line) in lines(text) {
        let Line::Prose(line) = line else { continue };
        let Some(title) = line.strip_prefix('#') else {
            continue;
        };
        let title = title.trim_start_matches('#').trim();
        let slug: String = title
            .to_lowercase()
            .chars()
            .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'))
            .map(|c| if c == ' ' { '-' } else { c })
            .collect();
        let times = seen.entry(slug.clone()).or_default();
        anchors.insert(if *times == 0 {
            slug
        } else {
            format!("{slug}-{times}")
        });
        *times += 1;
    }
    anchors
}

/// Why a link is broken, if it is.
fn broken(page: &Path, link: &str) -> Option<String> {
    if ["http://", "https://", "mailto:"]
        .iter()
        .any(|scheme| link.starts_with(scheme))
    {
        return None;
    }
    let (path, anchor) = link
        .split_once('#')
        .map_or((link, None), |(path, anchor)| (path, Some(anchor)));
    // A bare anchor refers to the page itself. An empty link is mdbook's syntax for a draft chapter.
    let target = match path {
        "" if anchor.is_none() => {
            return (!page.ends_with("SUMMARY.md")).then(|| "an empty link".to_owned());
        }
        "" => page.to_owned(),
        path => page.parent().expect("in a folder").join(path),
    };
    if !target.exists() {
        return Some(format!("there is no {}", target.display()));
    }
    let anchor = anchor?;
    let text = fs::read_to_string(&target).ok()?;
    (!anchors(&text).contains(anchor)).then(|| format!("{} has no heading #{anchor}", target.display()))
}

#[test]
fn every_link_leads_somewhere() {
    let mut wrong = Vec::new();
    let mut count = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).expect("a page");
        for (number, line) in lines(&text) {
            let Line::Prose(line) = line else { continue };
            for link in links(line) {
                count += 1;
                if let Some(why) = broken(&page, link) {
                    wrong.push(format!("{}:{number}: {link}: {why}", page.display()));
                }
            }
        }
    }
    assert!(count > 100, "only {count} links were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn links_that_lead_nowhere_are_found() {
    let page = Path::new(ROOT).join("docs/faults.md");
    for good in [
        "systems.md",
        "../README.md",
        "#choosing-faults",
        "evidence.md#blind-spots",
    ] {
        assert_eq!(broken(&page, good), None, "{good}");
    }
    for bad in ["", "system.md", "#no-such-heading", "systems.md#no-such-heading"] {
        assert!(broken(&page, bad).is_some(), "{bad}");
    }
    assert_eq!(
        links("see [a](b.md), ![c](d.png) and `[e](f)`, [`g`](h.md)"),
        ["b.md", "d.png", "h.md"]
    );
    let text = "# A b: `c`, d\n\n    # no heading\n\n## A\n```\n# none\n```\n## A\n";
    assert_eq!(anchors(text), ["a", "a-1", "a-b-c-d"].map(str::to_owned).into());
}

/// The arguments of `workloads`, if this line of code calls it.
fn typed(line: &str) -> Option<Vec<String>> {
    let line = line.strip_prefix("$ ").unwrap_or(line);
    // Strip the explanation that follows a command.
    let line = line.split("   ").next().unwrap_or(line);
    let line = line.split(" # ").next().unwrap_or(line);
    let rest = [
        "cargo run -p workloads",
        "cargo run --release -p workloads",
        "cargo run --profile dist -p workloads",
        "target/dist/workloads",
        "workloads",
    ]
    .iter()
    .find_map(|program| line.strip_prefix(program))?;
    let rest = if rest.is_empty() {
        rest
    } else {
        rest.strip_prefix(' ')?
    };
    let word = regex_lite::Regex::new(r#"'[^']*'|"[^"]*"|\S+"#).expect("a pattern");
    let words = word
        .find_iter(rest)
        .map(|it| it.as_str().trim_matches(['\'', '"']));
    Some(
        words
            .skip_while(|word| *word == "--")
            .map(str::to_owned)
            .collect(),
    )
}

#[test]
fn every_command_in_the_docs_can_be_typed() {
    let mut count = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).expect("a page");
        // Generated pages quote help texts, in which a wrapped sentence may begin with "workloads".
        if text.starts_with("<!-- Generated by ci/reference") {
            continue;
        }
        let continued = regex_lite::Regex::new(r" *\\\n *").expect("a pattern");
        for (number, line) in lines(&continued.replace_all(&text, " ")) {
            let Line::Code(line) = line else { continue };
            let Some(arguments) = typed(line) else { continue };
            count += 1;
            let parsed = check([vec!["workloads".to_owned()], arguments].concat());
            if let Err(error) = parsed
                && error.use_stderr()
            {
                panic!("{}:{number}: {line}: {}", page.display(), one_line(&error));
            }
        }
    }
    assert!(count > 20, "only {count} commands were found");
}

#[test]
fn the_catalogue_of_workloads_is_the_codes() {
    let text = fs::read_to_string(Path::new(ROOT).join("docs/workloads.md")).expect("the page");
    let table = text.lines().skip_while(|line| !line.starts_with("| workload |"));
    // The columns on what a workload finds and how often to run it have no counterpart in the code.
    let known_columns = |row: &str| match Vec::from_iter(row.split(" | "))[..] {
        [name, about, _, _, needs] => [name, about, needs].join(" | "),
        _ => row.to_owned(),
    };
    let rows = table.skip(2).take_while(|line| line.starts_with('|'));
    let rows: BTreeSet<String> = rows.map(known_columns).collect();
    let list = workloads::cli::list::text();
    let listed = list.lines().skip_while(|line| !line.starts_with("workloads,"));
    let expected: BTreeSet<String> = listed
        .skip(1)
        .map_while(|line| Workload::named(line.split_whitespace().next()?))
        .map(|workload| {
            let requests = ["[requests.add]", "[requests.remove]"];
            let requests = requests.iter().filter(|_| workload.is_about_members());
            let needs = workload.needs.iter().chain(requests);
            let needs: Vec<String> = needs.map(|f| format!("`{f}`")).collect();
            format!(
                "| `{}` | {} | {} |",
                workload.name,
                workload.about,
                needs.join(", ")
            )
        })
        .collect();
    let missing: Vec<_> = expected
        .iter()
        .filter(|row| !rows.contains(row.as_str()))
        .collect();
    let wrong: Vec<_> = rows.difference(&expected).collect();
    assert!(
        missing.is_empty() && wrong.is_empty(),
        "docs/workloads.md lacks\n{missing:#?}\nand has instead\n{wrong:#?}"
    );
}

#[test]
fn the_default_faults_are_the_codes() {
    let text = fs::read_to_string(Path::new(ROOT).join("docs/faults.md")).expect("the page");
    let (_, rest) = text.split_once("The default set is ").expect("the default set");
    let (list, _) = rest.split_once(", plus ").expect("the end of the list");
    let named: Vec<&str> = list.split('`').skip(1).step_by(2).collect();
    assert_eq!(named, DEFAULT_FAULTS);
}

#[test]
fn the_readme_and_the_book_list_every_page() {
    let root = Path::new(ROOT).canonicalize().expect("the repository");
    let docs = root.join("docs");
    let listed = |index: PathBuf| -> BTreeSet<PathBuf> {
        let text = fs::read_to_string(&index).expect("an index");
        let links = text.lines().flat_map(links);
        links.map(|link| index.with_file_name(link)).collect()
    };
    let (readme, book) = (listed(root.join("README.md")), listed(docs.join("SUMMARY.md")));
    assert!(book.len() > 30, "{book:?}");
    for page in pages() {
        if !page.starts_with(&docs) || page.ends_with("SUMMARY.md") {
            continue;
        }
        assert!(book.contains(&page), "SUMMARY.md lacks {}", page.display());
        if page.parent() == Some(&docs) && !page.ends_with("README.md") {
            assert!(readme.contains(&page), "README.md lacks {}", page.display());
        }
    }
}
