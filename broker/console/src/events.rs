//! `/api/v1/events`: the values on top of all pages and of the cluster's page, each second, as server-sent events.
//!
//! All viewers of one user and address get the same frame, which is made once. Without viewers nothing is asked and nothing is
//! made. A stream ends with its viewer's login or permission.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::Response;
use hyper::body::{Bytes, Frame};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use parking_lot::Mutex;
use raftmq_broker_core::task::boxed;
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::task::AbortOnDropHandle;

use super::Console;
use super::asked::{List, Reply};
use super::cluster::{self, Overview, SetView};
use super::reply::{self, Problem};
use super::sessions::{Viewer, ViewerKey};

/// Time between two frames.
const PERIOD: Duration = Duration::from_secs(1);

/// The frames of one user. The task that makes them ends with the last viewer.
struct Feed {
    frames: watch::Receiver<Bytes>,
    _task: AbortOnDropHandle<()>,
}

/// The frames of all users who look.
#[derive(Default)]
pub struct Frames(Mutex<HashMap<ViewerKey, Weak<Feed>>>);

#[derive(Serialize)]
struct Live {
    overview: Overview,
    sets: List<SetView>,
}

impl Frames {
    fn of(&self, console: &Arc<Console>, viewer: &Viewer) -> Arc<Feed> {
        let mut all = self.0.lock();
        all.retain(|_, feed| feed.strong_count() > 0);
        let user = viewer.key();
        if let Some(feed) = all.get(&user).and_then(Weak::upgrade) {
            return feed;
        }
        let (sender, frames) = watch::channel(Bytes::new());
        let task = tokio::spawn(boxed(make(console.clone(), viewer.clone(), sender)));
        let feed = Arc::new(Feed {
            frames,
            _task: AbortOnDropHandle::new(task),
        });
        all.insert(user, Arc::downgrade(&feed));
        feed
    }
}

async fn make(console: Arc<Console>, viewer: Viewer, frames: watch::Sender<Bytes>) {
    let mut tick = interval(PERIOD);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let Ok((told, missing)) = cluster::all(&console, &viewer).await else {
            return;
        };
        let live = Live {
            overview: cluster::summary(&console, &viewer, &told, &missing).await,
            sets: cluster::listed(&told, &missing),
        };
        if let Ok(text) = serde_json::to_string(&live) {
            frames.send_replace(format!("event: live\ndata: {text}\n\n").into());
        }
    }
}

/// GET /events
pub async fn stream(console: &Arc<Console>, viewer: Viewer) -> Result<Reply, Problem> {
    console.permit_cluster(&viewer)?;
    let feed = console.frames.of(console, &viewer);
    let console = console.clone();
    let may_go_on = move |_: &Result<Frame<Bytes>, Infallible>| {
        let has_login = viewer.user.iter().all(|user| console.is_logged_in(user));
        std::future::ready(has_login && console.permit_cluster(&viewer).is_ok())
    };
    let frames = feed.frames.clone();
    let frames = stream::unfold(
        (feed, frames, true),
        move |(feed, mut frames, is_first)| async move {
            // The last frame is at most a second old.
            let has_one = is_first && !frames.borrow_and_update().is_empty();
            if !has_one && frames.changed().await.is_err() {
                return None;
            }
            let frame = frames.borrow_and_update().clone();
            Some((
                Ok::<_, Infallible>(Frame::data(frame)),
                (feed, frames, false),
            ))
        },
    );
    let frames = stream::StreamExt::take_while(frames, may_go_on);
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // Otherwise nginx holds the frames back until its buffer is full.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(Reply::Whole(reply::secured(response)))
}
