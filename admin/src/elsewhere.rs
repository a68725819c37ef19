//! Sub-commands of RocketMQ's tool that have no meaning here, and what to use instead.

/// Names in versions 4.9 and 5.x, and a sentence for each group of them.
const INSTEAD: &[(&str, &str)] = &[
    (
        "updateStaticTopic remappingStaticTopic",
        "there are no static topics: `mqadmin updateTopic -c CLUSTER -t TOPIC` puts a topic on all broker sets",
    ),
    (
        "resetMasterFlushOffset",
        "Raft decides what is durable: `mqadmin raftStatus` shows the lag of each replica",
    ),
    (
        "getBrokerEpoch",
        "a set has Raft terms and no epochs: `mqadmin raftStatus` shows the term of each replica",
    ),
    (
        "getControllerConfig",
        "there is no controller, and sets have its settings: `mqadmin getBrokerConfig -b ADDR`",
    ),
    (
        "updateControllerConfig",
        "there is no controller, and sets have its settings: `mqadmin updateBrokerConfig -b ADDR -k KEY -v VALUE`",
    ),
    (
        "getColdDataFlowCtrInfo updateColdDataFlowCtrGroupConfig removeColdDataFlowCtrGroupConfig",
        "reads of old messages have fixed limits; `mqadmin updateBrokerConfig -b SET -k quotas -v 'Group:NAME=10MiB/s'` \
         limits all reads of a group",
    ),
    (
        "setCommitLogReadAheadMode",
        "the read-ahead of the log is not a setting: a broker chooses it by itself",
    ),
    (
        "rocksDBConfigToJson exportMetadataInRocksDB",
        "metadata belong to a set and not to one broker's RocksDB: `mqadmin exportMetadata -c CLUSTER` writes them to a file",
    ),
    (
        "checkRocksdbCqWriteProgress",
        "consume queues are files, and none move to RocksDB: `mqadmin check` reports damaged ones",
    ),
    (
        "dumpCompactionLog",
        "there are no topics with compaction: `mqstore dump DIR` prints the messages of a store",
    ),
    (
        "switchTimerEngine",
        "there is one engine for delayed messages: `mqadmin brokerStatus -b SET` shows how many are pending",
    ),
    (
        "getBrokerLiteInfo getParentTopicInfo getLiteTopicInfo getLiteClientInfo getLiteGroupInfo triggerLiteDispatch",
        "there are no lite topics: `mqadmin topicStatus` and `mqadmin consumerProgress` show topics and groups",
    ),
    (
        "updateAclConfig deleteAclConfig updateGlobalWhiteAddr getAclConfig clusterAclConfigVersion",
        "accounts of RocketMQ 4 are users and policies here: `mqadmin createUser`, `mqadmin createAcl`, \
         `mqadmin listAcl`; `mqadmin importPlainAcl` imports a plain_acl.yml",
    ),
];

/// The replacement of a sub-command. None: RocketMQ's tool has none of this name either.
pub fn instead_of(name: &str) -> Option<String> {
    let has = |names: &str| {
        let mut names = names.split(' ');
        names.any(|known| known.eq_ignore_ascii_case(name))
    };
    let (_, sentence) = INSTEAD.iter().find(|(names, _)| has(names))?;
    Some(format!("no {name} here: {sentence}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Cli;

    /// Each sentence names a command that exists, and no command that does is sent elsewhere.
    #[test]
    fn what_is_named_exists() {
        let tool = Cli::command();
        for (names, sentence) in INSTEAD {
            for name in names.split(' ') {
                assert!(tool.find_subcommand(name).is_none(), "{name}");
            }
            for named in sentence.split("`mqadmin ").skip(1) {
                let name = named.split([' ', '`']).next().unwrap_or_default();
                assert!(tool.find_subcommand(name).is_some(), "{name}");
            }
        }
        assert!(instead_of("dumpcompactionlog").is_some());
        assert_eq!(instead_of("nosuch"), None);
    }
}
