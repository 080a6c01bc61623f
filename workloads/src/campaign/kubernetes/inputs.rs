//! The user's files that are sent with a Job: system files, the files that they name, and fault plans.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use nemesis::backend::kubernetes::PodsError;
use ordeal_cluster::sha256;
use ordeal_model::{System, SystemFiles, files_in, normalized, replace_word};
use toml::Value;

use super::archive::Packer;
use super::protocol::{SPEC, Spec, in_pod};

/// The maximum size of the archive. It is stored in Secrets, and so in the cluster's etcd.
const MOST_BYTES: usize = 16_000_000;
/// If the files total more bytes than this, they are refused without an attempt to compress them.
const MOST_UNPACKED: u64 = 20 * MOST_BYTES as u64;

#[derive(Debug, Default)]
pub(crate) struct Inputs {
    /// The working directory.
    pub(super) directory: PathBuf,
    /// The files to send, by absolute path.
    pub(super) files: BTreeSet<PathBuf>,
    /// The SHA-256 of each file.
    pub(crate) digests: BTreeMap<String, String>,
    /// The text of each system file, with the absolute paths of travelling files changed to those in a pod.
    pub(super) systems: BTreeMap<PathBuf, String>,
    /// The variables that `password_env` names.
    pub(super) env: BTreeMap<String, String>,
    /// The values of `--system` and `--plan` in a pod.
    relocated: BTreeMap<String, String>,
}

impl Inputs {
    /// The files for these values of `--system` and `--plan`, and those of `--send`.
    pub(crate) fn collect(
        systems: &[&str],
        plan: Option<&Path>,
        send: &[PathBuf],
    ) -> Result<Self, PodsError> {
        Self::read(systems, plan, send).map_err(|error| PodsError::Unusable(format!("{error:#}")))
    }

    fn read(systems: &[&str], plan: Option<&Path>, send: &[PathBuf]) -> Result<Self> {
        let mut inputs = Self {
            directory: std::env::current_dir().context("cannot find the working directory")?,
            ..Self::default()
        };
        for system in systems.iter().collect::<BTreeSet<_>>() {
            inputs.add_system(system)?;
        }
        if let Some(plan) = plan {
            let path = normalized(&inputs.directory.join(plan));
            inputs.relocated.insert(plan.display().to_string(), in_pod(&path));
            inputs.files.insert(path);
        }
        for typed in send {
            let path = normalized(&inputs.directory.join(typed));
            match path
                .metadata()
                .with_context(|| format!("--send {}", typed.display()))?
            {
                metadata if metadata.is_dir() => inputs.files.extend(files_in(&path)?),
                _ => inputs.files.extend([path]),
            }
        }
        inputs.require_size()?;
        let digest = |path: &PathBuf| Ok((path.display().to_string(), sha256(path)?));
        inputs.digests = inputs.files.iter().map(digest).collect::<Result<_>>()?;
        Ok(inputs)
    }

    /// What this value of `--system` or `--plan` is in a pod.
    pub(crate) fn relocate(&self, value: &str) -> String {
        self.relocated.get(value).map_or(value, String::as_str).to_owned()
    }

    /// The archive that travels with the Job.
    pub(super) fn pack(&self, spec: &Spec) -> Result<Vec<u8>> {
        let mut packer = Packer::new(Vec::new());
        packer.add_bytes(Path::new(SPEC), &serde_json::to_vec(spec)?)?;
        for path in &self.files {
            let name = PathBuf::from(format!("files{}", path.display()));
            match self.systems.get(path) {
                Some(text) => packer.add_bytes(&name, text.as_bytes())?,
                None => packer.add_file(&name, path)?,
            }
        }
        let archive = packer.finish()?;
        match archive.len() <= MOST_BYTES {
            true => Ok(archive),
            false => self.too_large(),
        }
    }

    fn require_size(&self) -> Result<()> {
        match self.files.iter().map(|path| size(path)).sum::<u64>() <= MOST_UNPACKED {
            true => Ok(()),
            false => self.too_large(),
        }
    }

    fn too_large<T>(&self) -> Result<T> {
        let limit = MOST_BYTES / 1_000_000;
        let Some(largest) = self.files.iter().max_by_key(|path| size(path)) else {
            bail!("the list of runs exceeds {limit} MB when compressed; use fewer --runs");
        };
        bail!(
            "the {} files that travel with the Job exceed {limit} MB when compressed, and the largest is {} ({} MB); \
             add it to the image instead (docs/kubernetes.md)",
            self.files.len(),
            largest.display(),
            size(largest) / 1_000_000
        )
    }

    fn add_system(&mut self, typed: &str) -> Result<()> {
        let system = System::find(typed)?;
        let (Some(here), Some(file)) = (&system.here, &system.file) else {
            return Ok(());
        };
        let name = typed.rsplit('/').next().unwrap_or(typed);
        self.relocated.insert(typed.to_owned(), in_pod(&here.join(name)));
        let (name, variant) = name.rsplit_once(':').unwrap_or((name, ""));
        let mut text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let mut document: toml::Table = toml::from_str(&text)?;
        document.remove("external");
        let found = SystemFiles::find(&Value::Table(document), variant, here, &self.directory)?;
        for word in found.unportable.keys().filter(|word| word.starts_with('/')) {
            text = replace_word(&text, word, &in_pod(Path::new(word)));
        }
        self.files.extend(found.files);
        self.env.extend(found.env);
        self.files.insert(here.join(name));
        self.systems.insert(here.join(name), text);
        Ok(())
    }
}

fn size(path: &Path) -> u64 {
    path.metadata().map_or(0, |metadata| metadata.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_that_a_system_file_names_travel_and_no_others() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().canonicalize().expect("there");
        let travelling = [
            "lib/shared.jar",
            "my system/absolute.conf",
            "my system/client.py",
            "my system/conf/a/node.conf",
            "my system/fast.conf",
            "my system/helper.py",
            "my system/package/__init__.py",
            "my system/s.toml",
            "my system/setup.sh",
            "sent/a",
        ];
        let staying = [
            "my system/notes",
            "my system/slow.conf",
            "my system/store/t/1/results.json",
            "in-image",
        ];
        for name in travelling.iter().chain(&staying) {
            fs::create_dir_all(root.join(name).parent().expect("it has one")).expect("made");
            fs::write(root.join(name), "").expect("written");
        }
        let (absolute, in_image) = (root.join("my system/absolute.conf"), root.join("in-image"));
        let text = format!(
            r#"
            name = "s"
            about = "my notes"
            driver = "program"
            params = {{ speed = "slow" }}
            variant.fast = {{ about = "fast", params = {{ speed = "fast" }} }}
            [node]
            command = ["sh", "store", "--conf={{here}}/conf", "{{here}}/{{speed}}.conf", "{{here}}/../lib/shared.jar", {absolute:?}, {in_image:?}]
            before_start = "cd {{here}} && ./setup.sh"
            port = 1
            [client]
            command = ["python3", "{{here}}/client.py"]
            operations = ["get", "set"]
            "#
        );
        let file = root.join("my system/s.toml");
        fs::write(&file, text).expect("written");
        let typed = format!("{}:fast", file.display());
        let inputs = Inputs::collect(&[&typed, "etcd"], None, &[root.join("sent")]).expect("collected");
        assert_eq!(inputs.files, travelling.map(|name| root.join(name)).into());
        let sent = &inputs.systems[&file];
        assert!(
            sent.contains(&format!("{:?}, {in_image:?}", in_pod(&absolute))),
            "{sent}"
        );
        assert_eq!(inputs.relocate(&typed), format!("/ordeal/files{typed}"));
        assert_eq!(inputs.relocate("etcd"), "etcd");
    }

    #[test]
    fn a_file_that_is_too_large_or_missing_is_named() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().set_len(MOST_UNPACKED + 1).expect("grown");
        for (path, cause) in [
            (file.path(), "add it to the image"),
            (Path::new("/no/such"), "--send"),
        ] {
            let error = Inputs::collect(&[], None, &[path.to_owned()])
                .expect_err("refused")
                .to_string();
            assert!(
                error.contains(cause) && error.contains(&*path.to_string_lossy()),
                "{error}"
            );
        }
    }
}
