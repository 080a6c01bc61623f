//! Removes the links in a bundled HTML page that point to files which the bundle omits.

use std::fs;
use std::io;
use std::path::Path;

/// How Ordeal's pages begin a link.
const START: &str = "<a href=\"";

/// Replaces each link to a missing file by its text. The page never grows, so the bundle stays within its cap.
pub(super) fn remove_broken(page: &Path) -> io::Result<()> {
    let Ok(html) = String::from_utf8(fs::read(page)?) else {
        return Ok(());
    };
    let is_broken = |target: &str| {
        let file = target.split_once('#').map_or(target, |(file, _)| file);
        !file.is_empty() && !page.with_file_name(file).exists()
    };
    let mut parts = html.split(START);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once("\">") {
            Some((target, rest)) if is_broken(target) => {
                result += &rest.replacen("</a>", "", 1);
            }
            _ => result.extend([START, part]),
        }
    }
    fs::write(page, result)
}
