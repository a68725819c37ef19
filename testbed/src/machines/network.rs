//! The network between the machines and this process.

use super::Machines;
use crate::netns::NetworkNamespaces;

impl Machines {
    /// The network, whose links can be cut, and the node that a machine is in it.
    pub fn network(&self, machine: usize) -> (&NetworkNamespaces, usize) {
        (&self.namespaces, self.all[machine].namespace)
    }
}
