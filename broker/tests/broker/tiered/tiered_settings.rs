//! The settings of the tiered store, at `--check`, at the start, and while the broker runs.

use raftmq_broker::replica::prospect;
use raftmq_broker::{Config, Founding, Service, exit};
use raftmq_remoting::codes::{request, response};
use raftmq_store::Command;
use raftmq_testbed::s3_mock::{S3Mock, SECRET_KEY};
use tempfile::TempDir;

use crate::harness::{self, Client, SMALL, Send, eventually, is_founded, remark, text};
use crate::retention::fill;

fn with_s3(dir: &TempDir, mock: &S3Mock) -> Config {
    Config {
        tiered_url: "s3://test/mq".to_owned(),
        tiered_endpoint: mock.options().endpoint,
        tiered_credentials_file: mock.options().credentials_file,
        upload_interval_ms: 50,
        ..harness::config(dir)
    }
}

/// Returns what `--check` finds doubtful, or its error.
async fn check(config: &Config) -> Result<Option<String>, String> {
    let config = config.clone();
    let checked = tokio::task::spawn_blocking(move || prospect(&config, Founding::Bootstrap));
    let checked = checked.await.unwrap();
    checked.map(|(_, doubt)| doubt).map_err(|e| e.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_finds_a_wrong_url_or_key() {
    let (dir, mock) = (TempDir::new().unwrap(), S3Mock::in_memory(1).unwrap());
    let mut config = with_s3(&dir, &mock);
    assert_eq!(check(&config).await, Ok(None));
    assert_eq!(mock.objects().folders("").await.unwrap(), [""; 0]);
    config.tiered_url = "s3://misspelt".to_owned();
    assert!(check(&config).await.unwrap_err().contains("NoSuchBucket"));
    mock.accept_only("another");
    let error = check(&with_s3(&dir, &mock)).await.unwrap_err();
    assert!(
        error.contains("cannot write an object: access is denied"),
        "{error}"
    );

    let missing = dir.path().join("missing").display().to_string();
    config.tiered_url = format!("file://{missing}");
    assert!(check(&config).await.unwrap_err().contains("does not exist"));
    (config.tiered_url, config.plug_in_path) = (String::new(), missing);
    let doubt = check(&config)
        .await
        .expect("a file for RocketMQ still passes");
    assert!(doubt.unwrap().contains("does not exist"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_names_the_setting_with_which_a_locked_bucket_works() {
    let (dir, mock) = (TempDir::new().unwrap(), S3Mock::in_memory(1).unwrap());
    mock.demand_checksums();
    let mut config = with_s3(&dir, &mock);
    let error = check(&config).await.unwrap_err();
    assert!(error.contains("tieredStoreChecksumEnable=true"), "{error}");
    config.tiered_checksum = true;
    assert_eq!(check(&config).await, Ok(None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_the_plug_in_starts_whatever_its_path_is() {
    let (dir, cold) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let with_path = |name: &str| Config {
        plug_in_path: cold.path().join(name).display().to_string(),
        upload_interval_ms: 50,
        ..harness::config(&dir)
    };
    // Nobody can write below a file, not even root.
    std::fs::write(cold.path().join("file"), "").unwrap();
    for name in ["missing", "file", "file/below"] {
        assert!(check(&with_path(name)).await.unwrap().is_some());
        let service = Service::start(with_path(name), Founding::Bootstrap);
        let service = service.await.unwrap();
        let client = Client::new(&service.addr().to_string());
        eventually("it serves without a store", async || {
            service.set().tiered.attachment_status().problem.is_some()
                && client.invoke(Send::to("T")).await.code == response::SUCCESS
        })
        .await;
        assert!(!service.set().tiered.is_attached());
        service.stop().await.unwrap();
    }
    let doubt = check(&with_path("")).await.unwrap().unwrap();
    assert!(doubt.contains("on the same device"), "{doubt}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_a_wrong_key_serves_and_attaches_when_the_file_is_fixed() {
    let (dir, mock) = (TempDir::new().unwrap(), S3Mock::in_memory(1).unwrap());
    mock.accept_only("new-key");
    let service = Service::start(with_s3(&dir, &mock), Founding::Bootstrap)
        .await
        .unwrap();
    let set = &service.set().tiered;
    eventually("the status names the key", async || {
        set.attachment_status()
            .problem
            .is_some_and(|problem| problem.contains("InvalidAccessKeyId"))
    })
    .await;
    let client = Client::new(&service.addr().to_string());
    eventually("the set is founded", async || is_founded(&service)).await;
    client.invoke_ok(Send::to("T")).await;
    mock.write_credentials("new-key").unwrap();
    eventually("the set is attached", async || set.is_shared()).await;

    let shown = text(&client.ask(request::GET_BROKER_CONFIG, &[]).await);
    assert!(shown.contains("tieredStoreUrl=s3://test/mq\n"), "{shown}");
    assert!(!shown.contains("new-key") && !shown.contains(SECRET_KEY));
    let change = "tieredStoreFileReservedTime=100.5";
    client.configure(change).await;
    assert_eq!(set.settings().default_retention().as_secs(), 361_800);
    service.stop().await.unwrap();
}

/// Makes the oldest messages exist only in the bucket.
async fn trim_into_bucket(service: &Service) {
    let (replica, client) = (
        &service.set().replica,
        Client::new(&service.addr().to_string()),
    );
    eventually("the log can be trimmed", async || {
        fill(&client, "T", 1).await;
        replica.boundaries().iter().any(|point| point.position > 0)
    })
    .await;
    let end = replica.boundaries().last().unwrap().position;
    // A boundary may lie behind the beginning of a segment, and only whole segments are uploaded.
    fill(&client, "T", 10).await;
    eventually("the log is uploaded", async || {
        replica.state().tiered_up_to() >= end
    })
    .await;
    let trim = vec![Command::TrimTo { position: end }];
    replica.propose_commands(trim).await.unwrap();
    eventually("the log is trimmed", async || replica.local_start() > 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_url_stays_while_messages_exist_only_there_unless_they_are_abandoned() {
    let (dir, mock) = (TempDir::new().unwrap(), S3Mock::in_memory(1).unwrap());
    let config = Config {
        segment_size: SMALL,
        ..with_s3(&dir, &mock)
    };
    let service = Service::start(config.clone(), Founding::Bootstrap)
        .await
        .unwrap();
    let set = &service.set().tiered;
    eventually("the set is attached", async || {
        set.is_shared() && is_founded(&service)
    })
    .await;
    trim_into_bucket(&service).await;
    let id = set.attachment_status().id.unwrap();
    let assert_explained = |error: &str| {
        let says_how = error.contains("Keep tieredStoreUrl=s3://test/mq")
            && error.contains(&format!("tieredStoreAbandon={id}"));
        assert!(
            error.contains("cannot be changed or removed") && says_how,
            "{error}"
        );
    };
    let client = Client::new(&service.addr().to_string());
    let response = client
        .ask_with(request::UPDATE_BROKER_CONFIG, &[], "tieredStoreUrl=")
        .await;
    assert_explained(remark(&response));
    service.stop().await.unwrap();

    assert_eq!(check(&config).await, Ok(None));
    let mut changed = config;
    changed.tiered_abandon = "id-of-another".to_owned();
    for url in ["s3://test/other", ""] {
        changed.tiered_url = url.to_owned();
        assert_explained(&check(&changed).await.unwrap_err());
        let started = Service::start(changed.clone(), Founding::Bootstrap).await;
        let error = started.err().expect("the start is refused");
        assert_eq!(exit::code(&error), exit::CONFIG);
        assert_explained(&error.to_string());
    }

    changed.tiered_abandon.clone_from(&id);
    assert_eq!(check(&changed).await, Ok(None));
    let service = Service::start(changed, Founding::Bootstrap).await.unwrap();
    let set = &service.set().tiered;
    eventually("the set is detached", async || !set.is_attached()).await;
    assert_eq!(set.replica.state().cold_start(), None);
    service.stop().await.unwrap();
}
