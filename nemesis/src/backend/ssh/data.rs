//! The data directory of a remote node: which paths are refused, and which files below it a fault may touch.

use std::io;
use std::path::{Path, PathBuf};

use super::connection::Line;
use crate::os::shell::quoted;

/// Directories that hold more than one program's data. Those above them are refused too.
const SYSTEM: [&str; 18] = [
    "/bin",
    "/boot",
    "/dev/shm",
    "/etc",
    "/home",
    "/lib",
    "/lib64",
    "/opt",
    "/proc",
    "/run",
    "/sbin",
    "/sys",
    "/tmp",
    "/usr/bin",
    "/usr/lib",
    "/usr/local",
    "/var/lib",
    "/var/log",
];

/// Prints the resolved home folders of root, the login user and every person, and the mount points. A service's account
/// is left out, because its home is often its data directory.
const SURVEY: &str = r#"{ echo "$HOME"; { getent passwd || cat /etc/passwd; } |
    awk -F: -v me="$SUDO_USER" '$3 == 0 || $1 == me || ($3 >= 1000 && $7 !~ /(nologin|false)$/) { print $6 }'
} 2>/dev/null | while IFS= read -r home; do [ -z "$home" ] || echo "home $(readlink -f "$home")"; done
awk '{ print "mount " $2 }' /proc/self/mounts"#;

/// A data directory that faults may damage.
#[derive(Debug)]
pub(super) struct DataDir {
    /// Its path without links.
    path: PathBuf,
    /// The mount points below it.
    mounts: Vec<PathBuf>,
}

impl DataDir {
    /// Examines `path` on a machine, changing nothing. A refusal is an error of the kind `InvalidInput`.
    pub(super) fn examine(line: &Line, path: &str) -> io::Result<Self> {
        require_safe(Path::new(path), &[])?;
        let script = format!(
            "(cd -P {} && echo \"path $(pwd -P)\") && {{ {SURVEY}\n}}",
            quoted(path)
        );
        Self::parse(&line.script(&script)?)
    }

    fn parse(survey: &str) -> io::Result<Self> {
        let values = |kind: &'static str| survey.lines().filter_map(move |line| line.strip_prefix(kind));
        let path = PathBuf::from(values("path ").next().unwrap_or_default());
        require_safe(&path, &values("home ").collect::<Vec<_>>())?;
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let decode = |text: &str| {
            escapes
                .iter()
                .fold(text.to_owned(), |text, (code, c)| text.replace(code, c))
        };
        let mounts = values("mount ").map(decode).map(PathBuf::from);
        let mounts = mounts
            .filter(|mount| mount.starts_with(&path) && *mount != path)
            .collect();
        Ok(Self { path, mounts })
    }

    /// The start of a `find` command that selects everything below the directory, except mounts and the folders that
    /// lead to them. `-xdev` alone would enter a bind mount of the same device.
    pub(super) fn find(&self) -> String {
        let mut command = format!("find {} -xdev -mindepth 1", quoted(&self.path.to_string_lossy()));
        let pattern = |path: &Path| {
            let escape = |text: String, c: char| text.replace(c, &format!("\\{c}"));
            "\\*?[".chars().fold(path.display().to_string(), escape)
        };
        for mount in &self.mounts {
            let folders = mount.ancestors().take_while(|folder| *folder != self.path);
            for spared in folders.map(pattern).chain([pattern(mount) + "/*"]) {
                command += &format!(" ! -path {}", quoted(&spared));
            }
        }
        command
    }

    /// What a wipe deletes and keeps, a line for each.
    pub(super) fn wipe_lines(&self) -> Vec<String> {
        let keep =
            |mount: &PathBuf| format!("keep {}: another file system is mounted there", mount.display());
        let delete = format!("delete everything in {}", self.path.display());
        [delete].into_iter().chain(self.mounts.iter().map(keep)).collect()
    }
}

fn require_safe(path: &Path, homes: &[&str]) -> io::Result<()> {
    let holds = |others: &[&str]| others.iter().any(|other| Path::new(other).starts_with(path));
    let why = if path.is_relative() {
        "is not an absolute path"
    } else if holds(&SYSTEM) {
        "is a system directory"
    } else if holds(homes) || holds(&["/root"]) || path.parent() == Some(Path::new("/home")) {
        "is or contains a home folder"
    } else {
        return Ok(());
    };
    let message = format!("the data directory `{}` {why}", path.display());
    Err(io::Error::new(io::ErrorKind::InvalidInput, message))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn data_directory_is_never_the_root_a_home_or_relative() {
        let parse =
            |path: &str| DataDir::parse(&format!("path {path}\nhome /srv/people/ann\nhome \nmount /\n"));
        for (why, paths) in [
            (
                "absolute",
                &["", ".", "data", "~", "~/data", "$HOME", "-delete"][..],
            ),
            ("system", &["/", "//", "/.", "/var", "/var/lib/", "/home", "/usr"]),
            (
                "home folder",
                &["/root", "/home/bo/", "/srv/people/ann", "/srv/people"],
            ),
        ] {
            for path in paths {
                let error = parse(path).expect_err(path).to_string();
                assert!(error.contains(why), "{error}");
            }
        }
        for path in [
            "/data",
            "/var/lib/etcd",
            "/home/bo/n1",
            "/srv/people/ann/n1",
            "/srv/peo",
        ] {
            assert!(parse(path).is_ok(), "{path}");
        }
    }

    #[test]
    fn find_leaves_out_mounts_and_the_folders_above_them() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().display();
        for name in ["a/back up[1]/old", "a/wal"] {
            fs::create_dir_all(folder.path().join(name)).expect("made");
        }
        let survey = format!("path {root}\nmount /\nmount {root}\nmount {root}/a/back\\040up[1]\n");
        let find = DataDir::parse(&survey).expect("allowed").find();
        let found = std::process::Command::new("sh")
            .args(["-c", &find])
            .output()
            .expect("sh");
        assert_eq!(String::from_utf8_lossy(&found.stdout), format!("{root}/a/wal\n"));
    }
}
