//! Finds `ordeal-drivers`, the program with the SQL and gRPC clients, or builds it in a checkout.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, Result, bail};
use nemesis::os::search_path::{find_file, path_folders};

use super::cargo::{self, HEARTBEAT};
use super::installed;
use super::package::Package;
use nemesis::os::shell::quoted;

pub(super) const NAME: &str = "ordeal-drivers";

/// The program's path. The first call may build it, and so must come before the lab is entered, which has no network.
///
/// # Errors
/// When it cannot be found or built; the message says how to install it.
pub fn drivers() -> Result<PathBuf> {
    static FOUND: OnceLock<PathBuf> = OnceLock::new();
    if let Some(path) = FOUND.get() {
        return Ok(path.clone());
    }
    let search = DriverPlaces {
        bin: Package::ours(NAME)?.beside,
        path: path_folders(),
        cargo: env::var_os("CARGO").map_or_else(|| "cargo".into(), PathBuf::from),
        package: env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from),
    };
    let path = search.run()?;
    Ok(FOUND.get_or_init(|| path).clone())
}

/// Where to look.
struct DriverPlaces {
    /// The folder of the running program.
    bin: PathBuf,
    path: Vec<PathBuf>,
    cargo: PathBuf,
    /// The folder of the package that cargo is running, if it is.
    package: Option<PathBuf>,
}

impl DriverPlaces {
    fn run(&self) -> Result<PathBuf> {
        if let Some(found) = find_file(NAME, std::iter::once(&self.bin).chain(&self.path)) {
            return Ok(std::path::absolute(found)?);
        }
        // Cargo's target folder, or the root of an installation.
        let root = self.bin.parent().unwrap_or(&self.bin);
        let sources = self
            .package
            .iter()
            .cloned()
            .chain([root.with_file_name("workloads")]);
        let mut manifests = sources.map(|workloads| workloads.join("drivers/Cargo.toml"));
        if let Some(manifest) = manifests.find(|manifest| is_ours(manifest)) {
            return self.build(&manifest, &root.join("drivers"));
        }
        let missing = format!("{NAME} is not installed in {} or on PATH", self.bin.display());
        match installed::source(root, NAME, "workloads/drivers") {
            Some(source) => bail!(
                "{missing}; install it with: cargo install --locked {source} --root {}",
                quoted(&root.to_string_lossy())
            ),
            None => bail!(
                "{missing}; copy it there from the release archive, or run this in a checkout: cargo install \
                 --locked --path workloads/drivers"
            ),
        }
    }

    fn build(&self, manifest: &Path, target: &Path) -> Result<PathBuf> {
        let mut command = Command::new(&self.cargo);
        command
            .args(["build", "--locked", "--manifest-path"])
            .arg(manifest);
        command.arg("--target-dir").arg(target);
        cargo::build(command, NAME, HEARTBEAT, |line| nemesis::complain!("{line}"))
            .with_context(|| format!("{NAME} is not installed, and building it failed"))?;
        Ok(target.join("debug").join(NAME))
    }
}

/// Whether `manifest` is that of `ordeal-drivers`. Another project's `drivers` folder must not be built.
fn is_ours(manifest: &Path) -> bool {
    std::fs::read_to_string(manifest).is_ok_and(|text| text.contains(&format!("name = \"{NAME}\"")))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn it_is_taken_from_beside_then_from_path_then_built_then_explained() {
        let folder = tempfile::tempdir().expect("a folder");
        let at = |path: &str| folder.path().join(path);
        let write = |path: &str, text: &str| {
            fs::create_dir_all(at(path).parent().expect("a parent")).expect("created");
            fs::write(at(path), text).expect("written");
        };
        let find = |cargo: &str| {
            let search = DriverPlaces {
                bin: at("target/release"),
                path: vec![at("path")],
                cargo: cargo.into(),
                package: None,
            };
            search.run().map_err(|error| format!("{error:#}"))
        };
        let error = |cargo| find(cargo).expect_err("it is missing");
        write("workloads/drivers/Cargo.toml", "name = \"other\"");
        assert!(error("true").contains("from the release archive"));
        write(
            "target/.crates.toml",
            "[v1]\n\"workloads 0.1.0 (path+file:///src/workloads)\" = []",
        );
        assert!(error("true").contains("cargo install --locked --path /src/workloads/drivers --root "));
        write("workloads/drivers/Cargo.toml", "name = \"ordeal-drivers\"");
        assert!(error("false").contains("building it failed"));
        assert_eq!(find("true"), Ok(at("target/drivers/debug/ordeal-drivers")));
        for path in ["path/ordeal-drivers", "target/release/ordeal-drivers"] {
            write(path, "");
            assert_eq!(find("false"), Ok(at(path)));
        }
    }
}
