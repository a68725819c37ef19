//! The command lines that `promoteStandby` prints for the machines that join a promoted standby.

use std::collections::BTreeMap;

use raftmq_remoting::settings_text::host_and_port;

use super::promotion_drill::host_of;

/// The ports of a host in `--cluster` that names none.
const CLIENT_PORT: u16 = 10911;
const NAME_SERVER_PORT: u16 = 9876;

/// The command line with which empty machines join the promoted standby. It has to name the hosts that created the cluster, and
/// not its last members. `--cluster` has put them into the standby's list of name servers, after its own and before the witness.
pub fn join_line(settings: &BTreeMap<String, String>) -> String {
    let value = |key: &str| settings.get(key).map_or("", String::as_str);
    let host = |name_server: &str| match host_and_port(name_server) {
        Some((host, NAME_SERVER_PORT)) => host.to_owned(),
        Some((host, port)) => format!(
            "{host}:{}",
            port.saturating_add(CLIENT_PORT - NAME_SERVER_PORT)
        ),
        None => name_server.to_owned(),
    };
    let hosts = Vec::from_iter(value("namesrvAddr").split(';').map(host));
    let is_from_line = value("raftSelfId") == "standby"
        && hosts
            .first()
            .is_some_and(|own| host_of(own) == value("brokerIP1"));
    let layout = match &hosts[..] {
        [own, a, b, witness] if is_from_line && !value("raftWitness").is_empty() => {
            format!("{a},{b} --witness {witness} --standby {own}")
        }
        [own, first_site @ ..] if is_from_line && first_site.len() >= 3 => {
            format!("{} --standby {own}", first_site.join(","))
        }
        _ => "HOST,HOST,HOST --standby HOST".to_owned(),
    };
    format!(
        "mqbroker --cluster {layout} --join {}",
        security_flag(settings)
    )
}

/// The command line that makes the promoted standby the first machine of a cluster at its own site.
pub fn stay_line(settings: &BTreeMap<String, String>) -> String {
    let line = join_line(settings);
    let own = line
        .split(' ')
        .skip_while(|word| *word != "--standby")
        .nth(1);
    let own = own.filter(|own| *own != "HOST").unwrap_or("STANDBY");
    let third = if line.contains("--witness") {
        " --witness HOST"
    } else {
        ",HOST"
    };
    format!(
        "mqbroker --cluster {own},HOST{third} --join {}",
        security_flag(settings)
    )
}

fn security_flag(settings: &BTreeMap<String, String>) -> &'static str {
    match settings.get("protectNameServer").map(String::as_str) {
        Some("true") => "--security-dir DIR",
        _ => "--secret FILE",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_for_the_first_site_is_the_one_that_the_standby_was_started_with() {
        let line = |witness: &str| {
            let settings = [
                ("raftSelfId", "standby"),
                ("brokerIP1", "d"),
                ("namesrvAddr", "d:9876;b:9876;c:19876;a:9876"),
                ("raftWitness", witness),
            ];
            let settings = settings
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into();
            join_line(&settings) + &stay_line(&settings)
        };
        assert!(line("a:10912").contains(" --cluster d,HOST --witness HOST --join "));
        assert!(line("").contains(" --cluster b,c:20911,a --standby d --join "));
        assert!(line("a:10912").contains(" --cluster b,c:20911 --witness a --standby d "));
    }
}
