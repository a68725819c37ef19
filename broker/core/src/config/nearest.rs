//! Numbers that RocketMQ starts with and that are out of range here. A settings file with one of them starts this broker with
//! the nearest value that works.

use raftmq_remoting::settings_text::narrow;

use super::Config;

/// RocketMQ's settings that only tune. Ports are not among them, nor settings whose nearest value could lose a message that
/// the file's value keeps: those end the start.
const TUNING: &[&str] = &[
    "accessMessageInMemoryMaxRatio",
    "channelExpiredTimeout",
    "cleanResourceInterval",
    "defaultQueryMaxNum",
    "defaultTopicQueueNums",
    "diskMaxUsedSpaceRatio",
    "diskSpaceWarningLevelRatio",
    "flushCommitLogLeastPages",
    "flushCommitLogThoroughInterval",
    "flushIntervalCommitLog",
    "mappedFileSizeCommitLog",
    "maxHaTransferByteInSecond",
    "maxMessageSize",
    "maxMsgsNumBatch",
    "maxTransferBytesOnMessageInDisk",
    "maxTransferBytesOnMessageInMemory",
    "maxTransferCountOnMessageInDisk",
    "maxTransferCountOnMessageInMemory",
    "popInflightMessageThreshold",
    "registerBrokerTimeoutMills",
    "registerNameServerPeriod",
    "reviveQueueNum",
    "sendThreadPoolQueueCapacity",
    "serverChannelMaxIdleTimeSeconds",
    "serverWorkerThreads",
    "shortPollingTimeMills",
    "timerMaxDelaySec",
    "transactionCheckInterval",
    "transactionTimeOut",
];

/// The value to use instead of one that is out of range. None: the value is used as it is, or refused.
pub fn nearest(key: &str, value: &str) -> Option<i64> {
    let row = Config::row(key).filter(|row| TUNING.contains(&row.key))?;
    let (range, number) = ((row.range)()?, narrow(value).parse::<i64>().ok()?);
    match number {
        _ if range.contains(&number) => None,
        // For RocketMQ 0 means that idle connections are never closed.
        ..=0 if key == "serverChannelMaxIdleTimeSeconds" => Some(*range.end()),
        // The least value of a limit would refuse nearly everything, which nobody means by 0 or -1.
        ..=0 if *range.start() > 0 && !key.starts_with("flush") => None,
        _ => Some(number.clamp(*range.start(), *range.end())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(key: &str, value: &str) -> Result<(String, Vec<String>), String> {
        let pairs = [(key.to_owned(), value.to_owned())];
        let (config, notes) = Config::read(&[], None, &pairs).map_err(|e| e.to_string())?;
        Ok((Config::row(key).unwrap().value(&config), notes.warnings))
    }

    #[test]
    fn a_tuned_value_becomes_the_nearest_one_with_a_warning_that_names_both() {
        for (key, value, used) in [
            ("maxTransferCountOnMessageInMemory", "2000", "1024"),
            ("maxTransferCountOnMessageInDisk", "2000", "1024"),
            ("maxTransferBytesOnMessageInMemory", "10485760", "8388608"),
            ("maxMessageSize", "16777216", "15728640"),
            ("registerNameServerPeriod", "5000", "10000"),
            ("registerNameServerPeriod", "５０００", "10000"),
            ("flushIntervalCommitLog", "0", "1"),
            ("serverChannelMaxIdleTimeSeconds", "0", "3600"),
        ] {
            let warning = format!("{key}={value} is out of range: {used} is used");
            assert_eq!(read(key, value), Ok((used.to_owned(), vec![warning])));
        }
    }

    #[test]
    fn every_tuning_setting_starts_with_the_largest_number_of_java() {
        for key in TUNING {
            assert!(read(key, &i32::MAX.to_string()).is_ok(), "{key}");
        }
    }

    #[test]
    fn durability_is_never_lowered() {
        let for_ever = i32::MAX.to_string();
        assert_eq!(read("fileReservedTime", &for_ever), Ok((for_ever, vec![])));
        for (key, value) in [
            ("fileReservedTime", "-1"),
            ("minInSyncReplicas", "10"),
            ("inSyncReplicas", "10"),
            ("diskSpaceCleanForciblyRatio", "0"),
            ("transactionCheckMax", "20000"),
            ("maxMessageSize", "-1"),
        ] {
            assert!(read(key, value).is_err(), "{key}={value}");
        }
    }
}
