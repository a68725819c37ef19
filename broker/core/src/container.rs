//! How a request adds a set to the running process, or takes one out. RocketMQ calls such a process a broker container.

use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::BoxFuture;

use crate::failure::{Reason, Refusal};

/// A process that can hold several sets.
pub trait Container: Send + Sync {
    /// Starts a set with these settings, `brokerName` among them. It is there after a restart, too. All settings that are not given are those of
    /// the process. Returns when its ports are open.
    fn add_set(
        self: Arc<Self>,
        settings: Vec<(String, String)>,
    ) -> BoxFuture<'static, Result<(), Refusal>>;

    /// The sets that do not run, each with the reason.
    fn stopped(&self) -> Vec<(String, String)>;

    /// Stops the replica of a set for good, and leaves its files. Refused while that replica is a member of its set.
    fn remove_set(self: Arc<Self>, name: String) -> BoxFuture<'static, Result<(), Refusal>>;
}

/// The process around a set. Clones are the same.
#[derive(Clone, Default)]
pub struct OwnProcess(Arc<OnceLock<Weak<dyn Container>>>);

impl OwnProcess {
    /// Says which process this is. Once.
    pub fn is(&self, container: Weak<dyn Container>) {
        let _ = self.0.set(container);
    }

    /// The process, if it can hold several sets.
    ///
    /// # Errors
    /// It cannot, or it ends.
    pub fn container(&self) -> Result<Arc<dyn Container>, Refusal> {
        let container = self.0.get().and_then(Weak::upgrade);
        container.ok_or_else(|| {
            let remark = "this process holds one set, and starts no other one";
            Refusal::new(Reason::IllegalOperation, remark)
        })
    }
}
