//! The same checks for every implementation of the trait.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use raftmq_bucket::{
    Bucket, BucketError, BucketUrl, Checksum, LIST_PAGE, S3Options, SimulatedBucket, UPLOAD_BUFFER,
};
use raftmq_testbed::s3_mock::S3Mock;

pub fn open(url: &str, options: &S3Options) -> Arc<dyn Bucket> {
    raftmq_bucket::open(&url.parse::<BucketUrl>().unwrap(), options).unwrap()
}

#[tokio::test]
async fn the_simulated_bucket_keeps_the_contract() {
    keeps_the_contract(&SimulatedBucket::new(1)).await;
}

#[tokio::test]
async fn a_directory_keeps_the_contract() {
    // The thousand objects of the listing would take thousands of syncs on a disk.
    let dir = tempfile::tempdir_in("/dev/shm")
        .or_else(|_| tempfile::tempdir())
        .unwrap();
    let url = format!("file://{}", dir.path().display());
    keeps_the_contract(open(&url, &S3Options::default()).as_ref()).await;
}

#[tokio::test]
async fn s3_keeps_the_contract_with_the_mock() {
    let mock = S3Mock::in_memory(1).unwrap();
    keeps_the_contract(open("s3://test/some/prefix", &mock.options()).as_ref()).await;
    assert_eq!(mock.objects().folders("").await.unwrap(), ["some"]);
}

async fn uploads_with_checksums(url: &str, options: &S3Options) {
    let bucket =
        raftmq_bucket::open_with(&url.parse().unwrap(), options, Checksum::Sha256).unwrap();
    reads_what_was_written(bucket.as_ref()).await;
    uploads_in_pieces(bucket.as_ref()).await;
}

#[tokio::test]
async fn a_bucket_with_object_lock_takes_objects_and_parts_with_checksums() {
    let mock = S3Mock::in_memory(1).unwrap();
    mock.demand_checksums();
    uploads_with_checksums("s3://test", &mock.options()).await;
}

/// Returns a new place at the server that `bucket/with-s3` has started, or that the same variables name.
fn real_server(endpoint: &str) -> (String, S3Options) {
    let variable = |name: &str| std::env::var(name).expect(name);
    let options = S3Options {
        endpoint: variable(endpoint),
        region: std::env::var("RAFTMQ_S3_REGION").unwrap_or_default(),
        credentials_file: variable("RAFTMQ_S3_CREDENTIALS_FILE"),
        ..S3Options::default()
    };
    let url = format!("{}/{}", variable("RAFTMQ_S3_URL"), uuid::Uuid::new_v4());
    (url, options)
}

#[tokio::test]
#[ignore = "needs an S3 server: bucket/with-s3"]
async fn a_real_server_keeps_the_contract() {
    let (url, options) = real_server("RAFTMQ_S3_ENDPOINT");
    keeps_the_contract(open(&url, &options).as_ref()).await;
}

#[tokio::test]
#[ignore = "needs an S3 server: bucket/with-s3"]
async fn a_real_server_takes_objects_and_parts_with_checksums() {
    let (url, options) = real_server("RAFTMQ_S3_ENDPOINT");
    uploads_with_checksums(&url, &options).await;
}

#[tokio::test]
#[ignore = "needs an S3 server: bucket/with-s3"]
async fn a_real_server_is_reached_over_https_by_its_certificate() {
    let (url, mut options) = real_server("RAFTMQ_S3_HTTPS_ENDPOINT");
    let bucket = open(&url, &options);
    reads_what_was_written(bucket.as_ref()).await;
    uploads_in_pieces(bucket.as_ref()).await;
    // The certificate is for the address, and not for this name.
    options.endpoint = options.endpoint.replace("127.0.0.1", "localhost");
    let error = open(&url, &options).get("small/a", 100).await.unwrap_err();
    assert!(error.to_string().contains("certificate"), "{error}");
}

#[tokio::test]
#[ignore = "needs an S3 server: bucket/with-s3"]
async fn a_real_server_refuses_a_wrong_key_and_a_missing_bucket() {
    let (url, options) = real_server("RAFTMQ_S3_ENDPOINT");
    let keys = std::fs::read_to_string(&options.credentials_file).unwrap();
    let wrong = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&wrong, format!("{keys}\naws_secret_access_key=hidden\n")).unwrap();
    let wrong_key = S3Options {
        credentials_file: wrong.path().display().to_string(),
        ..options.clone()
    };
    let bucket = open(&url, &wrong_key);
    let errors = [
        bucket.put("a", Bytes::new()).await.unwrap_err(),
        bucket.get("a", 1).await.unwrap_err(),
        bucket.list("", None).await.unwrap_err(),
        bucket.delete("a").await.unwrap_err(),
    ];
    for error in errors {
        println!("{error}");
        assert!(matches!(error, BucketError::Denied(_)), "{error}");
    }
    let error = open("s3://no-such-bucket", &options)
        .get("a", 1)
        .await
        .unwrap_err();
    println!("{error}");
    assert!(!matches!(error, BucketError::NotFound(_)), "{error}");
}

async fn keeps_the_contract(bucket: &dyn Bucket) {
    reads_what_was_written(bucket).await;
    uploads_in_pieces(bucket).await;
    lists_in_pages(bucket).await;
    refuses_bad_names(bucket).await;
}

async fn reads_what_was_written(bucket: &dyn Bucket) {
    let name = "small/a!2fb-c_d.e";
    let (missing, wrong_size) = (
        BucketError::NotFound(name.into()),
        BucketError::WrongSize(name.into()),
    );
    assert_eq!(bucket.get(name, 10).await, Err(missing.clone()));
    bucket.put(name, "0123456789".into()).await.unwrap();
    assert_eq!(bucket.get(name, 10).await.unwrap(), "0123456789");
    assert_eq!(bucket.get(name, 9).await, Err(wrong_size.clone()));
    assert_eq!(bucket.get_range(name, 3..10).await.unwrap(), "3456789");
    assert_eq!(bucket.get_range(name, 0..1).await.unwrap(), "0");
    for range in [3..11, 10..11, 50..60, 0..1 << 60] {
        assert_eq!(bucket.get_range(name, range).await, Err(wrong_size.clone()));
    }
    let empty_range = bucket.get_range(name, 3..3).await;
    assert!(matches!(empty_range, Err(BucketError::Invalid(_))));
    for _ in 0..2 {
        bucket.delete(name).await.unwrap();
    }
    assert_eq!(bucket.get_range(name, 0..1).await, Err(missing));
    bucket.put("empty", Bytes::new()).await.unwrap();
    assert_eq!(bucket.get("empty", 0).await.unwrap(), "");
}

async fn uploads_in_pieces(bucket: &dyn Bucket) {
    let pattern: Vec<u8> = (0..251).collect();
    let all = Bytes::from(pattern.repeat(2 * UPLOAD_BUFFER / 251 + 2));
    for size in [0, 5, UPLOAD_BUFFER, all.len()] {
        let name = format!("large/{size}");
        let mut upload = bucket.upload(&name).await.unwrap();
        for piece in all[..size].chunks(3_000_001) {
            upload.write(all.slice_ref(piece)).await.unwrap();
        }
        assert_eq!(
            bucket.get(&name, u64::MAX).await,
            Err(BucketError::NotFound(name.clone()))
        );
        assert_eq!(names(bucket, "large", None).await, [""; 0]);
        upload.finish().await.unwrap();
        assert!(
            bucket.get(&name, u64::MAX).await.unwrap() == all[..size],
            "{size}"
        );
        if size > UPLOAD_BUFFER {
            let (start, end) = (UPLOAD_BUFFER - 5, UPLOAD_BUFFER + 5);
            let across_parts = bucket.get_range(&name, start as u64..end as u64).await;
            assert_eq!(across_parts.unwrap(), all[start..end]);
        }
        bucket.delete(&name).await.unwrap();
    }
    let mut dropped = bucket.upload("large/dropped").await.unwrap();
    dropped.write(all).await.unwrap();
    drop(dropped);
    assert_eq!(names(bucket, "large", None).await, [""; 0]);
}

async fn names(bucket: &dyn Bucket, folder: &str, after: Option<&str>) -> Vec<String> {
    let (mut names, mut after) = (Vec::new(), after.map(str::to_owned));
    loop {
        let page = bucket.list(folder, after.as_deref()).await.unwrap();
        assert!(page.objects.len() <= LIST_PAGE);
        names.extend(page.objects.into_iter().map(|object| object.name));
        after = page.next;
        if after.is_none() {
            return names;
        }
    }
}

async fn lists_in_pages(bucket: &dyn Bucket) {
    let many: Vec<String> = (0..LIST_PAGE + 2)
        .map(|n| format!("set/id/{n:04}.log"))
        .collect();
    let others = ["set/id/deeper/x", "set/id-2/x", "set/object", "set2/x"];
    let all = many.iter().map(String::as_str).rev().chain(others);
    let put = |name| async move { bucket.put(name, "abc".into()).await.unwrap() };
    stream::iter(all).for_each_concurrent(8, put).await;
    assert_eq!(names(bucket, "set/id", None).await, many);
    assert_eq!(names(bucket, "set/id", Some(&many[997])).await, many[998..]);
    assert_eq!(
        names(bucket, "set/id", Some("set/id/0997")).await,
        many[997..]
    );
    assert_eq!(names(bucket, "set/id", Some("set/id/z")).await, [""; 0]);
    assert_eq!(names(bucket, "set", None).await, ["set/object"]);
    assert_eq!(names(bucket, "", None).await, ["empty"]);
    assert_eq!(names(bucket, "se", None).await, [""; 0]);
    assert_eq!(bucket.list("set", None).await.unwrap().objects[0].size, 3);
    assert_eq!(bucket.folders("set").await.unwrap(), ["id", "id-2"]);
    assert_eq!(bucket.folders("none").await.unwrap(), [""; 0]);
    let top = bucket.folders("").await.unwrap();
    let top: Vec<&String> = top.iter().filter(|name| name.starts_with("se")).collect();
    assert_eq!(top, ["set", "set2"]);
}

async fn refuses_bad_names(bucket: &dyn Bucket) {
    for name in [
        "../a",
        "/a",
        "a/",
        "a//b",
        "a/./b",
        ".partial/a",
        "a b",
        "a?b",
        "ü",
    ] {
        let errors = [
            bucket.put(name, Bytes::new()).await.err(),
            bucket.upload(name).await.err(),
            bucket.get(name, 1).await.err(),
            bucket.list(name, None).await.err(),
            bucket.delete(name).await.err(),
        ];
        for error in errors {
            assert!(
                matches!(error, Some(BucketError::Invalid(_))),
                "{name}: {error:?}"
            );
        }
    }
}
