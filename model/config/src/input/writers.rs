//! Notices a command that may delete or change the data of a node.
//!
//! Any container that mounts a node's volume for writing can do that: the node's own, an init
//! container, a sidecar, a job or another service. It counts unless all that it runs is known to do
//! no harm. Paths are compared *within volumes*, where each begins with the name of its volume.

use std::path::{Path, PathBuf};

use super::command::START;
use super::mounts::{Content, Mount, overlap};
use super::shell::{self, Word};
use super::tree::Place;
use crate::evidence::Fact;
use crate::sources::Sources;

/// What a program that is not known is taken to change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// The paths in its arguments. That suits a probe, and a node's own command.
    Arguments,
    Mounts,
}

#[derive(Debug, Default)]
pub struct Writers {
    /// What each node has mounted for its data, and its folder there.
    data: Vec<(PathBuf, PathBuf)>,
    writers: Vec<Writer>,
}

#[derive(Debug)]
struct Writer {
    path: PathBuf,
    /// Whether it may also reach the volumes that lie below `path`. An application that mounts the
    /// whole project is not meant for the data that is kept there.
    is_recursive: bool,
    place: String,
}

impl Writers {
    pub(super) fn add_data(&mut self, volume: &Path, folder: PathBuf) {
        self.data.push((volume.to_owned(), folder));
    }

    /// Notes what these commands may change. Without any, the container at `place` runs the program
    /// of its image.
    pub(super) fn add(
        &mut self,
        mounts: &[Mount],
        commands: &[Vec<Word<'_>>],
        reach: Reach,
        place: &Place,
    ) {
        for mount in mounts.iter().filter(|mount| !mount.is_read_only) {
            let (Some(volume), Ok(target)) = (mount.volume(), &mount.target) else { continue };
            let is_own = !matches!(mount.content, Content::OfHost(_));
            let mut add = |path: &Path, is_recursive, place: &Place| {
                let path = volume.join(path.strip_prefix(target).unwrap_or(Path::new("")));
                self.writers.push(Writer { path, is_recursive, place: place.to_string() });
            };

            if reach == Reach::Mounts && commands.iter().all(Vec::is_empty) {
                add(target, is_own, place);
            }
            // The arguments of Kafka itself name its folders too.
            for words in
                commands.iter().filter(|words| !words.iter().any(|word| word.name() == START))
            {
                for (path, Word { node, .. }) in removed(words).into_iter().chain(written(words)) {
                    let path = fixed_part(path);
                    if !path.is_absolute() {
                        add(target, is_own, &node.place);
                    } else if overlap(&path, target) {
                        add(&path, true, &node.place);
                    }
                }

                let is_named = words.iter().any(|Word { text, .. }| {
                    text.split('=').any(|part| Path::new(part).starts_with(target))
                });
                if let Some(Word { node, .. }) = shell::unknown(words)
                    && (is_named || reach == Reach::Mounts)
                {
                    add(target, is_named || is_own, &node.place);
                }
            }
        }
    }
}

/// Doubts the storage if any command can reach the data of a node.
pub fn finish(sources: &mut Sources) {
    let Writers { data, writers } = std::mem::take(&mut sources.writers);
    for Writer { path, is_recursive, place } in writers {
        let is_reached = |(volume, folder): &(PathBuf, PathBuf)| {
            overlap(&path, folder) && (is_recursive || path.starts_with(volume))
        };
        if data.iter().any(is_reached) {
            let why = "this may delete or change the data of a node; make sure that it keeps the \
                       data, and mount the volume read-only wherever no node runs";
            sources.doubt(Fact::Storage, format!("{place}: {why}"));
        }
    }
}

/// Returns the arguments of `rm`, apart from the files that a new disk and a crash leave, which
/// keep Kafka from starting. If they come from a pipe, returns the `rm` itself.
fn removed<'w, 'a>(words: &'w [Word<'a>]) -> Vec<(&'w str, &'w Word<'a>)> {
    let Some(start) = words.iter().position(|word| word.name() == "rm") else { return Vec::new() };
    let mut paths: Vec<_> =
        words[start + 1..].iter().filter(|word| !word.text.starts_with('-')).collect();
    if paths.is_empty() {
        paths.push(&words[start]);
    }

    let is_litter = |path: &str| ["lost+found", ".lock"].iter().any(|name| path.ends_with(name));
    paths.retain(|path| !is_litter(path.text.trim_end_matches('/')));
    paths.into_iter().map(|word| (word.text.as_str(), word)).collect()
}

/// Returns the files to which a command redirects its output.
fn written<'w, 'a>(words: &'w [Word<'a>]) -> impl Iterator<Item = (&'w str, &'w Word<'a>)> {
    words.iter().enumerate().filter_map(|(index, word)| match word.text.rsplit_once('>')? {
        (_, "") => Some((words.get(index + 1)?.text.as_str(), word)),
        (_, path) => (!path.contains(' ')).then_some((path, word)),
    })
}

/// Returns the folders with which a path begins before any pattern or variable. That is nothing if
/// the path has a `..`.
fn fixed_part(path: &str) -> PathBuf {
    let is_fixed = |part: &str| !part.contains(['*', '?', '[', '{', '$']) && !path.contains("..");
    Path::new(path).iter().take_while(|part| is_fixed(&part.to_string_lossy())).collect()
}
