use crate::harness::Cluster;

const ACCOUNTS: &str = "
globalWhiteRemoteAddresses: [10.1.1.*]
accounts:
  - accessKey: old-shop
    secretKey: 12345678
    defaultTopicPerm: SUB
    topicPerms: [Orders=PUB|SUB, Secret=DENY, Listed=PUB]
  - accessKey: old-admin
    secretKey: 12345678
    admin: true
";

fn names(cluster: &Cluster) -> Vec<String> {
    let users = cluster.json("listUser -c DefaultCluster");
    let name = |user: &serde_json::Value| user["username"].as_str().unwrap().to_owned();
    let mut names: Vec<String> = users.as_array().unwrap().iter().map(name).collect();
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_and_their_rights_are_made_explained_and_deleted() {
    let cluster = Cluster::with_users().await;
    let addr = cluster.addr();
    let out = cluster.out("createUser -c DefaultCluster -u shop -p secret");
    assert_eq!(out, format!("create user to {addr} success.\n"));
    cluster.out(&format!(
        "createAcl -b {addr} -s User:shop -r Topic:Orders* -a Pub,Sub -i 10.0.0.0/8 -d Allow"
    ));
    let explain = |from: &str| {
        cluster.run(&format!(
            "explainAcl -b {addr} -u shop -t Orders1 -a Pub -i {from}"
        ))
    };
    assert!(explain("10.0.0.7").out.contains("Topic:Orders*"));
    assert!(!explain("11.0.0.7").out.contains("Topic:Orders*"));
    assert_eq!(names(&cluster), ["root", "shop"]);
    cluster.out("deleteUser -c DefaultCluster -u shop");
    assert_eq!(names(&cluster), ["root"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accounts_of_the_old_file_become_users() {
    let cluster = Cluster::with_users().await;
    let file = cluster.file("plain_acl.yml", ACCOUNTS);
    let import = format!("importPlainAcl -c DefaultCluster -f {file}");
    let told = cluster.run(&format!("{import} --dry-run"));
    assert!(told.out.contains("super user old-admin\n"), "{}", told.out);
    assert!(told.err.contains("10.1.1.*"), "{}", told.err);
    assert_eq!(names(&cluster), ["root"]);
    for made in ["2 users made", "0 users made"] {
        let told = cluster.run(&import);
        assert_eq!(told.code, 0, "{}", told.err);
        assert!(told.out.contains(made), "{}", told.out);
    }
    let addr = cluster.addr();
    for (topic, action, rule) in [
        ("Orders", "Pub", "Topic:Orders"),
        ("Secret", "Sub", "Topic:Secret"),
        ("Other", "Sub", "Topic:*"),
    ] {
        let told = cluster.run(&format!(
            "explainAcl -b {addr} -u old-shop -t {topic} -a {action}"
        ));
        assert!(told.out.contains(rule), "{}{}", told.out, told.err);
    }
    // Listed with less than the rest has.
    let told = cluster.run(&format!(
        "explainAcl -b {addr} -u old-shop -t Listed -a Sub"
    ));
    assert!(told.out.contains(": no: "), "{}", told.out);
    let wrong = cluster.file(
        "wrong.yml",
        "accounts: [{accessKey: a, secretKey: b, topicPerms: [T=ALL]}]",
    );
    let why = cluster.failure(&format!("importPlainAcl -c DefaultCluster -f {wrong}"));
    assert!(why.contains("\"ALL\" is not a permission"), "{why}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_keeps_traces_and_gives_nobody_the_rights_of_a_namesake() {
    let cluster = Cluster::with_users().await;
    cluster.out("createUser -c DefaultCluster -u namesake -p another");
    let accounts = "accounts:
- {accessKey: shop-app, secretKey: shop-secret}
- {accessKey: shop-app, secretKey: shop-secret, defaultTopicPerm: PUB}
- {accessKey: namesake, secretKey: shop-secret, defaultTopicPerm: PUB}";
    let file = cluster.file("plain_acl.yml", accounts);
    let told = cluster.run(&format!("importPlainAcl -c DefaultCluster -f {file}"));
    for note in [
        "shop-app is repeated",
        "namesake exists with another password",
    ] {
        assert!(told.code == 0 && told.err.contains(note), "{}", told.err);
    }
    for (user, topic, verdict) in [
        ("shop-app", "RMQ_SYS_TRACE_TOPIC", ": yes: "),
        ("shop-app", "orders", ": no: "),
        ("namesake", "orders", ": no: "),
    ] {
        let addr = cluster.addr();
        let told = cluster.run(&format!("explainAcl -b {addr} -u {user} -t {topic} -a Pub"));
        assert!(told.out.contains(verdict), "{}", told.out);
    }
    let other = cluster.file(
        "other.yml",
        "accounts: [{accessKey: shop-app, secretKey: b}]",
    );
    let why = cluster.failure(&format!(
        "importPlainAcl -c DefaultCluster -f {other} -f {file}"
    ));
    assert!(why.contains("another file has the account"), "{why}");
    cluster.stop().await;
}
