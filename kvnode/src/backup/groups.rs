//! Backups of a sharded cluster.
//!
//! The backup's folder holds an ordinary backup for each group, named after the group. The manifest of the whole backup
//! has format [`SHARDED_FORMAT`] and is written last. It is a copy of the first group's manifest, with the key and byte
//! counts summed over all groups.
//!
//! No operation spans groups, so their states may be from slightly different moments. They only have to agree on the
//! slot table, so that each key is in exactly one of them. A group without slots is left out if it is down.

use std::time::Duration;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{Stream, StreamExt};

use super::store::{Store, StoreError};
use super::upload::Upload;
use super::{Manifest, SHARDED_FORMAT, fresh_id, restore, utc};
use crate::env::clock;
use crate::state::State;
use crate::state::shard::Layout;
use crate::state::slots::SlotSet;

/// How long to keep trying to catch all groups at a moment with no handover in progress, and the pause between
/// attempts.
const TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);
/// How long to wait for a group without slots before it is left out. It may be about to join or to elect a leader.
const ABSENCE: Duration = Duration::from_secs(3);

/// Opens the state of every group, retrying until their layouts are consistent. `open` takes a group's name.
pub(super) async fn open_all<T, F>(
    mut names: Vec<String>,
    open: impl Fn(Option<String>) -> F,
) -> anyhow::Result<Vec<(String, T)>>
where
    F: Future<Output = anyhow::Result<(Option<Layout>, T)>>,
{
    let begun = clock::now();
    let deadline = begun + TIMEOUT;
    loop {
        let opened = join_all(names.iter().map(|name| open(Some(name.clone())))).await;
        // The first group holds the table, so it knows of added and removed groups first.
        if let Some(Ok((Some(layout), _))) = opened.first() {
            names.clone_from(&layout.groups);
        }
        let is_whole =
            opened.len() == names.len() && opened.iter().all(|group| matches!(group, Ok((Some(_), _))));
        match consistent(opened) {
            Ok(_) if !is_whole && clock::now() < begun + ABSENCE => clock::sleep(PAUSE).await,
            Err(_) if clock::now() < deadline => clock::sleep(PAUSE).await,
            result => return result.context("cannot get a consistent state of all groups"),
        }
    }
}

fn consistent<T>(opened: Vec<anyhow::Result<(Option<Layout>, T)>>) -> anyhow::Result<Vec<(String, T)>> {
    let (mut layouts, mut states, mut failure) = (Vec::new(), Vec::new(), None);
    for result in opened {
        match result.and_then(|(layout, state)| Ok((layout.context("a group has not joined yet")?, state))) {
            Ok((layout, state)) => {
                states.push((layout.group.clone(), state));
                layouts.push(layout);
            }
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Layout::check(&layouts).map_err(|problem| failure.unwrap_or_else(|| anyhow!(problem)))?;
    Ok(states)
}

/// Copies these slots into `state` from the groups of a backup, other than `except`, that held them.
pub(super) async fn collect_slots(
    store: &Store,
    backup: &Manifest,
    except: &str,
    state: &mut State,
    mut slots: SlotSet,
) -> anyhow::Result<()> {
    for part in parts(store, backup).await? {
        if part.id != except && !slots.is_empty() {
            let (_, other) = restore::fetch(&store.within(&backup.id), &part, &mut |_| {}).await?;
            slots = slots.without(state.absorb(&other, slots)?);
        }
    }
    anyhow::ensure!(
        slots.is_empty(),
        "{}: no group holds slots {slots}",
        store.shown(&backup.id)
    );
    Ok(())
}

/// Uploads the groups' snapshots concurrently, so that no sender waits for another. `groups` must start with
/// the first group.
pub(super) async fn upload(
    store: &Store,
    cluster: &str,
    groups: Vec<(String, impl Stream<Item = anyhow::Result<Bytes>>)>,
) -> anyhow::Result<Manifest> {
    let taken_ms = clock::wall_ms();
    let id = fresh_id(taken_ms);
    let uploads = groups.into_iter().map(|(name, pieces)| {
        let upload = Upload::new(store.within(&id), cluster.to_owned()).named(name);
        upload_one(upload, pieces)
    });
    let result = async {
        let parts: Vec<Manifest> = join_all(uploads).await.into_iter().collect::<Result<_, _>>()?;
        let manifest = Manifest {
            format: SHARDED_FORMAT,
            id: id.clone(),
            taken_ms,
            taken: utc(taken_ms),
            keys: parts.iter().map(|part| part.keys).sum(),
            bytes: parts.iter().map(|part| part.bytes).sum(),
            ..parts.first().context("there is no group")?.clone()
        };
        store.write_manifest(&manifest).await?;
        Ok(manifest)
    };
    let result = result.await;
    if result.is_err() {
        let _ = store.remove(&id).await;
    }
    result
}

/// Uploads one snapshot, and removes the partial upload on failure.
pub(super) async fn upload_one(
    mut upload: Upload,
    pieces: impl Stream<Item = anyhow::Result<Bytes>>,
) -> anyhow::Result<Manifest> {
    let mut pieces = std::pin::pin!(pieces);
    while let Some(piece) = pieces.next().await {
        if let Err(error) = async { anyhow::Ok(upload.write(&piece?).await?) }.await {
            upload.abort().await;
            return Err(error);
        }
    }
    Ok(upload.finish().await?)
}

/// The manifests of a backup's groups.
pub(super) async fn parts(store: &Store, backup: &Manifest) -> anyhow::Result<Vec<Manifest>> {
    let listing = store.within(&backup.id).list().await?;
    let bytes: u64 = listing.backups.iter().map(|part| part.bytes).sum();
    if bytes != backup.bytes {
        let what = listing.damaged.into_iter().next();
        let what = what.unwrap_or_else(|| "a group's files are missing".to_owned());
        let place = store.shown(&backup.id);
        return Err(StoreError::Damaged { place, what }.into());
    }
    Ok(listing.backups)
}

/// Downloads and verifies every group, one at a time, and checks that together they hold each slot once.
pub(super) async fn verify(store: &Store, backup: &Manifest) -> anyhow::Result<()> {
    let mut layouts = Vec::new();
    for part in parts(store, backup).await? {
        let (_, state) = restore::fetch(&store.within(&backup.id), &part, &mut |_| {}).await?;
        layouts.extend(state.layout());
    }
    let place = store.shown(&backup.id);
    Ok(Layout::check(&layouts).map_err(|what| StoreError::Damaged { place, what })?)
}
