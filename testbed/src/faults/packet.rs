//! Decides what a bad network does to each packet: when it arrives, how often, and whether it is changed.

use std::time::{Duration, Instant};

use crate::random::Random;

/// The faults of a link. With all fields zero, packets pass unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PacketFaults {
    pub delay: Duration,
    /// The delay varies by up to this time in both directions.
    pub jitter: Duration,
    /// Shares of all packets, 0.0 to 1.0.
    pub loss: f64,
    pub duplicate: f64,
    /// Packets that arrive after later ones.
    pub reorder: f64,
    /// TCP segments that become resets.
    pub reset: f64,
    /// 0: no limit.
    pub bytes_per_second: u64,
}

/// Longest queue of a slow link. Further packets are dropped, as by a router.
const QUEUE: Duration = Duration::from_millis(250);
/// Additional delay of a reordered packet.
const OVERTAKEN: Duration = Duration::from_millis(20);

/// What happens to one packet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PacketOutcome {
    /// When it is sent on; two times: it is doubled; none: it is lost.
    pub due: Vec<Instant>,
    /// It becomes a TCP reset.
    pub reset: bool,
    /// The packet was delayed, doubled or changed.
    pub touched: bool,
}

/// Decides for one packet after the other.
#[derive(Debug)]
pub struct PacketSimulator {
    random: Random,
    /// When the slow link is free again.
    free: Option<Instant>,
    /// Jitter alone does not reorder packets.
    last: Option<Instant>,
}

impl PacketSimulator {
    pub fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            free: None,
            last: None,
        }
    }

    /// The outcome of a packet of `bytes` that came at `now`.
    pub fn outcome(&mut self, faults: &PacketFaults, now: Instant, bytes: usize) -> PacketOutcome {
        let random = &mut self.random;
        if random.chance(faults.loss) {
            return lost();
        }
        let mut due = now;
        if faults.bytes_per_second > 0 {
            let free = self.free.unwrap_or(now).max(now);
            if free - now > QUEUE {
                return lost();
            }
            due = free + Duration::from_secs_f64(bytes as f64 / faults.bytes_per_second as f64);
            self.free = Some(due);
        }
        if !faults.delay.is_zero() {
            let least = faults.delay.saturating_sub(faults.jitter);
            due += random.between(least, faults.delay + faults.jitter);
            due = due.max(self.last.unwrap_or(due));
            self.last = Some(due);
        }
        let overtaken = random.chance(faults.reorder);
        if overtaken {
            due += OVERTAKEN;
        }
        let again = random.chance(faults.duplicate);
        let reset = random.chance(faults.reset);
        PacketOutcome {
            due: if again { vec![due, due] } else { vec![due] },
            reset,
            touched: due > now || again || reset,
        }
    }
}

fn lost() -> PacketOutcome {
    PacketOutcome {
        touched: true,
        ..PacketOutcome::default()
    }
}

const TCP: u8 = 6;
const SYN: u8 = 2;
const RST_ACK: u8 = 0x14;

/// Turns a TCP segment over IPv4 into a reset of its connection. None for other packets and for those that open a
/// connection.
pub fn reset_of(packet: &[u8]) -> Option<Vec<u8>> {
    let ip = usize::from(packet.first()? & 15) * 4;
    let is_first_fragment = u16::from_be_bytes([*packet.get(6)?, *packet.get(7)?]) & 0x1fff == 0;
    if packet.first()? >> 4 != 4 || *packet.get(9)? != TCP || !is_first_fragment || ip < 20 {
        return None;
    }
    let tcp = usize::from(packet.get(ip + 12)? >> 4) * 4;
    if packet.get(ip + 13)? & SYN != 0 || tcp < 20 {
        return None;
    }
    let mut reset = packet.get(..ip + tcp)?.to_vec();
    let length = u16::try_from(reset.len()).ok()?;
    reset[2..4].copy_from_slice(&length.to_be_bytes());
    reset[10..12].fill(0);
    let sum = checksum(&[&reset[..ip]]);
    reset[10..12].copy_from_slice(&sum.to_be_bytes());
    reset[ip + 13] = RST_ACK;
    reset[ip + 16..ip + 18].fill(0);
    let tail = [0, TCP, 0, u8::try_from(tcp).ok()?];
    let sum = checksum(&[&reset[12..20], &tail, &reset[ip..]]);
    reset[ip + 16..ip + 18].copy_from_slice(&sum.to_be_bytes());
    Some(reset)
}

/// The internet checksum over parts of even length.
fn checksum(parts: &[&[u8]]) -> u16 {
    let words = parts.iter().flat_map(|part| part.as_chunks::<2>().0);
    let mut sum: u32 = words.map(|w| u32::from(u16::from_be_bytes(*w))).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcomes(faults: PacketFaults, packets: usize) -> Vec<PacketOutcome> {
        let (mut simulator, now) = (PacketSimulator::new(7), Instant::now());
        (0..packets)
            .map(|_| simulator.outcome(&faults, now, 1000))
            .collect()
    }

    #[test]
    fn nothing_happens_in_fair_weather() {
        assert!(
            outcomes(PacketFaults::default(), 100)
                .iter()
                .all(|f| !f.touched && f.due.len() == 1)
        );
    }

    #[test]
    fn as_many_are_lost_and_doubled_as_was_asked_for() {
        let faults = PacketFaults {
            loss: 0.2,
            duplicate: 0.1,
            ..PacketFaults::default()
        };
        let outcomes = outcomes(faults, 10_000);
        let with = |n| outcomes.iter().filter(|f| f.due.len() == n).count();
        assert!((1800..2200).contains(&with(0)), "{}", with(0));
        assert!((650..950).contains(&with(2)), "{}", with(2));
    }

    #[test]
    fn delay_keeps_the_order_and_reorder_does_not() {
        let delay = Duration::from_millis(100);
        let faults = PacketFaults {
            delay,
            jitter: delay / 2,
            ..PacketFaults::default()
        };
        let now = Instant::now();
        let dues = |faults| -> Vec<_> {
            outcomes(faults, 200)
                .into_iter()
                .flat_map(|f| f.due)
                .collect()
        };
        let due = dues(faults);
        assert!(due.is_sorted());
        assert!(
            due.iter()
                .all(|d| *d - now <= delay * 2 && *d - now >= delay / 4)
        );
        let due = dues(PacketFaults {
            reorder: 0.3,
            ..PacketFaults::default()
        });
        assert!(!due.is_sorted());
    }

    #[test]
    fn a_slow_stretch_passes_its_rate_and_drops_what_queues_too_long() {
        let faults = PacketFaults {
            bytes_per_second: 1_000_000,
            ..PacketFaults::default()
        };
        let outcomes = outcomes(faults, 1000);
        let passed = outcomes.iter().filter(|f| !f.due.is_empty()).count();
        // 1000 bytes take a millisecond, and the queue holds a quarter of a second.
        assert!((250..=252).contains(&passed), "{passed}");
    }

    #[test]
    fn a_segment_becomes_a_reset_with_right_checksums() {
        let mut packet = vec![
            0x45, 0, 0, 44, 1, 2, 0x40, 0, 64, TCP, 9, 9, 10, 87, 1, 2, 10, 87, 2, 2,
        ];
        packet.extend([
            0x2a, 0xf9, 0xd4, 0x31, 0, 0, 0, 5, 0, 0, 0, 9, 0x50, 0x18, 1, 0, 9, 9, 0, 0,
        ]);
        packet.extend(*b"body");
        let reset = reset_of(&packet).unwrap();
        assert_eq!(
            (reset.len(), reset[33], &reset[24..28]),
            (40, RST_ACK, &[0, 0, 0, 5][..])
        );
        // The sum over correct data with its checksum is zero.
        assert_eq!(checksum(&[&reset[..20]]), 0);
        assert_eq!(
            checksum(&[&reset[12..20], &[0, TCP, 0, 20], &reset[20..]]),
            0
        );
        packet[33] = SYN;
        assert_eq!(reset_of(&packet), None);
        packet[9] = 17;
        assert_eq!(reset_of(&packet), None);
        assert_eq!(reset_of(&[0x45]), None);
    }
}
