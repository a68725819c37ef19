//! RocketMQ's other setting names. A settings file that was written for RocketMQ starts this broker, too.

/// Settings that are accepted with a note.
pub const NOTED: &[(&str, &str)] = &[
    (
        "brokerId",
        "counts with brokerRole=SLAVE only: the master registers as id 0, other replicas get their ids from the set",
    ),
    (
        "enableDLegerCommitLog",
        "the commitlog is always replicated here",
    ),
    (
        "messageIndexEnable",
        "messages are always indexed by key and unique id",
    ),
    (
        "brokerFastFailureEnable",
        "ignored: a send that could not be stored within ackTimeoutMs is always refused with SYSTEM_BUSY",
    ),
    (
        "waitTimeMillsInSendQueue",
        "ignored: ackTimeoutMs bounds how long a send waits",
    ),
    (
        "osPageCacheBusyTimeOutMills",
        "ignored: a write that takes longer than a leader's lease suspends the leader, and sends wait for the next one",
    ),
    (
        "tls.test.mode.enable",
        "ignored: the certificate of tls.server.certPath is always used, and one of the broker's own where there is none",
    ),
    (
        "tls.server.authClient",
        "ignored: the certificates of clients are always checked, where tls.server.need.client.auth asks for them",
    ),
    (
        "enableAutoInSyncReplicas",
        "ignored: without its slave a SYNC_MASTER answers SLAVE_NOT_AVAILABLE; ackQuorum=all waits for the replicas that are in sync, at least minInSyncReplicas",
    ),
    (
        "enableSlaveActingMaster",
        "ignored: the replicas of a set elect another master",
    ),
    (
        "brokerIP2",
        "ignored: the replicas of a set reach each other at the addresses in raftPeers",
    ),
    (
        "haListenPort",
        "the default of peerListenPort, for a new store without raftPeers",
    ),
    (
        "enableLmq",
        "with true, sends to light message queues are refused",
    ),
];

/// Settings for features that this broker has in another form, or does not have: the key, the values that do not ask for the feature, and an
/// alternative. The broker starts without the feature.
pub const ASKED: &[(&str, &[&str], &str)] = &[
    (
        "disableConsumeIfConsumerReadSlowly",
        &["false"],
        "slow consumers are served, too; quotas=Group:*=10MiB/s bounds what each group reads",
    ),
    (
        "disappearTimeAfterStart",
        &["-1", "0"],
        "sends are taken as soon as there is a master; brokerPermission=4 tells clients not to send",
    ),
    (
        "enableLmq",
        &["false"],
        "there are no light message queues here, and sends to them are refused",
    ),
    (
        "enableMultiDispatch",
        &["false"],
        "there are no light message queues here",
    ),
    (
        "haMasterAddress",
        &[],
        "the replicas of a set find each other by raftPeers, and elect their master",
    ),
    (
        "isolateLogEnable",
        &["false"],
        "write logDir, a folder of its own for each broker",
    ),
    (
        "messageStorePlugIn",
        &[],
        "plug-ins are not loaded, and all messages are in storePathRootDir; for tiered storage write tieredStoreUrl",
    ),
    (
        "metricsExporterType",
        &["DISABLE", "0", "PROM", "2"],
        "metrics are fetched and not sent: write PROM, and let Prometheus or a collector of OpenTelemetry ask at metricsPromExporterPort",
    ),
    (
        "metricsLabel",
        &[],
        "metrics get no further labels here; Prometheus can add them to what it fetches",
    ),
    (
        "migrateAuthFromV1Enabled",
        &["false"],
        "accounts are not taken over by themselves; mqadmin importPlainAcl -f plain_acl.yml makes users and policies of them",
    ),
    (
        "readOnlyCommitLogStorePaths",
        &[],
        "messages are read from storePathRootDir alone",
    ),
    (
        "rejectPullConsumerEnable",
        &["false"],
        "pull consumers are served; with authorizationEnabled policies say who may consume",
    ),
    (
        "socksProxyConfig",
        &["{}"],
        "name servers are reached without a proxy",
    ),
    (
        "startAcceptSendRequestTimeStamp",
        &["0"],
        "sends are taken as soon as there is a master; brokerPermission=4 tells clients not to send",
    ),
    (
        "timerStopEnqueue",
        &["false"],
        "write timerWheelEnable=false to refuse messages with a time of their own",
    ),
    (
        "totalReplicas",
        &["1", "2"],
        "slaves count as soon as they have joined; for other replicas write raftReplicas, the number of voters",
    ),
    (
        "useStaticSubscription",
        &["false"],
        "a group reads what its consumers subscribe to",
    ),
];

/// The alternative to a setting that has no effect here. None: the setting asks for nothing that is missing.
pub fn instead(key: &str, value: &str) -> Option<&'static str> {
    let (_, harmless, instead) = ASKED.iter().find(|(known, ..)| *known == key)?;
    let asks = !value.is_empty() && !harmless.iter().any(|h| h.eq_ignore_ascii_case(value));
    asks.then_some(*instead)
}

/// Settings that stop the start with this value, because the broker would not do what they promise.
pub const REFUSED: &[(&str, &str, &str)] = &[(
    "enableControllerMode",
    "true",
    "false: the set elects its master itself",
)];

/// The note on a setting that is accepted and has no effect.
pub fn note(key: &str) -> Option<&'static str> {
    let noted = NOTED.iter().find(|(known, _)| *known == key);
    noted.map(|(_, note)| *note)
}

/// Whether this is a setting of RocketMQ that this broker does not need.
pub fn is_unused(key: &str) -> bool {
    KNOWN_UNUSED.binary_search(&key).is_ok()
}

/// The known setting that is most similar to a mistyped one. `known` are the keys of this broker.
pub fn meant<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let noted = NOTED.iter().map(|(key, _)| *key);
    let all = known.chain(noted).chain(KNOWN_UNUSED.iter().copied());
    // One letter in five may be wrong.
    let most = (key.len() / 5).clamp(1, 4);
    let near = all.filter_map(|known| Some((distance(key, known, most)?, known)));
    near.min().map(|(_, known)| known)
}

/// The number of letters to change, remove, add or swap to make one text of the other, without regard to case. None: more than `most`.
fn distance(one: &str, other: &str, most: usize) -> Option<usize> {
    let a: Vec<char> = one.chars().flat_map(char::to_lowercase).collect();
    let b: Vec<char> = other.chars().flat_map(char::to_lowercase).collect();
    if a.len().abs_diff(b.len()) > most {
        return None;
    }
    let mut before: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=b.len()).collect();
    for i in 1..=a.len() {
        let mut row = vec![i];
        for j in 1..=b.len() {
            let change = last[j - 1] + usize::from(a[i - 1] != b[j - 1]);
            let mut least = change.min(last[j] + 1).min(row[j - 1] + 1);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                least = least.min(before[j - 2] + 1);
            }
            row.push(least);
        }
        before = std::mem::replace(&mut last, row);
    }
    last.last().copied().filter(|d| *d <= most)
}

/// Sorted, for binary search.
const KNOWN_UNUSED: &[&str] = &[
    "abortFile",
    "accessMessageInMemoryHotRatio",
    "accountStatsEnable",
    "accountStatsPrintZeroValues",
    "ackMessageThreadPoolNums",
    "ackThreadPoolQueueCapacity",
    "adminBrokerThreadPoolNums",
    "adminBrokerThreadPoolQueueCapacity",
    "appendAckAsync",
    "appendCkAsync",
    "asyncLearner",
    "asyncSendEnable",
    "authConfigPath",
    "autoDeleteUnusedStats",
    "autoMessageVersionOnTopicLen",
    "batchDispatchRequestThreadPoolNums",
    "bitMapLengthConsumeQueueExt",
    "bottomMostCompressionTypeForConsumeQueueStore",
    "broadcastOffsetExpireMaxSecond",
    "broadcastOffsetExpireSecond",
    "brokerConfigPath",
    "brokerElectionPriority",
    "brokerHeartbeatInterval",
    "brokerIP2",
    "brokerNotActiveTimeoutMillis",
    "cgColdReadThreshold",
    "channelNotActiveInterval",
    "checkCRCOnRecover",
    "checkSyncStateSetPeriod",
    "cleanOfflineBrokerInterval",
    "cleanRocksDBDirtyCQIntervalMin",
    "cleanSwapedMapInterval",
    "clearRetryTopicWhenDeleteTopic",
    "clientAsyncSemaphoreValue",
    "clientCallbackExecutorThreads",
    "clientChannelMaxIdleTimeSeconds",
    "clientCloseSocketIfTimeout",
    "clientManageThreadPoolNums",
    "clientManagerThreadPoolQueueCapacity",
    "clientOnewaySemaphoreValue",
    "clientPooledByteBufAllocatorEnable",
    "clientSocketRcvBufSize",
    "clientSocketSndBufSize",
    "clientWorkerThreads",
    "coldCtrStrategyEnable",
    "coldDataFlowControlEnable",
    "coldDataScanEnable",
    "commercialBaseCount",
    "commercialSizePerMsg",
    "commitCommitLogLeastPages",
    "commitCommitLogThoroughInterval",
    "commitIntervalCommitLog",
    "commitLogForceSwapMapInterval",
    "commitLogSwapMapInterval",
    "commitLogSwapMapReserveFileNum",
    "compactionCqMappedFileSize",
    "compactionMappedFileSize",
    "compactionScheduleInternal",
    "compactionThreadNum",
    "compatibleWithOldNameSrv",
    "compressedRegister",
    "configBlackList",
    "configManagerVersion",
    "connectTimeoutMillis",
    "consumerFallbehindThreshold",
    "consumerManageThreadPoolNums",
    "consumerManagerThreadPoolQueueCapacity",
    "consumerOffsetUpdateVersionStep",
    "controllerAddr",
    "controllerHeartBeatTimeoutMills",
    "correctLogicMinOffsetForceInterval",
    "correctLogicMinOffsetSleepInterval",
    "dataReadAheadEnable",
    "debugLockEnable",
    "defaultMessageRequestMode",
    "defaultPopShareQueueNum",
    "delayOffsetUpdateVersionStep",
    "deleteCommitLogFilesInterval",
    "deleteConsumeQueueFilesInterval",
    "deleteFileBatchMax",
    "destroyMapedFileIntervalForcibly",
    "disableCallbackExecutor",
    "disableConsumeIfConsumerReadSlowly",
    "disableNettyWorkerGroup",
    "disappearTimeAfterStart",
    "diskFallRecorded",
    "dispatchCqCacheNum",
    "dispatchCqThreads",
    "dispatchFromSenderThread",
    "duplicationEnable",
    "enableAsyncReput",
    "enableAutoInSyncReplicas",
    "enableBatchPush",
    "enableBroadcastOffsetStore",
    "enableBuildConsumeQueueConcurrently",
    "enableCalcFilterBitMap",
    "enableCleanExpiredOffset",
    "enableCompaction",
    "enableConsumeQueueExt",
    "enableControllerMode",
    "enableCreateSysGroup",
    "enableDLedgerHandler",
    "enableDetailStat",
    "enableFastChannelEventProcess",
    "enableLmq",
    "enableLmqStats",
    "enableMultiDispatch",
    "enableNetWorkFlowControl",
    "enableNotifyAfterPopOrderLockRelease",
    "enableNotifyBeforePopCalculateLag",
    "enablePopBatchAck",
    "enablePopBufferMerge",
    "enablePopLog",
    "enablePopMessageThreshold",
    "enableReconnectForGoAway",
    "enableRegisterProducer",
    "enableRemoteEscape",
    "enableRocksDBLog",
    "enableScheduleAsyncDeliver",
    "enableScheduleMessageStats",
    "enableShutdownGracefully",
    "enableSingleTopicRegister",
    "enableSkipLongAwaitingAck",
    "enableSlaveActingMaster",
    "enableSplitRegistration",
    "enabledAppendPropCRC",
    "endTransactionPoolQueueCapacity",
    "endTransactionThreadPoolNums",
    "estimateAccumulation",
    "expectConsumerNumUseFilter",
    "fastFailIfNoBufferInStorePool",
    "fetchControllerAddrByDnsLookup",
    "filterDataCleanTimeSpan",
    "filterSupportRetry",
    "flushCommitLogTimed",
    "flushConsumeQueueLeastPages",
    "flushConsumeQueueThoroughInterval",
    "flushConsumerOffsetHistoryInterval",
    "flushConsumerOffsetInterval",
    "flushDelayOffsetInterval",
    "flushIntervalConsumeQueue",
    "flushLeastPagesWhenWarmMapedFile",
    "forceRegister",
    "forceVerifyPropCRC",
    "forwardTimeout",
    "globalColdReadThreshold",
    "haHousekeepingInterval",
    "haListenPort",
    "haMasterAddress",
    "haMaxGapNotInSync",
    "haMaxTimeSlaveNotCatchup",
    "haSendHeartbeatInterval",
    "haTransferBatchSize",
    "heartbeatThreadPoolNums",
    "heartbeatThreadPoolQueueCapacity",
    "highSpeedMode",
    "inBrokerContainer",
    "initPopOffsetByCheckMsgInMem",
    "isBrokerContainer",
    "isInBrokerContainer",
    "isScanAvailableNameSrv",
    "isolateLogEnable",
    "litePullMessageThreadPoolNums",
    "litePullThreadPoolQueueCapacity",
    "loadBalancePollNameServerInterval",
    "loadBalanceProcessorThreadPoolNums",
    "loadBalanceThreadPoolQueueCapacity",
    "lockInStrictMode",
    "logicQueueForceSwapMapInterval",
    "logicQueueSwapMapInterval",
    "logicQueueSwapMapReserveFileNum",
    "logicalDiskSpaceCleanForciblyThreshold",
    "mappedFileSizeConsumeQueue",
    "mappedFileSizeConsumeQueueExt",
    "mappedFileSizeTimerLog",
    "mappedFileSwapEnable",
    "mapperFileSizeBatchConsumeQueue",
    "maxAsyncPutMessageRequests",
    "maxBatchDeleteFilesNum",
    "maxChecksumRange",
    "maxConsumeQueueScan",
    "maxErrorRateOfBloomFilter",
    "maxFilterMessageSize",
    "maxHashSlotNum",
    "maxIndexNum",
    "maxLmqConsumeQueueNum",
    "maxOffsetMapSize",
    "maxPopPollingSize",
    "maxReconnectIntervalTimeSeconds",
    "maxRecoveryCommitlogFiles",
    "maxSlaveResendLength",
    "maxStatsIdleTimeInMinutes",
    "maxTopicLength",
    "memTableFlushIntervalMs",
    "messageIndexSafe",
    "messageStorePlugIn",
    "metricGrpcExporterIntervalInMills",
    "metricGrpcExporterTimeOutInMills",
    "metricLoggingExporterIntervalInMills",
    "metricsGrpcExporterHeader",
    "metricsGrpcExporterTarget",
    "metricsInDelta",
    "metricsLabel",
    "metricsOtelCardinalityLimit",
    "migrateAuthFromV1Enabled",
    "mqVersion",
    "offsetCheckInSlave",
    "popCkMaxBufferSize",
    "popCkOffsetMaxQueueSize",
    "popCkStayBufferTime",
    "popCkStayBufferTimeOut",
    "popConsumerFSServiceInit",
    "popConsumerKVServiceEnable",
    "popConsumerKVServiceInit",
    "popConsumerKVServiceLog",
    "popLongPollingForceNotifyInterval",
    "popPollingMapSize",
    "popPollingSize",
    "popResponseReturnActualRetryTopic",
    "popReviveMaxAttemptTimes",
    "popReviveMaxReturnSizePerRead",
    "printChannelGroups",
    "printChannelGroupsMinNum",
    "processReplyMessageThreadPoolNums",
    "pullBatchMaxMessageCount",
    "pullMessageThreadPoolNums",
    "pullThreadPoolQueueCapacity",
    "putConsumeQueueDataByFileChannel",
    "putMessageFutureThreadPoolNums",
    "putMessageTimeout",
    "putMsgIndexHightWater",
    "putThreadPoolQueueCapacity",
    "queryMessageThreadPoolNums",
    "queryThreadPoolQueueCapacity",
    "readOnlyCommitLogStorePaths",
    "readUnCommitted",
    "realTimeNotifyConsumerChange",
    "realTimePersistRocksDBConfig",
    "recheckReputOffsetFromCq",
    "recoverConcurrently",
    "recoverThreadPoolNums",
    "redeleteHangedFileInterval",
    "rejectPullConsumerEnable",
    "replicasPerDiskPartition",
    "replyThreadPoolQueueCapacity",
    "retrieveMessageFromPopRetryTopicV1",
    "reviveAckWaitMs",
    "reviveInterval",
    "reviveMaxSlow",
    "reviveScanTime",
    "rocketmqHome",
    "rocksdbCQDoubleWriteEnable",
    "rocksdbCompressionType",
    "rocksdbFlushWalFrequency",
    "rocksdbWalFileRollingThreshold",
    "sampleCountThreshold",
    "sampleSteps",
    "scanAvailableNameSrv",
    "scheduleAsyncDeliverMaxPendingLimit",
    "scheduleAsyncDeliverMaxResendNum2Blocked",
    "searchBcqByCacheEnable",
    "sendHeartbeatTimeoutMillis",
    "sendMessageThreadPoolNums",
    "serverAsyncSemaphoreValue",
    "serverCallbackExecutorThreads",
    "serverLoadBalancerEnable",
    "serverNettyWorkerGroupEnable",
    "serverOnewaySemaphoreValue",
    "serverPooledByteBufAllocatorEnable",
    "serverSelectorThreads",
    "serverSocketBacklog",
    "serverSocketRcvBufSize",
    "serverSocketSndBufSize",
    "shutdownWaitTimeSeconds",
    "skipPreOnline",
    "skipWhenCKRePutReachMaxTimes",
    "slaveTimeout",
    "socksProxyConfig",
    "spinLockCollisionRetreatOptimalDegree",
    "splitRegistrationSize",
    "startAcceptSendRequestTimeStamp",
    "statRocksDBCQIntervalSec",
    "storeCheckpoint",
    "storePathBrokerIdentity",
    "storePathCommitLog",
    "storePathConsumeQueue",
    "storePathDLedgerCommitLog",
    "storePathEpochFile",
    "storePathIndex",
    "storeType",
    "subscriptionExpiredTimeout",
    "syncBrokerMemberGroupPeriod",
    "syncBrokerMetadataPeriod",
    "syncControllerMetadataPeriod",
    "syncFlushTimeout",
    "syncFromLastFile",
    "syncMasterFlushOffsetWhenStartup",
    "timerCheckMetricsWhen",
    "timerColdDataCheckIntervalMs",
    "timerCongestNumEachSlot",
    "timerEnableCheckMetrics",
    "timerEnableDisruptor",
    "timerEnableRetryUntilSuccess",
    "timerFlushIntervalMs",
    "timerGetMessageThreadNum",
    "timerInterceptDelayLevel",
    "timerMetricSmallThreshold",
    "timerPrecisionMs",
    "timerProgressLogIntervalMs",
    "timerPutMessageThreadNum",
    "timerRollWindowSlot",
    "timerSkipUnknownError",
    "timerStopDequeue",
    "timerStopEnqueue",
    "timerWarmEnable",
    "topicQueueLockNum",
    "totalReplicas",
    "transactionMetricFlushInterval",
    "transactionOpBatchInterval",
    "transactionOpMsgMaxSize",
    "transientStorePoolEnable",
    "transientStorePoolSize",
    "travelCqFileNumWhenGetMessage",
    "useABSLock",
    "useEpollNativeSelector",
    "usePIDColdCtrStrategy",
    "useReentrantLockWhenPutMessage",
    "useStaticSubscription",
    "userCacheExpiredSecond",
    "userCacheMaxNum",
    "userCacheRefreshSecond",
    "validateSystemTopicWhenUpdateTopic",
    "waitTimeMillsInAckQueue",
    "waitTimeMillsInAdminBrokerQueue",
    "waitTimeMillsInHeartbeatQueue",
    "waitTimeMillsInLitePullQueue",
    "waitTimeMillsInPullQueue",
    "waitTimeMillsInTransactionQueue",
    "wakeCommitWhenPutMessage",
    "wakeFlushWhenPutMessage",
    "writeBufferHighWaterMark",
    "writeBufferLowWaterMark",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typing_errors_are_guessed() {
        let known = || ["flushDiskType", "brokerName", "namesrvAddr"].into_iter();
        for (typed, meant_for) in [
            ("flushDiskTyp", Some("flushDiskType")),
            ("brokerNmae", Some("brokerName")),
            ("nameservAddr", Some("namesrvAddr")),
            ("BROKERNAME", Some("brokerName")),
            ("haListenPrt", Some("haListenPort")),
            ("somethingElse", None),
            ("", None),
        ] {
            assert_eq!(meant(typed, known()), meant_for, "{typed}");
        }
    }

    #[test]
    fn sorted_for_search() {
        assert!(KNOWN_UNUSED.is_sorted());
    }
}
