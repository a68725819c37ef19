//! Secures a test cluster as `docs/security.md` describes: the replicas' secret, users, and enforced TLS with a private CA.
//!
//! [`Security::init`] uses the product's own command. The other methods enable single protections, also for RocketMQ and for 1.0.0.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raftmq_client::{ClientTls, Profile};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::access::ClientAccess;
use crate::error::TestbedError;
use crate::programs::ServerCommand;

/// The super user.
const USER: &str = "admin";
const PASSWORD: &str = "password-of-the-testbed";
const INNER_USER: &str = r#"{"accessKey":"inner","secretKey":"inner-password"}"#;
/// RocketMQ has no default for them.
const JAVA_USER_STORES: &str = "\
    authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider\n\
    authorizationMetadataProvider=org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider\n";

const PEER_SECRET: &str = "peer.secret";
const PASSWORD_KEY: &str = "passwords.key";
const CREDENTIALS: &str = "admin.yml";
const CA: &str = "ca.pem";
const CERTIFICATE: &str = "certificate.pem";
const KEY: &str = "key.pem";

/// The files that secure one cluster, and the settings that use them.
#[derive(Clone)]
pub struct Security {
    dir: PathBuf,
    access: ClientAccess,
    /// `mqadmin initSecurity` has made the files.
    has_host_dirs: bool,
}

impl Security {
    /// Runs `mqadmin initSecurity`, with `shared_names`, separated by commas, in all certificates. Returns `None` if the binaries lack
    /// that command.
    ///
    /// # Errors
    /// `dir` exists, or the command fails.
    pub fn init(
        bin_dir: &Path,
        dir: &Path,
        hosts: &[String],
        shared_names: &str,
    ) -> Result<Option<Self>, TestbedError> {
        let run = |name: &str, args: &[&str]| {
            let path = bin_dir.join(name);
            Command::new(&path)
                .args(args)
                .output()
                .map_err(TestbedError::io(path))
        };
        if !bin_dir.join("mqadmin").is_file()
            || !String::from_utf8_lossy(&run("mqbroker", &["--help"])?.stdout)
                .contains("--security-dir")
        {
            return Ok(None);
        }
        // An earlier cluster's stores would be used with its secrets.
        std::fs::create_dir(dir).map_err(TestbedError::io(dir))?;
        let output = run(
            "mqadmin",
            &[
                "initSecurity",
                "--hosts",
                &hosts.join(","),
                "--names",
                shared_names,
                "--out",
                &dir.to_string_lossy(),
            ],
        )?;
        if !output.status.success() {
            return Err(TestbedError::Failed(
                String::from_utf8_lossy(&output.stderr).into_owned(),
            ));
        }
        let access = ClientAccess {
            user: Profile::read(&dir.join(CREDENTIALS))?.user,
            tls: Some(ClientTls::new(Some(&dir.join(CA)), None).map_err(TestbedError::Failed)?),
        };
        Ok(Some(Self {
            dir: dir.to_owned(),
            access,
            has_host_dirs: true,
        }))
    }

    /// The directory for `--security-dir`, if [`Self::init`] has created the files.
    pub fn host_dir(&self, host: &str) -> Option<String> {
        self.has_host_dirs.then(|| self.path(host))
    }

    /// Returns the arguments that secure `mqbroker --cluster` on a host.
    pub(crate) fn broker_args(&self, host: &str) -> Vec<String> {
        match self.host_dir(host) {
            Some(dir) => vec!["--security-dir".to_owned(), dir],
            None => [
                vec!["--secret".to_owned(), self.peer_secret()],
                self.broker_settings(),
            ]
            .concat(),
        }
    }

    /// Creates the replicas' secret in `dir`.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn create(dir: &Path) -> Result<Self, TestbedError> {
        let security = Self {
            dir: dir.to_owned(),
            access: ClientAccess::default(),
            has_host_dirs: false,
        };
        security.write_secret(PEER_SECRET)?;
        Ok(security)
    }

    /// Enables authentication and authorization, with one super user.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn add_users(&mut self) -> Result<(), TestbedError> {
        self.write_secret(PASSWORD_KEY)?;
        self.sign_as(USER, PASSWORD)
    }

    /// Makes the tools and new clients sign as this user, which the caller has created.
    ///
    /// # Errors
    /// The tools' file cannot be written.
    pub fn sign_as(&mut self, user: &str, password: &str) -> Result<(), TestbedError> {
        if self.access.user.is_some() {
            let path = self.dir.join(CREDENTIALS);
            std::fs::remove_file(&path).map_err(TestbedError::io(path))?;
        }
        self.write(
            CREDENTIALS,
            &format!("accessKey: {user}\nsecretKey: {password}\n"),
        )?;
        self.access.user = Some((user.to_owned(), password.to_owned()));
        Ok(())
    }

    /// Enforces TLS, with one certificate for all these names and addresses. Clients present it too, if a further setting
    /// makes the servers request one.
    ///
    /// # Errors
    /// A host is invalid, or a file cannot be written.
    pub fn add_tls(&mut self, hosts: Vec<String>) -> Result<(), TestbedError> {
        let files = certificates(hosts)
            .map_err(|e| TestbedError::Failed(format!("cannot create certificates: {e}")))?;
        for (name, text) in files {
            self.write(name, &text)?;
        }
        let [ca, certificate, key] = [CA, CERTIFICATE, KEY].map(|name| self.dir.join(name));
        let tls = ClientTls::new(Some(&ca), Some((&certificate, &key)));
        self.access.tls = Some(tls.map_err(TestbedError::Failed)?);
        Ok(())
    }

    pub fn access(&self) -> &ClientAccess {
        &self.access
    }

    /// The file for `--secret`.
    pub fn peer_secret(&self) -> String {
        self.path(PEER_SECRET)
    }

    /// `KEY=VALUE` arguments of `mqnamesrv`.
    pub fn name_server_settings(&self) -> Vec<String> {
        if self.access.tls.is_none() {
            return Vec::new();
        }
        vec![
            "tls.server.mode=enforcing".to_owned(),
            format!("tls.server.certPath={}", self.path(CERTIFICATE)),
            format!("tls.server.keyPath={}", self.path(KEY)),
            format!("tls.server.trustCertPath={}", self.path(CA)),
        ]
    }

    /// `KEY=VALUE` arguments of `mqbroker`, without the replicas' secret.
    pub fn broker_settings(&self) -> Vec<String> {
        let mut settings = self.name_server_settings();
        if self.access.tls.is_some() {
            settings.extend([
                "tls.enable=true".to_owned(),
                format!("tls.client.certPath={}", self.path(CERTIFICATE)),
                format!("tls.client.keyPath={}", self.path(KEY)),
                format!("tls.client.trustCertPath={}", self.path(CA)),
            ]);
        }
        if self.access.user.is_some() {
            settings.extend([
                "authenticationEnabled=true".to_owned(),
                "authorizationEnabled=true".to_owned(),
                format!("authenticationKeyFile={}", self.path(PASSWORD_KEY)),
                format!(
                    r#"initAuthenticationUser={{"username":"{USER}","password":"{PASSWORD}"}}"#
                ),
                format!("innerClientAuthenticationCredentials={INNER_USER}"),
            ]);
        }
        settings
    }

    /// Gives a broker or name server of RocketMQ the same protection of clients. It reads TLS settings from system properties.
    pub(crate) fn protect_java_server(&self, command: &mut ServerCommand) {
        let mut properties = "JDK_JAVA_OPTIONS=-Dtls.test.mode.enable=false".to_owned();
        for setting in self.broker_settings() {
            match setting.starts_with("tls.") {
                true => properties += &format!(" \"-D{setting}\""),
                false => command.settings += &format!("{setting}\n"),
            }
        }
        if self.access.user.is_some() {
            command.settings += JAVA_USER_STORES;
        }
        // Outside its test mode, a server without a certificate does not start.
        if self.access.tls.is_some() {
            command.wrap(&["/usr/bin/env".to_owned(), properties]);
        }
    }

    /// The environment variables of `mqadmin` and the other tools.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let mut variables = Vec::new();
        if self.access.user.is_some() {
            variables.push(("RAFTMQ_CREDENTIALS", self.path(CREDENTIALS)));
        }
        if self.access.tls.is_some() {
            variables.push(("RAFTMQ_TLS", self.path(CA)));
        }
        if self.access.tls.is_some() && !self.has_host_dirs {
            variables.extend([
                ("RAFTMQ_TLS_CERTIFICATE", self.path(CERTIFICATE)),
                ("RAFTMQ_TLS_KEY", self.path(KEY)),
            ]);
        }
        variables
    }

    fn path(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    fn write_secret(&self, name: &str) -> Result<(), TestbedError> {
        const RANDOM: &str = "/dev/urandom";
        let mut bytes = [0; 32];
        let read = File::open(RANDOM).and_then(|mut file| file.read_exact(&mut bytes));
        read.map_err(TestbedError::io(RANDOM))?;
        self.write(name, &format!("{}\n", STANDARD.encode(bytes)))
    }

    /// It never replaces a file, because the stores of an earlier cluster may depend on that.
    fn write(&self, name: &str, text: &str) -> Result<(), TestbedError> {
        let path = self.dir.join(name);
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path);
        let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
        written.map_err(TestbedError::io(path))
    }
}

/// Names and contents of the PEM files.
fn certificates(hosts: Vec<String>) -> Result<[(&'static str, String); 3], rcgen::Error> {
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.distinguished_name
        .push(DnType::CommonName, "RaftMQ testbed CA");
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate()?)?;
    let (mut own, key) = (CertificateParams::new(hosts)?, KeyPair::generate()?);
    own.distinguished_name
        .push(DnType::CommonName, "RaftMQ testbed");
    Ok([
        (CA, pem("CERTIFICATE", ca.der())),
        (
            CERTIFICATE,
            pem("CERTIFICATE", own.signed_by(&key, &ca)?.der()),
        ),
        (KEY, pem("PRIVATE KEY", &key.serialize_der())),
    ])
}

fn pem(label: &str, der: &[u8]) -> String {
    let lines = Vec::from_iter(der.chunks(48).map(|line| STANDARD.encode(line))).join("\n");
    format!("-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n")
}
