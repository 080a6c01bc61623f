//! The `backup` and `restore` commands, and the flags for periodic backups.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};

use super::input;
use super::restore::{self, Owner};
use super::store::Store;
use super::{Manifest, groups, is_id, salvage, take};
use crate::config::backup::{Schedule, StoreOptions};
use crate::config::cluster::{ClusterSpec, NodeId, PlaceArgs};
use crate::config::duration::Seconds;
use crate::config::settings::Settings;
use crate::env::out;
use crate::env::worker::aside;
use crate::raft::SnapshotMeta;
use crate::secure::access::NodesArgs;
use crate::shard::admin::fresh_id;
use crate::state::State;
use crate::state::shard::Layout;
use crate::state::slots::SlotSet;
use crate::state::table::FIRST_GROUP;

/// S3 options. Credentials come only from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN and
/// AWS_REGION.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct StoreArgs {
    /// S3-compatible endpoint for backups, https://HOST:PORT [default: Amazon S3].
    #[arg(long, env = "KVNODE_BACKUP_ENDPOINT", value_name = "URL")]
    backup_endpoint: Option<String>,
    /// Allow an http:// S3 endpoint. Backups then cross the network unencrypted.
    #[arg(long, env = "KVNODE_BACKUP_ALLOW_HTTP", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    backup_allow_http: Option<bool>,
    /// Use virtual-hosted S3 addresses (BUCKET.HOST) instead of path-style ones.
    #[arg(long, env = "KVNODE_BACKUP_VIRTUAL_HOSTED", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    backup_virtual_hosted: Option<bool>,
    /// CA certificates that verify the S3 endpoint (PEM) [default: the system's].
    #[arg(long, env = "KVNODE_BACKUP_CA", value_name = "FILE")]
    backup_ca: Option<PathBuf>,
}

impl StoreArgs {
    fn options(self, url: String) -> StoreOptions {
        StoreOptions {
            url,
            endpoint: self.backup_endpoint,
            allow_http: self.backup_allow_http.unwrap_or(false),
            virtual_hosted: self.backup_virtual_hosted.unwrap_or(false),
            ca: self.backup_ca,
        }
    }
}

/// Flags for periodic backups.
#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    /// Write periodic backups to file:///FOLDER or s3://BUCKET/PREFIX. Set it on every node; the leader takes them.
    #[arg(long, env = "KVNODE_BACKUP_TO", value_name = "URL")]
    backup_to: Option<String>,
    /// Interval between backups, such as 3600 (seconds), 30m or 1h30m [default: 3600].
    #[arg(long, env = "KVNODE_BACKUP_EVERY_S", value_name = "DURATION")]
    backup_every_s: Option<Seconds>,
    /// Number of this cluster's backups to keep [default: 24].
    #[arg(long, env = "KVNODE_BACKUP_KEEP", value_name = "N")]
    backup_keep: Option<usize>,
    /// Take backups on this node instead of the leader.
    #[arg(long, env = "KVNODE_BACKUP_NODE", value_name = "NAME")]
    backup_node: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

impl ScheduleArgs {
    /// The schedule from these flags and the other configuration sources; `None` if no destination is set.
    pub(crate) fn schedule(self, settings: &mut Settings<'_>) -> Option<Schedule> {
        let url = settings.take("backup_to", self.backup_to, None);
        let hourly = Seconds(Duration::from_secs(3600));
        let (every, keep) = (url.as_ref().map(|_| hourly), url.as_ref().map(|_| 24));
        let every = settings.take("backup_every_s", self.backup_every_s, every);
        let keep = settings.take("backup_keep", self.backup_keep, keep);
        let node = settings.take("backup_node", self.backup_node, None);
        let store = StoreArgs {
            backup_endpoint: settings.take("backup_endpoint", self.store.backup_endpoint, None),
            backup_allow_http: settings.take("backup_allow_http", self.store.backup_allow_http, None),
            backup_virtual_hosted: settings.take(
                "backup_virtual_hosted",
                self.store.backup_virtual_hosted,
                None,
            ),
            backup_ca: settings.take("backup_ca", self.store.backup_ca, None),
        };
        let node = node.map(|text: String| {
            text.parse()
                .map_err(|error| settings.mistake("backup_node", error))
        });
        let node: Option<NodeId> = node.and_then(Result::ok);
        let Some(url) = url else {
            if every.is_some() || keep.is_some() || node.is_some() {
                settings.contradiction("--backup-every-s, --backup-keep and --backup-node need --backup-to");
            }
            return None;
        };
        Some(Schedule {
            store: store.options(url),
            every: every.unwrap_or(hourly).0,
            keep: keep.unwrap_or(0),
            node,
        })
    }
}

/// `kvnode backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "Examples:
  kvnode backup --to file:///var/backups/kvnode
  AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=... AWS_REGION=eu-central-1 \\
    kvnode backup --to s3://bucket/kvnode --urls https://n1:8000 --cacert ca.pem --token ...
  kvnode backup --to s3://bucket/kvnode --backup-endpoint https://minio:9000
  kvnode backup --from-dir /var/lib/kvnode --to file:///var/backups/kvnode   # stop the node first
  kvnode backup list s3://bucket/kvnode
  kvnode backup verify s3://bucket/kvnode")]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    other: Option<BackupCommand>,
    /// Destination: file:///FOLDER or s3://BUCKET/PREFIX.
    #[arg(long, value_name = "URL", required = true)]
    to: Option<String>,
    /// Read a stopped node's data directory instead of a running cluster. Use it after a quorum is
    /// permanently lost.
    #[arg(long, value_name = "DIR")]
    from_dir: Option<PathBuf>,
    /// Nodes to contact. Any node serves a state as fresh as a linearizable read.
    #[command(flatten)]
    nodes: NodesArgs,
    #[command(flatten)]
    store: StoreArgs,
}

/// What else can be done with backups.
#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// List the backups, oldest first.
    List {
        /// Backup location: file:///FOLDER or s3://BUCKET/PREFIX.
        url: String,
        #[command(flatten)]
        store: StoreArgs,
    },
    /// Download a backup and verify its checksums, as a restore would.
    Verify {
        /// The backup to verify: URL/NAME, URL for the newest, or a file from /cluster/backup.
        url: String,
        #[command(flatten)]
        store: StoreArgs,
    },
}

/// `kvnode restore`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kvnode restore --from s3://bucket/kvnode --node n1 --data-dir /var/lib/kvnode \\
    --cluster n1=10.0.0.1:8000:9000,n2=10.0.0.2:8000:9000,n3=10.0.0.3:8000:9000
  kvnode restore --from file:///var/backups/kvnode/20261121T144000123Z-0123abcd --node n1 \\
    --data-dir d1 --cluster n1=127.0.0.1:8000:9000 --cluster-id rehearsal
  kvnode restore --from s3://bucket/kvnode --group g2 --rejoin --node n4 --data-dir /var/lib/kvnode \\
    --cluster n4=10.0.0.4:8000:9000

The restored directory belongs to a new cluster with one member. Start that node, then start the
other nodes with empty directories and add them one at a time. `restore` prints these commands.")]
pub(crate) struct RestoreArgs {
    /// The backup to restore: URL/NAME, URL for the newest, or a file from /cluster/backup.
    #[arg(long, value_name = "URL")]
    from: String,
    /// For which node, of which cluster, into which directory: empty, or not there yet.
    #[command(flatten)]
    place: PlaceArgs,
    /// The new cluster's name [default: the old name with a random suffix].
    #[arg(long, value_name = "NAME")]
    cluster_id: Option<String>,
    /// The group to restore, if the backup is of a sharded cluster. --cluster then lists that group's nodes.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Restore one lost group for the cluster that is still running, and keep that cluster's name. The node serves
    /// nothing until `kvnode admin recover-group`.
    #[arg(long)]
    rejoin: bool,
    /// With --rejoin: the slots that the group owns now, such as 0-99,512. They are taken from whichever groups held them
    /// in the backup [default: those of --group].
    #[arg(long, value_name = "SLOTS", requires = "rejoin")]
    slots: Option<SlotSet>,
    #[command(flatten)]
    store: StoreArgs,
}

/// Runs `kvnode backup`.
///
/// # Errors
/// A human-readable error that says what failed, where, and how to fix it.
pub(crate) async fn backup(args: BackupArgs) -> anyhow::Result<bool> {
    match args.other {
        Some(BackupCommand::List { url, store }) => list(&Store::open(&store.options(url))?).await,
        Some(BackupCommand::Verify { url, store }) => {
            let (place, manifest) = match Source::find(&url, store).await? {
                Source::Stored(store, manifest) if manifest.is_sharded() => {
                    groups::verify(&store, &manifest).await?;
                    (store.shown(&manifest.id), *manifest)
                }
                source => (source.place(), source.read().await?.0),
            };
            out::line(format_args!("{place}: verified, {}", about(&manifest)))?;
            Ok(true)
        }
        None => {
            let options = args.store.options(args.to.context("--to is required")?);
            options.make_folder()?;
            let store = Store::open(&options)?;
            if let Some(directory) = args.from_dir {
                return salvage(directory, store).await;
            }
            let mut client = args.nodes.client()?;
            let (mut fetched, mut stored) = (Progress::new("downloaded"), Progress::new("uploaded"));
            let (fetching, storing) = (&mut |bytes| fetched.report(bytes), &mut |bytes| {
                stored.report(bytes);
            });
            let made = take::from_node(&mut client, store.clone(), fetching, storing).await;
            drop((fetched, stored));
            let made = made?;
            out::line(format_args!("{}: {}", store.shown(&made.id), about(&made)))?;
            Ok(true)
        }
    }
}

/// Backs up the data directory of a stopped node.
async fn salvage(directory: PathBuf, store: Store) -> anyhow::Result<bool> {
    // This blocks, so it gets a thread of its own. The upload runs on the worker thread meanwhile.
    let made = aside(move || {
        let found = salvage::read(&directory)?;
        let held = &found.replica;
        let made = take::of_state(found.cluster, &held.meta, &held.state, store.clone())?;
        anyhow::Ok((made, found.uncertain, store))
    });
    let (made, uncertain, store) = made.await.context("reading the directory")??;
    out::line(format_args!("{}: {}", store.shown(&made.id), about(&made)))?;
    if uncertain > 0 {
        out::complain(format_args!(
            "The backup includes {uncertain} log entries that may be uncommitted and were perhaps never acknowledged."
        ));
    }
    out::complain(
        "Writes that reached only other nodes are not in this backup. If several data directories survive, use the \
         one with the most recent log (see `kvnode inspect DIR`).",
    );
    Ok(true)
}

async fn list(store: &Store) -> anyhow::Result<bool> {
    let listing = store.list().await?;
    for backup in &listing.backups {
        out::line(format_args!("{}  {}", backup.id, about(backup)))?;
    }
    for id in &listing.unfinished {
        let place = store.shown(id);
        out::complain(format_args!(
            "{place}: no manifest; the upload is in progress or was interrupted"
        ));
    }
    for damaged in &listing.damaged {
        out::complain(damaged);
    }
    Ok(listing.damaged.is_empty())
}

/// Runs `kvnode restore`.
///
/// # Errors
/// A human-readable error that says what failed, where, and how to fix it.
pub(crate) async fn restore(args: RestoreArgs) -> anyhow::Result<bool> {
    let (node, cluster, data_dir) = args.place.all().map_err(input)?;
    let peer = cluster.members().get(&node).cloned();
    let peer = peer.ok_or_else(|| {
        input(format!(
            "node {node} is not in --cluster: add {node}=HOST:HTTPPORT:RAFTPORT to it"
        ))
    })?;
    let source = Source::find(&args.from, args.store).await?;
    let place = source.place();
    if args.rejoin {
        let (manifest, meta, state, group) = source.detached(args.group.as_deref(), args.slots).await?;
        let name = args.cluster_id.unwrap_or_else(|| manifest.cluster.clone());
        if name.is_empty() {
            return Err(input(format!(
                "{place} does not name its cluster: pass the running cluster's --cluster-id"
            )));
        }
        restore::write_directory(&data_dir, node.clone(), peer, &name, &manifest, &meta, &state)?;
        out::line(format_args!(
            "restored slots {} from {place}: {} keys",
            state.serving(),
            state.len()
        ))?;
        for step in next_steps(&node, &data_dir, &cluster, &name) {
            out::line(step)?;
        }
        out::line(format_args!(
            "stop the old nodes of {group}, then replace it: kvnode admin --urls http://NODE-OF-ANOTHER-GROUP \
             recover-group {group} {}",
            spec(&cluster)
        ))?;
        return Ok(true);
    }
    // Each group is restored by a command of its own, so a sharded backup must be named. "The newest" may change
    // between two commands, and groups from different backups would lose the keys that moved in between.
    let is_named = split(&args.from).1.is_some();
    let (source, shared_id) = source.group(args.group.as_deref()).await?;
    if shared_id.is_some() && !is_named {
        return Err(input(format!(
            "all groups must come from the same backup: use --from {place}"
        )));
    }
    let (manifest, meta, state) = source.read().await?;
    let owner = Owner {
        id: node.clone(),
        peer,
        cluster: args.cluster_id.or(shared_id),
    };
    let restored = restore::make_directory(&data_dir, owner, manifest, &meta, &state)?;
    out::line(format_args!(
        "restored {}: {}",
        restored.manifest.id,
        about(&restored.manifest)
    ))?;
    for step in next_steps(&node, &data_dir, &cluster, &restored.cluster) {
        out::line(step)?;
    }
    if let Some(Layout { group, groups, .. }) = state.layout() {
        let from = if args.group.is_some() {
            format!(" --from {place} --group NAME")
        } else {
            String::new()
        };
        out::line(format_args!(
            "this is group {group} of {}: restore each of the others with{from} --cluster-id {}",
            groups.join(", "),
            restored.cluster
        ))?;
        if group != FIRST_GROUP {
            let spec = spec(&cluster);
            out::line(format_args!(
                "when {FIRST_GROUP} and {group} have all their nodes: kvnode admin --urls {FIRST_GROUP}-NODE set-group {group} {spec}"
            ))?;
        }
    }
    Ok(true)
}

/// A backup to read.
#[derive(Clone)]
enum Source {
    /// A bare snapshot.
    File(PathBuf),
    Stored(Store, Box<Manifest>),
}

impl Source {
    /// The backup at `from`: a snapshot file, a named backup, or the newest one at a location.
    async fn find(from: &str, store: StoreArgs) -> anyhow::Result<Source> {
        let path = Path::new(from.strip_prefix("file://").unwrap_or(from));
        if path.is_file() {
            return Ok(Source::File(path.to_owned()));
        }
        if !from.contains("://") && !path.exists() {
            return Err(input(format!(
                "'{from}' is not a backup location or a file: use file:///FOLDER, s3://BUCKET/PREFIX or a snapshot's path"
            )));
        }
        let (url, id) = split(from);
        let store = Store::open(&store.options(url.to_owned()))?;
        let manifest = restore::find(&store, id).await?;
        Ok(Source::Stored(store, Box::new(manifest)))
    }

    fn place(&self) -> String {
        match self {
            Source::File(path) => path.display().to_string(),
            Source::Stored(store, manifest) => store.shown(&manifest.id),
        }
    }

    /// Narrows a sharded backup to one group, and returns the default cluster id, which is the same for all groups.
    async fn group(&self, name: Option<&str>) -> anyhow::Result<(Source, Option<String>)> {
        let place = self.place();
        let (store, backup) = match self {
            Source::Stored(store, backup) if backup.is_sharded() => (store, backup),
            _ if name.is_some() => {
                return Err(input(format!("{place} is not a sharded backup: remove --group")));
            }
            source => return Ok((source.clone(), None)),
        };
        let parts = groups::parts(store, backup).await?;
        let Some(part) = parts.iter().find(|part| Some(part.id.as_str()) == name) else {
            let names: Vec<&str> = parts.iter().map(|part| part.id.as_str()).collect();
            return Err(input(format!(
                "{place} holds the groups {}: restore each of them with --from {place} --group NAME",
                names.join(", ")
            )));
        };
        let suffix = backup.id.rsplit('-').next().unwrap_or_default();
        let source = Source::Stored(store.within(&backup.id), Box::new(part.clone()));
        Ok((source, Some(format!("{}-{suffix}", backup.cluster))))
    }

    /// Reads one group's state and prepares it to replace a lost group. The state holds `slots`, or by default the
    /// slots that the group had in the backup. Also returns the group's name.
    async fn detached(
        &self,
        group: Option<&str>,
        slots: Option<SlotSet>,
    ) -> anyhow::Result<(Manifest, SnapshotMeta, State, String)> {
        let place = self.place();
        let (manifest, meta, mut state) = self.group(group).await?.0.read().await?;
        let unsharded = || input(format!("{place} is not from a sharded cluster: remove --rejoin"));
        let name = state.layout().ok_or_else(unsharded)?.group;
        let missing = state.detach(fresh_id(), slots)?;
        match self {
            _ if missing.is_empty() => {}
            Source::Stored(store, backup) if backup.is_sharded() => {
                groups::collect_slots(store, backup, &name, &mut state, missing).await?;
            }
            _ => {
                return Err(input(format!(
                    "{place} holds only group {name}, which lacked slots {missing}: use a backup of all groups"
                )));
            }
        }
        Ok((manifest, meta, state, name))
    }

    /// Reads and verifies the state.
    async fn read(self) -> anyhow::Result<(Manifest, SnapshotMeta, State)> {
        match self {
            Source::File(path) => restore::read_file(&path),
            Source::Stored(store, manifest) => {
                let mut progress = Progress::new("downloaded");
                let (meta, state) =
                    restore::fetch(&store, &manifest, &mut |bytes| progress.report(bytes)).await?;
                Ok((*manifest, meta, state))
            }
        }
    }
}

/// Splits a URL into the location and, if it ends with one, a backup's name.
fn split(url: &str) -> (&str, Option<&str>) {
    let url = url.trim_end_matches('/');
    match url.rsplit_once('/') {
        Some((place, name)) if is_id(name) => (place, Some(name)),
        _ => (url, None),
    }
}

fn about(manifest: &Manifest) -> String {
    let origin = match manifest.cluster.as_str() {
        "" => String::new(),
        cluster => format!("cluster {cluster}, {}, ", manifest.taken),
    };
    if manifest.is_sharded() {
        return format!(
            "{origin}sharded, {} keys, {} bytes",
            manifest.keys, manifest.bytes
        );
    }
    format!(
        "{origin}index {}, {} keys, {} bytes, state {}",
        manifest.index, manifest.keys, manifest.bytes, manifest.state_hash
    )
}

/// The commands that grow the restored single-node cluster to its full membership.
fn next_steps(node: &NodeId, data_dir: &Path, cluster: &ClusterSpec, name: &str) -> Vec<String> {
    let spec = spec(cluster);
    let mut steps = vec![format!(
        "start {node}: kvnode --node {node} --cluster-id {name} --data-dir {} --cluster {spec}",
        data_dir.display()
    )];
    let first = cluster
        .members()
        .get(node)
        .map_or("HOST:PORT", |peer| peer.http.as_str());
    let mut voters = 1;
    for (id, peer) in cluster.members().iter().filter(|(id, _)| *id != node) {
        voters += 1;
        steps.push(format!(
            "start {id} with an empty directory: kvnode --join --node {id} --cluster-id {name} --data-dir DIR \
             --cluster {spec}"
        ));
        steps.push(format!(
            "add {id}: kvnode admin --urls http://{first} add {id} {} {}",
            peer.http, peer.raft
        ));
    }
    steps.push(match voters {
        1 => "this node holds the only copy of the data until you add others with `kvnode admin add`".to_owned(),
        _ => format!(
            "{node} holds the only copy of the data until the others are added; if the cluster uses TLS and tokens, \
             use https:// with --cacert and --token"
        ),
    });
    steps
}

fn spec(cluster: &ClusterSpec) -> String {
    let members = cluster.members().iter().map(|(id, peer)| {
        let port = peer.raft.rsplit_once(':').map_or("", |(_, port)| port);
        format!("{id}={}:{port}", peer.http)
    });
    members.collect::<Vec<_>>().join(",")
}

/// Shows progress on standard error, if that is a terminal.
struct Progress {
    what: &'static str,
    shown_mb: Option<u64>,
}

impl Progress {
    fn new(what: &'static str) -> Progress {
        Progress { what, shown_mb: None }
    }

    fn report(&mut self, bytes: u64) {
        let megabytes = bytes >> 20;
        if std::io::stderr().is_terminal() && self.shown_mb != Some(megabytes) {
            self.shown_mb = Some(megabytes);
            let mut screen = std::io::stderr().lock();
            let _ = write!(screen, "\r{megabytes} MB {}", self.what).and_then(|()| screen.flush());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown_mb.is_some() {
            out::complain("");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trailing_backup_name_is_split_from_the_prefix() {
        let name = "20261121T144000123Z-0123abcd";
        let whole = format!("s3://bucket/prefix/{name}/");
        assert_eq!(split(&whole), ("s3://bucket/prefix", Some(name)));
        assert_eq!(split("s3://bucket/prefix/"), ("s3://bucket/prefix", None));
        assert_eq!(
            split("file:///a/20261121T144000123Z"),
            ("file:///a/20261121T144000123Z", None)
        );
    }

    #[test]
    fn what_is_printed_makes_the_cluster_whole_again() {
        let node: NodeId = "n2".parse().unwrap();
        let cluster: ClusterSpec = "n1=10.0.0.1:8000:9000,n2=10.0.0.2:8000:9000,n3=10.0.0.3:8000:9000"
            .parse()
            .unwrap();
        let steps = next_steps(&node, Path::new("/var/lib/kvnode"), &cluster, "new");
        let spec = spec(&cluster);
        for want in [
            format!("kvnode --node n2 --cluster-id new --data-dir /var/lib/kvnode --cluster {spec}"),
            format!("kvnode --join --node n1 --cluster-id new --data-dir DIR --cluster {spec}"),
            "kvnode admin --urls http://10.0.0.2:8000 add n1 10.0.0.1:8000 10.0.0.1:9000".to_owned(),
            "kvnode admin --urls http://10.0.0.2:8000 add n3 10.0.0.3:8000 10.0.0.3:9000".to_owned(),
        ] {
            assert!(
                steps.iter().any(|step| step.ends_with(&want)),
                "{want}: {steps:#?}"
            );
        }
        assert!(steps.iter().all(|step| !step.contains("add n2")), "{steps:#?}");
    }
}
