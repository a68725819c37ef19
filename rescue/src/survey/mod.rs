//! Surveys a set (`raftmq_remoting::survey`) for a store on which no broker runs.

mod name_servers;

use std::path::Path;

use raftmq_bucket::BucketUrl;
use raftmq_raft::Member;
use raftmq_raft::rescue::{Surveyor, unqueried};
use raftmq_remoting::survey::{CopyState, LogCopy, LogEnd, Survey};
use raftmq_store::commitlog::marks::Mark;

use crate::s3_options::S3Args;
use crate::secret::{PROFILE, Secret};

/// The options with which a command reaches the members.
#[derive(clap::Args)]
pub struct Reach {
    #[command(flatten)]
    secret: Secret,
    /// Queries these name servers, separated by ';', for members that this replica does not know
    #[arg(short = 'n', long = "namesrv-addr", value_name = "ADDRS")]
    name_servers: Option<String>,
}

impl Reach {
    /// Queries the members, and the backup if there is the URL of a bucket. It fails only if the options cannot be used.
    pub fn survey(
        &self,
        mut surveyor: Surveyor,
        bucket: Option<(&str, &S3Args)>,
    ) -> anyhow::Result<Survey> {
        let peer_secret = self.secret.peer_secret()?;
        let of_profile = || {
            PROFILE
                .name_servers
                .is_some()
                .then(|| PROFILE.default_name_servers())
        };
        let name_servers = self.name_servers.clone().or_else(of_profile);
        let config = name_servers.as_ref().and_then(|addrs| {
            PROFILE
                .config(addrs)
                .inspect_err(|error| eprintln!("mqstore: TLS is not used: {error}"))
                .ok()
        });
        let tls = config.as_ref().and_then(|config| config.tls.as_ref());
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build()?;
        let survey = runtime.block_on(async {
            if let Some(addrs) = &name_servers {
                surveyor.registered = name_servers::registered(tls, addrs, &surveyor.set).await;
            }
            let members = surveyor.survey(peer_secret.as_ref());
            let backup = async {
                let (url, s3) = bucket?;
                Some(backup(url, s3, &surveyor).await)
            };
            let (mut survey, backup) = tokio::join!(members, backup);
            survey.others.extend(backup);
            if let Some(addrs) = &name_servers
                && let Some(addr) =
                    name_servers::with_successor(tls, addrs, &survey.set, &survey.cluster_id).await
            {
                survey.note_successor(&format!("the name server {addr}"));
            }
            survey
        });
        // A look-up of a name may still hang.
        runtime.shutdown_background();
        Ok(survey)
    }

    /// The report for a store that a restore has just made in `dir`, up to the entry `last`. `url` is that of a bucket which
    /// was not the source.
    pub fn after_restore(
        &self,
        dir: &Path,
        (set, cluster_id): (&str, &str),
        last: Mark,
        old_members: &[Member],
        url: Option<&str>,
    ) -> String {
        let own = LogCopy {
            name: "the restored store".to_owned(),
            place: dir.display().to_string(),
            state: CopyState::Answers,
            end: Some(LogEnd {
                term: last.term,
                index: last.index,
            }),
            last_stored_ms: last.store_timestamp,
            ..LogCopy::default()
        };
        let surveyor = Surveyor {
            set: set.to_owned(),
            group: set.to_owned(),
            cluster_id: cluster_id.to_owned(),
            own,
            members: old_members.iter().map(|m| unqueried(m, false)).collect(),
            registered: Vec::new(),
            witness: None,
        };
        // The store is finished by now, so nothing here may make the restore count as failed.
        match self.survey(surveyor, url.zip(Some(&S3Args::default()))) {
            Ok(survey) => survey.report(),
            Err(error) => format!("The old members of {set} were not queried: {error:#}.\n"),
        }
    }
}

async fn backup(url: &str, s3: &S3Args, of: &Surveyor) -> LogCopy {
    let opened = url.parse::<BucketUrl>().and_then(|parsed| match parsed {
        // A store records the URL, but not the service that has the bucket.
        BucketUrl::S3 { .. } if *s3 == S3Args::default() => {
            Err("no --endpoint or --region was given".to_owned())
        }
        parsed => raftmq_bucket::open(&parsed, &s3.options()).map_err(|e| e.to_string()),
    });
    match opened {
        Ok(bucket) => {
            let (set, own) = ((&*of.set, &*of.cluster_id), of.own.end.unwrap_or_default());
            raftmq_tiered::backup::restore::survey(bucket, url, set, own).await
        }
        Err(why) => LogCopy {
            why,
            ..LogCopy::backup(url)
        },
    }
}
