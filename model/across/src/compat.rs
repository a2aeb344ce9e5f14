//! The released names that this crate no longer uses, kept so that existing programs compile.

use crate::{Cluster, ClusterConfig, ConnectError, SearchOptions};

pub use crate::{
    ConnectError as NotMet, Failure as Trouble, HostsError as BadHosts, UnpackError as Garbled,
};

/// Former name of [`SearchOptions`].
#[deprecated(note = "renamed to `SearchOptions`")]
pub type Wanted = SearchOptions;

/// Former name of [`ClusterConfig`].
#[deprecated(note = "renamed to `ClusterConfig`")]
pub type Meeting<'a> = ClusterConfig<'a>;

/// Former name of [`Cluster`].
#[deprecated(note = "renamed to `Cluster`")]
pub type Team = Cluster;

impl Cluster {
    /// Former name of [`Cluster::local`].
    #[deprecated(note = "renamed to `local`")]
    pub fn alone(workers: usize) -> Self {
        Self::local(workers)
    }

    /// Former name of [`Cluster::connect`].
    #[deprecated(note = "renamed to `connect`")]
    pub fn meet(config: &ClusterConfig<'_>) -> Result<Self, ConnectError> {
        Self::connect(config)
    }
}
