//! The file of `quorate.first.users.file`: a credential on each line, in the syntax of `kafka-storage --add-scram`.
//!
//! ```text
//! SCRAM-SHA-512=[name=admin,password="a, b"]
//! SCRAM-SHA-256=[name=app,salt=BASE64,saltedpassword=BASE64,iterations=8192]
//! ```

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_consensus::runtime::Rng;
use quorate_metadata::security::{CredentialChange, InvalidCredential, ScramCredential, ScramMechanism};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{Secret, sasl::scram};

/// The limits keep all credentials in one entry of 64 KiB, which every backend accepts.
const CREDENTIALS_MAX: usize = 100;
const NAME_AND_SALT_BYTES_MAX: usize = 400;
const SALT_BYTES: usize = 32;
const KEYS: [&str; 5] = ["name", "password", "salt", "saltedpassword", "iterations"];

/// The credentials that a cluster gets once.
#[derive(Clone, Default)]
pub struct FirstUsers(Vec<Line>);

/// The error contains no text of the file, because any part of a wrong line may be a password.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("line {line}: {fault}")]
pub struct InvalidFirstUser {
    line: usize,
    fault: Fault,
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
enum Fault {
    #[error("expected SCRAM-SHA-512=[name=NAME,password=PASSWORD], or the same with SCRAM-SHA-256")]
    Syntax,
    #[error("the keys are {}, each at most once; put a value with a comma in double quotes", KEYS.join(", "))]
    Key,
    #[error("a quoted value must end with a double quote; write one inside of it as \\\"")]
    Quote,
    #[error("give either a password that is not empty, or both salt and saltedpassword")]
    Password,
    #[error("salt and saltedpassword must be base64")]
    Base64,
    #[error("a saltedpassword of {0} has {length} bytes", length = .0.key_length())]
    Length(ScramMechanism),
    #[error(transparent)]
    Credential(#[from] InvalidCredential),
    #[error("an earlier line has the same user and mechanism")]
    Duplicate,
    #[error(
        "the file has at most {CREDENTIALS_MAX} credentials, each with {NAME_AND_SALT_BYTES_MAX} bytes of name and salt: \
         add others with 'quorate user create'"
    )]
    Limit,
}

#[derive(Clone)]
struct Line {
    mechanism: ScramMechanism,
    name: String,
    salt: Option<Vec<u8>>,
    iterations: u32,
    password: Password,
}

#[derive(Clone)]
enum Password {
    Clear(Secret),
    Salted(Zeroizing<Vec<u8>>),
}

impl FirstUsers {
    /// Parses the content of the file.
    ///
    /// # Errors
    /// The first invalid line.
    pub fn parse(text: &str) -> Result<Self, InvalidFirstUser> {
        let mut users = Self::default();
        for (line, text) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim)) {
            if !text.is_empty() && !text.starts_with('#') {
                users.add(text).map_err(|fault| InvalidFirstUser { line, fault })?;
            }
        }
        Ok(users)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Hashes the passwords, which takes milliseconds for each.
    #[must_use]
    pub fn credentials(&self, rng: &Rng) -> Vec<CredentialChange> {
        self.0.iter().map(|line| line.credential(rng)).collect()
    }

    fn add(&mut self, text: &str) -> Result<(), Fault> {
        let line = Line::parse(text)?;
        if self.0.iter().any(|other| other.name == line.name && other.mechanism == line.mechanism) {
            return Err(Fault::Duplicate);
        }
        let salt = line.salt.clone().unwrap_or_else(|| vec![0; SALT_BYTES]);
        if self.0.len() == CREDENTIALS_MAX || line.name.len() + salt.len() > NAME_AND_SALT_BYTES_MAX {
            return Err(Fault::Limit);
        }
        ScramCredential { salt, iterations: line.iterations, ..ScramCredential::default() }
            .validate(&line.name)?;
        self.0.push(line);
        Ok(())
    }
}

impl std::fmt::Debug for FirstUsers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_list().entries(self.0.iter().map(|line| &line.name)).finish()
    }
}

impl Line {
    fn parse(text: &str) -> Result<Self, Fault> {
        let (mechanism, list) = text.split_once('=').ok_or(Fault::Syntax)?;
        let mechanism = ScramMechanism::from_name(mechanism.trim()).ok_or(Fault::Syntax)?;
        let list =
            list.trim().strip_prefix('[').and_then(|list| list.strip_suffix(']')).ok_or(Fault::Syntax)?;
        let [name, password, salt, salted, iterations] = values(list)?;
        let decode = |text: Secret| STANDARD.decode(text.expose()).map_err(|_| Fault::Base64);
        let password = match (password, salted) {
            (Some(password), None) if !password.expose().is_empty() => Password::Clear(password),
            (None, Some(salted)) if salt.is_some() => Password::Salted(decode(salted)?.into()),
            _ => return Err(Fault::Password),
        };
        if matches!(&password, Password::Salted(salted) if salted.len() != mechanism.key_length()) {
            return Err(Fault::Length(mechanism));
        }
        let iterations =
            iterations.map_or(Ok(*ScramCredential::ITERATIONS.start()), |text| text.expose().parse());
        Ok(Self {
            mechanism,
            name: name.ok_or(Fault::Syntax)?.expose().to_owned(),
            salt: salt.map(decode).transpose()?,
            iterations: iterations.map_err(|_| InvalidCredential::Iterations)?,
            password,
        })
    }

    fn credential(&self, rng: &Rng) -> CredentialChange {
        let Self { mechanism, iterations, .. } = *self;
        let salt = self.salt.clone().unwrap_or_else(|| rng.bytes::<SALT_BYTES>().to_vec());
        let salted = match &self.password {
            Password::Clear(password) => {
                &scram::salted_password(mechanism, password.expose(), &salt, iterations)
            }
            Password::Salted(salted) => salted,
        };
        CredentialChange::new(
            &self.name,
            mechanism,
            Some(scram::credential(mechanism, salted, &salt, iterations)),
        )
    }
}

/// Parses `key=value,…`, and returns the values in the order of [`KEYS`].
fn values(mut list: &str) -> Result<[Option<Secret>; KEYS.len()], Fault> {
    let mut values = KEYS.map(|_| None);
    loop {
        let (key, rest) = list.split_once('=').ok_or(Fault::Key)?;
        let (value, rest) = value(rest.trim_start())?;
        match KEYS.iter().zip(&mut values).find(|(known, _)| **known == key.trim()) {
            Some((_, slot @ None)) => *slot = Some(value),
            _ => return Err(Fault::Key),
        }
        if rest.is_empty() {
            return Ok(values);
        }
        list = rest.strip_prefix(',').ok_or(Fault::Quote)?;
    }
}

/// Splits off a bare or quoted value. A backslash escapes only a quote or a backslash.
fn value(text: &str) -> Result<(Secret, &str), Fault> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find(',').unwrap_or(text.len()));
        return Ok((Secret::new(value.trim_end()), rest));
    };
    let (mut value, mut characters) = (String::with_capacity(quoted.len()), quoted.chars());
    loop {
        match characters.next().ok_or(Fault::Quote)? {
            '"' => return Ok((Secret::new(value), characters.as_str().trim_start())),
            '\\' if characters.as_str().starts_with(['"', '\\']) => value.extend(characters.next()),
            other => value.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use quorate_metadata::{Command, security::AlterUsers};

    use super::{Rng, *};

    #[test]
    fn a_password_and_its_salted_form_give_the_same_credential() {
        let salted = STANDARD.encode(scram::salted_password(ScramMechanism::Sha256, "a=b]", b"salt", 4097));
        let text = format!(
            "\u{feff}# users\r\n\r\n SCRAM-SHA-256 = [ name = a, password = a=b], salt=c2FsdA==, iterations=4097 ] \r\n\
             SCRAM-SHA-256=[name=b,salt=\"c2FsdA==\",saltedpassword=\"{salted}\",iterations=4097]\r\n\
             SCRAM-SHA-512=[name=a,password=p]\nSCRAM-SHA-512=[name=b,password=p]"
        );
        let users = FirstUsers::parse(&text).unwrap();
        assert_eq!(format!("{users:?}"), r#"["a", "b", "a", "b"]"#);
        let changes = users.credentials(&Rng::seeded(1));
        assert_eq!(changes[0].credential, changes[1].credential);
        assert_ne!(changes[2].credential, changes[3].credential, "salts are random");
    }

    #[test]
    fn an_error_names_the_line_and_none_of_its_text() {
        for (line, fault) in [
            ("fish", Fault::Syntax),
            ("fish=[name=a,password=fish]", Fault::Syntax),
            ("SCRAM-SHA-256=[password=fish]", Fault::Syntax),
            ("SCRAM-SHA-256=[name=a,password=sword,fish]", Fault::Key),
            ("SCRAM-SHA-256=[name=a,password=sword,fish=1]", Fault::Key),
            ("SCRAM-SHA-256=[name=a,password=sword,password=fish]", Fault::Key),
            ("SCRAM-SHA-256=[name=a,password=\"sword\"fish]", Fault::Quote),
            ("SCRAM-SHA-256=[name=a,password=]", Fault::Password),
            ("SCRAM-SHA-256=[name=a,saltedpassword=fish]", Fault::Password),
            ("SCRAM-SHA-256=[name=a,salt=fish,saltedpassword=fish!]", Fault::Base64),
            ("SCRAM-SHA-256=[name=a,salt=fish,saltedpassword=fish]", Fault::Length(ScramMechanism::Sha256)),
            ("SCRAM-SHA-256=[name=a,password=fish,iterations=4095]", InvalidCredential::Iterations.into()),
            ("SCRAM-SHA-256=[name=,password=fish]", InvalidCredential::Name.into()),
            ("SCRAM-SHA-512=[name=a,password=fish]", Fault::Duplicate),
        ] {
            let error =
                FirstUsers::parse(&format!("#\nSCRAM-SHA-512=[name=a,password=p]\n{line}")).unwrap_err();
            assert_eq!(error, InvalidFirstUser { line: 3, fault }, "{line}");
            assert!(!error.to_string().contains("fish"));
        }
    }

    #[test]
    fn the_largest_file_fits_into_the_smallest_entry() {
        let (salted, width) = (STANDARD.encode([0; 64]), NAME_AND_SALT_BYTES_MAX - 3);
        let line = |user| format!("SCRAM-SHA-512=[name={user:0width$},salt=AAAA,saltedpassword={salted}]\n");
        let parse = |count| FirstUsers::parse(&(0..count).map(line).collect::<String>());
        let rng = Rng::seeded(1);
        let users = AlterUsers::new(parse(CREDENTIALS_MAX).unwrap().credentials(&rng), &rng);
        assert!(Command::CreateFirstUsers(users).to_entry().len() < 64 << 10);
        assert_eq!(parse(CREDENTIALS_MAX + 1).unwrap_err().fault, Fault::Limit);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_quoted_password_is_read_whole(password in r#"[a ,="\\#\]é]{1,12}"#) {
            let quoted = password.replace('\\', r"\\").replace('"', "\\\"");
            let text = format!("SCRAM-SHA-512=[password=\"{quoted}\",name=a]");
            let line = Line::parse(&text).unwrap();
            prop_assert!(matches!(line.password, Password::Clear(read) if read.expose() == password));
            prop_assert!(text.char_indices().all(|(end, _)| Line::parse(&text[..end]).is_err()));
        }
    }
}
