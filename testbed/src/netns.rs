//! A network whose links can be cut. Each broker runs in a network namespace. Pairs of virtual interfaces join all
//! namespaces, and the one of this process, to a further namespace, the hub, which forwards packets. This needs Linux,
//! root and iproute2. The machine's own network only gets one more interface.
//!
//! The hub cuts a link with a routing rule: it sends the packets of one end for the other to a device that drops them.
//! Neither end gets an error, as with a broken cable. The device counts dropped packets, so a test can tell whether a
//! cut had an effect.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::process::{Command, Stdio};

use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};

use crate::error::TestbedError;

/// iproute2.
pub const IP: &str = "/sbin/ip";
/// First two bytes of the addresses of the first cluster. Each further cluster has the next second byte.
const NETWORK: (u8, u8) = (10, 87);
/// Most clusters with namespaces on one machine at a time.
const CLUSTERS: u8 = 16;
/// First priority of the routing rules of links with a permanent delay. They come after those of every [`LinkFault`].
const PERMANENT_RULES: usize = 24_000;
/// The relay's cost is per packet, and its device has no segmentation offload.
const LARGE_MTU: usize = 60_000;
/// Packets that the relay's device holds until they are read. It drops further ones.
const RELAY_QUEUE: usize = 8192;

/// One end of a link: a broker, or everything outside the brokers' namespaces (clients and the name server).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NetworkEnd {
    Node(usize),
    Outside,
}

impl NetworkEnd {
    /// The end with this IPv4 address.
    pub(crate) fn of_address(address: [u8; 4]) -> Self {
        let node = usize::from(address[2]).checked_sub(1);
        node.map_or(Self::Outside, Self::Node)
    }
}

/// Packets from the first end to the second. The opposite direction is a link of its own.
pub type Link = (NetworkEnd, NetworkEnd);

/// What the hub does with the packets of a link instead of forwarding them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkFault {
    /// Drops them.
    Drop,
    /// Sends them to the device given to [`NetworkNamespaces::adopt`].
    Relay,
}

impl LinkFault {
    /// First priority of the routing rules (between the kernel's own for local addresses and for routes), and the
    /// routing table.
    fn numbers(self) -> (usize, usize) {
        match self {
            Self::Drop => (8000, 86),
            Self::Relay => (16_000, 87),
        }
    }
}

/// The namespaces of a cluster's brokers. Dropping it removes them.
#[derive(Debug)]
pub struct NetworkNamespaces {
    cluster: u8,
    nodes: usize,
    /// How many callers want each fault now.
    detours: Mutex<BTreeMap<(LinkFault, Link), usize>>,
    /// The process that holds this lock owns the names.
    _lock: File,
}

impl NetworkNamespaces {
    /// Makes the namespaces. It removes those that a killed run left under the same names.
    ///
    /// # Errors
    /// The process is not root, iproute2 is missing, or there are too many clusters.
    pub fn make(nodes: usize) -> Result<Self, TestbedError> {
        let (cluster, lock) = free_names()?;
        let all = Self {
            cluster,
            nodes,
            detours: Mutex::default(),
            _lock: lock,
        };
        all.remove();
        let (hub, main) = (all.hub(), format!("raftmq{cluster}"));
        ip(&format!("netns add {hub}\n"))?;
        in_namespace(
            &hub,
            "link set lo up\nlink add drop type ifb\nlink set drop up\nroute add default dev drop table 86\n",
        )?;
        within(
            &hub,
            "echo 1 >/proc/sys/net/ipv4/ip_forward\n\
             for d in all default drop; do f=/proc/sys/net/ipv6/conf/$d/disable_ipv6; [ ! -e $f ] || echo 1 >$f; done\n",
        )?;
        let outside = all.net(NetworkEnd::Outside);
        ip(&format!(
            "link add {main} type veth peer name out netns {hub}\naddr add {outside}.2/24 dev {main}\nlink set {main} up\n"
        ))?;
        in_namespace(
            &hub,
            &format!("addr add {outside}.1/24 dev out\nlink set out up\n"),
        )?;
        let (first, second) = all.network();
        ip(&format!(
            "route add {first}.{second}.0.0/16 via {outside}.1\n"
        ))?;
        for node in 0..nodes {
            let (ns, net) = (all.name(node), all.net(NetworkEnd::Node(node)));
            ip(&format!("netns add {ns}\n"))?;
            in_namespace(
                &hub,
                &format!(
                    "link add n{node} type veth peer name eth0 netns {ns}\naddr add {net}.1/24 dev n{node}\nlink set n{node} up\n"
                ),
            )?;
            in_namespace(
                &ns,
                &format!(
                    "addr add {net}.2/24 dev eth0\nlink set lo up\nlink set eth0 up\nroute add default via {net}.1\n"
                ),
            )?;
        }
        Ok(all)
    }

    /// The namespace of a broker.
    pub fn name(&self, node: usize) -> String {
        format!("raftmq{}-{node}", self.cluster)
    }

    /// The namespace that forwards packets.
    pub fn hub(&self) -> String {
        format!("raftmq{}-hub", self.cluster)
    }

    /// Address of a broker.
    pub fn host(&self, node: usize) -> String {
        format!("{}.2", self.net(NetworkEnd::Node(node)))
    }

    /// An address of this namespace that all brokers reach.
    pub fn own_host(&self) -> String {
        format!("{}.2", self.net(NetworkEnd::Outside))
    }

    /// The addresses of all ends.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let nodes = (0..self.nodes).map(|node| self.host(node));
        nodes.chain([self.own_host()]).collect()
    }

    /// The links between any two brokers, in both directions.
    pub fn links_between_nodes(&self) -> Vec<Link> {
        let nodes = || (0..self.nodes).map(NetworkEnd::Node);
        let links = nodes().flat_map(|from| nodes().map(move |to| (from, to)));
        links.filter(|(from, to)| from != to).collect()
    }

    /// Raises the MTU of all links and of the relay, which must exist, for connections that are opened afterwards.
    ///
    /// # Errors
    /// A device cannot be changed.
    pub fn use_large_packets(&self) -> Result<(), TestbedError> {
        let raise = |device: &str| format!("link set {device} mtu {LARGE_MTU}\n");
        ip(&raise(&format!("raftmq{}", self.cluster)))?;
        let mut of_hub = raise("out") + &raise("drop") + &raise(&self.relay_name());
        for node in 0..self.nodes {
            in_namespace(&self.name(node), &raise("eth0"))?;
            of_hub += &raise(&format!("n{node}"));
        }
        in_namespace(&self.hub(), &of_hub)
    }

    /// Sends the packets of these links to the relay, also after [`Self::heal_all`].
    pub(crate) fn relay_permanently(&self, links: &[Link]) -> Result<(), TestbedError> {
        let (mut rules, (_, table)) = (String::new(), LinkFault::Relay.numbers());
        for link in links {
            self.rule(&mut rules, (PERMANENT_RULES, table), *link, true);
        }
        in_namespace(&self.hub(), &rules)
    }

    /// Cuts a broker from the other brokers. Clients and the name server still reach it.
    ///
    /// # Errors
    /// The routing rules cannot be made.
    pub fn cut(&self, node: usize) -> Result<(), TestbedError> {
        self.set_fault(LinkFault::Drop, &self.peers(node), true)
    }

    /// Drops a broker's packets for this TCP port of any other end, also after [`Self::heal_all`].
    ///
    /// # Errors
    /// The routing rule cannot be created.
    pub fn block_port_permanently(&self, node: usize, port: u16) -> Result<(), TestbedError> {
        let (first, table) = LinkFault::Drop.numbers();
        let rule = format!(
            "rule add pref {} iif n{node} ipproto tcp dport {port} lookup {table}\n",
            first - 1
        );
        in_namespace(&self.hub(), &rule)
    }

    /// Ends [`Self::cut`].
    ///
    /// # Errors
    /// The routing rules cannot be removed.
    pub fn heal(&self, node: usize) -> Result<(), TestbedError> {
        self.set_fault(LinkFault::Drop, &self.peers(node), false)
    }

    /// The links between a broker and all others, in both directions.
    pub fn peers(&self, node: usize) -> Vec<Link> {
        let others = (0..self.nodes).filter(|other| *other != node);
        let (this, node) = (NetworkEnd::Node(node), NetworkEnd::Node);
        others
            .flat_map(|other| [(this, node(other)), (node(other), this)])
            .collect()
    }

    /// Begins or ends a fault of these links. A fault that was begun twice must be ended twice.
    ///
    /// # Errors
    /// The routing rules cannot be changed.
    pub fn set_fault(
        &self,
        detour: LinkFault,
        pairs: &[Link],
        on: bool,
    ) -> Result<(), TestbedError> {
        let mut detours = self.detours.lock();
        let mut rules = String::new();
        for pair in pairs {
            let wanted = detours.entry((detour, *pair)).or_default();
            let before = *wanted;
            *wanted = if on {
                before + 1
            } else {
                before.saturating_sub(1)
            };
            if (before == 0) != (*wanted == 0) {
                self.rule(&mut rules, detour.numbers(), *pair, on);
            }
        }
        in_namespace(&self.hub(), &rules)
    }

    /// Ends all faults.
    ///
    /// # Errors
    /// The routing rules cannot be removed.
    pub fn heal_all(&self) -> Result<(), TestbedError> {
        let mut detours = self.detours.lock();
        let mut rules = String::new();
        for ((detour, pair), wanted) in std::mem::take(&mut *detours) {
            if wanted > 0 {
                self.rule(&mut rules, detour.numbers(), pair, false);
            }
        }
        in_namespace(&self.hub(), &rules)
    }

    fn rule(&self, rules: &mut String, (first, table): (usize, usize), (from, to): Link, on: bool) {
        let place = |party| match party {
            NetworkEnd::Node(node) => node,
            NetworkEnd::Outside => self.nodes,
        };
        let pref = first + place(from) * (self.nodes + 1) + place(to);
        let link = match from {
            NetworkEnd::Node(node) => format!("n{node}"),
            NetworkEnd::Outside => "out".to_owned(),
        };
        let verb = if on { "add" } else { "del" };
        // Writing to a String cannot fail.
        let _ = writeln!(
            rules,
            "rule {verb} pref {pref} iif {link} to {}.0/24 lookup {table}",
            self.net(to)
        );
    }

    /// Moves a device of this namespace into the hub, for [`LinkFault::Relay`]. Packets that it sends are forwarded as
    /// usual.
    ///
    /// # Errors
    /// The device cannot be moved.
    pub fn adopt(&self, device: &str) -> Result<(), TestbedError> {
        let hub = self.hub();
        ip(&format!("link set {device} netns {hub}\n"))?;
        in_namespace(
            &hub,
            &format!(
                "link set {device} txqueuelen {RELAY_QUEUE} up\nroute add default dev {device} table 87\n"
            ),
        )
    }

    /// A name for that device that no other cluster uses.
    pub fn relay_name(&self) -> String {
        format!("raftmq{}tun", self.cluster)
    }

    /// The number of packets dropped so far.
    ///
    /// # Errors
    /// The device reports no count.
    pub fn dropped(&self) -> Result<u64, TestbedError> {
        let args = ["-n", &self.hub(), "-s", "-j", "link", "show", "dev", "drop"];
        let output = Command::new(IP).args(args).output();
        let output = output.map_err(TestbedError::io(IP))?;
        let told = serde_json::from_slice::<serde_json::Value>(&output.stdout).ok();
        let dropped = told.and_then(|t| t.pointer("/0/stats64/rx/dropped")?.as_u64());
        dropped
            .ok_or_else(|| TestbedError::Failed("ip tells no count of what is dropped".to_owned()))
    }

    fn network(&self) -> (u8, u8) {
        (NETWORK.0, NETWORK.1 + self.cluster)
    }

    fn net(&self, party: NetworkEnd) -> String {
        let (first, second) = self.network();
        match party {
            NetworkEnd::Node(node) => format!("{first}.{second}.{}", node + 1),
            NetworkEnd::Outside => format!("{first}.{second}.0"),
        }
    }

    /// Removes all namespaces. Missing ones are no error.
    fn remove(&self) {
        let _ = ip(&format!("link del raftmq{}\n", self.cluster));
        let _ = ip(&format!("netns del {}\n", self.hub()));
        // An earlier run may have had more brokers.
        for node in 0..self.nodes.max(crate::programs::MAX_REPLICAS + 1) {
            if std::path::Path::new(&format!("/run/netns/{}", self.name(node))).exists() {
                let _ = ip(&format!("netns del {}\n", self.name(node)));
            }
        }
    }
}

impl Drop for NetworkNamespaces {
    fn drop(&mut self) {
        self.remove();
    }
}

/// The first number that no other process uses.
fn free_names() -> Result<(u8, File), TestbedError> {
    for cluster in 0..CLUSTERS {
        let path = format!("/run/raftmq-netns.{cluster}.lock");
        let file = File::create(&path).map_err(TestbedError::io(&path))?;
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return Ok((cluster, file));
        }
    }
    let why = format!("{CLUSTERS} clusters have namespaces on this machine");
    Err(TestbedError::Failed(why))
}

/// Runs all lines with one `ip -batch`, so that a cut does not take the time of several programs.
fn ip(lines: &str) -> Result<(), TestbedError> {
    run(Command::new(IP).args(["-batch", "-"]), lines)
}

fn in_namespace(ns: &str, lines: &str) -> Result<(), TestbedError> {
    if lines.is_empty() {
        return Ok(());
    }
    run(Command::new(IP).args(["-n", ns, "-batch", "-"]), lines)
}

/// Runs a script in a namespace.
fn within(ns: &str, script: &str) -> Result<(), TestbedError> {
    run(
        Command::new(IP).args(["netns", "exec", ns, "/bin/sh", "-e"]),
        script,
    )
}

fn run(command: &mut Command, lines: &str) -> Result<(), TestbedError> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(TestbedError::io(IP))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin
            .write_all(lines.as_bytes())
            .map_err(TestbedError::io(IP))?;
    }
    let output = child.wait_with_output().map_err(TestbedError::io(IP))?;
    if output.status.success() {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&output.stderr).into_owned();
    Err(TestbedError::Failed(format!("ip (root is needed): {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pings(all: &NetworkNamespaces, from: usize, to: &str) -> bool {
        // `/dev/tcp` is refused at once when packets pass, and times out when they do not.
        let script =
            format!("timeout 3 bash -c '</dev/tcp/{to}/9' 2>/dev/null || [ $? -ne 124 ]\n");
        within(&all.name(from), &script).is_ok()
    }

    #[test]
    fn a_cut_drops_one_way_and_counts() {
        if !crate::system::tests::is_privileged() {
            return;
        }
        let all = NetworkNamespaces::make(3).unwrap();
        let (zero, one) = (NetworkEnd::Node(0), NetworkEnd::Node(1));
        assert!(pings(&all, 0, &all.host(1)) && pings(&all, 1, &all.own_host()));
        let before = all.dropped().unwrap();
        all.set_fault(LinkFault::Drop, &[(zero, one)], true)
            .unwrap();
        all.set_fault(LinkFault::Drop, &[(zero, one)], true)
            .unwrap();
        // Broker 0 cannot answer, so neither direction can connect.
        assert!(!pings(&all, 0, &all.host(1)) && !pings(&all, 1, &all.host(0)));
        assert!(pings(&all, 0, &all.host(2)) && pings(&all, 0, &all.own_host()));
        assert!(all.dropped().unwrap() > before);
        all.set_fault(LinkFault::Drop, &[(zero, one)], false)
            .unwrap();
        assert!(!pings(&all, 0, &all.host(1)));
        all.set_fault(LinkFault::Drop, &[(zero, one)], false)
            .unwrap();
        assert!(pings(&all, 0, &all.host(1)));
        all.cut(2).unwrap();
        assert!(!pings(&all, 2, &all.host(1)) && pings(&all, 2, &all.own_host()));
        all.set_fault(LinkFault::Drop, &[(NetworkEnd::Outside, one)], true)
            .unwrap();
        assert!(!pings(&all, 1, &all.own_host()));
        all.heal_all().unwrap();
        assert!(pings(&all, 2, &all.host(1)) && pings(&all, 1, &all.own_host()));
    }
}
