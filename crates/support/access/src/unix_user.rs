//! The ids and names of this machine's Unix users. Reads only `/etc/passwd`, because a statically
//! linked program cannot load the C library's other sources of names.

pub(crate) const ROOT: u32 = 0;

pub(crate) fn own_uid() -> u32 {
    rustix::process::geteuid().as_raw()
}

pub(crate) fn name_of(uid: u32) -> Option<String> {
    let (name, _) = users().into_iter().find(|(_, id)| *id == uid)?;
    Some(name)
}

/// `user` is a name or a number.
pub(crate) fn uid_of(user: &str) -> Option<u32> {
    let named = users().into_iter().find(|(name, _)| name == user);
    named.map(|(_, uid)| uid).or_else(|| user.parse().ok())
}

fn users() -> Vec<(String, u32)> {
    let text = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    text.lines()
        .filter_map(|line| {
            let mut fields = line.split(':');
            Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
        })
        .collect()
}
