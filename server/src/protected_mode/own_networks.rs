//! The addresses of this machine, and the networks around them that it reaches without a router.
//!
//! They come from the kernel's tables in `/proc`, because `getifaddrs` needs netlink sockets, which the systemd units forbid.

use std::net::{IpAddr, Ipv6Addr};

/// A shorter prefix is a route into a tunnel, such as the `0.0.0.0/1` of a VPN.
const MIN_PREFIX_V4: u32 = 8;
const MIN_PREFIX_V6: u32 = 32;

#[derive(Clone, Copy)]
pub struct Network {
    ip: IpAddr,
    prefix: u32,
}

impl Network {
    fn of_one(ip: IpAddr) -> Self {
        let prefix = if ip.is_ipv4() { 32 } else { 128 };
        Self { ip, prefix }
    }

    pub fn contains(&self, ip: IpAddr) -> bool {
        let (equal_bits, min_prefix) = match (self.ip, ip) {
            (IpAddr::V4(a), IpAddr::V4(b)) => {
                ((a.to_bits() ^ b.to_bits()).leading_zeros(), MIN_PREFIX_V4)
            }
            (IpAddr::V6(a), IpAddr::V6(b)) => {
                ((a.to_bits() ^ b.to_bits()).leading_zeros(), MIN_PREFIX_V6)
            }
            _ => return false,
        };
        (min_prefix..=equal_bits).contains(&self.prefix)
    }
}

/// A table that cannot be read adds no network. May block.
pub fn read() -> Vec<Network> {
    let table = |name| std::fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    parse(&table("fib_trie"), &table("if_inet6"), &table("ipv6_route"))
}

fn parse(fib_trie: &str, if_inet6: &str, ipv6_route: &str) -> Vec<Network> {
    let (mut own, mut on_link, mut leaf) = (Vec::new(), Vec::new(), None);
    for line in fib_trie.lines() {
        match Vec::from_iter(line.split_whitespace())[..] {
            ["|--", ip] => leaf = ip.parse::<IpAddr>().ok(),
            ["/32", "host", "LOCAL"] => own.extend(leaf),
            [prefix, "link", "UNICAST"] => {
                on_link.extend(leaf.zip(prefix.trim_start_matches('/').parse().ok()));
            }
            _ => {}
        }
    }
    let ipv6 = |hex: &str| Some(IpAddr::V6(u128::from_str_radix(hex, 16).ok()?.into()));
    let first_words = if_inet6.lines().filter_map(|line| line.split(' ').next());
    own.extend(first_words.filter_map(ipv6));
    for line in ipv6_route.lines() {
        if let [ip, prefix, _, _, router, ..] = Vec::from_iter(line.split_whitespace())[..]
            && ipv6(router) == Some(Ipv6Addr::UNSPECIFIED.into())
        {
            on_link.extend(ipv6(ip).zip(u32::from_str_radix(prefix, 16).ok()));
        }
    }
    let networks = on_link
        .into_iter()
        .map(|(ip, prefix)| Network { ip, prefix });
    let networks = networks.filter(|network| own.iter().any(|ip| network.contains(*ip)));
    networks
        .chain(own.iter().copied().map(Network::of_one))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_into_tunnels_and_through_routers_are_no_own_networks() {
        let fib_trie = "Main:
            +-- 0.0.0.0/0 3 0 5
               |-- 0.0.0.0
                  /0 link UNICAST
                  /0 host LOCAL
               |-- 128.0.0.0
                  /1 link UNICAST
               |-- 192.0.2.0
                  /28 link UNICAST
                  /24 universe UNICAST
               |-- 192.0.2.2
                  /32 host LOCAL
               |-- 198.51.100.7
                  /32 host LOCAL
               |-- 203.0.113.0
                  /24 link UNICAST";
        let if_inet6 = "20010db8000000010000000000000002 04 80 00 82     eth0";
        let route = |ip: &str, prefix: &str, router: &str| {
            format!(
                "{ip:0<32} {prefix} {:032} 00 {router:0<32} 00000100 00000001 00000000 00000001 eth0\n",
                0
            )
        };
        let routes = [
            route("20010db800000001", "40", "0"),
            route("20010db8", "30", "fe80"),
            route("2", "03", "0"),
        ];
        let networks = parse(fib_trie, if_inet6, &routes.concat());
        let own = "192.0.2.2 192.0.2.15 198.51.100.7 2001:db8:0:1::2 2001:db8:0:1::9";
        let others = "192.0.2.16 198.51.100.8 203.0.113.9 2001:db8:0:2::9 3fff::1";
        for (list, expected) in [(own, true), (others, false)] {
            for ip in list.split(' ').map(|ip| ip.parse().unwrap()) {
                let is_own = networks.iter().any(|network| network.contains(ip));
                assert_eq!(is_own, expected, "{ip}");
            }
        }
    }
}
