//! Permissions in the form that an administrator sends. They are checked, written and read again.

use raftmq_broker_core::access::policy::{Action, Policies, Resource};
use raftmq_remoting::body::AclInfo;
use raftmq_remoting::json::{self, Limits};

pub fn decode(bytes: &[u8]) -> bool {
    let info: Result<AclInfo, _> = json::from_request(bytes, Limits::REQUEST);
    let Some(policies) = info.ok().and_then(|info| Policies::parse(&info).ok()) else {
        return false;
    };
    for name in ["Orders", "%RETRY%g", ""] {
        let from = [10, 0, 0, 1].into();
        let decides = policies.decides(Resource::topic(name), &[Action::Pub, Action::Sub], from);
        let _ = decides.map(ToString::to_string);
    }
    let told = policies.info("User:u", "");
    assert_eq!(Policies::parse(&told).as_ref(), Ok(&policies));
    true
}

pub fn seeds() -> Vec<Vec<u8>> {
    let entry = |resource: &str, ips: &str, decision: &str| {
        format!(
            r#"{{"resource":"{resource}","actions":["Pub","Sub"],"sourceIps":[{ips}],"decision":"{decision}"}}"#
        )
    };
    let entries = [
        entry("Topic:Ord*", "", "Allow"),
        entry("*", r#""10.0.0.0/8","::1""#, "Deny"),
        entry("Group:g", "", "Allow"),
    ];
    let body = |kind: &str, entries: &str| {
        format!(
            r#"{{"subject":"User:u","policies":[{{"policyType":"{kind}","entries":[{entries}]}}]}}"#
        )
    };
    vec![
        body("Custom", &entries.join(",")).into_bytes(),
        body("Default", &entries[0]).into_bytes(),
    ]
}
