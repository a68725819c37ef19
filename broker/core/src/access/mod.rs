//! Users and their permissions: RocketMQ's ACL 2.0.
//!
//! Users and policies are replicated as KV configs, so one entry changes a user on every replica, and snapshots contain
//! them. A withdrawn permission takes effect on a replica before any later entry is visible there.
//!
//! The replica that receives a request authenticates it ([`Access::authenticate`]), by its signature or by the
//! certificate of its connection. The replica that serves the request checks the permission ([`Access::permit`]). The
//! user's name travels between them over the replicas' own secured connection. Each protocol lists the permissions of
//! its requests: `requests.rs` in `broker/src/remoting/`, `permission.rs` in `broker/src/grpc/`.
//!
//! Invariants: a request needs a rule that allows it. A rule that cannot be read allows nothing. Only super users get
//! passwords from this module. A replica whose file lacks the access control of its set serves no client by itself
//! ([`Access::may_serve`]).

pub mod audit;
mod configured;
mod directory;
pub mod leader_users;
mod passwords;
pub mod policy;
pub mod protected_mode;
pub mod records;
mod users;

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use raftmq_remoting::signature::Key;
use raftmq_server::protected_mode::AcceptedAddresses;

use crate::config::Config;
use crate::error::BrokerError;
use crate::failure::{Reason, Refusal};
use crate::set::BrokerSet;
use crate::set::first_users::needs_first_users;
use audit::Audit;
use directory::Directory;
use leader_users::{LeaderUsers, StoredUsers};
use passwords::{KeyFile, PasswordKeys, StoredPassword};
use policy::{Action, Resource};

/// The user and the address from which a request comes.
#[derive(Clone, Debug)]
pub struct Requester {
    /// The name of the authenticated user. None: the request needs no authentication.
    pub user: Option<Arc<str>>,
    pub from: IpAddr,
}

/// A request's name in `authenticationWhitelist` and `authorizationWhitelist`.
#[derive(Clone, Copy, Debug)]
pub enum RequestName<'a> {
    /// A request code of the remoting protocol.
    Code(i32),
    /// A request message of gRPC, like `apache.rocketmq.v2.SendMessageRequest`.
    Call(&'a str),
}

/// The users that a request names, before they are checked.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClaimedIdentity<'a> {
    /// The user who has signed the request, as the request says.
    pub signer: Option<&'a str>,
    /// The user named in the certificate of the connection.
    pub certificate: Option<&'a str>,
}

/// Stands for a password, and does not reveal it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PasswordProof([u8; 20]);

impl PasswordProof {
    const TEXT: &[u8] = b"login";

    pub fn of(password: &str) -> Self {
        Self(Key::new(password).sign(Self::TEXT))
    }
}

impl std::fmt::Debug for PasswordProof {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordProof")
    }
}

/// A whitelist of the settings.
#[derive(Default)]
struct Whitelist {
    codes: HashSet<i32>,
    calls: HashSet<String>,
}

impl Whitelist {
    fn read(text: &str) -> Self {
        let names = text.split(',').map(str::trim);
        let mut exempt = Self::default();
        for name in names.filter(|name| !name.is_empty()) {
            match name.parse() {
                Ok(code) => drop(exempt.codes.insert(code)),
                Err(_) => drop(exempt.calls.insert(name.to_owned())),
            }
        }
        exempt
    }

    fn has(&self, request: RequestName<'_>) -> bool {
        match request {
            RequestName::Code(code) => self.codes.contains(&code),
            RequestName::Call(name) => self.calls.contains(name),
        }
    }
}

/// See the module's text.
pub struct Access {
    set: Arc<BrokerSet>,
    pub audit: Audit,
    authenticates: bool,
    authorizes: bool,
    /// Requests without a signature act as the user of the connection's certificate.
    by_certificate: bool,
    /// Requests that need no authentication.
    open: Whitelist,
    /// Requests that need no permission.
    allowed: Whitelist,
    /// The addresses that are served without users.
    accepted: AcceptedAddresses,
    keys: PasswordKeys,
    /// See [`Self::sealing_comment`].
    comment_first: Option<PasswordKeys>,
    directory: ArcSwap<Directory>,
    leader_users: ArcSwapOption<LeaderUsers>,
    reading: Mutex<()>,
    /// Counts changes of users and policies.
    changes: AtomicU64,
    /// Held during a change, because a new row depends on the old one.
    changing: tokio::sync::Mutex<()>,
}

/// Lists the sets of the process. None stands for a set that does not run.
type Siblings = dyn Fn() -> Vec<Option<Arc<Access>>> + Send + Sync;

/// The keys that encrypt passwords.
///
/// # Errors
/// The file cannot be used.
fn keys(config: &Config) -> Result<KeyFile, BrokerError> {
    let path = &config.password_key_file;
    if path.is_empty() {
        return Ok(KeyFile::default());
    }
    KeyFile::read(Path::new(path)).map_err(|expected| BrokerError::BadSetting {
        key: "authenticationKeyFile".to_owned(),
        value: path.clone(),
        expected: format!("a file with a key: {expected}"),
    })
}

/// Checks the settings of access control.
///
/// # Errors
/// A file in the settings cannot be used.
pub fn check(config: &Config) -> Result<(), BrokerError> {
    keys(config).map(drop)
}

fn users_not_received() -> Refusal {
    let remark = "this replica has not received the users yet, try again";
    Refusal::new(Reason::Unavailable, remark)
}

fn refuse(remark: String) -> Refusal {
    Refusal::new(Reason::NoPermission, remark)
}

impl Access {
    /// # Errors
    /// The file with the keys cannot be used.
    pub fn new(set: Arc<BrokerSet>) -> Result<Self, BrokerError> {
        let config = set.config();
        let file = keys(&config)?;
        if let Some(lines) = file.lines {
            set.replica.report_key_file(lines);
        }
        Ok(Self {
            audit: Audit::new(config.audit_topic),
            authenticates: config.authentication,
            authorizes: config.authorization,
            by_certificate: config.by_certificate,
            open: Whitelist::read(&config.authentication_whitelist),
            allowed: Whitelist::read(&config.authorization_whitelist),
            accepted: AcceptedAddresses::default(),
            keys: file.keys,
            comment_first: file.comment_first,
            directory: ArcSwap::default(),
            leader_users: ArcSwapOption::empty(),
            reading: Mutex::default(),
            changes: AtomicU64::new(1),
            changing: tokio::sync::Mutex::default(),
            set: set.clone(),
        })
    }

    /// Whether requests must be authenticated.
    pub fn authenticates(&self) -> bool {
        self.authenticates
    }

    /// Whether requests are authenticated, or their permissions are checked.
    pub fn is_on(&self) -> bool {
        self.authenticates || self.authorizes
    }

    /// Checks that this replica has all the access control of its set. Without it, it may only forward requests to the
    /// leader, which checks them.
    ///
    /// # Errors
    /// A refusal after which clients try another broker.
    pub fn may_serve(&self) -> Result<(), Refusal> {
        match self.set.replica.lacks_access_control() {
            true => Err(self.lacking()),
            false => Ok(()),
        }
    }

    #[cold]
    fn lacking(&self) -> Refusal {
        let promised = self.set.replica.promised();
        let own = [
            ("authenticationEnabled", self.authenticates),
            ("authorizationEnabled", self.authorizes),
        ];
        let missing = own
            .iter()
            .filter(|(key, has)| !has && promised.contains_key(*key));
        let missing = Vec::from_iter(missing.map(|(key, _)| format!("{key}=true")));
        let remark = format!(
            "this replica serves no client by itself, because its set has access control: restart it with {}",
            missing.join(" and ")
        );
        Refusal::new(Reason::Unavailable, remark)
    }

    /// Users or policies may have changed. Fast, because it runs for applied entries.
    pub fn changed(&self) {
        self.changes.fetch_add(1, Ordering::Release);
    }

    /// Counts the users whose passwords are in the log without encryption.
    pub fn unencrypted_passwords(&self) -> usize {
        let directory = self.directory();
        let passwords = directory.users.values().map(|user| &user.row.password);
        passwords
            .filter(|password| matches!(password, StoredPassword::Password(_)))
            .count()
    }

    /// The keys that encrypt with a comment, while the set depends on it: a stored password is encrypted with it, and
    /// `finalizeUpgrade` has not yet found that all members have another key.
    fn sealing_comment(&self, directory: &Directory) -> Option<&PasswordKeys> {
        let keys = self.comment_first.as_ref()?;
        let mut passwords = directory.users.values().map(|user| &user.row.password);
        let is_needed = !self.set.replica.key_comments_have_ended()
            && passwords.any(|password| keys.is_current(password));
        is_needed.then_some(keys)
    }

    fn sealing_keys(&self, directory: &Directory) -> &PasswordKeys {
        self.sealing_comment(directory).unwrap_or(&self.keys)
    }

    /// Returns when the passwords have to be encrypted again, because their comment has ended.
    async fn comment_ends(&self, is_in_use: bool) {
        if !is_in_use {
            return std::future::pending().await;
        }
        tracing::warn!(
            "passwords are encrypted with a comment of authenticationKeyFile: mqadmin finalizeUpgrade changes to its first key"
        );
        while !self.set.replica.key_comments_have_ended() {
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// The current users and policies. Reads them again after a change.
    fn directory(&self) -> Arc<Directory> {
        let changes = self.changes.load(Ordering::Acquire);
        let known = self.directory.load();
        if known.read_at >= changes {
            return known.clone();
        }
        let _one_at_a_time = self.reading.lock();
        let known = self.directory.load_full();
        if known.read_at >= changes {
            return known;
        }
        // First, because the replica may apply further entries meanwhile.
        let is_incomplete = self.set.replica.is_before_admission() || needs_first_users(&self.set);
        let mut new = Directory::read(self.set.state(), &self.keys, &known, changes);
        new.is_incomplete = is_incomplete;
        let new = Arc::new(new);
        self.directory.store(new.clone());
        new
    }

    /// The user of a request. `has_signed` checks the signature with the user's password. A request without a signature
    /// belongs to the user of the connection's certificate, if the settings allow that.
    ///
    /// # Errors
    /// In RocketMQ's words.
    pub fn authenticate(
        &self,
        request: RequestName<'_>,
        claimed: ClaimedIdentity<'_>,
        has_signed: impl FnOnce(&Key) -> bool,
    ) -> Result<Option<Arc<str>>, Refusal> {
        let certificate = claimed.certificate.filter(|_| self.by_certificate);
        let signer = claimed.signer.filter(|name| !name.trim().is_empty());
        if !self.authenticates {
            // Permissions are checked, but not passwords. The name is accepted as it is, as in RocketMQ.
            // A leader that checks passwords would believe that name, so it has to get the signature instead.
            let is_believed = self.authorizes && !self.set.replica.lacks_access_control();
            return Ok(signer.filter(|_| is_believed).map(Arc::from));
        }
        if self.open.has(request) {
            return Ok(None);
        }
        let directory = self.latest_users();
        if signer.is_some() && directory.users.is_empty() && !self.set.replica.has_caught_up() {
            return Err(users_not_received());
        }
        let unless_new = |refusal| directory.unless_incomplete(refusal);
        let Some(name) = signer else {
            let Some(name) = certificate else {
                return Err(refuse("username cannot be null.".to_owned()));
            };
            let user = directory.enabled(name).map_err(unless_new)?;
            return Ok(Some(user.name.clone()));
        };
        let user = directory.enabled(name).map_err(unless_new)?;
        let Some(key) = &user.key else {
            let remark = format!(
                "the password of User:{name} cannot be read on this replica (authenticationKeyFile)."
            );
            return Err(unless_new(refuse(remark)));
        };
        match has_signed(key) {
            true => Ok(Some(user.name.clone())),
            false => Err(unless_new(refuse("check signature failed.".to_owned()))),
        }
    }

    /// Checks that the user may do one of these actions with a resource.
    ///
    /// # Errors
    /// In RocketMQ's words.
    pub fn permit(
        &self,
        request: RequestName<'_>,
        requester: &Requester,
        resource: Resource<'_>,
        actions: &[Action],
    ) -> Result<(), Refusal> {
        self.may_serve()?;
        if !self.needs_permission(request) {
            return Ok(());
        }
        self.may(requester, resource, actions)
    }

    fn needs_permission(&self, request: RequestName<'_>) -> bool {
        self.authorizes && !self.allowed.has(request) && !self.open.has(request)
    }

    fn may(
        &self,
        requester: &Requester,
        resource: Resource<'_>,
        actions: &[Action],
    ) -> Result<(), Refusal> {
        let denied = |name: &str, why: &str| {
            let from = requester.from;
            let remark =
                format!("User:{name} has no permission to access {resource} from {from}, {why}.");
            Err(refuse(remark))
        };
        let Some(name) = requester.user.as_deref() else {
            return Err(refuse("username cannot be null.".to_owned()));
        };
        let users = self.latest_users();
        let user = users
            .enabled(name)
            .map_err(|refusal| users.unless_incomplete(refusal))?;
        if user.is_super {
            return Ok(());
        }
        let directory = self.directory();
        let policies = directory.policies.get(name);
        match policies.and_then(|all| all.decides(resource, actions, requester.from)) {
            Some(entry) if entry.allows => Ok(()),
            // The user is known from the leader's copy, and the policies have yet to arrive.
            _ if directory.is_incomplete || !directory.users.contains_key(name) => {
                Err(users_not_received())
            }
            Some(_) => denied(name, "the decision is deny"),
            None => denied(name, "no matched policies"),
        }
    }

    /// Checks that the user of an earlier authentication still exists and is not disabled.
    ///
    /// # Errors
    /// In RocketMQ's words.
    pub fn is_still_known(&self, requester: &Requester) -> Result<(), Refusal> {
        match &requester.user {
            Some(name) if self.authenticates => self.latest_users().enabled(name).map(drop),
            _ => Ok(()),
        }
    }

    /// Checks the password of a user who opens a session.
    ///
    /// # Errors
    /// In RocketMQ's words.
    pub fn check_password(&self, name: &str, password: &str) -> Result<(), Refusal> {
        self.check_proof(name, &PasswordProof::of(password))
    }

    /// Checks that a user is enabled, and still has the password for which the proof stands.
    ///
    /// # Errors
    /// In RocketMQ's words.
    pub fn check_proof(&self, name: &str, proof: &PasswordProof) -> Result<(), Refusal> {
        let directory = self.latest_users();
        let key = directory.enabled(name)?.key.as_ref();
        // The comparison of signatures tells nothing by its time.
        match key.is_some_and(|key| key.is_of(&proof.0, PasswordProof::TEXT)) {
            true => Ok(()),
            false => Err(refuse("check signature failed.".to_owned())),
        }
    }

    /// Whether there is any user.
    pub fn has_users(&self) -> bool {
        !self.directory().users.is_empty()
    }

    /// Whether there is an enabled super user of this name.
    pub fn is_super_user(&self, name: &str) -> bool {
        let directory = self.latest_users();
        directory.enabled(name).is_ok_and(|user| user.is_super)
    }

    /// Whether the user is a super user. Without authentication everybody is one.
    fn is_super(&self, requester: &Requester) -> bool {
        match &requester.user {
            Some(name) => self.is_super_user(name),
            None => !self.authenticates,
        }
    }

    /// A user's permissions, for a service that learns only later which topic is concerned.
    pub fn rights(self: &Arc<Self>, requester: &Requester) -> Rights {
        let access = self.authorizes.then(|| self.clone());
        Rights(access.map(|access| (access, requester.clone())))
    }

    /// As [`Self::rights`], but a request on a whitelist has all rights.
    pub fn rights_in(self: &Arc<Self>, request: RequestName<'_>, requester: &Requester) -> Rights {
        match self.needs_permission(request) {
            true => self.rights(requester),
            false => Rights::default(),
        }
    }
}

/// See [`Access::rights`].
#[derive(Clone, Default)]
pub struct Rights(Option<(Arc<Access>, Requester)>);

impl Rights {
    /// # Errors
    /// As [`Access::permit`].
    pub fn permit(&self, resource: Resource<'_>, actions: &[Action]) -> Result<(), Refusal> {
        match &self.0 {
            Some((access, requester)) => access.may(requester, resource, actions),
            None => Ok(()),
        }
    }
}

/// Pause before a failed change of the broker's own is tried again.
const AGAIN: Duration = Duration::from_secs(1);

/// Whenever this replica becomes the leader: creates the users of the settings, and encrypts passwords with the first
/// key. Runs for the life of the broker.
pub async fn run(access: Arc<Access>) {
    run_among(access, Vec::new, || std::future::ready(None)).await;
}

/// As [`run`], in a process with several sets. `siblings` lists them, with None for one that does not run.
/// `other_processes` queries the users of the cluster's other sets.
pub async fn run_among<F: Future<Output = Option<StoredUsers>>>(
    access: Arc<Access>,
    siblings: impl Fn() -> Vec<Option<Arc<Access>>> + Send + Sync + 'static,
    other_processes: impl Fn() -> F,
) {
    let mut role = access.set.replica.watch_role();
    loop {
        if role.wait_for(|role| role.serving).await.is_err() {
            return;
        }
        let inherited = access.inherit(&siblings, other_processes()).await;
        let uses_comment = access.sealing_comment(&access.directory()).is_some();
        match access.create_configured_users(inherited.as_ref()).await {
            Ok(_) => tokio::select! {
                is_gone = async { role.wait_for(|role| !role.serving).await.is_err() } => if is_gone { return },
                () = access.comment_ends(uses_comment) => {}
            },
            Err(error) => {
                tracing::warn!(?error, "the users from the settings cannot be created yet");
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
}
