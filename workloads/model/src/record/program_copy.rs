//! The copy of a workload program in a run's folder, with which the run can be checked again.

use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};

use crate::system::ProgramCommand;

const FOLDER: &str = "workload";
const COMMAND: &str = "workload.json";
/// A larger file is not copied, and keeps its path.
const LARGEST: u64 = 16 << 20;
/// File extensions of scripts, which may import other files.
const SCRIPTS: [&str; 6] = ["js", "lua", "pl", "py", "rb", "sh"];

/// Writes `command` to the folder of a run, with the files that it names below its working directory.
pub fn keep(command: &ProgramCommand, run: &Path) -> Result<()> {
    let (mut kept, folder) = (command.clone(), run.join(FOLDER));
    fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    for (place, word) in kept.words.iter_mut().enumerate() {
        let path = command.dir.join(&*word);
        let is_from_path = place == 0 && !word.contains('/');
        let Some(file) = path
            .metadata()
            .ok()
            .filter(|file| file.is_file() && !is_from_path)
        else {
            continue;
        };
        let is_below = |relative: &&Path| relative.components().all(|part| part != Component::ParentDir);
        let relative = path.strip_prefix(&command.dir).ok().filter(is_below);
        let Some(relative) = relative.filter(|_| file.len() <= LARGEST) else {
            *word = path.to_string_lossy().into_owned();
            continue;
        };
        for file in with_its_kind(&path) {
            let copy = folder
                .join(relative)
                .with_file_name(file.file_name().unwrap_or_default());
            (fs::create_dir_all(copy.parent().unwrap_or(&folder)))
                .and_then(|()| fs::copy(&file, &copy))
                .with_context(|| format!("cannot copy {} to {}", file.display(), copy.display()))?;
        }
        *word = format!("./{}", relative.display());
    }
    super::folder::write_whole(&run.join(COMMAND), &serde_json::to_vec_pretty(&kept)?)
}

/// The command of the copy in the folder of a run.
pub fn open(run: &Path) -> Result<ProgramCommand> {
    let path = run.join(COMMAND);
    let read = || anyhow::Ok(serde_json::from_slice::<ProgramCommand>(&fs::read(&path)?)?);
    let mut command = read().with_context(|| format!("cannot read {}", path.display()))?;
    command.dir = std::path::absolute(run.join(FOLDER))?;
    Ok(command)
}

/// A file and, if it is a script, the sibling scripts with the same extension, which it may import.
pub fn with_its_kind(path: &Path) -> Vec<PathBuf> {
    let mut files = vec![path.to_owned()];
    let ending = path.extension().and_then(|ending| ending.to_str());
    if let (Some(folder), Some(ending)) = (path.parent(), ending.filter(|ending| SCRIPTS.contains(ending))) {
        let beside = fs::read_dir(folder).into_iter().flatten().flatten();
        let alike = beside
            .map(|entry| entry.path())
            .filter(|file| file.extension().is_some_and(|other| other == ending));
        // Skip unreadable files: the system under test cannot read them either.
        files.extend(alike.filter(|file| file.is_file() && fs::File::open(file).is_ok()));
    }
    files
}
