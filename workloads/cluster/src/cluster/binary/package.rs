//! The program of a workspace package: built by cargo when run under cargo, otherwise found beside `workloads`.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::cache::{Cache, StableProgram};
use super::cargo::{self, HEARTBEAT};
use super::{PLANTED, installed, sha256};

/// The file that marks cargo's target folder. It is missing if the folder existed before cargo used it.
const TAG: &str = "CACHEDIR.TAG";
/// The file that cargo leaves in a profile's folder.
const LOCK: &str = ".cargo-lock";

/// A package, and where its programs are.
#[derive(Debug)]
pub(super) struct Package {
    name: String,
    /// The folder of the running program.
    pub(super) beside: PathBuf,
    /// The path of cargo, if it started this process.
    cargo: Option<PathBuf>,
    /// The folder of the package that cargo is running. Other packages are built from there.
    from: Option<PathBuf>,
}

impl Package {
    /// The package of that name, beside the program that is running.
    pub(super) fn ours(name: &str) -> Result<Self> {
        let ourselves = env::current_exe().context("cannot find the path of this program")?;
        let beside = ourselves
            .parent()
            .context("this program's path has no parent directory")?;
        // Tests and benches run from target/<profile>/deps.
        let beside = if beside.ends_with("deps") {
            beside.parent().unwrap_or(beside)
        } else {
            beside
        };
        Ok(Self {
            name: name.to_owned(),
            beside: beside.to_owned(),
            cargo: env::var_os("CARGO").map(PathBuf::from),
            from: env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from),
        })
    }

    /// Cargo's target folder.
    fn target(&self) -> &Path {
        self.beside.parent().unwrap_or(&self.beside)
    }

    /// The name of our profile's folder: `debug`, `release` or `dist`.
    fn profile(&self) -> &str {
        let name = self.beside.file_name().and_then(|name| name.to_str());
        name.unwrap_or("release")
    }

    /// The profile as cargo's `--profile` takes it.
    fn cargo_profile(&self) -> &str {
        match self.profile() {
            "debug" => "dev",
            other => other,
        }
    }

    /// Where cargo puts the program.
    fn clean(&self) -> PathBuf {
        self.beside.join(&self.name)
    }

    /// Where the build with planted bugs is stored.
    fn planted(&self) -> PathBuf {
        self.target()
            .join("planted")
            .join(self.profile())
            .join(&self.name)
    }

    /// Returns a program that nodes can be started from for the whole run.
    ///
    /// In cargo's target folder this is a cached copy, because the original may be rebuilt at any time, even with planted
    /// bugs. An installed program is used in place, even if another project's cargo command started this process.
    pub(super) fn provide(&self, planted: bool) -> Result<StableProgram> {
        if !self.target().join(TAG).is_file() && !self.beside.join(LOCK).is_file() {
            let path = installed::find(&self.beside, &self.name, planted)?;
            let sha256 = sha256(&path)?;
            return Ok(StableProgram {
                path,
                sha256,
                in_use: None,
            });
        }
        let cache = Cache::open(&self.target().join("nodes").join(self.profile()))?;
        // The lock excludes concurrent builds, restores and copies.
        let alone = cache.alone(&format!("another `workloads` to finish building {}", self.name))?;
        let built = match &self.cargo {
            Some(cargo) if planted => self.build_planted(cargo)?,
            Some(cargo) => self.build(cargo, &[], &self.name).map(|()| self.clean())?,
            None => self.prebuilt(planted)?,
        };
        cache.keep(&built, &alone)
    }

    /// The program as an earlier cargo command left it.
    fn prebuilt(&self, planted: bool) -> Result<PathBuf> {
        let candidates = match planted {
            true => vec![self.planted(), self.beside.join(format!("{}-planted", self.name))],
            false => vec![self.clean()],
        };
        match candidates.iter().find(|path| path.is_file()) {
            Some(path) => Ok(path.clone()),
            None => bail!(
                "{} is not built; `cargo run --profile {} -p workloads` builds it",
                candidates[0].display(),
                self.cargo_profile()
            ),
        }
    }

    /// Builds the program with planted bugs, and returns its path.
    ///
    /// The build shares the target folder, so only the package itself is compiled again. It overwrites the clean
    /// program, which is put back afterwards. If that is interrupted, the planted program's version gives it away
    /// and it is refused wherever a clean one is required.
    fn build_planted(&self, cargo: &Path) -> Result<PathBuf> {
        let (clean, planted) = (self.clean(), self.planted());
        let (saved, part) = (planted.with_extension("clean"), planted.with_extension("part"));
        let cannot_write = || format!("cannot write {}", planted.display());
        fs::create_dir_all(planted.parent().unwrap_or(&planted)).with_context(cannot_write)?;
        let had_clean = clean.is_file();
        if had_clean {
            fs::copy(&clean, &saved).with_context(cannot_write)?;
        }
        let what = format!("{} with planted bugs", self.name);
        self.build(cargo, &["--features", PLANTED], &what)?;
        fs::copy(&clean, &part)
            .and_then(|_| fs::rename(&part, &planted))
            .and_then(|()| match had_clean {
                true => fs::rename(&saved, &clean),
                false => fs::remove_file(&clean),
            })
            .with_context(cannot_write)?;
        Ok(planted)
    }

    fn build(&self, cargo: &Path, features: &[&str], what: &str) -> Result<()> {
        let mut command = Command::new(cargo);
        command
            .args([
                "build",
                "--package",
                &self.name,
                "--profile",
                self.cargo_profile(),
            ])
            .arg("--target-dir")
            .arg(self.target())
            .args(features);
        if let Some(from) = &self.from {
            command.current_dir(from);
        }
        cargo::build(command, what, HEARTBEAT, |line| nemesis::complain!("{line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::time::{Duration, Instant};

    /// A mock cargo, whose output program prints how it was built. A build with planted bugs stays in place until
    /// the file `go` is created.
    const CARGO: &str = r#"#!/bin/sh
        while [ $# -gt 0 ]; do
            case $1 in --target-dir) target=$2 ;; --features) features=$2 ;; esac
            shift
        done
        mkdir -p $target/debug
        printf '#!/bin/sh\necho "kvnode 1 %s %s"\n' "$features" "$(cat $target/source)" >$target/kvnode.new
        chmod +x $target/kvnode.new
        mv $target/kvnode.new $target/debug/kvnode
        echo "$features" >>$target/builds
        if [ -n "$features" ]; then while [ ! -e $target/go ]; do sleep 0.01; done; fi
    "#;
    /// Longer than anything here takes, even on a busy machine.
    const PATIENCE: Duration = Duration::from_secs(60);

    struct Place(tempfile::TempDir);

    impl Place {
        fn new() -> Self {
            let place = Self(tempfile::tempdir().expect("a folder"));
            place.write("cargo", CARGO);
            place.write("source", "first");
            place.write(TAG, "");
            fs::set_permissions(place.path("cargo"), fs::Permissions::from_mode(0o755)).expect("allowed");
            place
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn write(&self, name: &str, text: &str) {
            fs::write(self.path(name), text).expect("written");
        }

        fn package(&self) -> Package {
            Package {
                name: "kvnode".to_owned(),
                beside: self.path("debug"),
                cargo: Some(self.path("cargo")),
                from: None,
            }
        }
    }

    fn says(program: &StableProgram) -> String {
        let output = Command::new(&program.path).output().expect("it starts");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    #[test]
    fn whoever_wants_the_clean_program_never_gets_the_one_with_bugs_that_lies_in_its_place() {
        let place = Place::new();
        let package = place.package();
        package.provide(false).expect("built");
        fs::remove_file(place.path("builds")).expect("removed");
        std::thread::scope(|scope| {
            let planted = scope.spawn(|| package.provide(true).expect("built"));
            let deadline = Instant::now() + PATIENCE;
            while !place.path("builds").exists() {
                assert!(Instant::now() < deadline, "nothing is built");
                std::thread::yield_now();
            }
            // The planted build now occupies the clean program's path. Request the clean one twice: once through
            // cargo, and once without it.
            let through_cargo = scope.spawn(|| package.provide(false).expect("built"));
            let found = Package {
                cargo: None,
                ..place.package()
            };
            let without = scope.spawn(move || found.provide(false).expect("found"));
            std::thread::sleep(Duration::from_millis(100));
            let both_wait = !through_cargo.is_finished() && !without.is_finished();
            place.write("go", "");
            assert!(both_wait, "somebody took what lay there");
            for clean in [through_cargo, without] {
                assert_eq!(says(&clean.join().expect("provided")), "kvnode 1  first");
            }
            let planted = planted.join().expect("provided");
            assert_eq!(says(&planted), "kvnode 1 planted-bugs first");
        });
    }

    #[test]
    fn what_runs_stays_what_it_was_when_it_is_built_anew() {
        let place = Place::new();
        let package = place.package();
        let first = package.provide(false).expect("built");
        place.write("source", "second");
        let second = package.provide(false).expect("built");
        assert_eq!(says(&first), "kvnode 1  first");
        assert_eq!(says(&second), "kvnode 1  second");
        assert_eq!(package.provide(false).expect("built").path, second.path);
    }

    #[test]
    fn the_planted_program_is_built_without_the_clean_one() {
        let place = Place::new();
        place.write("go", "");
        let planted = place.package().provide(true).expect("built");
        assert_eq!(says(&planted), "kvnode 1 planted-bugs first");
        let builds = fs::read_to_string(place.path("builds")).expect("read");
        assert_eq!(builds, "planted-bugs\n");
        let without_cargo = Package {
            cargo: None,
            ..place.package()
        };
        let error = without_cargo.provide(false).expect_err("not built").to_string();
        assert!(error.contains("-p workloads` builds it"), "{error}");
    }

    #[test]
    fn an_installed_program_is_used_in_place_even_under_cargo() {
        let place = Place::new();
        fs::remove_file(place.path(TAG)).expect("removed");
        let package = place.package();
        fs::create_dir(place.path("debug")).expect("made");
        place.write("debug/kvnode", "a program");
        let program = package.provide(false).expect("found");
        assert_eq!(program.path, place.path("debug/kvnode"));
        assert!(!place.path("nodes").exists());
    }
}
