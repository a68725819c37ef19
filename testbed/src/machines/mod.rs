//! Bare machines for a test that plays the operator. Each has an address, a DNS name and a disk, and runs one command
//! line as a login shell would. Unlike [`crate::cluster`], this module knows no setting of a broker.
//!
//! The test itself must run [`isolated`], because it gets a DNS server of its own.

mod dns;
mod isolation;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::TestbedError;
use crate::faults::disk::{ReplicaDisk, SharedMounts};
use crate::faults::machine::FakeMachine;
use crate::faults::packet::PacketFaults;
use crate::faults::packet_relay::PacketRelay;
use crate::netns::{IP, Link, LinkFault, NetworkEnd, NetworkNamespaces};
use crate::process::{FATAL_INVARIANTS, Program, ServerProcess};
use dns::DnsServer;
pub use isolation::isolated;

/// The soft limit of open files in a login shell.
const OPEN_FILES: u32 = 1024;
/// The one variable that a process inherits, for `scripts/unreached-logs`.
const REACHED_LOGS: &str = "RAFTMQ_REACHED_LOGS";
const DISK_MIB: u64 = 1024;

struct Machine {
    /// Stands before the disk, which can be unmounted only after the process has ended.
    process: Option<ServerProcess>,
    disk: Arc<ReplicaDisk>,
    namespace: usize,
    boot: FakeMachine,
}

/// Machines are numbered from 0. Methods panic on the number of a machine that was not made.
pub struct Machines {
    all: Vec<Machine>,
    dns: DnsServer,
    /// It is created for the first slow link, because most runs need none.
    relay: Option<PacketRelay>,
    namespaces: Arc<NetworkNamespaces>,
    /// Namespaces whose addresses no machine has had yet.
    spare: std::ops::Range<usize>,
    dir: PathBuf,
    is_partitioned: bool,
    /// A process cannot raise its limit of open files.
    has_hard_limit: bool,
    /// Stands behind the disks, which are mounted in it.
    _mounts: SharedMounts,
}

impl Machines {
    /// Makes `count` machines with their disks and logs in `dir`, and `spare` further addresses.
    ///
    /// # Errors
    /// This process is not [`isolated`], or a namespace or disk cannot be made.
    pub async fn make(dir: &Path, count: usize, spare: usize) -> Result<Self, TestbedError> {
        isolation::require()?;
        let namespaces = NetworkNamespaces::make(count + spare)?;
        let dns = DnsServer::start(ipv4(&namespaces.own_host())?).await?;
        isolation::use_dns_server(&namespaces.own_host())?;
        let mut machines = Self {
            all: Vec::new(),
            dns,
            relay: None,
            namespaces: Arc::new(namespaces),
            spare: count..count + spare,
            dir: dir.to_owned(),
            is_partitioned: false,
            has_hard_limit: false,
            _mounts: SharedMounts::make(dir)?,
        };
        for machine in 0..count {
            let home = machines.home(machine);
            let disk = ReplicaDisk::make(home.with_extension("ext4"), home, DISK_MIB)?;
            machines.all.push(Machine {
                process: None,
                disk: Arc::new(disk),
                namespace: machine,
                boot: FakeMachine::make(dir, &format!("machine-{machine}"), true, false)?,
            });
            machines.publish(machine)?;
        }
        Ok(machines)
    }

    /// The DNS name of a machine. It follows the machine to a new address.
    pub fn name(machine: usize) -> String {
        format!("mq{machine}.test")
    }

    pub fn address(&self, machine: usize) -> String {
        self.namespaces.host(self.all[machine].namespace)
    }

    /// An address of this process that all machines reach.
    pub fn own_host(&self) -> String {
        self.namespaces.own_host()
    }

    /// Every name and address that a server can have, for its certificate.
    pub fn hosts(&self) -> Vec<String> {
        let names = (0..self.all.len()).map(Self::name);
        names.chain(self.namespaces.hosts()).collect()
    }

    /// Makes the login shell's limit of open files a hard one, for the processes that start from now on.
    pub fn forbid_more_open_files(&mut self) {
        self.has_hard_limit = true;
    }

    /// The mount point of its disk, and `$HOME` of its process.
    pub fn home(&self, machine: usize) -> PathBuf {
        self.dir.join(format!("machine-{machine}"))
    }

    /// The output of all processes that it has run.
    pub fn log(&self, machine: usize) -> PathBuf {
        self.home(machine).with_extension("log")
    }

    pub fn disk(&self, machine: usize) -> Arc<ReplicaDisk> {
        self.all[machine].disk.clone()
    }

    /// The process that was started last, unless it was killed.
    pub fn process(&self, machine: usize) -> Option<&ServerProcess> {
        self.all[machine].process.as_ref()
    }

    /// Starts a program, after killing the one that still runs.
    ///
    /// # Errors
    /// As [`ServerProcess::start`].
    pub fn start(
        &mut self,
        machine: usize,
        program: &Path,
        args: &[String],
    ) -> Result<(), TestbedError> {
        self.kill(machine);
        let namespace = self.namespaces.name(self.all[machine].namespace);
        let limit = if self.has_hard_limit { "-n" } else { "-Sn" };
        let login = format!(
            "ulimit {limit} {OPEN_FILES} && cd \"$0\" && exec env -i {FATAL_INVARIANTS}=1 {REACHED_LOGS}=\"${REACHED_LOGS}\" HOME=\"$0\" \"$@\""
        );
        let home = self.home(machine);
        let (home, program) = (home.to_string_lossy(), program.to_string_lossy());
        let shell = ["netns", "exec", &namespace].map(str::to_owned).into_iter();
        let shell = shell.chain(self.all[machine].boot.wrapper(true, false));
        let shell = shell.chain(["sh", "-c", &login, &home, &program].map(str::to_owned));
        self.all[machine].process = Some(ServerProcess::start(Program {
            name: format!("the process of machine {machine}"),
            path: IP.into(),
            args: shell.chain(args.iter().cloned()).collect(),
            log: self.log(machine),
        })?);
        Ok(())
    }

    /// `kill -9`.
    pub fn kill(&mut self, machine: usize) {
        if let Some(process) = self.all[machine].process.take() {
            process.kill();
        }
    }

    /// Kills the processes of these machines, and their disks lose what was not flushed. The next processes see a new boot id.
    ///
    /// # Errors
    /// A disk cannot be shut down or mounted again.
    pub fn cut_power(&mut self, machines: &[usize]) -> Result<(), TestbedError> {
        machines.iter().for_each(|machine| self.kill(*machine));
        let disks = Vec::from_iter(machines.iter().map(|machine| &*self.all[*machine].disk));
        ReplicaDisk::cut_power(&disks)?;
        for machine in machines.iter().map(|machine| &self.all[*machine]) {
            machine.disk.restore_power()?;
            machine.boot.boot_anew()?;
        }
        Ok(())
    }

    /// Drops all packets between a machine and these others.
    ///
    /// # Errors
    /// The routing rules cannot be changed.
    pub fn cut_off(
        &mut self,
        machine: usize,
        others: std::ops::Range<usize>,
    ) -> Result<(), TestbedError> {
        let links = self.links(machine, others);
        self.is_partitioned = true;
        self.namespaces.set_fault(LinkFault::Drop, &links, true)
    }

    /// Delays, throttles or drops the packets between a machine and these others.
    ///
    /// # Errors
    /// The relay cannot be created, or the routing rules cannot be changed.
    pub fn disturb(
        &mut self,
        machine: usize,
        others: std::ops::Range<usize>,
        faults: PacketFaults,
    ) -> Result<(), TestbedError> {
        let links = self.links(machine, others);
        self.is_partitioned = true;
        self.relay()?.begin(faults, links)
    }

    /// As [`Self::disturb`], for links with a wrong MTU.
    ///
    /// # Errors
    /// As [`Self::disturb`].
    pub fn drop_larger_than(
        &mut self,
        machine: usize,
        others: std::ops::Range<usize>,
        bytes: usize,
    ) -> Result<(), TestbedError> {
        let links = self.links(machine, others);
        self.is_partitioned = true;
        self.relay()?.drop_larger_than(bytes, links)
    }

    /// Sets the permanent round trip between any two machines.
    ///
    /// # Errors
    /// As [`Self::disturb`].
    pub fn set_round_trip(&mut self, round_trip: Duration) -> Result<(), TestbedError> {
        let links = self.namespaces.links_between_nodes();
        self.relay()?.set_delay(&links, round_trip / 2)?;
        self.namespaces.use_large_packets()
    }

    fn relay(&mut self) -> Result<&PacketRelay, TestbedError> {
        let relay = match self.relay.take() {
            Some(relay) => relay,
            None => PacketRelay::make(self.namespaces.clone(), 0)?,
        };
        Ok(self.relay.insert(relay))
    }

    fn links(&self, machine: usize, others: std::ops::Range<usize>) -> Vec<Link> {
        let end = |machine: usize| NetworkEnd::Node(self.all[machine].namespace);
        let others = others.filter(|other| *other != machine).map(end);
        let links = others.flat_map(|other| [(end(machine), other), (other, end(machine))]);
        Vec::from_iter(links)
    }

    /// Ends [`Self::cut_off`] and [`Self::disturb`]. Returns whether a link had a fault.
    ///
    /// # Errors
    /// The routing rules cannot be changed.
    pub fn reconnect_all(&mut self) -> Result<bool, TestbedError> {
        if self.is_partitioned {
            self.relay.as_ref().map_or(Ok(()), PacketRelay::end)?;
            self.namespaces.heal_all()?;
        }
        Ok(std::mem::take(&mut self.is_partitioned))
    }

    /// Gives a machine a new address, which its next process has. Connections to the old one are refused.
    ///
    /// # Errors
    /// No spare address is left.
    pub fn change_address(&mut self, machine: usize) -> Result<(), TestbedError> {
        let none = || TestbedError::Failed("no spare address is left".to_owned());
        self.all[machine].namespace = self.spare.next().ok_or_else(none)?;
        self.publish(machine)
    }

    /// Delays every DNS response to the machines. This process gets its own at once.
    pub fn delay_dns(&self, delay: Duration) {
        self.dns.set_delay(delay);
    }

    fn publish(&self, machine: usize) -> Result<(), TestbedError> {
        let address = ipv4(&self.address(machine))?;
        self.dns.set_address(Self::name(machine), address);
        Ok(())
    }
}

fn ipv4(host: &str) -> Result<Ipv4Addr, TestbedError> {
    let address = host.parse();
    address.map_err(|_| TestbedError::Failed(format!("{host} is no IPv4 address")))
}
