//! Reports the worker's state to systemd, for a unit with `Type=notify`. Does nothing without
//! `NOTIFY_SOCKET`.

use sd_notify::NotifyState;

/// The settings are valid. The worker may still wait for the cluster or the provider.
pub fn ready() {
    notify(&[NotifyState::Ready, NotifyState::Status("started")]);
}

/// Sets the line in `systemctl status`.
pub fn status(line: &str) {
    // The line may quote the provider, and systemd reads a second line as another message.
    notify(&[NotifyState::Status(&line.replace(char::is_control, " "))]);
}

pub fn stopping() {
    let status = NotifyState::Status("finishing the charges that have begun");
    notify(&[NotifyState::Stopping, status]);
}

fn notify(states: &[NotifyState]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot report to systemd at NOTIFY_SOCKET");
    }
}
