//! The user of this process, for errors about permissions.

use std::fs;

/// The user's name and id, `user quorate (uid 997)`. Without an entry in `/etc/passwd`, as in many containers, the id alone.
pub(crate) fn current() -> String {
    let uid = rustix::process::geteuid().as_raw();
    match fs::read_to_string("/etc/passwd").ok().and_then(|text| name_of(&text, uid)) {
        Some(name) => format!("user {name} (uid {uid})"),
        None => format!("uid {uid}"),
    }
}

/// Finds a user's name in the format of `passwd(5)`.
fn name_of(passwd: &str, uid: u32) -> Option<String> {
    let mut users = passwd.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let user = users.find(|fields| fields.get(2).and_then(|id| id.parse().ok()) == Some(uid))?;
    user.first().map(|name| (*name).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_found_by_its_id() {
        let passwd =
            "root:x:0:0:root:/root:/bin/sh\nbroken\nquorate:x:997:997::/var/lib/quorate:/bin/false\n";
        assert_eq!(name_of(passwd, 997).as_deref(), Some("quorate"));
        assert_eq!(name_of(passwd, 998), None);
    }
}
