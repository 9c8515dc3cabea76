//! Reports the worker's state to systemd, for a unit with `Type=notify`. Does nothing without
//! `NOTIFY_SOCKET`.

use sd_notify::NotifyState;

/// Reports that the worker has started: its settings are valid. It may still wait for the cluster
/// or the provider.
pub fn ready() {
    notify(&[NotifyState::Ready, NotifyState::Status("started")]);
}

/// Sets the line in `systemctl status`.
pub fn status(line: &str) {
    // The line may quote the provider, and systemd reads a second line as another message.
    notify(&[NotifyState::Status(&line.replace(char::is_control, " "))]);
}

/// Reports that the worker is shutting down.
pub fn stopping() {
    let status = NotifyState::Status("finishing the charges that have begun");
    notify(&[NotifyState::Stopping, status]);
}

fn notify(states: &[NotifyState]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot report to systemd at NOTIFY_SOCKET");
    }
}
