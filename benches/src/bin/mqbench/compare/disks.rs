//! How many bytes may still be sent before a replica reaches one of its disk ratios.

use std::collections::BTreeMap;
use std::net::IpAddr;

use raftmq_remoting::settings_text::host_and_port;

pub const MIB: u64 = 1 << 20;
/// A replica gives a segment its disk space ahead of time, and a queue file, too.
const RESERVED_SEGMENTS: u64 = 2;

/// The disk of one replica.
pub struct Disk {
    pub set: String,
    pub addr: String,
    pub total: u64,
    pub used: u64,
    /// The use at which the broker begins to delete or refuse messages, bytes.
    pub limit: u64,
    pub segment: u64,
}

impl Disk {
    /// Reads a replica's settings and runtime information. None if a value is missing.
    pub fn read(
        set: &str,
        addr: &str,
        settings: &BTreeMap<String, String>,
        runtime: &BTreeMap<String, String>,
    ) -> Option<Self> {
        // "Total : 251.9 GiB, Free : 80.0 GiB."
        let capacity = runtime.get("commitLogDirCapacity")?;
        let (total, _) = capacity.strip_prefix("Total : ")?.split_once(',')?;
        let (amount, unit) = total.split_once(' ')?;
        let units = ["B", "KiB", "MiB", "GiB", "TiB"];
        let power = units.iter().position(|known| *known == unit)?;
        let total = amount.parse::<f64>().ok()? * 1024_f64.powi(power as i32);
        let used: f64 = runtime.get("commitLogDiskRatio")?.parse().ok()?;
        let ratio = |key: &str| settings.get(key)?.parse::<f64>().ok();
        let percent = (ratio("diskMaxUsedSpaceRatio")?.clamp(10.0, 95.0))
            .min(ratio("diskSpaceCleanForciblyRatio")?)
            .min(ratio("diskSpaceWarningLevelRatio")?);
        Some(Self {
            set: set.to_owned(),
            addr: addr.to_owned(),
            total: total as u64,
            used: (total * used) as u64,
            limit: (total * percent / 100.0) as u64,
            segment: settings.get("mappedFileSizeCommitLog")?.parse().ok()?,
        })
    }

    /// All loopback addresses are one machine.
    fn host(&self) -> &str {
        let host = host_and_port(&self.addr).map_or(&*self.addr, |(host, _)| host);
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() => "localhost",
            _ => host,
        }
    }
}

/// The disk with the least room, and the bytes of messages that fit. The replicas of one host count as sharing a disk, and all
/// messages may go to one set.
pub fn least_room(disks: &[Disk]) -> Option<(&Disk, u64)> {
    let room = |disk: &Disk| {
        let on_host = || disks.iter().filter(|other| other.host() == disk.host());
        let reserved: u64 = on_host()
            .map(|other| other.segment * RESERVED_SEGMENTS)
            .sum();
        let copies = on_host().filter(|other| other.set == disk.set).count() as u64;
        disk.limit.saturating_sub(disk.used + reserved) / copies
    };
    let rooms = disks.iter().map(|disk| (disk, room(disk)));
    rooms.min_by_key(|(_, room)| *room)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn disk(set: &str, addr: &str, used: &str) -> Disk {
        let table =
            |pairs: &[(&str, &str)]| pairs.iter().map(|&(k, v)| (k.into(), v.into())).collect();
        // The lowest ratio counts.
        let settings = table(&[
            ("diskMaxUsedSpaceRatio", "88"),
            ("diskSpaceCleanForciblyRatio", "75"),
            ("diskSpaceWarningLevelRatio", "95"),
            ("mappedFileSizeCommitLog", "1073741824"),
        ]);
        let runtime = table(&[
            ("commitLogDirCapacity", "Total : 128.0 GiB, Free : 1 B."),
            ("commitLogDiskRatio", used),
        ]);
        Disk::read(set, addr, &settings, &runtime).unwrap()
    }

    fn room(disks: &[Disk]) -> (&str, u64) {
        let (disk, bytes) = least_room(disks).unwrap();
        (&disk.addr, bytes)
    }

    #[test]
    fn the_fullest_disk_decides_and_each_of_its_sets_reserves_segments() {
        let disks = [
            disk("a", "one:10911", "0.25"),
            disk("b", "one:10921", "0.25"),
            disk("a", "two:10911", "0.5"),
            disk("b", "two:10921", "0.5"),
        ];
        assert_eq!(room(&disks), ("two:10911", (96 - 64 - 4) * GIB));
    }

    #[test]
    fn replicas_of_one_set_on_one_host_store_each_message_several_times() {
        let disks = [
            disk("a", "127.0.0.1:1", "0.5"),
            disk("a", "127.0.0.2:1", "0.5"),
        ];
        assert_eq!(room(&disks).1, (96 - 64 - 4) * GIB / 2);
        assert_eq!(room(&[disk("a", "one:1", "0.8")]).1, 0);
    }
}
