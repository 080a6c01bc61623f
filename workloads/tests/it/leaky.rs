//! Test helper: a project whose store quotes its secrets.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::program::{folder, said, workloads};

/// The contents of a file that the store is given.
pub(crate) const KEY: &str = "Q7kXw2LpZr9TbNc4VhYs8MdJf3GaUe6R";
/// A run of one node that ends after a few operations.
pub(crate) const LOAD: &str = "--system ./system.toml --nodes 1 --workload register --nemesis none --rate 200 \
                               --concurrency 2 --time-limit 1s";

pub(crate) struct Project(tempfile::TempDir);

impl Project {
    /// `node` has more lines for the table `[node]`.
    pub(crate) fn new(node: &str) -> Self {
        let project = Self(folder());
        project.write("leaky.py", include_str!("../mocks/leaky.py"));
        project.write("gossip", KEY);
        let system = format!(
            r#"name = "leaky"
ready.path = "/up"
[operation.get]
path = "/{{key}}"
rules = [{{ outcome = "ok", status = "200", value = "" }}, {{ outcome = "ok", status = "404", missing = true }}, {{ outcome = "fail", status = "503" }}]
[operation.set]
method = "PUT"
path = "/{{key}}"
body = "{{value}}"
rules = [{{ outcome = "ok", status = "200" }}, {{ outcome = "fail", status = "503" }}]
[node]
command = ["python3", "-S", "{{here}}/leaky.py", "{{address}}", "{{port}}", "{{here}}/gossip"]
port = 7100
{node}
"#
        );
        project.write("system.toml", &system);
        project
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).with_file_name("")).expect("made");
        fs::write(self.path(name), text).expect("written");
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = workloads(self.0.path());
        command.current_dir(&self.0).args(line.split_whitespace());
        command
    }

    /// Runs `workloads` in the project, and returns all that it printed.
    pub(crate) fn expect(&self, code: i32, line: &str) -> String {
        expect(code, &mut self.command(line))
    }
}

pub(crate) fn expect(expected: i32, command: &mut Command) -> String {
    let (code, out, errors) = said(&command.output().expect("starts"));
    assert_eq!(code, Some(expected), "{command:?}: {out}{errors}");
    out + &errors
}

/// The text of all files below `folder`, decompressed.
pub(crate) fn text_below(folder: &Path) -> String {
    let mut find = Command::new("find");
    expect(
        0,
        find.arg(folder).args("-type f -exec gzip -cdf {} +".split(' ')),
    )
}
