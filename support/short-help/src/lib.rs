//! Renders `-h` for Ordeal's programs: the flags that a new user needs, one line each, and a few examples. Also
//! shortens their usage errors to one line.
//!
//! `--help` is rendered by clap, and lists every flag. Both `-h` and `--help` use the help texts of the clap
//! definitions.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, Command};

/// The maximum number of flags in one command's short help.
const MOST_FLAGS: usize = 20;
const MOST_EXAMPLES: usize = 4;
/// The width of a line, in characters.
const WIDTH: usize = 115;

/// A program's settings for `-h`, which supplement the help texts from clap.
#[derive(Debug, Clone, Copy)]
pub struct ShortHelp {
    /// Pairs of a command name and the space-separated flags to show, for commands that have too many flags to show
    /// all. Any other command shows the flags that are not under a custom help heading.
    pub flags: &'static [(&'static str, &'static str)],
    /// Pairs of an argument's name and a shorter help text, for arguments whose first sentence does not fit in a line.
    pub texts: &'static [(&'static str, &'static str)],
    /// Examples for the commands whose help has none.
    pub examples: &'static [&'static str],
}

impl ShortHelp {
    /// Returns the short help if clap returned `error` because the user passed `-h`. `words` is the command line,
    /// including the program's name.
    pub fn of(
        &self,
        error: &clap::Error,
        mut program: Command,
        words: impl IntoIterator<Item = OsString>,
    ) -> Option<String> {
        let words = Vec::from_iter(words.into_iter().map(|word| word.to_string_lossy().into_owned()));
        let at = words.iter().position(|word| word == "-h" || word == "--help")?;
        (error.kind() == ErrorKind::DisplayHelp && words[at] == "-h").then(|| {
            program.build();
            self.render(&descend(&program, words[..at].iter().map(String::as_str)))
        })
    }

    /// Checks the short help of the program and its subcommands, and returns the problems found. Each program has a
    /// test that calls this.
    pub fn problems(&self, mut program: Command) -> Vec<String> {
        let refused = self.examples.iter().filter_map(|example| {
            let error = program.clone().try_get_matches_from(example.split(' ')).err()?;
            Some(format!("{example}: {error}"))
        });
        let mut problems = Vec::from_iter(refused);
        program.build();
        let mut paths = vec![vec![&program]];
        while let Some(path) = paths.pop() {
            let (command, text) = (path[path.len() - 1], self.render(&path));
            let mut report = |problem: &str| problems.push(format!("{}: {problem}", full_name(&path)));
            let listed = self.listed(command).map(|names| names.split(' ').count());
            let count = self.flags(command).len();
            if count > MOST_FLAGS || listed.is_some_and(|listed| listed != count) {
                report("too many flags, or one that does not exist");
            }
            if self.examples(&path).is_empty() {
                report("no example");
            }
            text.lines()
                .filter(|line| line.chars().count() > WIDTH)
                .for_each(report);
            let children = subcommands(command).filter(|child| child.get_name() != "help");
            paths.extend(children.map(|child| [&path[..], &[child]].concat()));
        }
        problems
    }

    fn listed(&self, command: &Command) -> Option<&str> {
        let entry = self.flags.iter().find(|(name, _)| *name == command.get_name());
        entry.map(|(_, flags)| *flags)
    }

    fn flags<'a>(&self, command: &'a Command) -> Vec<&'a Arg> {
        let all = || {
            command
                .get_arguments()
                .filter(|arg| !arg.is_positional() && !arg.is_hide_set())
        };
        match self.listed(command) {
            Some(names) => (names.split(' '))
                .filter_map(|name| all().find(|arg| arg.get_long() == Some(name)))
                .collect(),
            None => all()
                .filter(|arg| arg.get_help_heading().is_none() && arg.get_long() != Some("help"))
                .collect(),
        }
    }

    /// Returns the examples for the last command in `path`, which leads from the program to a subcommand. They come
    /// from the help of that command and its parents, and then from `self.examples`.
    fn examples(&self, path: &[&Command]) -> Vec<String> {
        let helps = Vec::from_iter(path.iter().rev().map(|command| after_help(command)));
        let lines = helps.iter().flat_map(|help| help.lines().map(str::trim));
        let mut examples = Vec::new();
        for line in lines.chain(self.examples.iter().copied()) {
            // An example may be followed by two spaces and a comment. Drop the comment.
            let example = line.split("  ").next().unwrap_or_default().to_owned();
            let reached = full_name(&descend(path[0], example.split(' '))) + " ";
            let is_own =
                example.starts_with(path[0].get_name()) && reached.starts_with(&(full_name(path) + " "));
            if is_own && !example.ends_with('\\') && !examples.contains(&example) {
                examples.push(example);
            }
        }
        examples.truncate(MOST_EXAMPLES);
        examples
    }

    /// Formats the help line for `arg`, with its name padded to a width of `column`.
    fn line(&self, arg: &Arg, column: usize) -> String {
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let key = arg.get_long().unwrap_or(arg.get_id().as_str());
        let own = self
            .texts
            .iter()
            .find(|(name, _)| *name == key)
            .map(|(_, text)| *text);
        let text = summary(&help, WIDTH - column - 4).or(own).unwrap_or(&help);
        let line = format!("\n  {:column$}  {text}", name(arg));
        let is_shown = arg.get_action().takes_values() && !arg.is_hide_default_value_set();
        let default = arg.get_default_values().first().filter(|_| is_shown);
        let default = default.map(|value| format!(" [default: {}]", value.to_string_lossy()));
        let default = default
            .filter(|it| line.len() + it.len() <= WIDTH)
            .unwrap_or_default();
        line + &default
    }

    fn render(&self, path: &[&Command]) -> String {
        let command = path[path.len() - 1];
        let about = |command: &Command, room| {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            summary(&about, room).unwrap_or(&about).to_owned()
        };
        let mut parts = vec![about(command, WIDTH), command.clone().render_usage().to_string()];
        if let Some(column) = subcommands(command).map(|it| it.get_name().len()).max() {
            let line =
                |it: &Command| format!("\n  {:column$}  {}", it.get_name(), about(it, WIDTH - column - 4));
            parts.push(format!(
                "Commands:{}",
                String::from_iter(subcommands(command).map(line))
            ));
        }
        let positionals = command.get_positionals().filter(|arg| !arg.is_hide_set());
        for (heading, args) in [
            ("Arguments", positionals.collect()),
            ("Options", self.flags(command)),
        ] {
            if let Some(column) = args.iter().map(|arg| name(arg).len()).max() {
                let lines = args.iter().map(|arg| self.line(arg, column));
                parts.push(format!("{heading}:{}", String::from_iter(lines)));
            }
        }
        let help = after_help(command);
        parts.extend(
            help.lines()
                .filter(|line| line.starts_with("Exit codes") && line.ends_with('.'))
                .map(str::to_owned),
        );
        parts.push(format!("Examples:\n  {}", self.examples(path).join("\n  ")));
        parts.push(format!(
            "`{} --help` describes all flags in full.\n",
            full_name(path)
        ));
        parts.join("\n\n")
    }
}

/// Returns the path from `program` to the subcommand that the command line `words` selects.
fn descend<'a, 'b>(program: &'a Command, words: impl Iterator<Item = &'b str>) -> Vec<&'a Command> {
    let mut path = vec![program];
    for word in words.skip(1) {
        path.extend(path[path.len() - 1].find_subcommand(word));
    }
    path
}

fn full_name(path: &[&Command]) -> String {
    Vec::from_iter(path.iter().map(|command| command.get_name())).join(" ")
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|child| !child.is_hide_set())
}

fn after_help(command: &Command) -> String {
    let help = command.get_after_help().or(command.get_after_long_help());
    help.map(ToString::to_string).unwrap_or_default()
}

fn name(arg: &Arg) -> String {
    let short = arg.get_short().map(|letter| format!("-{letter}, "));
    format!("{}{arg}", short.unwrap_or_default())
}

/// Returns as many whole sentences of `help` as fit in `room` bytes. If none fits, cuts the first one before its
/// examples ("such as", "as in"). Returns `None` if that does not fit either.
fn summary(help: &str, room: usize) -> Option<&str> {
    let help = help.split(" [default").next()?;
    let before = |mark: &str| help.rmatch_indices(mark).map(|(at, _)| at).find(|at| *at <= room);
    let end = Some(help.len())
        .filter(|end| *end <= room)
        .or(before(". ").max(before("; ")))
        .or(before(", such as").or(before(", as in")));
    Some(&help[..end?])
}

/// Formats a clap error as one line, without the usage text.
pub fn one_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let parts = text
        .lines()
        .map(str::trim)
        .take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more information"))
        .filter(|line| !line.is_empty());
    let line = parts.collect::<Vec<_>>().join("; ");
    // Clap introduces a multi-line list with a colon, which needs no separator after it.
    line.trim_start_matches("error: ").replace(":; ", ": ")
}
