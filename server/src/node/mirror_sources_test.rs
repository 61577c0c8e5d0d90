use quorate_core::runtime::Rng;

use super::*;

fn read(content: impl AsRef<[u8]>) -> Result<Definition, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    Definition::read(file.path())
}

#[test]
fn a_file_of_any_editor_is_read() {
    let text = "\u{feff}# a source\r\nbootstrap.servers = PLAINTEXT://a:1, [::1]:2,\r\nacks=all";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [text.as_bytes(), &utf16, b"bootstrap.servers:a:1,\\\r  ::1:2\r"] {
        assert_eq!(read(content).unwrap().bootstrap_servers, ["a:1", "[::1]:2"]);
    }
}

#[test]
fn a_fault_is_named_without_a_value() {
    let cases = [
        ("", "expected a line bootstrap.servers"),
        ("bootstrap.servers=me:hunter2@a:1", "expected a line bootstrap.servers"),
        ("bootstrap.servers=a:1\nsasl.password=hunter2", "no line such as security.protocol"),
        ("bootstrap.servers=a:1\nquorate.mirror.permited.hosts=hunter2", "a key is misspelt"),
        ("bootstrap.servers=a:1\nquorate.mirror.permitted.hosts=", "lacks a host of bootstrap.servers"),
        (
            "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=a hunter2",
            "jaas",
        ),
        (&"#hunter2".repeat(1 << 19), "too large"),
    ];
    for (content, expected) in cases {
        let fault = read(content).err().unwrap();
        assert!(fault.contains(expected) && !fault.contains("hunter2"), "{fault}");
    }
}

#[test]
fn any_list_of_servers_is_rejected_or_read_again_as_it_is_written() {
    let parts = ["a", "1", ":1", ",", "[", "]", "::", " ", "\n", "\\", "ä", "@"];
    let mut accepted = 0;
    for seed in 0..5000 {
        let rng = Rng::seeded(seed);
        let list: String = (0..rng.below(6)).map(|_| parts[rng.below(parts.len() as u64) as usize]).collect();
        let Some(servers) = parse_servers(&list) else { continue };
        assert!(!servers.concat().contains(['\n', '\\', ' ']), "seed {seed}");
        assert_eq!(parse_servers(&servers.join(",")), Some(servers), "seed {seed}");
        accepted += 1;
    }
    assert!(accepted > 10);
}

#[test]
fn the_permitted_hosts_are_patterns_with_an_optional_port() {
    let source =
        read("bootstrap.servers=a:1\nquorate.mirror.permitted.hosts=A:1, *.example, 10.0.*, ::1").unwrap();
    for endpoint in ["a:1", "K.example:5", "10.0.3.4:5", "[::1]:5"] {
        assert!(source.permits(endpoint), "{endpoint}");
    }
    for endpoint in ["a:2", "k.example.other:5", "10.0.other:5", "10.1.0.1:5", "x/.example:5", "a"] {
        assert!(!source.permits(endpoint), "{endpoint}");
    }
}

#[tokio::test]
async fn only_a_permitted_address_is_dialed() {
    let listeners = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [permitted, other] = listeners.each_ref().map(|listener| listener.local_addr().unwrap().to_string());
    let source = read(format!("bootstrap.servers={permitted}\n{PERMITTED_HOSTS}={permitted}")).unwrap();
    source.connect(&permitted).await.unwrap();
    assert_eq!(source.connect(&other).await.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    listeners[1].set_nonblocking(true).unwrap();
    assert!(listeners[1].accept().is_err());
}

#[tokio::test]
async fn a_source_is_the_current_file_of_a_valid_name_in_the_directory() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("sources");
    assert!(warnings(&dir)[0].starts_with(DIR_KEY));
    fs::create_dir_all(dir.join("folder.properties")).unwrap();
    for file in ["outside.properties", "sources/k.properties", "sources/a b.properties", "sources/ca.pem"] {
        fs::write(root.path().join(file), "bootstrap.servers=a:1").unwrap();
    }
    let sources = SourceFiles::new(&dir, TaskScope::single_threaded());
    assert_eq!(sources.names().await, ["folder", "k"]);
    assert_eq!(warnings(&dir).len(), 2);
    assert!(sources.open("k").await.is_ok());
    fs::remove_file(file_of(&dir, "k")).unwrap();
    for (name, expected) in [("k", "no such file"), ("../outside", "letters"), ("folder", "regular")] {
        assert!(sources.open(name).await.err().unwrap().contains(expected), "{name}");
    }
}
