//! Checks the settings that say who may call a node, and sets up what the node needs for them.
//!
//! A node without certificates, token hashes or `--insecure` serves only its own Unix user and root.
//!
//! The *operator token* is a secret in the data folder, for one machine without TLS. A local
//! program that can read it gets an operator's rights.

use std::sync::Arc;

use billing_access::{
    Access, LocalUsers, OperatorListener, OperatorToken, SameUserNet, TokenFile, has_local_sockets,
};
use billing_env::{Env, Listener, loopback_or_insecure};

use crate::exit::Fatal;
use crate::server::RoleChecks;
use crate::settings::Settings;

/// Whether the node checks roles, and has no certificates that protect its port for nodes.
fn has_roles_without_tls(settings: &Settings) -> bool {
    let access = &settings.access;
    (access.operator_token || access.token_hashes.is_some()) && !settings.tls.is_on()
}

/// Refuses the operator token together with TLS. Without TLS, refuses roles unless the system is
/// Linux and all Raft addresses are loopback addresses. With the operator token, the address for
/// clients must be one too. The error has the wrong setting's key, and the reason.
pub(crate) fn check(settings: &Settings) -> Result<(), (&'static str, String)> {
    check_for_system(settings, has_local_sockets())
}

fn check_for_system(
    settings: &Settings,
    has_local_sockets: bool,
) -> Result<(), (&'static str, String)> {
    let operator_token = settings.access.operator_token;
    if operator_token && settings.tls.is_on() {
        let why = "is for nodes without TLS: give the operator a certificate or a bearer token";
        return Err(("operator_token", why.to_owned()));
    }
    if !has_roles_without_tls(settings) {
        return Ok(());
    }
    let key = if operator_token {
        "operator_token"
    } else {
        "token_hashes"
    };
    if !has_local_sockets {
        let why = "works without TLS only on Linux, because any local user could pose as a node \
                   here: `billingctl cluster init-tls` makes certificates";
        return Err((key, why.to_owned()));
    }
    let remote = settings
        .peers
        .iter()
        .map(|peer| &peer.raft)
        .chain([&settings.raft_listen])
        .chain(operator_token.then_some(&settings.listen))
        .find(|address| loopback_or_insecure(address, false).is_err());
    match remote {
        Some(address) => Err((
            key,
            format!(
                "works without TLS only on one machine, and {address} is not a loopback address: \
                 `billingctl cluster init-tls` makes certificates"
            ),
        )),
        None => Ok(()),
    }
}

/// Returns the Unix users that the node serves. `None`: it does not ask for a caller's user. Fails
/// if the system does not tell the owner of a socket.
async fn local_users(
    settings: &Settings,
    clients: &dyn Listener,
) -> Result<Option<LocalUsers>, Fatal> {
    if settings.insecure || settings.tls.is_on() || settings.access.token_hashes.is_some() {
        return Ok(None);
    }
    let address = clients
        .local_addr()
        .map_err(|error| Fatal::address("listen", &settings.listen, &error))?;
    let users = LocalUsers::new(address).await.map_err(|error| {
        Fatal::Settings(format!(
            "this system does not tell which Unix user calls, as Linux does ({error}): give the \
             node certificates from `billingctl cluster init-tls`, or trust every user with \
             --insecure and --http-listen"
        ))
    })?;
    Ok(Some(users))
}

/// Adds `--worker-user`. An unknown name only shuts the worker out, so the node still starts.
fn with_worker(users: LocalUsers, settings: &Settings) -> LocalUsers {
    let Some(name) = &settings.access.worker_user else {
        return users;
    };
    users.with_user(name).unwrap_or_else(|| {
        tracing::warn!(
            "/etc/passwd has no user {name}, so the worker is refused: give --worker-user a number"
        );
        users
    })
}

/// Reads the file of `--token-hashes`. Without that setting there are no tokens.
pub fn read_tokens(settings: &Settings) -> Result<TokenFile, Fatal> {
    let Some(path) = &settings.access.token_hashes else {
        return Ok(TokenFile::default());
    };
    TokenFile::read(path).map_err(|error| {
        Fatal::Settings(format!(
            "cannot use {} (--token-hashes): {error}; `billingctl token create` writes this file",
            path.display()
        ))
    })
}

/// The part of the setup that precedes the data folder, so that a mistake leaves no folder behind.
pub struct AccessSetup {
    tokens: TokenFile,
    operators: Option<OperatorListener>,
    users: Option<LocalUsers>,
}

impl AccessSetup {
    /// Reads the token hashes and, if the operator token is on, binds the listener for it.
    pub async fn begin(settings: &Settings, clients: &dyn Listener) -> Result<AccessSetup, Fatal> {
        let bind = || OperatorListener::bind(clients.local_addr()?);
        let operators = settings.access.operator_token.then(bind).transpose();
        Ok(AccessSetup {
            tokens: read_tokens(settings)?,
            operators: operators
                .map_err(|error| Fatal::address("listen", &settings.listen, &error))?,
            users: local_users(settings, clients).await?,
        })
    }

    /// The Unix users that the HTTP port serves. `None`: all.
    pub fn http_users(&self) -> Option<LocalUsers> {
        self.users
    }

    /// Returns the environment in which the node listens for other nodes and calls them, and the
    /// Unix users that its listener must check. With roles and without TLS, the network itself
    /// connects only processes of the same user.
    pub fn between_nodes(&self, settings: &Settings, env: &Env) -> (Env, Option<LocalUsers>) {
        let mut env = env.clone();
        if has_roles_without_tls(settings) {
            env.net = Arc::new(SameUserNet);
            return (env, None);
        }
        if let Some(users) = self.users {
            env.net = Arc::new(users);
        }
        (env, self.users)
    }

    /// Opens or creates the operator token if it is on, and returns the role checks. Spawns a task
    /// that reloads the file of token hashes when it changes. Call this once the data folder is
    /// open.
    pub fn finish(self, settings: &Settings, env: &Env) -> Result<RoleChecks, Fatal> {
        let open = || OperatorToken::open(&settings.data_dir, &*env.random);
        let token = settings
            .access
            .operator_token
            .then(open)
            .transpose()
            .map_err(|error| {
                Fatal::Settings(format!(
                    "cannot use the file operator-token in {}: {error}; without the file, the node \
                 makes a new token",
                    settings.data_dir.display()
                ))
            })?;
        let users = self.users.map(|users| with_worker(users, settings));
        let hashes = &settings.access.token_hashes;
        let access = Arc::new(match (&token, hashes.is_some() || settings.tls.is_on()) {
            (token, true) => Access::new(self.tokens, token.as_ref()),
            (Some(token), false) => Access::operator_only(token),
            (None, false) => {
                return Ok(RoleChecks {
                    users,
                    ..RoleChecks::default()
                });
            }
        });
        if let Some(path) = hashes {
            tokio::spawn(access.clone().follow(path.clone(), env.clock.clone()));
        }
        Ok(RoleChecks {
            access: Some(access),
            operators: self.operators.zip(token),
            users,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;

    /// The key of the setting that a node with these flags refuses.
    fn refused(flags: &str, has_local_sockets: bool) -> Option<&'static str> {
        let line = format!("billingd --node-id 1 --data-dir data {flags}");
        let matches = Settings::augment_args(Command::new("billingd"))
            .try_get_matches_from(line.split_whitespace())
            .expect("valid flags");
        let settings = Settings::from_arg_matches(&matches).expect("valid settings");
        let (key, _) = check_for_system(&settings, has_local_sockets).err()?;
        Some(key)
    }

    #[test]
    fn roles_without_tls_are_refused_on_a_system_without_local_sockets() {
        let with_tls = "--token-hashes tokens --cacert ca.crt --cert node.crt --key node.key";
        for (flags, key) in [
            ("--operator-token", Some("operator_token")),
            ("--token-hashes tokens", Some("token_hashes")),
            (with_tls, None),
            ("", None),
        ] {
            assert_eq!(refused(flags, false), key, "{flags}");
            assert_eq!(refused(flags, true), None, "{flags}");
        }
    }
}
