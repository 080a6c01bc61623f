//! [`Latch`]: the state that a hold shares with the code that watches for its [`HoldPoint`]. That code is in the disks,
//! the switch, the proxies or the tracers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use regex_lite::Regex;

use crate::fault::function::Function;
use crate::fault::node::NodeId;
use crate::fault::{CallStep, FileCall, HoldPoint, Side};

/// The longest that a node waits for a fault at a selected call.
const LONGEST_STOP: Duration = Duration::from_secs(5);

/// Decides whether a node stops at a step of an fsync, rename, truncation or deletion, so that a fault can hit it
/// there. It sees each step once, while the disk is locked.
pub type Selector = Box<dyn FnMut(&NodeId, CallStep<'_>) -> bool + Send>;

struct Selection(Mutex<Selector>);

impl std::fmt::Debug for Selection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a selector")
    }
}

/// Catches one file call, connection or thread, which then waits until the latch is released.
#[derive(Debug)]
pub struct Latch {
    /// What to catch. For a connection, `to` has already been resolved to `Target::Named`.
    pub(crate) point: HoldPoint,
    /// Replaces `point`. The disk's other calls, except writes, wait together with a selected one.
    selection: Option<Selection>,
    /// Whether the release resets a connection, instead of delivering its bytes.
    pub(crate) resets: AtomicBool,
    /// What a connection must carry to be caught.
    pattern: Option<Regex>,
    pub(crate) caught: OnceLock<Caught>,
    is_released: AtomicBool,
    /// When it is released at the latest. Only the latch of a stall has this.
    pub(crate) until: Option<Instant>,
    /// How often each call has completed on each file.
    pub(crate) calls: Mutex<BTreeMap<(FileCall, PathBuf), u32>>,
    /// The functions in which it catches a thread.
    pub(crate) functions: BTreeSet<String>,
    /// The functions that a thread was seen to enter.
    pub(crate) entered: Mutex<BTreeSet<String>>,
}

/// What a hold has caught.
#[derive(Clone, Debug)]
pub struct Caught {
    /// The node that is held.
    pub node: NodeId,
    /// The receiver, if a connection is held.
    pub to: Option<NodeId>,
    /// The function, if a thread is held.
    pub function: Option<Function>,
    /// A description of what was caught, such as `n1 was about to rename a to b`.
    pub what: String,
    pub(crate) since: Instant,
}

impl Caught {
    fn new(node: &NodeId, what: impl std::fmt::Display) -> Self {
        Self {
            node: node.clone(),
            to: None,
            function: None,
            what: format!("{node} {what}"),
            since: Instant::now(),
        }
    }
}

impl Latch {
    pub(crate) fn new(point: HoldPoint, resets: bool, functions: BTreeSet<String>) -> Arc<Self> {
        let pattern = match &point {
            HoldPoint::Connection { matching, .. } => matching.as_deref().and_then(|it| Regex::new(it).ok()),
            _ => None,
        };
        Arc::new(Self {
            point,
            selection: None,
            resets: resets.into(),
            pattern,
            caught: OnceLock::new(),
            is_released: AtomicBool::new(false),
            until: None,
            calls: Mutex::default(),
            functions,
            entered: Mutex::default(),
        })
    }

    pub(crate) fn selecting(selector: Selector) -> Arc<Self> {
        let mut latch = Self::new(HoldPoint::EachCall, false, BTreeSet::new());
        Arc::get_mut(&mut latch).expect("it is new").selection = Some(Selection(Mutex::new(selector)));
        latch
    }

    /// The latch of a connection that stalls for this long.
    pub(crate) fn stall(lasting: Duration) -> Arc<Self> {
        let mut latch = Self::new(HoldPoint::Nothing, false, BTreeSet::new());
        Arc::get_mut(&mut latch).expect("it is new").until = Some(Instant::now() + lasting);
        latch
    }

    pub(crate) fn has_selector(&self) -> bool {
        self.selection.is_some()
    }

    /// Whether it catches this step of a file call of `node`. Also counts a completed call.
    pub(crate) fn catch_call(&self, node: &NodeId, step: CallStep<'_>) -> bool {
        let is_wanted = match (&self.selection, step.paths.first()) {
            (Some(Selection(selector)), _) => {
                let mut selects = selector.lock();
                return self.caught.get().is_none() && selects(node, step) && self.catch(node, None, step);
            }
            (None, Some(path)) => {
                if step.side == Side::After {
                    *self.calls.lock().entry((step.call, path.clone())).or_default() += 1;
                }
                matches!(&self.point, HoldPoint::Call { side, call, files }
                    if (*side, *call) == (step.side, step.call) && files.matches(path))
            }
            (None, None) => false,
        };
        is_wanted && self.catch(node, None, step)
    }

    /// Until when the disk of `node` stands still, if it does so at a selected call.
    pub(crate) fn stops_until(&self, node: &NodeId) -> Option<Instant> {
        let caught = self.caught.get().filter(|it| it.node == *node)?;
        let end = caught.since + LONGEST_STOP;
        (self.has_selector() && !self.is_released() && end > Instant::now()).then_some(end)
    }

    /// Records that a file call or a connection of `node` is caught, unless the latch has already caught something or
    /// is released. Returns true if it was recorded, and the caller must then hold that call or connection.
    pub(crate) fn catch(&self, node: &NodeId, to: Option<&NodeId>, what: impl std::fmt::Display) -> bool {
        let to = to.cloned();
        self.keep(Caught {
            to,
            ..Caught::new(node, what)
        })
    }

    /// Notes that a thread of `node` enters a function, and returns whether the latch catches it.
    pub(crate) fn enter(&self, node: &NodeId, function: &Function) -> bool {
        self.entered.lock().insert(function.name.clone());
        self.functions.contains(&function.name)
            && self.keep(Caught {
                function: Some(function.clone()),
                ..Caught::new(node, format_args!("entered {}", function.name))
            })
    }

    fn keep(&self, caught: Caught) -> bool {
        !self.is_released() && self.caught.set(caught).is_ok()
    }

    pub(crate) fn resets(&self) -> bool {
        self.resets.load(Ordering::Acquire)
    }

    pub(crate) fn release(&self) {
        self.is_released.store(true, Ordering::Release);
    }

    pub(crate) fn is_released(&self) -> bool {
        self.is_released.load(Ordering::Acquire) || self.until.is_some_and(|it| it <= Instant::now())
    }
}

/// Some bytes of one direction of a TCP connection between two nodes. Nodes are numbered from 0.
#[derive(Clone, Copy, Debug)]
pub struct Piece<'a> {
    /// The sender and the receiver.
    pub link: (usize, usize),
    /// Their ports.
    pub ports: [u16; 2],
    /// The sequence number of the first byte. A piece may repeat an earlier one.
    pub sequence: u32,
    /// The bytes.
    pub data: &'a [u8],
}

/// Follows the connections between nodes, to turn their bytes into text that the pattern of a hold can match.
pub trait Decoder: Send {
    /// Sees each piece. It need return the text only if that `is_wanted`.
    fn read(&mut self, piece: Piece<'_>, is_wanted: bool) -> Option<String>;
}

impl std::fmt::Debug for dyn Decoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a decoder")
    }
}

/// The latches that wait for a connection. Nodes are numbered from 0.
#[derive(Debug, Default)]
pub(crate) struct ConnectionLatches {
    /// Whether `armed` has an entry. It is read for every packet.
    is_active: AtomicBool,
    armed: Mutex<Vec<Armed>>,
    pub(crate) decoder: OnceLock<Mutex<Box<dyn Decoder>>>,
}

#[derive(Debug)]
struct Armed {
    link: (usize, usize),
    names: (NodeId, NodeId),
    latch: Arc<Latch>,
}

impl ConnectionLatches {
    /// Lets `latch` catch a connection on which the node `link.0` sends to the node `link.1`.
    pub(crate) fn arm(&self, nodes: &[NodeId], link: (usize, usize), latch: &Arc<Latch>) {
        let (names, latch) = ((nodes[link.0].clone(), nodes[link.1].clone()), Arc::clone(latch));
        let mut armed = self.armed.lock();
        armed.push(Armed { link, names, latch });
        self.is_active.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Shows a piece to the decoder, if there is one. Returns its text while a latch is armed.
    pub(crate) fn decode(&self, piece: Piece<'_>) -> Option<String> {
        let decoder = self.decoder.get().filter(|_| !piece.data.is_empty())?;
        decoder.lock().read(piece, self.is_active())
    }

    /// Lets the armed latches catch a connection on which a piece with this `text` is about to arrive. Returns the
    /// latch that caught it, if any.
    pub(crate) fn catch(
        &self,
        Piece { link, data, .. }: Piece<'_>,
        text: Option<&str>,
    ) -> Option<Arc<Latch>> {
        let length = data.len();
        if length == 0 || !self.is_active() {
            return None;
        }
        let mut armed = self.armed.lock();
        armed.retain(|it| !it.latch.is_released() && it.latch.caught.get().is_none());
        self.is_active.store(!armed.is_empty(), Ordering::Relaxed);
        let catches = |it: &&Armed| {
            let (from, to) = &it.names;
            let matches = |pattern: &Regex| {
                pattern.is_match(&String::from_utf8_lossy(data))
                    || text.is_some_and(|it| pattern.is_match(it))
            };
            it.link == link
                && it.latch.pattern.as_ref().is_none_or(matches)
                && (it.latch).catch(
                    from,
                    Some(to),
                    format_args!("sent {length} bytes on a connection to {to}"),
                )
        };
        armed.iter().find(catches).map(|it| Arc::clone(&it.latch))
    }
}
