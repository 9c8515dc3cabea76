//! A fault for the holders of plain leases that random faults seldom produce: the holder reads a
//! reply late, and then hears nothing more. It must stop using its lease before the next caller
//! gets it, which the property `one_holder` checks.

use std::time::Duration;

use anyhow::Result;
use billing_core::{AuditEvent, SessionId};
use turmoil::{Protocol, Segment};

use crate::faults::Faults;
use crate::replay::SeenRecord;
use crate::world::World;

/// A caller that has held its lease for this long mostly keeps it for some seconds more.
const HELD_MIN: Duration = Duration::from_millis(1_600);
const CHOOSE_EVERY: Duration = Duration::from_millis(100);
/// A holder sends a keep-alive within this time.
const WATCH_FOR: Duration = Duration::from_secs(2);
/// Without other faults, a reply has arrived after this time.
const REPLY_TAKES: Duration = Duration::from_millis(60);
/// Longer than a caller's TTL.
const CUT_OFF_FOR: Duration = Duration::from_secs(6);

/// Brings the fault on one holder after the other.
#[derive(Default)]
pub struct HolderFaults {
    step: Step,
    /// When this step ends.
    until: Duration,
}

#[derive(Default)]
enum Step {
    #[default]
    Pause,
    /// Waits for a keep-alive of this holder's session.
    Watch(String, SessionId),
    /// This holder is stopped, and the reply is on its way.
    Reply(String),
}

impl HolderFaults {
    /// Takes the next step if its time has come.
    pub fn advance(&mut self, world: &mut World, faults: &mut Faults) {
        let now = world.elapsed();
        let (step, lasts) = match &self.step {
            Step::Watch(holder, session) if is_sending(world, holder, *session) => {
                faults.stop(world, holder, false, 300, 700);
                (Step::Reply(holder.clone()), REPLY_TAKES)
            }
            _ if now < self.until => return,
            Step::Reply(holder) => {
                faults.cut_off_client(world, holder, CUT_OFF_FOR);
                (Step::Pause, world.random.between_ms(2_000, 8_000))
            }
            Step::Pause | Step::Watch(..) => match long_holder(world) {
                Some((holder, session)) => (Step::Watch(holder, session), WATCH_FOR),
                None => (Step::Pause, CHOOSE_EVERY),
            },
        };
        self.step = step;
        self.until = now + lasts;
    }
}

/// Whether the record is about one of the callers' plain leases.
pub fn is_of_lock(seen: &SeenRecord) -> bool {
    let id = seen.record.invoice.as_ref();
    id.is_some_and(|id| id.as_str().starts_with("lock-"))
}

/// The caller that this record has granted a plain lease.
fn granted_to(seen: &SeenRecord) -> Option<&str> {
    match &seen.record.what {
        AuditEvent::Acquired { holder, .. } if is_of_lock(seen) => Some(holder.as_str()),
        _ => None,
    }
}

/// The machine and the session of a caller that has held its lease for [`HELD_MIN`].
fn long_holder(world: &World) -> Option<(String, SessionId)> {
    world.records().iter().rev().find_map(|seen| {
        let holder = granted_to(seen)?;
        let lock = world
            .replay()
            .invoice(seen.record.invoice.as_ref()?.as_str())?;
        let lease = lock.lease.as_ref()?;
        let is_held = lease.token == seen.record.token.0;
        (is_held && seen.at + HELD_MIN <= world.elapsed())
            .then(|| (holder.to_owned(), lease.session))
    })
}

/// Whether a request of this machine that names the session is on its way.
fn is_sending(world: &mut World, name: &str, session: SessionId) -> bool {
    let id = session.as_bytes();
    let names_session = |message: &Protocol| match message {
        Protocol::Tcp(Segment::Data(_, bytes)) => bytes.windows(id.len()).any(|part| part == id),
        _ => false,
    };
    let network = world.network();
    let address = network.lookup(name);
    let mut is_sending = false;
    network.links(|links| {
        is_sending = links
            .flatten()
            .any(|sent| sent.pair().0.ip() == address && names_session(sent.protocol()));
    });
    is_sending
}

/// Waits until a caller gets a plain lease, so that no run passes without one.
pub fn wait_for_grant(world: &mut World) -> Result<()> {
    let known = world.records().len();
    world.wait_until("a caller gets a lease", |world| {
        let new = &world.records()[known..];
        new.iter().any(|seen| granted_to(seen).is_some())
    })
}
