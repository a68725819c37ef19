//! Gathers the evidence for [`crate::health`]: it examines this process, probes the other voters, and judges while this replica leads.
//!
//! Existing traffic is not enough: followers send each other nothing, and an idle set sends no large packet.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use raftmq_proto::raft::{HealthReport, LinkReport, ProbeRequest, Symptom};
use tokio::time::{sleep, sleep_until, timeout};
use tonic::Status;

use crate::environment::links::{Link, WINDOW};
use crate::environment::{Net, PeerClient, clock, load};
use crate::health::catch_up::CatchUp;
use crate::health::describe;
use crate::health::judge::Judge;
use crate::log::Raft;
use crate::log::role::Role;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::{ask_status, dial_patiently};

const PERIOD: Duration = Duration::from_millis(500);
/// It is no multiple of 10 ms, so that the probes meet every phase of a throttled CPU.
const PROBE_PERIOD: Duration = Duration::from_millis(537);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// It fills an Ethernet frame. With headers, both directions of a link take about 9 KiB/s.
static PADDING: [u8; 1460] = [0; 1460];
/// A disk call or a timer of the client threads hangs after so long.
const HANGS_AFTER: Duration = Duration::from_secs(5);
/// Clients should leave a member that has not responded to the leader for so long.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// The leader fetches a report that is so late.
const REPORT_LATE: Duration = Duration::from_secs(1);
/// So long a silence restarts a probation.
const DOWN_AFTER: Duration = Duration::from_secs(1);
/// An election within this time after a leader's silence was caused by it.
const ELECTION: Duration = Duration::from_secs(5);

/// Runs for the life of the replica.
pub async fn run(shared: Arc<Shared>, raft: Raft, call: Call) {
    tokio::join!(
        probe_voters(&shared),
        examine(&shared, &raft),
        fetch_late_reports(&shared, &call)
    );
}

/// Returns the node ids and peer addresses to probe. With fewer than three voters, a bad link identifies nobody.
fn probed(role: &Role) -> Vec<(u64, String)> {
    let takes_part =
        role.voters.len() >= 3 && role.voters.contains(&role.me.node_id) && !role.removed;
    let is_probed = |id: u64| takes_part && id != role.me.node_id && role.voters.contains(&id);
    let voters = role.members.iter().filter(|one| is_probed(one.node_id));
    voters
        .map(|one| (one.node_id, one.peer_addr.clone()))
        .collect()
}

async fn probe_voters(shared: &Shared) {
    let mut roles = shared.role.subscribe();
    loop {
        let voters = probed(&roles.borrow_and_update());
        tokio::select! {
            biased;
            _ = roles.wait_for(|role| probed(role) != voters) => {}
            _ = join_all((0..).zip(&voters).map(|(nth, (_, addr))| probe_link(shared, addr, nth))), if !voters.is_empty() => {}
        }
    }
}

fn probe_period(shared: &Shared, addr: &str) -> Duration {
    let links = &shared.environment.process.links;
    PROBE_PERIOD * links.count_to_host(addr, &shared.role.borrow().me.peer_addr)
}

/// Never returns.
async fn probe_link(shared: &Shared, addr: &str, nth: u32) {
    let link = shared.environment.process.links.to(addr);
    let _only_prober = link.prober.lock().await;
    let load = &shared.environment.process.load;
    // Each link has its own phase, so that one short stall does not count on all of them.
    let (mut client, mut due) = (None, clock::now() + PROBE_PERIOD * nth / 3);
    loop {
        due = clock::now().max(due + probe_period(shared, addr));
        sleep_until(due.into()).await;
        let began = clock::now();
        if let Net::Tcp(_) = shared.environment.net {
            load.measure(began);
        }
        link.probes.lock().note_attempt(began);
        // A late start shows a stall of this process, even while traffic would excuse a slow round trip.
        link.probes
            .lock()
            .note_delay(began.saturating_duration_since(due), load.timer_tolerance());
        client = probe(shared, addr, &link, client).await.ok();
        if client.is_none() {
            link.probes.lock().note_failure();
        }
    }
}

async fn probe(
    shared: &Shared,
    addr: &str,
    link: &Link,
    connected: Option<PeerClient>,
) -> Result<PeerClient, Status> {
    let mut client = match connected {
        Some(client) => client,
        None => dial_patiently(&shared.environment.net, addr, PROBE_TIMEOUT).await?,
    };
    let (padding, sent) = (Bytes::from_static(&PADDING), clock::now());
    let response = client.probe(ProbeRequest { padding }).await?.into_inner();
    let peer_tolerance = Duration::from_millis(response.tolerance_ms).min(load::SATURATED);
    let now = clock::now();
    let tolerance = peer_tolerance.max(shared.environment.process.load.tolerance());
    // TCP hides most losses within a large message, but it resends a single small packet only after a timeout.
    let small = client.probe(ProbeRequest::default());
    let usual = (now - sent) * 2;
    let delay = match timeout(usual + tolerance.max(load::BUSY), small).await {
        Ok(Ok(_)) => clock::since(now).saturating_sub(usual),
        _ => Duration::MAX,
    };
    link.probes.lock().note_delay(delay, tolerance);
    link.probes.lock().note_response(now - sent, tolerance, now);
    Ok(client)
}

/// A heartbeat ends after one interval, and a follower that cannot write confirms none. So the reports that matter most may not arrive.
async fn fetch_late_reports(shared: &Shared, call: &Call) {
    let health = &shared.eligibility.health;
    loop {
        sleep(REPORT_LATE).await;
        let role = shared.role.borrow().clone();
        let is_late = |id: u64| {
            role.leads()
                && id != call.from
                && role.voters.contains(&id)
                && !health.has_reported_within(id, REPORT_LATE)
        };
        let mut fetches = Vec::new();
        for voter in role.members.iter().filter(|one| is_late(one.node_id)) {
            fetches.push(async {
                let status = ask_status(
                    &shared.environment.net,
                    &voter.peer_addr,
                    voter.node_id,
                    call,
                    REPORT_LATE,
                )
                .await;
                if let Some(report) = status.ok().and_then(|status| status.health) {
                    health.note_report(voter.node_id, report);
                }
            });
        }
        join_all(fetches).await;
    }
}

async fn examine(shared: &Shared, raft: &Raft) {
    let health = &shared.eligibility.health;
    let (mut judge, mut logged) = (Judge::default(), None);
    let mut catch_up = CatchUp::new(clock::now());
    let mut late_rounds = 0_u8;
    loop {
        let due = clock::now() + PERIOD;
        sleep_until(due.into()).await;
        let (role, now) = (shared.role.borrow().clone(), clock::now());
        let tolerance = shared
            .environment
            .process
            .load
            .timer_tolerance()
            .max(load::BUSY);
        late_rounds = late_rounds << 1 | u8::from(now > due + tolerance);
        let has_leader = shared.eligibility.has_heard_leader(SILENT_AFTER)
            || shared.lag.last_led().is_some_and(|ago| ago < SILENT_AFTER);
        let (_, last_index) = shared.eligibility.last_entry().unwrap_or_default();
        let copied_at = &shared.environment.process.links.copied_at;
        if catch_up.next(has_leader, shared.lag.own(), last_index, now) {
            *copied_at.lock() = Some(now);
        }
        // The links remember the bad probes of a copy.
        let remembered = |(_, addr): &(u64, String)| probe_period(shared, addr) * (WINDOW + 2);
        let remembered = probed(&role)
            .iter()
            .map(remembered)
            .max()
            .unwrap_or_default();
        // A process that stalls in most rounds may never catch up, and no copy explains that.
        let stalls = late_rounds.count_ones() > u8::BITS / 2;
        let is_catching_up = !stalls && copied_at.lock().is_some_and(|at| now < at + remembered);
        let report = own_report(shared, &role, is_catching_up, now);
        health.set_own_report(report.clone());
        if role.leads() {
            health.note_report(role.me.node_id, report);
            decide(shared, raft, &role, &mut judge);
        } else {
            judge = Judge::default();
            *health.cut_link.lock() = None;
        }
        let name = |id| {
            role.members
                .iter()
                .find(|one| one.node_id == id)
                .map(|one| &one.name)
        };
        let sick = health.sick();
        match (std::mem::replace(&mut logged, sick), sick) {
            (before, Some((id, symptom))) if before != sick => tracing::warn!(
                name = name(id),
                why = describe(symptom),
                "a replica is sick"
            ),
            (Some((id, _)), None) => {
                tracing::info!(name = name(id), "the replica no longer counts as sick")
            }
            _ => {}
        }
    }
}

pub fn disk_hangs(shared: &Shared) -> bool {
    shared.environment.storage.fs.longest_running_call() >= HANGS_AFTER
}

fn own_report(shared: &Shared, role: &Role, is_catching_up: bool, now: Instant) -> HealthReport {
    let client_threads_ran = *shared.eligibility.health.client_threads_ran.lock();
    let symptom = if disk_hangs(shared) {
        Symptom::DiskHangs
    } else if client_threads_ran.is_some_and(|at| now >= at + HANGS_AFTER) {
        Symptom::ClientThreadsHang
    } else {
        Symptom::None
    };
    let link = |(node_id, addr): (u64, String)| {
        let link = shared.environment.process.links.to(&addr);
        let probes = link.probes.lock();
        let (bad_probes, is_down) = (probes.bad(now), probes.is_down(now));
        (bad_probes > 0).then_some(LinkReport {
            node_id,
            bad_probes,
            is_down,
            has_failed: probes.has_failed,
            very_bad_probes: Some(probes.very_bad()),
        })
    };
    HealthReport {
        symptom: symptom.into(),
        links: probed(role).into_iter().filter_map(link).collect(),
        is_catching_up,
        is_drained: shared.eligibility.gives_up_leading(),
        may_lead: shared.eligibility.why_not_lead().is_none()
            && !super::promises::lacks_access_control(shared),
    }
}

fn decide(shared: &Shared, raft: &Raft, role: &Role, judge: &mut Judge) {
    let health = &shared.eligibility.health;
    let (before, reports) = (health.sick(), health.reports(&role.voters));
    let sick = judge.next(before, &reports, clock::now());
    let lost_leader = health.lost_leader.lock().take();
    if let Some((id, _)) = lost_leader.filter(|(_, at)| clock::since(*at) < ELECTION) {
        health.note_failure(id);
    }
    if let (None, Some((id, _))) = (before, sick) {
        health.note_failure(id);
    }
    let (led_for, was_avoided) = (shared.lag.led_for(), health.avoided());
    let mut members = shared.lag.progress(raft, role.me.node_id);
    let is_down = |id| {
        sick.is_some_and(|(sick, _)| sick == id)
            || members
                .get(&id)
                .is_some_and(|one| one.silent_for().min(led_for) >= DOWN_AFTER)
    };
    health.restart_probations(is_down);
    // A voter that responds, and whose report is missing, may be catching up over a full link.
    let is_known = |id: &u64| {
        reports.contains_key(id)
            || members
                .get(id)
                .is_some_and(|one| one.silent_for() >= SILENT_AFTER)
    };
    let cut = judge.next_cut_link(&reports, role.me.node_id, clock::now());
    *health.cut_link.lock() = cut.filter(|cut| sick.is_none() && cut.ends.iter().all(is_known));
    members.retain(|id, progress| {
        // A new leader has heard nobody yet, and a route that changes back and forth disturbs consumers.
        let is_silent = progress.silent_for() >= SILENT_AFTER
            && (led_for >= SILENT_AFTER || was_avoided.contains(id));
        is_silent || reports.get(id).is_some_and(|report| report.is_drained)
    });
    health.decide(role.term, sick, members.into_keys().collect());
}
