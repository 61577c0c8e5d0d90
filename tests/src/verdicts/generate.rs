//! Creates the chains of `table.txt` with the `openssl` command.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The sections that extensions of the table refer to, and the beginning of that with the extensions.
const CONFIG: &str = "[shop]\nO=Shop\n[qualified]\npolicyIdentifier=1.2.3\nCPS=file:statement\n\
                      [extensions]\nsubjectKeyIdentifier=hash\n";

pub(super) struct Generator<'a> {
    directory: &'a Path,
    trusted: String,
}

/// The names of two files.
struct Issued {
    certificate: String,
    key: String,
}

impl<'a> Generator<'a> {
    pub(super) fn new(directory: &'a Path) -> Self {
        Self { directory, trusted: String::new() }
    }

    pub(super) fn key_store(&mut self, number: usize, chain: &str) -> PathBuf {
        let root = if chain.contains("trusted") { "" } else { "< ca trusted" };
        let chain = format!("{chain} {root}");
        let links: Vec<Vec<&str>> = chain.split('<').map(|link| link.split_whitespace().collect()).collect();
        let (mut last, mut presented) = (None, Vec::new());
        for (depth, words) in links.iter().enumerate().rev() {
            let issued = self.issue(number, depth, words, last.as_ref());
            let (text, is_trusted) = (self.read(&issued.certificate), words.contains(&"trusted"));
            if is_trusted {
                self.trusted.push_str(&text);
            }
            if words.contains(&"reversed") {
                presented.reverse();
            }
            if depth == 0 || words.contains(&"sent") || !(is_trusted || words.contains(&"unsent")) {
                presented.insert(0, text);
            }
            last = Some(issued);
        }
        self.write(&format!("{number}.pem"), &(self.read(&last.expect("a leaf").key) + &presented.concat()))
    }

    pub(super) fn trust_store(&self) -> PathBuf {
        self.write("trusted.pem", &self.trusted)
    }

    fn issue(&self, number: usize, depth: usize, words: &[&str], issuer: Option<&Issued>) -> Issued {
        let name = if depth == 0 { "localhost".to_owned() } else { format!("issuer {depth}") };
        let (mut subject, mut config) = (format!("/O=case {number}/CN={name}"), CONFIG.to_owned());
        let (mut program, mut options, mut key_type) = (vec!["openssl"], Vec::new(), "P-256");
        for word in words.iter().copied() {
            match (word, word.split_once('=')) {
                ("trusted" | "untrusted" | "sent" | "unsent" | "reversed" | "tls13" | "v1", _)
                | (_, Some(("host", _))) => {}
                ("expired", _) => program = vec!["faketime", "-f", "-9d", "openssl"],
                ("future", _) => program = vec!["faketime", "-f", "+9d", "openssl"],
                ("ca", _) => config += "basicConstraints=critical,CA:TRUE\n",
                _ if word.starts_with('/') => word.clone_into(&mut subject),
                (_, Some(("key", value))) => key_type = value,
                (_, Some(_)) => config += &format!("{word}\n"),
                (_, None) => options.push(word),
            }
        }
        let issued = Issued { certificate: format!("{number}-{depth}.crt"), key: self.key(key_type, depth) };
        self.write("config", &config);
        let request = ["req", "-config", "config", "-days", "2", "-subj", &subject];
        let mut command =
            [&program[..], &request, &["-key", &issued.key, "-out", &issued.certificate], &options].concat();
        command.extend(issuer.iter().flat_map(|issuer| ["-CA", &issuer.certificate, "-CAkey", &issuer.key]));
        let run = |more: &[&str]| self.run(&[&command[..], more].concat());
        let outcome = if words.contains(&"v1") {
            // Since OpenSSL 3.2, version 1 needs an option.
            run(&["-x509v1"]).or_else(|_| run(&["-x509"]))
        } else {
            run(&["-x509", "-extensions", "extensions"])
        };
        outcome.unwrap_or_else(|error| panic!("{error}"));
        issued
    }

    /// The cases share their keys, because those for RSA take long to generate.
    fn key(&self, key_type: &str, depth: usize) -> String {
        let file = format!("{key_type}-{depth}.key").replace(':', "-");
        if !self.directory.join(&file).exists() {
            let algorithm = match key_type.split_once(':') {
                Some((name, bits)) => format!("{name} -pkeyopt rsa_keygen_bits:{bits}"),
                None if key_type.starts_with("ed") => key_type.to_owned(),
                None => format!("ec -pkeyopt ec_paramgen_curve:{key_type}"),
            };
            let command = format!("openssl genpkey -out {file} -algorithm {algorithm}");
            self.run(&command.split(' ').collect::<Vec<_>>()).unwrap_or_else(|error| panic!("{error}"));
        }
        file
    }

    fn run(&self, words: &[&str]) -> Result<(), String> {
        let (program, arguments) = words.split_first().expect("a program");
        let output = Command::new(program).args(arguments).current_dir(self.directory).output();
        let output = output.expect("openssl or faketime is missing; run `make deps`");
        let error = || format!("{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        output.status.success().then_some(()).ok_or_else(error)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.join(name)).expect(name)
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.directory.join(name);
        fs::write(&path, text).expect(name);
        path
    }
}
