use super::*;

fn from(pairs: &[(&str, &str)]) -> Result<(Config, Notes), BrokerError> {
    Config::from_map(
        pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect(),
    )
}

fn error(pairs: &[(&str, &str)]) -> String {
    from(pairs).err().map(|e| e.to_string()).unwrap_or_default()
}

#[test]
fn defaults_are_rocketmqs_but_for_the_acknowledgement() {
    let (config, notes) = from(&[]).unwrap();
    assert_eq!(config.listen_port, 10911);
    assert_eq!(config.cluster, "DefaultCluster");
    assert_eq!(config.max_message_size, 4 << 20);
    assert!(config.auto_create_topic && config.auto_create_group && config.long_polling);
    assert_eq!(
        config.ack(),
        AckQuorum::Majority,
        "a majority, unless asked otherwise"
    );
    assert!(notes.warnings.is_empty());
}

#[test]
fn what_is_not_there_is_refused_and_not_ignored() {
    for key in [
        "aclEnable",
        "tlsEnable",
        "tlsConfigFile",
        "tlsTestModeEnable",
    ] {
        assert!(error(&[(key, "true")]).contains(key));
        let (_, notes) = from(&[(key, "false")]).unwrap();
        assert!(notes.warnings.is_empty(), "{key}=false asks for nothing");
    }
    assert!(from(&[("tls.server.mode", "enforcing")]).is_ok());
    let wanted = [("tls.server.need.client.auth", "require")];
    assert!(error(&wanted).contains("tls.server.trustCertPath"));
    let by_certificate = [("authenticationByCertificate", "true")];
    assert!(error(&by_certificate).contains("tls.server.need.client.auth"));
    let alone = [("tls.server.certPath", "chain.pem")];
    assert!(error(&alone).contains("both files"));
    assert!(error(&[("enableControllerMode", "true")]).contains("controllerAddr"));
}

#[test]
fn access_control_is_rocketmqs_and_needs_proved_replicas() {
    let provider = "org.apache.rocketmq.auth.authentication.provider.DefaultAuthenticationProvider";
    let user = r#"{"username":"admin","password":"secret"}"#;
    let inner = r#"{"accessKey":"inner","secretKey":"hidden"}"#;
    let (config, notes) = from(&[
        ("authenticationEnabled", "true"),
        ("authenticationProvider", provider),
        ("userCacheMaxNum", "1000"),
        ("initAuthenticationUser", user),
        ("innerClientAuthenticationCredentials", inner),
    ])
    .unwrap();
    assert!(notes.warnings.is_empty(), "{:?}", notes.warnings);
    assert_eq!(
        (&*config.init_user.name, &*config.inner_client.password),
        ("admin", "hidden")
    );
    let shown = format!("{:?} {}", config.entries(), config.to_properties());
    assert!(!shown.contains("secret\"") && !shown.contains("hidden"));
    assert!(
        error(&[("authenticationProvider", "com.example.Own")]).contains("authenticationProvider")
    );
    assert!(error(&[("initAuthenticationUser", "admin")]).contains("username"));
    let peers = ("raftPeers", "n0-a:1;n1-b:1;n2-c:1");
    let on = ("authenticationEnabled", "true");
    assert!(error(&[peers, on]).contains("peerSecretFile"));
    assert!(from(&[peers, on, ("peerSecretFile", "/s")]).is_ok());
    let open = [peers, on, ("peerSecretFile", "/s"), ("peerAuth", "accept")];
    assert!(error(&open).contains("peerSecretFile"));
}

fn load(text: &str) -> Result<(Config, Notes), BrokerError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    Config::load(file.path())
}

#[test]
fn a_mistyped_key_is_named_with_its_line_and_what_was_meant() {
    let (config, notes) = load("# flush at once\n\nflushDiskTyp=ASYNC_FLUSH\nmyOwn=1\n").unwrap();
    assert_eq!(config.flush, FlushDiskType::Sync);
    let text = notes.warnings.join("\n");
    assert!(
        text.contains(":3: unknown setting flushDiskTyp; ignored; did you mean flushDiskType?"),
        "{text}"
    );
    assert!(
        text.ends_with(":4: unknown setting myOwn; ignored"),
        "{text}"
    );
}

#[test]
fn a_line_that_is_no_setting_is_told_and_ignored() {
    let doubt = |text: &str| load(text).unwrap().1.warnings.join("\n");
    let text = doubt("brokerName=b\nno equals\n");
    assert!(text.contains(":2: ") && text.contains("\"no\""), "{text}");
    assert!(doubt("brokerName\n").contains(":1: "));
    let (config, notes) = load("listenPort 20911\nbrokerName : b\n").unwrap();
    assert_eq!((config.listen_port, &*config.name), (20911, "b"));
    assert!(notes.warnings.is_empty(), "RocketMQ reads them so");
    assert!(load("brokerName = b\n ! a comment\nnamesrvAddr=\\\n  10.0.0.1:9876\n").is_ok());
    let refused = load("tlsEnable true\n").err().map(|e| e.to_string());
    assert!(refused.unwrap().contains(":1: tlsEnable=true"));
}

#[test]
fn an_empty_value_asks_for_nothing() {
    let empty = Config::keys().map(|key| format!("{key}=\n"));
    let (config, notes) = load(&empty.collect::<String>()).unwrap();
    assert_eq!(config.entries(), Config::default().entries());
    assert!(notes.warnings.is_empty(), "{:?}", notes.warnings);
}

#[test]
fn a_comment_behind_a_value_is_refused_where_the_value_counts() {
    let error = load("listenPort=20911 # port\n")
        .err()
        .map(|e| e.to_string());
    assert!(error.unwrap().contains("a comment has a line of its own"));
    for text in [
        "haListenPort=10912 # HA\n",
        "brokerId=0 # master\n",
        "sendMessageThreadPoolNums=16 # threads\n",
        "somethingElse=1 # ?\n",
    ] {
        assert!(load(text).is_ok(), "{text}");
    }
}

#[test]
fn a_file_is_read_as_people_save_it() {
    let plain = "# 集群\nbrokerClusterName=c1\nbrokerName=b1\nautoCreateTopicEnable=false\nlistenPort=20911\n\
        namesrvAddr=10.0.0.1:9876;10.0.0.2:9876\nstorePathRootDir=/data/商城\n";
    let all = |text: &str| load(text).unwrap().0.to_properties();
    let expected = all(plain);
    assert!(expected.contains("storePathRootDir=/data/商城\n"));
    for text in [
        format!("\u{feff}{plain}"),
        format!("\u{feff}{}", &plain[plain.find('b').unwrap()..]),
        plain.replace('\n', "\r\n"),
        plain.replace('\n', "\u{3000}\n\u{a0}"),
        plain.replace('\n', "\u{200b}\n"),
        plain.replace('=', "＝").replace("20911", "２０９１１"),
    ] {
        assert_eq!(all(&text), expected, "{text}");
    }
    let wide = plain.replace("9876;", "9876；").replace(":9876", "：9876");
    assert_eq!(
        load(&wide).unwrap().0.name_servers(),
        ["10.0.0.1:9876", "10.0.0.2:9876"]
    );
}

#[test]
fn a_store_of_the_older_reading_is_opened() {
    use raftmq_raft::rescue::Identity;
    use raftmq_store::vfs::RealFs;
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let file = format!(
        "storePathRootDir={}\nbrokerName=b1\u{3000}\nbrokerClusterName=商\n",
        at("商城")
    );
    let (config, notes) = load(&file).unwrap();
    assert_eq!((config.store_dir, &*config.name), (at("商城"), "b1"));
    assert!(notes.warnings.is_empty());
    // As a program made it that took the file for ISO 8859-1.
    let (older, name) = (at("å\u{95}\u{86}å\u{9f}\u{8e}"), "b1ã\u{80}\u{80}");
    std::fs::create_dir(&older).unwrap();
    Identity::load_or_create(&RealFs, Path::new(&older), name).unwrap();
    let (config, notes) = load(&file).unwrap();
    assert_eq!((&*config.store_dir, &*config.name), (&*older, name));
    assert_eq!(config.cluster, "å\u{95}\u{86}");
    let told = notes.warnings.join("\n");
    assert!(
        told.contains("brokerName=b1\\u00e3\\u0080\\u0080"),
        "{told}"
    );
    // What is told can be written, and means the same.
    let written = load("brokerName=b1\\u00e3\\u0080\\u0080\n").unwrap().0;
    assert_eq!(written.name, name);
    // The operator renames the directory: the name stays that of the set.
    std::fs::rename(&older, at("商城")).unwrap();
    let (config, _) = load(&file).unwrap();
    assert_eq!((config.store_dir, &*config.name), (at("商城"), name));
}

#[test]
fn a_store_is_opened_whose_key_the_older_reading_did_not_see() {
    use raftmq_raft::rescue::Identity;
    use raftmq_store::vfs::RealFs;
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let defaults = Config {
        store_dir: at("default"),
        ..Config::default()
    };
    std::fs::create_dir(at("default")).unwrap();
    Identity::load_or_create(&RealFs, Path::new(&at("default")), "broker-a").unwrap();
    let opened = |text: String, name: &str| {
        let pairs = raftmq_remoting::settings_text::pairs(text.as_bytes()).unwrap();
        let before = older::values(text.as_bytes(), &pairs, &defaults);
        let mut config = Config {
            store_dir: at("new"),
            name: name.to_owned(),
            ..Config::default()
        };
        older::open_what_is_there(&mut config, &before, &mut Notes::default());
        (config.store_dir, config.name)
    };
    let there = (at("default"), "broker-a".to_owned());
    let moves = format!("storePathRootDir={}\n", at("new"));
    assert_eq!(opened(format!("\u{feff}{moves}"), "broker-a"), there);
    let both = format!("\u{a0}{moves}\u{a0}brokerName=b\n");
    assert_eq!(opened(both, "b"), there);
    // The older reading saw this directory, and this name: the store is another broker's.
    assert_eq!(opened(moves.clone(), "broker-a").0, at("new"));
    let other = format!("\u{feff}{moves}brokerName=b\n");
    assert_eq!(opened(other, "b"), (at("new"), "b".to_owned()));
}

#[test]
fn a_command_line_goes_before_the_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "brokerName=b\nautoCreateTopicEnable=true\n").unwrap();
    let of = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    let below = [of("brokerName", "java"), of("tls.enable", "true")];
    let given = [of("autoCreateTopicEnable", "false")];
    let (config, _) = Config::read(&below, Some(file.path()), &given).unwrap();
    assert_eq!(
        (&*config.name, config.auto_create_topic, config.tls_client),
        ("b", false, true)
    );
}

#[test]
fn what_asks_for_something_is_not_passed_over() {
    for (key, value, instead) in [
        ("metricsExporterType", "OTLP_GRPC", "PROM"),
        (
            "messageStorePlugIn",
            "org.apache.rocketmq.tieredstore.TieredMessageStore",
            "storePathRootDir",
        ),
        ("enableLmq", "true", "light message queues"),
        ("storePathCommitLog", "/disk2/commitlog", "storePathRootDir"),
        ("totalReplicas", "3", "raftReplicas"),
        ("migrateAuthFromV1Enabled", "true", "importPlainAcl"),
    ] {
        let (_, notes) = from(&[(key, value)]).unwrap();
        let told = notes.warnings.join("\n");
        assert!(
            told.contains(key) && told.contains(instead),
            "{key}: {told}"
        );
    }
    let quiet = [
        ("storePathRootDir", "/data/store"),
        ("storePathCommitLog", "/data/store/commitlog"),
        ("enableLmq", "FALSE"),
        ("metricsExporterType", "2"),
        ("messageStorePlugIn", ""),
    ];
    let (config, notes) = from(&quiet).unwrap();
    assert!(notes.warnings.is_empty(), "{:?}", notes.warnings);
    assert_eq!(config.metrics_exporter, MetricsExporter::Prom);
    assert!(error(&[("enableControllerMode", "TRUE")]).contains("controllerAddr"));
}

#[test]
fn keys_are_rocketmqs() {
    let (config, _) = from(&[
        ("brokerClusterName", "C"),
        ("brokerName", "b1"),
        ("listenPort", "20911"),
        ("brokerRole", "SYNC_MASTER"),
        ("flushDiskType", "SYNC_FLUSH"),
        ("namesrvAddr", "10.0.0.1:9876;10.0.0.2:9876"),
        ("brokerIP1", "10.0.0.9"),
        ("dLegerPeers", "n0-10.0.0.1:40911;n1-10.0.0.2:40911"),
        ("dLegerSelfId", "n1"),
        ("messageDelayLevel", "1s 2s"),
    ])
    .unwrap();
    assert_eq!(
        (
            config.cluster.as_str(),
            config.name.as_str(),
            config.listen_port
        ),
        ("C", "b1", 20911)
    );
    assert_eq!(config.ack(), AckQuorum::Majority);
    assert_eq!(config.flush, FlushDiskType::Sync);
    assert_eq!(config.name_servers(), ["10.0.0.1:9876", "10.0.0.2:9876"]);
    assert_eq!(
        config.peers().unwrap()[1],
        PeerEntry {
            name: "n1".into(),
            addr: "10.0.0.2:40911".into()
        }
    );
    assert_eq!(config.peer_listen_port().unwrap(), 40911);
    assert_eq!(config.group(), "b1");
    assert_eq!(config.delay_levels.max(), 2);
}

#[test]
fn bad_values_name_key_value_and_range() {
    let text = error(&[("listenPort", "70000")]);
    assert!(
        text.contains("listenPort=70000") && text.contains("65535"),
        "{text}"
    );
    let text = error(&[("registerNameServerPeriod", "0")]);
    assert!(
        text.contains("registerNameServerPeriod=0") && text.contains("10000"),
        "{text}"
    );
    let text = error(&[("autoCreateTopicEnable", "maybe")]);
    assert!(
        text.contains("autoCreateTopicEnable=maybe") && text.contains("true or false"),
        "{text}"
    );
    let text = error(&[("brokerRole", "SLAVE"), ("raftPeers", "n0-a:1")]);
    assert!(text.contains("elect their master"), "{text}");
    let text = error(&[("ackQuorum", "most")]);
    assert!(text.contains("ackQuorum=most"), "{text}");
    let text = error(&[("messageDelayLevel", "fast")]);
    assert!(text.contains("messageDelayLevel=fast"), "{text}");
    assert!(error(&[("raftPeers", "n0-a:1;n0-b:2")]).contains("raftPeers"));
    assert!(error(&[("raftPeers", "n0-a:1"), ("raftSelfId", "n7")]).contains("raftSelfId=n7"));
    assert!(error(&[("raftPeers", "n0:1")]).contains("raftPeers"));
    assert!(error(&[("electionTimeoutMinMs", "100")]).contains("electionTimeoutMinMs"));
    assert!(error(&[("electionTimeoutMaxMs", "300")]).contains("electionTimeoutMaxMs"));
    for bad in ["10.0.0.1:10911", "http://mq", "a b"] {
        assert!(error(&[("brokerIP1", bad)]).contains("brokerIP1"), "{bad}");
    }
    assert!(error(&[("namesrvAddr", "nowhere")]).contains("namesrvAddr"));
}

#[test]
fn unknown_keys_are_named_and_known_ones_are_not() {
    let (_, notes) = from(&[
        ("brokerNmae", "x"),
        ("haListenPort", "10912"),
        ("brokerId", "1"),
        ("enableDLegerCommitLog", "true"),
    ])
    .unwrap();
    assert_eq!(notes.warnings.len(), 1);
    assert!(notes.warnings[0].contains("brokerNmae"));
    assert_eq!(notes.infos.len(), 3);
}

#[test]
fn a_file_of_dledger_waits_for_a_majority_despite_async_master() {
    let ack = |more: &[(&str, &str)]| {
        let mut pairs = vec![("brokerRole", "ASYNC_MASTER"), ("dLegerPeers", "n0-h:1")];
        pairs.extend_from_slice(more);
        let (config, notes) = from(&pairs).unwrap();
        let warns = notes.warnings.concat().contains("ackQuorum=leader");
        (config.ack(), warns)
    };
    let switch = "enableDLegerCommitLog";
    assert_eq!(ack(&[(switch, "true")]), (AckQuorum::Majority, true));
    assert_eq!(ack(&[(switch, "false")]), (AckQuorum::Leader, false));
    assert_eq!(ack(&[]), (AckQuorum::Leader, false));
    for quorum in ["leader", "role"] {
        let chosen = ack(&[(switch, "true"), ("ackQuorum", quorum)]);
        assert_eq!(chosen, (AckQuorum::Leader, false));
    }
}

#[test]
fn storage_keys_are_rocketmqs() {
    let (config, notes) = from(&[]).unwrap();
    assert_eq!(
        (
            config.flush_least_pages,
            config.flush_thorough_ms,
            config.warm_segments,
            config.catch_up(),
            config.file_reserved_hours,
            &*config.delete_when.to_string(),
            config.clean_interval_ms,
        ),
        (4, 10_000, false, 0, 72, "04", 10_000)
    );
    assert_eq!(
        (
            config.disk_max_used,
            config.disk_clean_forcibly,
            config.disk_warning,
            config.clean_forcibly
        ),
        (75, 85, 95, false)
    );
    assert_eq!((config.max_query, config.default_query), (64, 32));
    assert_eq!(config.scrub_rate, 8 << 20);
    assert!(notes.infos.is_empty());
    let (config, notes) = from(&[
        ("flushCommitLogLeastPages", "0"),
        ("haFlowControlEnable", "true"),
        ("maxHaTransferByteInSecond", "1048576"),
        ("fileReservedTime", "48"),
        ("deleteWhen", "04;16"),
        ("diskMaxUsedSpaceRatio", "98"),
        ("scrubBytesPerSecond", "0"),
        ("messageIndexEnable", "false"),
    ])
    .unwrap();
    assert_eq!(config.catch_up(), 1 << 20);
    assert!(config.delete_when.has(16) && !config.delete_when.has(5));
    assert_eq!((config.scrub_rate, config.flush_least_pages), (0, 0));
    assert!(notes.infos[0].contains("messageIndexEnable=false"));
    assert!(error(&[("deleteWhen", "25")]).contains("deleteWhen=25"));
    assert!(error(&[("fileReservedTime", "-1")]).contains("fileReservedTime=-1"));
    assert!(error(&[("diskSpaceWarningLevelRatio", "0")]).contains("from 1 to 100"));
    assert!(error(&[("cleanResourceInterval", "0")]).contains("1000"));
}

#[test]
fn clients_are_told_a_name_or_an_address() {
    for (given, told) in [
        ("rocketmq-broker", "rocketmq-broker:10911"),
        ("10.0.0.9", "10.0.0.9:10911"),
        ("[fd00::1:7a]", "[fd00::1:7a]:10911"),
        ("fd00::1:7a", "[fd00::1:7a]:10911"),
    ] {
        let (config, _) = from(&[("brokerIP1", given)]).unwrap();
        assert_eq!(config.told(10911), told);
    }
}

#[test]
fn ack_quorum_overrides_the_role() {
    for (pairs, expected) in [
        (
            &[("brokerRole", "SYNC_MASTER"), ("ackQuorum", "leader")][..],
            AckQuorum::Leader,
        ),
        (
            &[("brokerRole", "ASYNC_MASTER"), ("ackQuorum", "majority")],
            AckQuorum::Majority,
        ),
        (&[("brokerRole", "ASYNC_MASTER")], AckQuorum::Leader),
        (
            &[("brokerRole", "SYNC_MASTER"), ("ackQuorum", "all")],
            AckQuorum::All,
        ),
        (&[("allAckInSyncStateSet", "true")], AckQuorum::All),
        (
            &[("allAckInSyncStateSet", "true"), ("ackQuorum", "majority")],
            AckQuorum::Majority,
        ),
    ] {
        assert_eq!(from(pairs).unwrap().0.ack(), expected, "{pairs:?}");
    }
}

#[test]
fn replicas_to_wait_for() {
    let three = ("raftPeers", "n0-h:1;n1-h:2;n2-h:3");
    let (config, _) = from(&[three, ("inSyncReplicas", "2"), ("minInSyncReplicas", "3")]).unwrap();
    assert_eq!((config.in_sync, config.min_in_sync), (2, 3));
    let text = error(&[three, ("inSyncReplicas", "3")]);
    assert!(
        text.contains("inSyncReplicas=3")
            && text.contains("at most 2")
            && text.contains("ackQuorum=all"),
        "{text}"
    );
    assert!(error(&[("inSyncTimeoutMs", "100")]).contains("from 200 to 60000"));
    assert!(error(&[("replicaEvictAfterMs", "4999")]).contains("at least 5000"));
    assert!(from(&[("replicaEvictAfterMs", "5000"), ("drainTimeout", "0")]).is_ok());
    let (_, notes) = from(&[("enableAutoInSyncReplicas", "true")]).unwrap();
    assert!(notes.warnings[0].contains("minInSyncReplicas"), "{notes:?}");
}

#[test]
fn properties_show_what_is_in_force() {
    let (config, _) = from(&[("brokerName", "b7"), ("raftPeers", "n0-h:1")]).unwrap();
    let text = config.to_properties();
    assert!(
        text.contains("brokerName=b7\n") && text.contains("raftPeers=n0-h:1\n"),
        "{text}"
    );
    let (again, _) = load(&text).unwrap();
    assert_eq!(
        again.entries(),
        config.entries(),
        "what is shown can be read"
    );
    for key in IMPORTANT {
        assert!(config.entries().iter().any(|(k, _)| k == key), "{key}");
    }
}

#[test]
fn a_required_proxy_header_without_trusted_addresses_gets_a_warning() {
    for (trusted, warns) in [("", true), ("192.0.2.1", false)] {
        let pairs = [
            ("proxyProtocolRequired", "true"),
            ("proxyProtocolTrusted", trusted),
        ];
        let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let (config, notes) = Config::from_map(pairs.into()).expect("no refusal");
        assert!(config.proxy_header_required);
        let is_it = |text: &String| text.starts_with("proxyProtocolRequired=");
        assert_eq!(notes.warnings.iter().any(is_it), warns, "{trusted:?}");
    }
}

#[test]
fn sends_wait_for_the_disk_unless_replication_is_asynchronous() {
    use FlushDiskType::{Async, OfMaster, Sync};
    for (text, flush) in [
        ("", Sync),
        ("flushDiskType=", Sync),
        ("ackQuorum=all", Sync),
        ("flushDiskType=ASYNC_FLUSH", Async),
        ("brokerRole=ASYNC_MASTER", Async),
        ("ackQuorum=leader", Async),
        ("brokerRole=ASYNC_MASTER\nackQuorum=majority", Sync),
        ("brokerRole=ASYNC_MASTER\nflushDiskType=SYNC_FLUSH", Sync),
        ("brokerRole=ASYNC_MASTER\nenableDLegerCommitLog=true", Sync),
        ("brokerRole=SLAVE\nbrokerId=1", OfMaster),
        ("brokerRole=SLAVE\nbrokerId=1\nflushDiskType=", OfMaster),
        (
            "brokerRole=SLAVE\nbrokerId=1\nflushDiskType=SYNC_FLUSH",
            Sync,
        ),
    ] {
        let (mut config, _) = load(&format!("namesrvAddr=127.0.0.1:9876\n{text}\n")).unwrap();
        assert_eq!(config.flush, flush, "{text}");
        config.set("ackQuorum", "leader").unwrap();
        assert_eq!(config.flush, flush, "{text}, changed at run time");
    }
}
