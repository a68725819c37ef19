//! The rows of the console's JSON API.

use raftmq_broker_console::routes::{ROUTES, find};
use serde_json::{Value, json};

use super::Control::{self, NotRefused, Shows, Succeeds};
use super::Expected::{self, Nothing, Own, Refusal};
use super::fixture::{Fixture, GROUP, SECRET, TOPIC};
use super::{Row, Status, check};
use crate::console::console;
use crate::console::raw_http::{Http, basic};

struct Rows<'a> {
    fixture: &'a Fixture,
    all: Vec<Row<'a>>,
}

impl Rows<'_> {
    /// `request` is a method and a path.
    fn add(&mut self, request: &str, body: Value, expected: Expected, control: Control) {
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let path = path.split('?').next().unwrap_or_default();
        let route = find(&method.parse().expect("a method"), path);
        let addr = console(self.fixture.broker.service());
        let (request, body) = (request.to_owned(), body.to_string());
        self.all.push(Row {
            covers: format!("{method} {}", route.map_or(path, |(route, _)| route.path)),
            request: format!("{request} {body}"),
            expected,
            control,
            send: Box::new(move |user| {
                let (request, body) = (request.clone(), body.clone());
                Box::pin(async move {
                    let mut http = Http::send(addr, &request, &basic(user), &body).await;
                    // A stream has no end: its first frame will do.
                    let text = http.read_until("}\n\n").await;
                    let status = match http.status() {
                        200..300
                            if text.contains(r#""missing":[{"#)
                                && !text.contains("no permission") =>
                        {
                            Status::TryAgain
                        }
                        200..300 => Status::Success,
                        403 => Status::Refused,
                        429 | 503 | 504 => Status::TryAgain,
                        _ => Status::OtherError,
                    };
                    (
                        status,
                        text.split_once("\r\n\r\n").unwrap_or_default().1.to_owned(),
                    )
                })
            }),
        });
    }

    fn get(&mut self, path: &str, expected: Expected, control: Control) {
        self.add(&format!("GET {path}"), json!({}), expected, control);
    }

    fn lists(&mut self) {
        self.get("/me", Own("shop"), Shows("root"));
        self.get("/openapi.json", Own("openapi"), Succeeds);
        self.get("/topics?kind=all&limit=500", Own("orders"), Shows(TOPIC));
        self.get("/topics?group=shop_hr", Own(r#""total":0"#), Shows(TOPIC));
        self.get("/groups", Own(r#""name":"shop""#), Shows(GROUP));
        self.get("/groups?topic=payroll", Own(r#""total":0"#), Shows(GROUP));
        self.get("/dead", Own(r#""perHour":"1""#), Shows(GROUP));
        self.get("/topics/orders", Own("queueList"), Succeeds);
        self.get("/groups/shop", Own("memberList"), Succeeds);
        for (path, control) in [
            ("/overview", Shows("oneMoreFailure")),
            ("/events", Shows("oneMoreFailure")),
            ("/history", Succeeds),
            ("/sets", Shows("replicas")),
            ("/sets/broker-a", Shows("replicas")),
            ("/elections", Succeeds),
            ("/producers", Succeeds),
            ("/users", Shows("monitor")),
            ("/policies", Shows(TOPIC)),
            (
                "/may?user=hr&resource=Topic:payroll&action=Sub",
                Shows(TOPIC),
            ),
            ("/audit", Succeeds),
            ("/settings", Succeeds),
            ("/settings/quotas/history", Succeeds),
            ("/pending", Succeeds),
            ("/pending/inflight", Shows(GROUP)),
            ("/topics/payroll", Shows(GROUP)),
            ("/topics/payroll/history", Succeeds),
            ("/groups/shop_hr", Shows(TOPIC)),
            ("/groups/shop_hr/assignment", Succeeds),
            ("/groups/shop_hr/history", Succeeds),
            ("/groups/shop_hr/members/c/running", Shows("threads")),
        ] {
            self.get(path, Refusal, control);
        }
    }

    fn messages(&mut self) {
        let f = self.fixture;
        for path in [
            "/messages?topic=payroll",
            "/messages?topic=payroll&key=k1",
            "/messages?id=pay-1",
            "/messages?topic=%25RETRY%25shop_hr_payroll",
            // `after` says that queue 0 goes on at its first message.
            "/messages/tail?topic=payroll&after=eyJicm9rZXItYSI6eyIwIjowfX0",
            "/dead/shop_hr",
            "/dead/shop_hr?id=pay-1",
            "/dead/shop_hr/export",
            "/pending/timers",
            "/pending/timers?topic=payroll",
            "/pending/half",
        ] {
            self.get(path, Refusal, Shows(SECRET));
        }
        self.get(
            "/messages?topic=orders&id=pay-1",
            Own(r#""items":[]"#),
            Succeeds,
        );
        for stored in [&f.plain, &f.delayed, &f.half] {
            let (id, position) = (&stored.offset_id, stored.position);
            self.get(
                &format!("/messages?topic=orders&id={id}"),
                Refusal,
                Shows(r#""items":[]"#),
            );
            self.get(
                &format!("/messages?topic=payroll&id={id}"),
                Refusal,
                Shows(SECRET),
            );
            self.get(&format!("/messages?id={id}"), Refusal, Shows(SECRET));
            for (part, shown) in [("", SECRET), ("/body", SECRET), ("/life", "stored")] {
                self.get(
                    &format!("/messages/broker-a/{position}{part}"),
                    Refusal,
                    Shows(shown),
                );
            }
            let place = json!({"set": "broker-a", "position": position.to_string()});
            self.add(
                "POST /groups/shop/members/c/consume",
                place,
                Refusal,
                Shows(SECRET),
            );
        }
        let life = format!("/messages/broker-a/{}/life", f.false_retry.position);
        self.get(&life, Own("stored"), Shows(TOPIC));
    }

    fn changes(&mut self) {
        let f = self.fixture;
        let login = json!({"user": "hr", "password": "wrong"});
        self.add("POST /login", login, Nothing, NotRefused);
        self.add("POST /logout", json!({}), Own("mayLogin"), Succeeds);
        let place = json!({"set": "broker-a", "position": f.plain.position.to_string()});
        let foreign = json!({"messages": [place]});
        self.add("POST /dead/shop/resend", foreign, Refusal, NotRefused);
        self.add("POST /dead/shop_hr/resend", json!({}), Refusal, Succeeds);
        self.get("/dead/shop_hr/resend", Refusal, Succeeds);
        self.add("DELETE /dead/shop_hr/resend", json!({}), Refusal, Succeeds);
        let resend = json!({"messages": [place], "topic": "orders"});
        self.add(
            "POST /messages/resend",
            resend,
            Refusal,
            Shows(r#""sent":1"#),
        );
        self.add(
            "POST /messages",
            json!({"topic": TOPIC, "body": "x"}),
            Refusal,
            Succeeds,
        );

        let recall = format!("DELETE /pending/timers/broker-a/{}", f.delayed.position);
        let reset = |topic| json!({"topic": topic, "to": "end"});
        let policy = json!({"resource": "*", "actions": ["All"], "decision": "Allow"});
        let quota = json!({"set": "*", "values": {"quotas": "Topic:other=1000/s"}});
        for (request, body, control) in [
            (&*recall, json!({}), Succeeds),
            ("POST /groups/shop/reset", reset(TOPIC), Succeeds),
            ("POST /groups/shop_hr/reset", reset("orders"), Succeeds),
            ("PUT /topics/payroll", json!({"writeQueues": 2}), Succeeds),
            ("PUT /groups/shop_hr", json!({"maxRetries": 1}), Succeeds),
            ("DELETE /groups/shop_hr", json!({}), Succeeds),
            ("DELETE /topics/payroll", json!({}), Succeeds),
            ("PUT /users/hr", json!({"password": "new"}), Succeeds),
            ("PUT /policies/shop", policy, Succeeds),
            ("DELETE /policies/hr", json!({}), Succeeds),
            ("DELETE /users/hr", json!({}), Succeeds),
            ("PUT /settings", quota, Succeeds),
            (
                "POST /sets/broker-a/transfer",
                json!({"to": "n9"}),
                NotRefused,
            ),
            (
                "POST /sets/broker-a/replicas",
                json!({"name": "n9"}),
                NotRefused,
            ),
            ("DELETE /sets/broker-a/replicas/n9", json!({}), NotRefused),
            ("POST /sets/broker-a/finalizeUpgrade", json!({}), NotRefused),
            (
                "POST /replicas/broker-a/n0/drain",
                json!({"undo": true}),
                NotRefused,
            ),
        ] {
            self.add(
                &format!("{request}?preview=true"),
                body.clone(),
                Refusal,
                control,
            );
            self.add(request, body, Refusal, control);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_reaches_what_belongs_to_others() {
    let fixture = &Fixture::start().await;
    let all = Vec::new();
    let mut rows = Rows { fixture, all };
    rows.lists();
    rows.messages();
    rows.changes();
    let routes = ROUTES
        .iter()
        .map(|route| format!("{} {}", route.method, route.path));
    let others = ["GET /events", "GET /openapi.json"].map(str::to_owned);
    check(fixture, routes.chain(others).collect(), rows.all).await;
}
