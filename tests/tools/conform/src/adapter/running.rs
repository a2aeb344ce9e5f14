//! A running node with its disk, and the start of one.

use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use dashmap::DashMap;
use klog::node::{Node, NodeConfig};
use klog::storage::disk::MemDisk;
use klog::storage::log::Closing;
use klog::types::{BrokerEpoch, Offset};
use klog_trace::Record;

use super::{AdapterError, Storage, fingerprint, observe};

/// A node and the disk of its data folder. A clone in memory is independent of the original.
pub(super) struct Running<D> {
    pub node: Node,
    pub disk: D,
    pub stored: Arc<Stored>,
    /// The background flush of rolls and deletions that has begun, and whether it has flushed.
    closing: Option<(Closing, bool)>,
}

/// What was last read from the disk. Most steps write nothing, and so need not read it again.
pub(super) struct Stored {
    /// The disk's number of changes and the log's offsets at that time. Real files have none.
    version: Option<(u64, Offset, Offset)>,
    /// The records from the log start on.
    pub records: Vec<Record>,
    /// The checkpointed high watermark.
    pub checkpoint: u8,
}

impl Stored {
    fn version_of(node: &Node, disk: &impl Storage) -> Option<(u64, Offset, Offset)> {
        let log = node.log();
        Some((disk.memory()?.changes(), log.start(), log.leo()))
    }

    fn read(node: &Node, disk: &impl Storage) -> Result<Arc<Self>, AdapterError> {
        Ok(Arc::new(Self {
            version: Self::version_of(node, disk),
            records: observe::stored_records(node)?,
            checkpoint: observe::hw_checkpoint(disk.folder())?,
        }))
    }
}

impl<D: Storage> Running<D> {
    /// A copy on this disk, which must be a copy of the node's.
    fn on<E: Storage>(&self, disk: E) -> Running<E> {
        let mut node = self.node.clone();
        node.move_to(disk.folder());
        Running { node, disk, stored: self.stored.clone(), closing: self.closing.clone() }
    }

    pub fn in_memory(&self) -> Result<Running<MemDisk>, AdapterError> {
        Ok(self.on(self.disk.in_memory()?))
    }

    /// Brings `stored` up to date. Returns false if it was.
    pub fn reread(&mut self) -> Result<bool, AdapterError> {
        let version = Stored::version_of(&self.node, &self.disk);
        let is_stale = version.is_none() || version != self.stored.version;
        if is_stale {
            self.stored = Stored::read(&self.node, &self.disk)?;
        }
        Ok(is_stale)
    }

    /// Takes the next phase of the work that rolls and deletions leave to the background. Returns
    /// false if there is none.
    pub fn continue_closing(&mut self) -> Result<bool, AdapterError> {
        match self.closing.take() {
            Some((closing, false)) => {
                self.node.flush_closing(&closing)?;
                self.closing = Some((closing, true));
                return Ok(true);
            }
            Some((closing, true)) => self.node.finish_closing(&closing),
            None => {}
        }
        self.closing = self.node.begin_closing()?.map(|closing| (closing, false));
        Ok(self.closing.is_some() && self.node.failure().is_none())
    }

    pub fn finish_closings(&mut self) -> Result<(), AdapterError> {
        while self.continue_closing()? {}
        Ok(())
    }
}

impl<D: Storage> Clone for Running<D> {
    fn clone(&self) -> Self {
        self.on(self.disk.clone())
    }
}

impl<D: Hash> Hash for Running<D> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self { node, disk, stored: _, closing } = self;
        (node, disk, closing).hash(hasher);
    }
}

impl<D> Deref for Running<D> {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

/// A node that has just recovered its data folder.
#[derive(Clone)]
pub(super) struct Start<D: Storage> {
    pub running: Running<D>,
    /// The broker epoch of the previous incarnation, if that counts as cleanly shut down.
    pub clean_shutdown: Option<BrokerEpoch>,
    /// Whether the node has told its operator that records are gone.
    pub reports_loss: bool,
    /// The checkpointed high watermark before the recovery, which may lower it.
    pub checkpoint: u8,
}

impl<D: Storage> Start<D> {
    pub fn on(disk: D, config: NodeConfig) -> Result<Self, AdapterError> {
        let checkpoint = observe::hw_checkpoint(disk.folder())?;
        let (node, started) = Node::open(disk.folder(), config)?;
        let stored = Stored::read(&node, &disk)?;
        Ok(Self {
            running: Running { node, disk, stored, closing: None },
            clean_shutdown: started.clean_shutdown,
            reports_loss: started.has_losses,
            checkpoint,
        })
    }
}

/// The starts that the clones of a cluster have made. A search crashes brokers in millions of
/// states, but those have few distinct disks, and a start depends only on the disk and the
/// settings.
pub(super) struct Starts<D: Storage>(DashMap<u64, Arc<Start<D>>>);

impl<D: Storage> Default for Starts<D> {
    fn default() -> Self {
        Self(DashMap::new())
    }
}

impl<D: Storage> Starts<D> {
    /// Like [`Start::on`]. Real files and a recorded disk must see every write, and are not cached.
    pub fn on(&self, disk: D, config: NodeConfig) -> Result<Arc<Start<D>>, AdapterError> {
        let Some(memory) = disk.memory().filter(|memory| !memory.is_recorded()) else {
            return Start::on(disk, config).map(Arc::new);
        };
        let entry = self.0.entry(fingerprint(&(memory, &config)));
        Ok(entry.or_try_insert_with(|| Start::on(disk, config).map(Arc::new))?.clone())
    }
}
