//! The scorecard as an HTML page.

use std::fmt::Write;

use super::plot;
use super::table::{BUG_COLUMNS, BugRow, CLEAN_COLUMNS, CleanRow, Table};
use crate::report::{Escaped, STYLE, document};

/// Renders the self-contained page.
pub(super) fn html(table: &Table) -> String {
    let mut page = String::from("<main>\n<h1>Planted-bug scorecard</h1>\n");
    let figures = table.figures();
    let complaints = figures.complaints();
    let (class, word) = match complaints.is_empty() {
        true => ("valid", "TARGETS MET"),
        false => ("invalid", "TARGETS MISSED"),
    };
    let _ = writeln!(
        page,
        "<section class=\"verdict {class}\"><p class=\"word\">{word}</p>\n<p>{}</p>",
        Escaped(figures.in_words())
    );
    for complaint in complaints {
        let _ = writeln!(page, "<p>{}</p>", Escaped(complaint));
    }
    page.push_str("</section>\n");
    page.push_str(&plot::svg(table));
    page += &section("Planted bugs", BUG_COLUMNS, table.bugs.iter().map(BugRow::cells));
    page += &section(
        "The clean build",
        CLEAN_COLUMNS,
        table.clean.iter().map(CleanRow::cells),
    );
    for row in &table.clean {
        let name = Escaped(&row.in_words);
        for why in &row.false_alarms {
            let _ = writeln!(page, "<p>false positive: {name}: {}</p>", Escaped(why));
        }
        for why in &row.unknown {
            let _ = writeln!(page, "<p>{name}, {}</p>", Escaped(why));
        }
    }
    page.push_str("</main>\n");
    document("Scorecard", STYLE, "", &page)
}

fn section<const N: usize>(title: &str, heading: &str, rows: impl Iterator<Item = [String; N]>) -> String {
    let head = heading.replace(" | ", "</th><th>");
    let row = |cells: [String; N]| cells.map(|cell| format!("<td>{}</td>", Escaped(cell))).concat();
    let rows: String = rows.map(|cells| format!("<tr>{}</tr>\n", row(cells))).collect();
    format!("<h2>{title}</h2>\n<table>\n<tr><th>{head}</th></tr>\n{rows}</table>\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::scorecard::Verdict;
    use crate::campaign::scorecard::table::tests::{caught, trial};
    use crate::campaign::scorecard::trial::Against;

    #[test]
    fn the_page_has_the_figures_the_picture_and_every_row() {
        let alarm = "key <k> was read as 1";
        let mut clean = trial(Against::Clean, None, 1, Verdict::Illegal, "stale-read");
        clean.sentence = alarm.to_owned();
        let trials = [
            caught(Against::Preset, 3),
            trial(Against::Default, Some("no-fsync"), 1, Verdict::Valid, ""),
            clean,
        ];
        let table = Table::of(&trials);
        let page = html(&table);
        for wanted in [
            "TARGETS MISSED",
            "<svg ",
            "<td>no-fsync</td><td>append, power-failure</td><td>1 of 1</td><td>3.0 s</td><td>300</td>\
             <td>lost-write (1)</td><td>0 of 1</td><td>–</td><td>1 of 1</td>",
            "<td>default run</td><td>1</td><td>1</td><td>0</td>",
            "false positive: default run: key &lt;k&gt; was read as 1",
        ] {
            assert!(page.contains(wanted), "{wanted}:\n{page}");
        }
        assert!(page.contains(&Escaped(table.figures().in_words()).to_string()));
        let met = html(&Table::of(&[
            caught(Against::Preset, 1),
            caught(Against::Default, 1),
        ]));
        assert!(met.contains("TARGETS MET"), "{met}");
    }
}
