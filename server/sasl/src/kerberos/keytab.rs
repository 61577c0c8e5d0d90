//! Selects the keys of a login from its keytab, and checks its configs without a KDC.

use quorate_gssapi::{Error, Name};
use quorate_security::{
    InvalidProperty, Principal, Properties,
    sasl::{
        kerberos::{Account, GSSAPI, Rules},
        login_module,
    },
};

/// The first bytes of a keytab.
const FORMAT: &[u8] = &[5, 2];

/// The Kerberos login of a node on one listener.
pub(super) struct NodeAccount {
    pub(super) account: Account,
    pub(super) keytab: Keytab,
    pub(super) rules: Rules,
    /// `None` if no rule matches the node's principal.
    pub(super) user: Option<Principal>,
}

pub(super) struct Keytab {
    path: String,
    pub(super) name: Name,
    /// With its realm.
    principal: String,
}

impl NodeAccount {
    pub(super) fn read(listener: &Properties) -> Result<Self, InvalidProperty> {
        let invalid = |error: Error| listener.of_mechanism(GSSAPI).invalid(login_module::KEY, error);
        let rules = Rules::read(listener, quorate_gssapi::default_realm().map_err(invalid)?)?;
        let account = Account::of_listener(listener)?;
        let keytab = Keytab::open(&account).map_err(invalid)?;
        let user = rules.apply(&keytab.principal).ok().map(|name| Principal::user(&name));
        Ok(Self { account, keytab, rules, user })
    }
}

impl Keytab {
    /// Fails unless the account's keytab has a key of its principal.
    pub(super) fn open(account: &Account) -> Result<Self, Error> {
        let name = Name::of_principal(account.principal.as_deref().unwrap_or_default())?;
        let path = account.keytab.clone().filter(|path| !path.is_empty());
        let path = path.map_or_else(quorate_gssapi::default_keytab, Ok)?;
        let keytab = Self { path, principal: name.text()?, name };
        keytab.keys().map(|_| keytab)
    }

    /// Returns a keytab with only the principal's entries. Reads the file again, so that new keys need no restart.
    pub(super) fn keys(&self) -> Result<Vec<u8>, Error> {
        let Self { path, principal, .. } = self;
        let file = quorate_gssapi::read_file(path.as_ref())
            .map_err(|error| format!("cannot read the keytab {path}: {error}"))?;
        select(&file, principal).ok_or_else(|| {
            format!("the keytab {path} has no key of {principal}; 'klist -k' lists its keys").into()
        })
    }
}

/// Ignores the case of names, as Java and Active Directory do. The library does not, so the result has the given spelling.
fn select(file: &[u8], principal: &str) -> Option<Vec<u8>> {
    let (name, mut rest, mut selected) = (encode(principal)?, file.strip_prefix(FORMAT)?, FORMAT.to_vec());
    // A removed entry has a negative length, and an incomplete one has 0.
    while let Some((prefix, after)) = rest.split_first_chunk::<4>()
        && let length = i32::from_be_bytes(*prefix)
        && length != 0
        && let Some((entry, after)) = after.split_at_checked(length.unsigned_abs() as usize)
    {
        if let Some((own, key)) = entry.split_at_checked(name.len())
            && length > 0
            && own.eq_ignore_ascii_case(&name)
        {
            selected.extend(prefix.iter().chain(&name).chain(key));
        }
        rest = after;
    }
    (selected != FORMAT).then_some(selected)
}

/// Returns the start of an entry: the number of components, and then the realm and the components with their lengths.
fn encode(principal: &str) -> Option<Vec<u8>> {
    let (mut parts, mut bytes) = (vec![Vec::<u8>::new()], principal.bytes());
    while let Some(byte) = bytes.next() {
        match byte {
            b'/' | b'@' => parts.push(Vec::new()),
            b'\\' => parts.last_mut()?.push(bytes.next()?),
            _ => parts.last_mut()?.push(byte),
        }
    }
    parts.rotate_right(1);
    let mut name = u16::try_from(parts.len() - 1).ok()?.to_be_bytes().to_vec();
    for part in parts {
        name.extend(u16::try_from(part.len()).ok()?.to_be_bytes().into_iter().chain(part));
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    #[test]
    fn only_the_complete_entries_of_the_principal_are_selected() {
        const OWN: &[u8] = b"\0\0\0\x0c\0\x02\0\x01R\0\x01k\0\x01h!";
        let entries: [&[u8]; 5] = [
            OWN,
            b"\0\0\0\x0c\0\x02\0\x01R\0\x01k\0\x01H!",
            b"\0\0\0\x0c\0\x02\0\x01S\0\x01k\0\x01h!",
            b"\0\0\0\x0b\0\x01\0\x01R\0\x03k/h!",
            b"\xff\xff\xff\xf4\0\x02\0\x01R\0\x01k\0\x01h!",
        ];
        for seed in 0..500 {
            let rng = Rng::seeded(seed);
            let (mut file, mut expected, end) = (FORMAT.to_vec(), FORMAT.to_vec(), rng.below(100) as usize);
            while file.len() < end {
                let index = rng.below(5) as usize;
                file.extend(entries[index]);
                if index < 2 && file.len() <= end {
                    expected.extend(OWN);
                }
            }
            assert_eq!(
                select(&file[..end], "k/h@R"),
                (expected != FORMAT).then_some(expected),
                "seed {seed}"
            );
        }
        assert!(select(&[FORMAT, entries[3]].concat(), r"k\/h@R").is_some());
    }
}
