//! Backup storage: `file:///FOLDER` or `s3://BUCKET/PREFIX`.
//!
//! Credentials come only from the environment (`AWS_ACCESS_KEY_ID` and related variables) and are never
//! written anywhere. Errors from the service are reduced to their code and message, so that they cannot leak
//! credentials.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::TryStreamExt;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};

use super::{FORMAT, MANIFEST, Manifest, SHARDED_FORMAT, SNAPSHOT, is_id, s3};
use crate::config::backup::StoreOptions;
use crate::env::fs;

/// An error from a backup location.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The URL is invalid, or a required option is missing.
    #[error("{0}")]
    Options(String),
    /// The store refused or could not be reached.
    #[error("{place}: {why}")]
    Refused {
        /// The object or folder.
        place: String,
        /// The store's error, and how to fix it.
        why: String,
    },
    /// A stored object is damaged.
    #[error("{place}: {what}")]
    Damaged {
        /// The object.
        place: String,
        /// What is wrong with it, and where.
        what: String,
    },
}

/// The contents of a backup location.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Listing {
    /// The backups, oldest first.
    pub backups: Vec<Manifest>,
    /// Folders without a manifest: uploads in progress or interrupted.
    pub unfinished: Vec<String>,
    /// Backups that have a manifest but are unusable, each with the reason.
    pub damaged: Vec<String>,
}

/// An open store.
#[derive(Debug, Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    root: Path,
    shown: String,
    /// The directory, if the store is local.
    folder: Option<PathBuf>,
}

impl Store {
    /// Opens the store without sending any request. A local folder must already exist.
    ///
    /// # Errors
    /// [`StoreError::Options`] says what is missing.
    pub fn open(options: &StoreOptions) -> Result<Store, StoreError> {
        let url = options.url.trim_end_matches('/');
        let wrong = |what: &str| StoreError::Options(format!("'{url}' {what}"));
        let (scheme, rest) = url
            .split_once("://")
            .ok_or_else(|| wrong("is not a backup location: use file:///FOLDER or s3://BUCKET/PREFIX"))?;
        if scheme != "file" && rest.contains('@') {
            // The URL is left out of the message, because it may contain a secret.
            let what = "a backup URL must not contain credentials: use s3://BUCKET/PREFIX and set \
                        AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
            return Err(StoreError::Options(what.to_owned()));
        }
        let shown = url.to_owned();
        match scheme {
            "file" if rest.starts_with('/') => {
                let objects = LocalFileSystem::new_with_prefix(rest)
                    .map_err(|_| wrong("is not an accessible directory: create it first"))?
                    .with_fsync(true);
                Ok(Store {
                    objects: Arc::new(objects),
                    root: Path::default(),
                    shown,
                    folder: Some(PathBuf::from(rest)),
                })
            }
            "file" => Err(wrong("must have an absolute path: file:///FOLDER")),
            "s3" => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                if bucket.is_empty() || bucket.contains([':', '?', '#']) {
                    return Err(wrong("must be s3://BUCKET/PREFIX"));
                }
                let root =
                    Path::parse(prefix).map_err(|error| wrong(&format!("has an invalid prefix: {error}")))?;
                let objects = options.service(bucket)?;
                Ok(Store {
                    objects,
                    root,
                    shown,
                    folder: None,
                })
            }
            _ => Err(wrong(
                "is not a backup location: use file:///FOLDER or s3://BUCKET/PREFIX",
            )),
        }
    }

    /// The URL for display, with `within` appended unless it is empty.
    pub fn shown(&self, within: &str) -> String {
        match within {
            "" => self.shown.clone(),
            within => format!("{}/{within}", self.shown),
        }
    }

    /// The folder of a sharded backup, as a store whose backups are the groups.
    pub(super) fn within(&self, id: &str) -> Store {
        Store {
            objects: self.objects.clone(),
            root: self.root.clone().join(id),
            shown: self.shown(id),
            folder: None,
        }
    }

    /// The underlying object store, and the path of one of a backup's objects.
    pub(super) fn object(&self, id: &str, name: &str) -> (&Arc<dyn ObjectStore>, Path) {
        (&self.objects, self.root.clone().join(id).join(name))
    }

    /// Wraps an error about the path `within`.
    pub(super) fn refused(&self, within: &str, error: &object_store::Error) -> StoreError {
        StoreError::Refused {
            place: self.shown(within),
            why: describe(error),
        }
    }

    fn damaged(&self, within: &str, what: impl Into<String>) -> StoreError {
        StoreError::Damaged {
            place: self.shown(within),
            what: what.into(),
        }
    }

    /// Writes the manifest, which marks the backup as complete.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn write_manifest(&self, manifest: &Manifest) -> Result<(), StoreError> {
        let (objects, path) = self.object(&manifest.id, MANIFEST);
        let text = serde_json::to_vec_pretty(manifest).expect("texts and numbers encode");
        objects
            .put(&path, text.into())
            .await
            .map(drop)
            .map_err(|error| self.refused(&format!("{}/{MANIFEST}", manifest.id), &error))
    }

    /// Reads the manifest of the backup `id`.
    ///
    /// # Errors
    /// If there is no such backup, or its format is unknown to this version.
    pub async fn manifest(&self, id: &str) -> Result<Manifest, StoreError> {
        self.manifest_if_there(id).await?.ok_or_else(|| {
            let what = "no such backup: see `kvnode backup list`";
            self.damaged(id, what)
        })
    }

    /// Reads the manifest of the backup `id`; `None` if it does not exist.
    async fn manifest_if_there(&self, id: &str) -> Result<Option<Manifest>, StoreError> {
        let (objects, path) = self.object(id, MANIFEST);
        let within = format!("{id}/{MANIFEST}");
        let got = async { objects.get(&path).await?.bytes().await };
        let bytes = match got.await {
            Ok(bytes) => bytes,
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(self.refused(&within, &error)),
        };
        let value: serde_json::Value = serde_json::from_slice(&bytes)
            .map_err(|error| self.damaged(&within, format!("invalid manifest: {error}")))?;
        let format = value["format"].as_u64().unwrap_or(0);
        if ![FORMAT, SHARDED_FORMAT].map(u64::from).contains(&format) {
            let what = format!(
                "the backup has format {format}, but this kvnode reads formats {FORMAT} and {SHARDED_FORMAT}: use the version that wrote it"
            );
            return Err(self.damaged(&within, what));
        }
        let manifest: Manifest = serde_json::from_value(value)
            .map_err(|error| self.damaged(&within, format!("invalid manifest: {error}")))?;
        match manifest.id == id {
            true => Ok(Some(manifest)),
            false => Err(self.damaged(&within, format!("the manifest belongs to backup {}", manifest.id))),
        }
    }

    /// Lists the complete, unfinished and damaged backups.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn list(&self) -> Result<Listing, StoreError> {
        let prefix = (!self.root.as_ref().is_empty()).then_some(&self.root);
        let found: Vec<_> = self
            .objects
            .list(prefix)
            .try_collect()
            .await
            .map_err(|error| self.refused("", &error))?;
        let mut listing = Listing::default();
        let (mut with_data, mut with_manifest) = (Vec::new(), Vec::new());
        for object in found {
            let parts: Vec<_> = match object.location.prefix_match(&self.root) {
                Some(parts) => parts.collect(),
                None => continue,
            };
            match &parts[..] {
                [id, name] if name.as_ref() == MANIFEST => with_manifest.push(id.as_ref().to_owned()),
                [id, name] if name.as_ref() == SNAPSHOT => with_data.push(id.as_ref().to_owned()),
                [id, _, name] if name.as_ref() == SNAPSHOT && is_id(id.as_ref()) => {
                    with_data.push(id.as_ref().to_owned());
                }
                _ => {}
            }
        }
        with_manifest.sort();
        for id in &with_manifest {
            match self.manifest_if_there(id).await {
                // Pruned since the listing was made.
                Ok(None) => {}
                Ok(Some(_)) if !with_data.contains(id) => {
                    listing
                        .damaged
                        .push(format!("{}: {SNAPSHOT} is missing", self.shown(id)));
                }
                Ok(Some(manifest)) => listing.backups.push(manifest),
                Err(StoreError::Damaged { place, what }) => listing.damaged.push(format!("{place}: {what}")),
                Err(error) => return Err(error),
            }
        }
        // Also list the local folder directly. The library hides the temporary file of an interrupted local upload, so
        // that upload would be missed.
        let folders = self
            .folder
            .iter()
            .flat_map(|folder| fs::list(folder).unwrap_or_default());
        let names = folders.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
        with_data.extend(names.filter(|name| is_id(name)));
        with_data.retain(|id| !with_manifest.contains(id));
        with_data.sort();
        with_data.dedup();
        listing.unfinished = with_data;
        Ok(listing)
    }

    /// Removes a backup, starting with its manifest. Any other files in its folder are kept.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn remove(&self, id: &str) -> Result<(), StoreError> {
        self.remove_objects(id).await?;
        if is_id(id) {
            let groups = self.within(id);
            let Listing {
                backups, unfinished, ..
            } = groups.list().await?;
            for name in backups.into_iter().map(|group| group.id).chain(unfinished) {
                groups.remove_objects(&name).await?;
            }
        }
        let Some(folder) = self.folder.as_ref().filter(|_| is_id(id)) else {
            return Ok(());
        };
        remove_leftovers(&folder.join(id)).map_err(|error| StoreError::Refused {
            place: self.shown(id),
            why: error.to_string(),
        })
    }

    async fn remove_objects(&self, id: &str) -> Result<(), StoreError> {
        for name in [MANIFEST, SNAPSHOT] {
            let (objects, path) = self.object(id, name);
            match objects.delete(&path).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.refused(&format!("{id}/{name}"), &error)),
            }
        }
        Ok(())
    }
}

/// Removes the partial files of interrupted uploads, which the library names `NAME#NUMBER`, and then empty folders.
fn remove_leftovers(folder: &std::path::Path) -> std::io::Result<()> {
    for path in fs::list(folder).unwrap_or_default() {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        match name.split_once('#') {
            Some((SNAPSHOT | MANIFEST, number)) if number.parse::<u64>().is_ok() => fs::remove(&path)?,
            _ if path.is_dir() && !path.is_symlink() => remove_leftovers(&path)?,
            _ => {}
        }
    }
    fs::remove_empty_dir(folder)
}

impl StoreOptions {
    fn service(&self, bucket: &str) -> Result<Arc<dyn ObjectStore>, StoreError> {
        let text =
            |(name, value): (OsString, OsString)| name.into_string().ok().zip(value.into_string().ok());
        let service = s3::configure(self, bucket, std::env::vars_os().filter_map(text))
            .map_err(StoreError::Options)?
            .build()
            .map_err(|error| StoreError::Options(format!("s3://{bucket}: {}", describe(&error))))?;
        Ok(Arc::new(service))
    }

    /// Creates the folder of a `file://` URL if it does not exist.
    ///
    /// # Errors
    /// If the folder cannot be created.
    pub fn make_folder(&self) -> Result<(), StoreError> {
        let Some(folder) = self.url.strip_prefix("file:///") else {
            return Ok(());
        };
        fs::create_dir_all(&PathBuf::from(format!("/{folder}")))
            .map_err(|error| StoreError::Options(format!("{}: {error}", self.url)))
    }
}

/// Describes a library error without its noise and without secrets: a service may echo the request in its
/// response.
fn describe(error: &object_store::Error) -> String {
    let mut text = error.to_string();
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }
    let between = |tag: &str| {
        let (_, rest) = text.split_once(&format!("<{tag}>"))?;
        Some(rest.split_once(&format!("</{tag}>"))?.0.to_owned())
    };
    if let Some(code) = between("Code") {
        let hint = match code.as_str() {
            "NoSuchBucket" => ": create the bucket first",
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken" | "ExpiredToken" => {
                ": check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            }
            "AccessDenied" => ": these credentials lack permission for this operation",
            _ => "",
        };
        return format!("{code} ({}){hint}", between("Message").unwrap_or_default());
    }
    let line = text
        .split("<?xml")
        .next()
        .unwrap_or(&text)
        .replace(['\n', '\r'], " ");
    line.trim_end_matches([' ', ':']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(url: &str) -> StoreOptions {
        StoreOptions {
            url: url.to_owned(),
            endpoint: None,
            allow_http: false,
            virtual_hosted: false,
            ca: None,
        }
    }

    #[test]
    fn invalid_locations_are_rejected() {
        for (url, want) in [
            ("backups", "is not a backup location"),
            ("gs://bucket", "is not a backup location"),
            ("file://backups", "must have an absolute path"),
            ("file:///no/such/folder", "create it first"),
            ("s3://", "s3://BUCKET/PREFIX"),
            ("s3:///prefix", "must be s3://BUCKET/PREFIX"),
            ("s3://key:secret@bucket/x", "must not contain credentials"),
            ("https://key:secret@host/x", "must not contain credentials"),
        ] {
            let error = Store::open(&options(url)).unwrap_err().to_string();
            assert!(error.contains(want), "{url}: {error}");
            assert!(!error.contains("secret@"), "{error}");
        }
    }

    #[test]
    fn a_services_answer_is_cut_down() {
        let response = "Server returned 403: <?xml version=\"1.0\"?>\n<Error><Code>SignatureDoesNotMatch</Code>\
            <Message>It does not match</Message><AWSAccessKeyId>AKIA</AWSAccessKeyId></Error>";
        let error = object_store::Error::Generic {
            store: "S3",
            source: response.into(),
        };
        let description = describe(&error);
        assert!(
            description.starts_with("SignatureDoesNotMatch (It does not match): check AWS_ACCESS_KEY_ID"),
            "{description}"
        );
        assert!(!description.contains("AKIA"), "{description}");
    }
}
