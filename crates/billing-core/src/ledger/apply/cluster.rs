//! The operator's commands for the whole ledger: bootstrap, restore, allow charges, pause providers
//! and finish an upgrade. Each one is audited, and none ends a charge attempt.
//!
//! The *lost log* is the part of the Raft log after a backup, which a restore of that backup lacks.

use billing_types::limits::{OLD_KEYS_MS, PROVIDERS_PAUSED_MAX, TOKEN_JUMP, TOKEN_MS_SHIFT};
use billing_types::release::{BALANCES, TOTALS};
use billing_types::{
    AllowCharges, AuditEvent, Bootstrap, BootstrapNamed, BootstrapWithin, Bound, ClusterTime,
    Command, FencingToken, FinishUpgrade, PauseProvider, Rejection, Reply, Restore, invalid, rule,
};

use crate::ledger::Ledger;
use crate::ledger::record::Context;

/// Later than any cluster time: a restored ledger waits for the command `Restore`.
const GRANTS_NEVER: ClusterTime = FOREVER;
const FOREVER: ClusterTime = ClusterTime(u64::MAX);

impl Ledger {
    /// Makes a ledger that was read from a backup refuse every command but [`Command::Restore`],
    /// Tick and those of an upgrade. The node must call it on every replica before the first apply.
    pub fn await_restore(&mut self) {
        self.cx.scalars.charges_allowed = false;
        self.cx.scalars.grants_from = GRANTS_NEVER;
    }

    /// Whether the ledger was read from a backup, and [`Command::Restore`] is not applied yet.
    #[must_use]
    pub fn awaits_restore(&self) -> bool {
        self.cx.scalars.grants_from == GRANTS_NEVER
    }

    /// Refuses a command before the bootstrap, before a restore is complete, or before every node
    /// understands the command. Tick and the commands of an upgrade always pass. A bootstrap needs
    /// only to be understood, and `Restore` also needs a ledger with an id.
    pub(super) fn check_accepts(&self, command: &Command) -> Result<(), Rejection> {
        let new = self.cx.scalars.ledger_id.is_none();
        let allowed = match command {
            // A new cluster finishes the upgrade before its bootstrap. So no client of a new
            // cluster meets the first release's rules.
            Command::Tick | Command::FinishUpgrade(_) | Command::StartRelease(_) => true,
            _ if is_too_new(&self.cx, command) => {
                return Err(invalid(
                    "release",
                    "in use on every node: finish the upgrade",
                ));
            }
            // `bootstrap_ledger` refuses a second one.
            Command::Bootstrap(_) | Command::BootstrapWithin(_) | Command::BootstrapNamed(_) => {
                true
            }
            Command::Restore(_) => !new,
            _ => !new && !self.awaits_restore(),
        };
        if allowed {
            Ok(())
        } else {
            Err(Rejection::NotBootstrapped)
        }
    }

    /// Puts a ledger that was read from a backup into service.
    ///
    /// The ledger does not know the leases and charges since the backup. So all sessions and leases
    /// end, new tokens are above all old ones, no lease is granted for the longest TTL, and no
    /// charge begins or continues until an operator allows it. Attempt numbers and so idempotency
    /// keys may repeat. The provider then answers with the charge that it made under the old key.
    pub(super) fn restore(&mut self, restore: &Restore) -> Result<Reply, Rejection> {
        let ledger_id = self
            .cx
            .scalars
            .ledger_id
            .clone()
            .ok_or(Rejection::NotBootstrapped)?;
        self.cx.append_ledger_audit(AuditEvent::Restored {
            reason: restore.reason.clone(),
        });
        if rule!(RestoreSkipsTokens) {
            jump_tokens(&mut self.cx);
        }
        self.cx.extension.replaced_by = None;
        self.cx.extension.given_up_cluster = None;
        self.cx.scalars.charges_allowed = false;
        self.cx.scalars.grants_from = self.cx.scalars.now.plus(self.cx.config.ttl_max.get());
        self.cx.scalars.old_keys_until = FOREVER;
        billing_leases::end_all_sessions(self);
        Ok(Reply::Restored { ledger_id })
    }

    /// Starts to use the rules of a newer release, and sets how many PAID and CANCELLED invoices
    /// and audit records stay in memory. Does nothing unless the release is newer. Writes no audit
    /// record before the bootstrap, because a new cluster was not upgraded.
    pub(super) fn finish_upgrade(&mut self, finish: &FinishUpgrade) -> Reply {
        if finish.release > self.cx.release {
            self.cx.release = finish.release;
            if self.cx.release >= TOTALS {
                let now = self.cx.scalars.wall;
                self.cx.extension.totals_since.get_or_insert(now);
            }
            self.archive.totals.kept = finish.settled_kept;
            let audit_kept = finish.audit_kept as usize;
            self.cx.config.audit_records_max = self.cx.config.audit_records_max.min(audit_kept);
            if self.cx.scalars.ledger_id.is_some() {
                self.cx.append_ledger_audit(AuditEvent::UpgradeFinished {
                    release: finish.release,
                });
            }
        }
        Reply::Done
    }
}

/// Whether the command needs a newer release than the one in use, and so must wait for the end
/// of an upgrade. A command of release 2 always passes, because that release had no such check.
fn is_too_new(cx: &Context, command: &Command) -> bool {
    command.min_release() > cx.release.max(BALANCES - 1)
}

/// Gives a new ledger its id, and starts its fencing tokens above those of any earlier ledger.
/// Refuses a second bootstrap. Unless the operator confirms that nothing was charged under this
/// id, leases and charges wait as after a restore.
pub(super) fn bootstrap_ledger(
    cx: &mut Context,
    bootstrap: &Bootstrap,
) -> Result<Reply, Rejection> {
    if let Some(ledger_id) = &cx.scalars.ledger_id {
        return Err(Rejection::AlreadyBootstrapped {
            ledger_id: ledger_id.clone(),
        });
    }
    cx.scalars.ledger_id = Some(bootstrap.ledger_id.clone());
    jump_tokens(cx);
    cx.scalars.charges_allowed = bootstrap.no_prior_charges;
    let now = cx.scalars.now;
    if bootstrap.no_prior_charges {
        cx.scalars.grants_from = now;
        cx.scalars.old_keys_until = now;
    } else {
        cx.scalars.grants_from = now.plus(cx.config.ttl_max.get());
        cx.scalars.old_keys_until = FOREVER;
    }
    cx.append_ledger_audit(AuditEvent::Bootstrapped {
        ledger_id: bootstrap.ledger_id.clone(),
        no_prior_charges: bootstrap.no_prior_charges,
    });
    Ok(Reply::Bootstrapped {
        ledger_id: bootstrap.ledger_id.clone(),
    })
}

/// Like [`bootstrap_ledger`], with a limit for all TTLs.
pub(super) fn bootstrap_within(
    cx: &mut Context,
    within: &BootstrapWithin,
) -> Result<Reply, Rejection> {
    if cx.scalars.ledger_id.is_none() {
        cx.config.ttl_max = within.ttl_max;
    }
    bootstrap_ledger(cx, &within.bootstrap)
}

/// Like [`bootstrap_ledger`], with a name that no other ledger has.
pub(super) fn bootstrap_named(
    cx: &mut Context,
    named: &BootstrapNamed,
) -> Result<Reply, Rejection> {
    let reply = bootstrap_within(cx, &named.within)?;
    cx.extension.drawn_name = Some(named.drawn);
    Ok(reply)
}

/// Raises the newest fencing token above every token that a lost log can have granted. See
/// [`TOKEN_MS_SHIFT`] and [`TOKEN_JUMP`].
fn jump_tokens(cx: &mut Context) {
    let beyond_log = cx.scalars.token_last.0.saturating_add(TOKEN_JUMP);
    let beyond_time = cx.wall_latest().0.min(u64::MAX >> (TOKEN_MS_SHIFT + 1)) << TOKEN_MS_SHIFT;
    cx.scalars.token_last = FencingToken(beyond_log.max(beyond_time));
}

/// Allows charges after a bootstrap or restore. A repeat changes nothing. For [`OLD_KEYS_MS`]
/// from now, the ledger still assumes that the provider may know a new attempt's key.
pub(super) fn allow_charges(cx: &mut Context, allow: &AllowCharges) -> Reply {
    if !cx.scalars.charges_allowed {
        cx.scalars.charges_allowed = true;
        // The old workers have stopped, so after this time the provider has forgotten the keys
        // of the lost log.
        cx.scalars.old_keys_until = cx.scalars.now.plus(OLD_KEYS_MS);
        cx.append_ledger_audit(AuditEvent::ChargesAllowed {
            evidence: allow.evidence.clone(),
        });
    }
    Reply::Done
}

/// Pauses or resumes the charges at one provider. Refuses to pause more than
/// [`PROVIDERS_PAUSED_MAX`] providers.
pub(super) fn pause_provider(cx: &mut Context, pause: &PauseProvider) -> Result<Reply, Rejection> {
    let provider = pause.provider.clone();
    let reason = pause.reason.clone();
    if !pause.paused {
        if cx.paused.remove(&provider).is_some() {
            cx.append_ledger_audit(AuditEvent::ProviderResumed { provider, reason });
        }
        return Ok(Reply::Done);
    }
    if !cx.paused.contains_key(&provider) {
        Bound::ProvidersPaused.check(cx.paused.len(), PROVIDERS_PAUSED_MAX)?;
    }
    let before = cx.paused.insert(provider.clone(), reason.clone());
    if before.as_ref() != Some(&reason) {
        cx.append_ledger_audit(AuditEvent::ProviderPaused { provider, reason });
    }
    Ok(Reply::Done)
}

/// Pauses or resumes the charges at all providers.
pub(super) fn pause_charges(cx: &mut Context, pause: &PauseProvider) -> Reply {
    let provider = pause.provider.clone();
    let reason = pause.reason.clone();
    let wanted = pause.paused.then(|| (provider.clone(), reason.clone()));
    if cx.charges_paused != wanted {
        cx.charges_paused = wanted;
        let what = if pause.paused {
            AuditEvent::ProviderPaused { provider, reason }
        } else {
            AuditEvent::ProviderResumed { provider, reason }
        };
        cx.append_ledger_audit(what);
    }
    Reply::Done
}
