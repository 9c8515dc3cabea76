//! The operator's commands: bootstrap, restore, allow charges, pause providers, finish an upgrade
//! and end a lease. Each one is audited, and none ends a charge attempt.
//!
//! The *lost log* is the part of the Raft log after a backup, which a restore of that backup lacks.

use billing_leases::LeaseEnd;

use super::Ledger;
use super::record::invoice_handle::InvoiceHandle;
use crate::audit::AuditEvent;
use crate::command::{
    AllowCharges, Bootstrap, BootstrapNamed, BootstrapWithin, Command, FinishUpgrade, ForceRelease,
    PauseProvider, Restore,
};
use crate::ids::{ClusterTime, FencingToken};
use crate::limits::{OLD_KEYS_MS, PROVIDERS_PAUSED_MAX, TOKEN_JUMP, TOKEN_MS_SHIFT};
use crate::rejection::{Bound, Rejection, invalid};
use crate::release::TOTALS;
use crate::reply::Reply;
use crate::rule;

/// Later than any cluster time: a restored ledger waits for the command `Restore`.
const GRANTS_NEVER: ClusterTime = FOREVER;
const FOREVER: ClusterTime = ClusterTime(u64::MAX);

impl Ledger {
    /// Makes a ledger that was read from a backup refuse every command but [`Command::Restore`],
    /// Tick and those of an upgrade. The node must call it on every replica before the first apply.
    pub fn await_restore(&mut self) {
        self.scalars.charges_allowed = false;
        self.scalars.grants_from = GRANTS_NEVER;
    }

    /// Whether the ledger was read from a backup, and [`Command::Restore`] is not applied yet.
    #[must_use]
    pub fn awaits_restore(&self) -> bool {
        self.scalars.grants_from == GRANTS_NEVER
    }

    /// Refuses a command before the bootstrap, before a restore is complete, or before every node
    /// understands the command. Tick and the commands of an upgrade always pass. A bootstrap needs
    /// only to be understood, and `Restore` also needs a ledger with an id.
    pub(super) fn check_accepts(&self, command: &Command) -> Result<(), Rejection> {
        let new = self.scalars.ledger_id.is_none();
        let allowed = match command {
            // A new cluster finishes the upgrade before its bootstrap. So no client of a new
            // cluster meets the first release's rules.
            Command::Tick | Command::FinishUpgrade(_) | Command::StartRelease(_) => true,
            _ if self.is_too_new(command) => {
                return Err(invalid(
                    "release",
                    "in use on every node: finish the upgrade",
                ));
            }
            // `bootstrap` refuses a second one.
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

    /// Bootstraps the ledger with a limit for all TTLs.
    pub(super) fn bootstrap_within(
        &mut self,
        within: &BootstrapWithin,
    ) -> Result<Reply, Rejection> {
        if self.scalars.ledger_id.is_none() {
            self.config.ttl_max = within.ttl_max;
        }
        self.bootstrap(&within.bootstrap)
    }

    /// Bootstraps the ledger with a name that no other ledger has.
    pub(super) fn bootstrap_named(&mut self, named: &BootstrapNamed) -> Result<Reply, Rejection> {
        let reply = self.bootstrap_within(&named.within)?;
        self.extension.drawn_name = Some(named.drawn);
        Ok(reply)
    }

    /// Gives a new ledger its id, and starts its fencing tokens above those of any earlier ledger.
    /// Refuses a second bootstrap. Unless the operator confirms that nothing was charged under this
    /// id, leases and charges wait as after a restore.
    pub(super) fn bootstrap(&mut self, bootstrap: &Bootstrap) -> Result<Reply, Rejection> {
        if let Some(ledger_id) = &self.scalars.ledger_id {
            return Err(Rejection::AlreadyBootstrapped {
                ledger_id: ledger_id.clone(),
            });
        }
        self.scalars.ledger_id = Some(bootstrap.ledger_id.clone());
        self.jump_tokens();
        self.scalars.charges_allowed = bootstrap.no_prior_charges;
        let now = self.scalars.now;
        if bootstrap.no_prior_charges {
            self.scalars.grants_from = now;
            self.scalars.old_keys_until = now;
        } else {
            self.scalars.grants_from = now.plus(self.config.ttl_max.get());
            self.scalars.old_keys_until = FOREVER;
        }
        self.append_ledger_audit(AuditEvent::Bootstrapped {
            ledger_id: bootstrap.ledger_id.clone(),
            no_prior_charges: bootstrap.no_prior_charges,
        });
        Ok(Reply::Bootstrapped {
            ledger_id: bootstrap.ledger_id.clone(),
        })
    }

    /// Puts a ledger that was read from a backup into service.
    ///
    /// The ledger does not know the leases and charges since the backup. So all sessions and leases
    /// end, new tokens are above all old ones, no lease is granted for the longest TTL, and no
    /// charge begins or continues until an operator allows it. Attempt numbers and so idempotency
    /// keys may repeat. The provider then answers with the charge that it made under the old key.
    pub(super) fn restore(&mut self, restore: &Restore) -> Result<Reply, Rejection> {
        let ledger_id = self
            .scalars
            .ledger_id
            .clone()
            .ok_or(Rejection::NotBootstrapped)?;
        self.append_ledger_audit(AuditEvent::Restored {
            reason: restore.reason.clone(),
        });
        if rule!(RestoreSkipsTokens) {
            self.jump_tokens();
        }
        self.extension.replaced_by = None;
        self.extension.given_up_cluster = None;
        self.scalars.charges_allowed = false;
        self.scalars.grants_from = self.scalars.now.plus(self.config.ttl_max.get());
        self.scalars.old_keys_until = FOREVER;
        billing_leases::end_all_sessions(self);
        Ok(Reply::Restored { ledger_id })
    }

    /// Raises the newest fencing token above every token that a lost log can have granted. See
    /// [`TOKEN_MS_SHIFT`] and [`TOKEN_JUMP`].
    fn jump_tokens(&mut self) {
        let beyond_log = self.scalars.token_last.0.saturating_add(TOKEN_JUMP);
        let beyond_time =
            self.wall_latest().0.min(u64::MAX >> (TOKEN_MS_SHIFT + 1)) << TOKEN_MS_SHIFT;
        self.scalars.token_last = FencingToken(beyond_log.max(beyond_time));
    }

    /// Allows charges after a bootstrap or restore. A repeat changes nothing. For [`OLD_KEYS_MS`]
    /// from now, the ledger still assumes that the provider may know a new attempt's key.
    pub(super) fn allow_charges(&mut self, allow: &AllowCharges) -> Reply {
        if !self.scalars.charges_allowed {
            self.scalars.charges_allowed = true;
            // The old workers have stopped, so after this time the provider has forgotten the keys
            // of the lost log.
            self.scalars.old_keys_until = self.scalars.now.plus(OLD_KEYS_MS);
            self.append_ledger_audit(AuditEvent::ChargesAllowed {
                evidence: allow.evidence.clone(),
            });
        }
        Reply::Done
    }

    /// Pauses or resumes the charges at one provider. Refuses to pause more than
    /// [`PROVIDERS_PAUSED_MAX`] providers.
    pub(super) fn pause_provider(&mut self, pause: &PauseProvider) -> Result<Reply, Rejection> {
        let provider = pause.provider.clone();
        let reason = pause.reason.clone();
        if !pause.paused {
            if self.paused.remove(&provider).is_some() {
                self.append_ledger_audit(AuditEvent::ProviderResumed { provider, reason });
            }
            return Ok(Reply::Done);
        }
        if !self.paused.contains_key(&provider) {
            Bound::ProvidersPaused.check(self.paused.len(), PROVIDERS_PAUSED_MAX)?;
        }
        let before = self.paused.insert(provider.clone(), reason.clone());
        if before.as_ref() != Some(&reason) {
            self.append_ledger_audit(AuditEvent::ProviderPaused { provider, reason });
        }
        Ok(Reply::Done)
    }

    /// Pauses or resumes the charges at all providers.
    pub(super) fn pause_charges(&mut self, pause: &PauseProvider) -> Reply {
        let provider = pause.provider.clone();
        let reason = pause.reason.clone();
        let wanted = pause.paused.then(|| (provider.clone(), reason.clone()));
        if self.charges_paused != wanted {
            self.charges_paused = wanted;
            let what = if pause.paused {
                AuditEvent::ProviderPaused { provider, reason }
            } else {
                AuditEvent::ProviderResumed { provider, reason }
            };
            self.append_ledger_audit(what);
        }
        Reply::Done
    }

    /// Starts to use the rules of a newer release, and sets how many PAID and CANCELLED invoices
    /// and audit records stay in memory. Does nothing unless the release is newer. Writes no audit
    /// record before the bootstrap, because a new cluster was not upgraded.
    pub(super) fn finish_upgrade(&mut self, finish: &FinishUpgrade) -> Reply {
        if finish.release > self.release {
            self.release = finish.release;
            if self.release >= TOTALS {
                let now = self.scalars.wall;
                self.extension.totals_since.get_or_insert(now);
            }
            self.archive.totals.kept = finish.settled_kept;
            let audit_kept = finish.audit_kept as usize;
            self.config.audit_records_max = self.config.audit_records_max.min(audit_kept);
            if self.scalars.ledger_id.is_some() {
                self.append_ledger_audit(AuditEvent::UpgradeFinished {
                    release: finish.release,
                });
            }
        }
        Reply::Done
    }

    /// Ends the invoice's lease, whichever client holds it. An unresolved attempt stays unresolved.
    /// The invoice goes to REVIEW if only an operator can resolve it.
    pub(super) fn force_release(
        &mut self,
        invoice: &mut InvoiceHandle,
        force: &ForceRelease,
    ) -> Result<Reply, Rejection> {
        let was_leased = invoice.is_leased();
        if was_leased {
            self.end_lease(invoice, &LeaseEnd::Forced(force.reason.clone()));
        }
        self.review_if_unanswered(invoice);
        let status = invoice.status();
        Ok(Reply::ForceReleased { was_leased, status })
    }
}
