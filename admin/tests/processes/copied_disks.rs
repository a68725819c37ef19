//! Copies that neither their addresses nor their directories give away, so that only the bucket can.

use super::*;

const SINGLE: &str = "brokerName=broker-a";
const SHORT_DISK: &str =
    "cleanFileForciblyEnable=true diskSpaceCleanForciblyRatio=1 cleanResourceInterval=100";
const RIVAL: &str = "another set with the same cluster id has written there";

impl Hosts {
    /// Copies a store as a snapshot of its disk does: its broker finds no sign of another directory. Nor does it in a store of 1.0.0.
    fn snapshot(&self, from: &str, to: &str) {
        self.copy(from, to);
        let _ = std::fs::remove_file(self.path(to).join("directory-id"));
    }

    async fn back_up(&self, body: &str) {
        self.send(body).await;
        self.until_backed_up(body).await;
    }

    async fn create_single(&mut self) {
        self.start("single", 11, &format!("--bootstrap {SINGLE}"));
        self.back_up("first").await;
        self.until_idle().await;
    }

    async fn until_idle(&self) {
        let is_idle = async || {
            let before = self.objects();
            tokio::time::sleep(Duration::from_secs(2)).await;
            (self.objects() == before).then_some(())
        };
        eventually("the set uploads nothing", is_idle).await;
    }

    async fn send_many(&self, host: u8, count: usize, bytes: usize) {
        let client = raftmq_remoting::client::RemotingClient::new(Default::default(), None);
        for _ in 0..count {
            let send = second_site::send_request("T", "x".repeat(bytes));
            let sent = client.invoke(&self.addr(host), send, PATIENCE).await;
            assert_eq!(sent.unwrap().code, 0);
        }
    }

    async fn until_trimmed(&self, store: &str) {
        let oldest = self.path(store).join("commitlog/segments");
        let oldest = oldest.join("0".repeat(20));
        let is_trimmed = async || (!oldest.exists()).then_some(());
        eventually("the log is trimmed", is_trimmed).await;
    }

    /// Makes every write to the bucket fail until `check` has reported that.
    async fn while_writes_fail(&mut self, begin: impl AsyncFnOnce(&mut Self)) {
        let (partial, aside) = (self.path("bucket/.partial"), self.path("partial"));
        std::fs::rename(&partial, &aside).unwrap();
        std::fs::write(&partial, "").unwrap();
        begin(self).await;
        let fails = |said: &str| said.contains("the log is not backed up");
        self.until("check", fails).await;
        // The cleaner has several rounds meanwhile.
        tokio::time::sleep(Duration::from_secs(3)).await;
        std::fs::remove_file(&partial).unwrap();
        std::fs::rename(&aside, &partial).unwrap();
    }

    fn bucket_has(&self, body: &str) -> bool {
        self.objects().iter().any(|path| {
            let bytes = std::fs::read(path).unwrap_or_default();
            String::from_utf8_lossy(&bytes).contains(body)
        })
    }

    async fn until_rival_is_reported(&self) {
        self.until("check", |said| said.contains(RIVAL)).await;
        let (code, said) = self.run("check").await;
        assert!(code != 0 && said.contains(CONFIRM), "{said}");
    }

    async fn give_up_rival(&self) {
        let command = "confirmMove -c DefaultCluster -y --accept-data-loss";
        self.confirm_with(command).await;
    }

    /// Checks that the set backs up a message, and that `check` knows of no pause.
    async fn assert_not_paused(&self, body: &str) {
        self.back_up(body).await;
        let (_, said) = self.run("check").await;
        assert!(!said.contains(CONFIRM), "{said}");
    }

    /// Starts a broker that can reach only the bucket and the name server of `network`. Later commands go there.
    fn start_isolated(&mut self, store: &str, network: &LoopbackMachines) {
        std::fs::write(self.path("other"), "the secret of a rehearsal").unwrap();
        let secret = self.path("other").display().to_string();
        self.name_server = network.name_server(0);
        self.start(store, 21, &format!("{SINGLE} peerSecretFile={secret}"));
    }

    /// Restores the backup, and starts it without the bucket.
    fn start_restored(&mut self) {
        let mqstore = raftmq_testbed::cluster::own_bin_dir().unwrap();
        let mut restore = Command::new(mqstore.join("mqstore"));
        let url = format!("file://{}", self.path("bucket").display());
        restore.args(["restore", &url]).arg(self.path("restored"));
        let done = restore.env_clear().output().unwrap();
        assert!(done.status.success(), "{done:?}");
        self.common = "drainTimeout=0".to_owned();
        self.start("restored", 31, SINGLE);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_an_idle_broker_pauses_and_its_original_goes_on() {
    let mut hosts = Hosts::with_bucket();
    // The copy must wait for as long as the original needs, whatever its own interval is.
    let quick = hosts.common.clone();
    hosts.common = quick.replace("Interval=100", "Interval=1500");
    hosts.create_single().await;
    hosts.snapshot("single", "copy");
    let (before, of_original) = (hosts.objects(), hosts.name_server.clone());
    let network = LoopbackMachines::with_name_server(0, &[]);
    hosts.common = quick;
    hosts.start_isolated("copy", &network);
    hosts.send("paused").await;
    hosts.until_rival_is_reported().await;

    // An operator's mistake does no harm while the original runs.
    let said = hosts
        .done("confirmMove -b broker-a -y --accept-data-loss")
        .await;
    assert!(said.contains("is confirmed"), "{said}");
    hosts.until_rival_is_reported().await;
    assert!(!hosts.bucket_has("paused") && hosts.objects().is_superset(&before));

    let of_copy = std::mem::replace(&mut hosts.name_server, of_original);
    hosts.assert_not_paused("second").await;
    hosts.running.remove("single");
    hosts.name_server = of_copy;
    hosts.give_up_rival().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_repeats_a_challenge_that_the_bucket_has_refused() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.snapshot("single", "copy");
    let network = LoopbackMachines::with_name_server(0, &[]);
    let start = async |hosts: &mut Hosts| {
        hosts.start_isolated("copy", &network);
        hosts.send("paused").await;
    };
    hosts.while_writes_fail(start).await;
    let is_decided = |said: &str| said.contains(RIVAL) || hosts.bucket_has("paused");
    hosts.until("check", is_decided).await;
    assert!(!hosts.bucket_has("paused"));
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_at_the_addresses_of_their_stopped_originals_pause() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_voters().await;
    hosts.until_backed_up("first").await;
    hosts.kill_all();
    (0..3).for_each(|n| hosts.snapshot(&format!("n{n}"), &format!("copy{n}")));
    // The copies may need several elections, and must not get beyond the term of the originals.
    for nth in 0..4 {
        hosts.start_voters("n", [11, 12, 13]);
        hosts.assert_not_paused(&format!("later-{nth}")).await;
        hosts.kill_all();
    }
    let before = hosts.objects();
    hosts.start_voters("copy", [11, 12, 13]);
    hosts.until_rival_is_reported().await;
    hosts.assert_paused(&before).await;

    // The pause outlasts a restart.
    hosts.kill_all();
    hosts.start_voters("copy", [11, 12, 13]);
    hosts.assert_paused(&before).await;
    hosts.kill_all();
    hosts.start_voters("n", [11, 12, 13]);
    hosts.assert_not_paused("last").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmed_copy_is_restored_although_its_original_had_a_later_term() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.snapshot("single", "copy");
    for nth in 0..3 {
        hosts.start("single", 11, SINGLE);
        hosts.assert_not_paused(&format!("later-{nth}")).await;
    }
    hosts.kill_all();
    let before = hosts.objects();
    hosts.start("copy", 11, SINGLE);
    hosts.assert_paused(&before).await;
    hosts.give_up_rival().await;
    hosts.kill_all();
    hosts.start_restored();
    hosts.until_read(&["first", "paused"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmed_copy_is_restored_although_its_original_has_trimmed_their_common_log() {
    restore_after_the_trim_of_the_original(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_of_the_original_is_deleted_although_the_log_of_the_copy_is_longer() {
    restore_after_the_trim_of_the_original(300).await;
}

async fn restore_after_the_trim_of_the_original(sends_to_copy: usize) {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.send_many(11, 12, 300_000).await;
    hosts.back_up("common").await;
    hosts.kill_all();
    hosts.snapshot("single", "copy");
    hosts.start("single", 11, SINGLE);
    hosts.back_up("later").await;
    // The start that the trim causes needs these entries.
    hosts.send_many(11, 100, 1).await;
    hosts.start("single", 11, &format!("{SINGLE} {SHORT_DISK}"));
    let is_start = |path: &PathBuf| path.extension().is_some_and(|end| end == "snap");
    let has_start = async || hosts.objects().iter().any(is_start).then_some(());
    eventually("the backup has a new start", has_start).await;
    hosts.kill_all();

    hosts.start("copy", 11, SINGLE);
    hosts.send("paused").await;
    hosts.send_many(11, sends_to_copy, 1).await;
    hosts.until_rival_is_reported().await;
    let starts = Vec::from_iter(hosts.objects().into_iter().filter(is_start));
    hosts.give_up_rival().await;
    assert!(starts.iter().all(|start| !start.exists()), "{starts:?}");
    hosts.kill_all();
    hosts.start_restored();
    hosts.until_read(&["first", "common", "paused"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cold_objects_of_a_given_up_set_stay_for_its_restore() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.kill_all();
    hosts.snapshot("single", "copy");
    hosts.start("single", 11, SINGLE);
    hosts.back_up("later").await;
    hosts.send_many(11, 12, 300_000).await;
    let is_index = |path: &PathBuf| path.extension().is_some_and(|end| end == "index");
    let has_cold = async || hosts.objects().iter().any(is_index).then_some(());
    eventually("a segment is uploaded", has_cold).await;
    hosts.until_idle().await;
    hosts.kill_all();
    let cold = Vec::from_iter(hosts.objects().into_iter().filter(is_index));

    hosts.start("copy", 11, SINGLE);
    hosts.send("paused").await;
    hosts.until_rival_is_reported().await;
    hosts.give_up_rival().await;
    // Only objects of earlier terms are examined.
    hosts.start("copy", 11, SINGLE);
    hosts.back_up("restarted").await;
    hosts.until_idle().await;
    // This spares the deletion delay.
    hosts.run("freeBucket -b broker-a -y").await;
    hosts.until_idle().await;
    assert!(cold.iter().all(|index| index.exists()), "{cold:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn confirming_a_move_gives_up_no_messages_that_were_not_reported() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.kill_all();
    hosts.copy("single", "copy");
    for nth in 0..3 {
        hosts.start("single", 11, SINGLE);
        hosts.back_up(&format!("later-{nth}")).await;
    }
    hosts.kill_all();
    let before = hosts.objects();
    hosts.start("copy", 21, SINGLE);
    hosts.assert_paused(&before).await;
    hosts.done("confirmMove -b broker-a -y").await;
    let is_decided = |said: &str| said.contains(RIVAL) || hosts.bucket_has("paused");
    hosts.until("check", is_decided).await;
    let said = hosts.refused("confirmMove -b broker-a -y").await;
    assert!(said.contains("--accept-data-loss"), "{said}");
    assert!(hosts.bucket_has("later-2"), "its only copy is deleted");
    assert_eq!(hosts.objects(), before);
    hosts.give_up_rival().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_has_filled_during_a_pause_loses_nothing_when_it_ends() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.kill_all();
    hosts.copy("single", "copy");
    hosts.start("copy", 21, SINGLE);
    hosts.send("paused").await;
    hosts.send_many(21, 12, 300_000).await;
    let full = format!("{SINGLE} {SHORT_DISK} diskSpaceWarningLevelRatio=1");
    hosts.start("copy", 21, &full);
    hosts.until("check", |said| said.contains(CONFIRM)).await;
    hosts.done("confirmMove -b broker-a -y").await;
    hosts.until_trimmed("copy").await;
    assert!(hosts.bucket_has("paused"), "trimmed before its upload");
    hosts.until_read(&["first", "paused"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_outlasts_a_restart_and_failed_uploads_after_a_pause() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.kill_all();
    hosts.copy("single", "copy");
    hosts.start("copy", 21, SINGLE);
    hosts.send("paused").await;
    hosts.send_many(21, 12, 300_000).await;
    let full = format!("{SINGLE} {SHORT_DISK} diskSpaceWarningLevelRatio=1");
    hosts.start("copy", 21, &full);
    hosts.until("check", |said| said.contains(CONFIRM)).await;
    let confirm = async |hosts: &mut Hosts| {
        hosts.done("confirmMove -b broker-a -y").await;
        hosts.start("copy", 21, &full);
    };
    hosts.while_writes_fail(confirm).await;
    hosts.until_trimmed("copy").await;
    assert!(hosts.bucket_has("paused"), "trimmed before its upload");
    hosts.until_read(&["first", "paused"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_original_that_returns_reports_the_copy_that_has_taken_its_place() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.kill_all();
    hosts.snapshot("single", "copy");
    let of_original = hosts.name_server.clone();
    let network = LoopbackMachines::with_name_server(0, &[]);
    // Nothing tells this from a restart.
    hosts.start_isolated("copy", &network);
    hosts.assert_not_paused("of-the-copy").await;
    hosts.until_idle().await;
    hosts.kill_all();

    let before = hosts.objects();
    hosts.name_server = of_original;
    hosts.start("single", 11, SINGLE);
    hosts.until_rival_is_reported().await;
    hosts.assert_paused(&before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_failure_that_takes_uploaded_entries_does_not_pause() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_single().await;
    hosts.snapshot("single", "flushed");
    hosts.back_up("lost").await;
    hosts.kill_all();
    hosts.cut_power("flushed");
    for body in ["second", "third"] {
        hosts.start("flushed", 11, SINGLE);
        hosts.assert_not_paused(body).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fail_over_does_not_wait_for_a_rival() {
    let mut hosts = Hosts::with_bucket();
    hosts.create_voters().await;
    hosts.until_backed_up("first").await;
    hosts.until_idle().await;
    // A challenge would change this folder.
    let is_probe = |path: &PathBuf| path.extension().is_some_and(|end| end == "probe");
    let probe = hosts.objects().into_iter().find(is_probe).unwrap();
    let changed = || probe.parent().unwrap().metadata().unwrap().modified();
    let before = changed().unwrap();
    let leader = hosts.status(SET).await.leader_name;
    hosts.running.remove(&leader);
    hosts.assert_not_paused("second").await;
    assert_eq!(changed().unwrap(), before);
}
