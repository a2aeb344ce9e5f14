//! Keeps the traces of `conform search` that the user has opened.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Arc, Mutex, PoisonError};

use klog_trace::searched::Trace;

use super::models::MAX_IMPORTS;

#[derive(Default)]
pub struct Recordings {
    /// Each trace with its name. The newest comes first.
    kept: Mutex<Vec<(String, Arc<Trace>)>>,
}

impl Recordings {
    /// Keeps a trace, and returns the address of its page, without the first slash.
    pub fn keep(&self, trace: Trace) -> String {
        let mut hasher = DefaultHasher::new();
        trace.to_text().hash(&mut hasher);
        let name = format!("{:016x}", hasher.finish());
        let page = format!("searched/{name}");

        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.insert(0, (name, Arc::new(trace)));
        kept.truncate(MAX_IMPORTS);
        page
    }

    pub fn named(&self, name: &str) -> Result<Arc<Trace>, String> {
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let found = kept.iter().find(|(other, _)| other == name);
        let (_, trace) = found.ok_or("this Explorer does not have that trace; open its file")?;
        Ok(Arc::clone(trace))
    }
}
