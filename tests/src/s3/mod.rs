//! An S3 server on loopback: SeaweedFS, which `tests/install.sh seaweedfs` installs.

mod proxy;

use std::{
    collections::BTreeMap,
    fs,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;

pub use self::proxy::{S3Proxy, Traffic};
use self::proxy::{content_length, header, read_head};
use crate::cluster::{Background, free_ports, wait_within};

/// Accepts only signed requests.
pub const BUCKET: &str = "records";
/// Also accepts requests without a signature.
pub const PUBLIC_BUCKET: &str = "public";
pub const ACCESS_KEY: &str = "test-access-key";
pub const SECRET_KEY: &str = "test-secret-key";

/// Each has a port for HTTP, and the next one for gRPC.
const SERVICES: [&str; 4] = ["s3", "filer", "master", "volume"];
const TIMEOUT: Duration = Duration::from_secs(120);
/// Go's `fs.ModeDir`.
const DIRECTORY_MODE: u64 = 1 << 31;

/// The process is killed and its files are removed on drop.
pub struct S3Server {
    process: Option<Background>,
    directory: TempDir,
    port: u16,
}

/// The lines of `server.properties` for the prefix `cluster` of a bucket, at a port on loopback.
#[must_use]
pub fn properties(port: u16, bucket: &str) -> String {
    format!(
        "quorate.tiered.url=s3://{bucket}/cluster\nquorate.tiered.s3.endpoint=http://127.0.0.1:{port}\n\
         quorate.tiered.credentials=static\nquorate.tiered.s3.access.key.id={ACCESS_KEY}\n\
         quorate.tiered.s3.secret.access.key={SECRET_KEY}\n"
    )
}

impl S3Server {
    /// Starts a server with two empty buckets, and waits for it.
    #[must_use]
    pub fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let public = ["Read", "Write", "List"].map(|action| format!("{action}:{PUBLIC_BUCKET}"));
        let credentials = [json!({"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY})];
        // Without the action Admin, a write does not create its bucket.
        let identities = json!({"identities": [
            {"name": "test", "credentials": credentials, "actions": ["Read", "Write", "List"]},
            {"name": "anonymous", "actions": public},
        ]});
        fs::write(directory.path().join("s3.json"), identities.to_string()).unwrap();
        let mut server = Self { process: None, directory, port: free_ports(8) };
        server.restart();
        server
    }

    /// Starts a killed server with its objects, and waits until it accepts writes.
    pub fn restart(&mut self) {
        let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.deps/bin/weed");
        assert!(
            program.exists(),
            "this test did not run: install SeaweedFS with `tests/install.sh seaweedfs`"
        );
        let (directory, mut weed) = (self.directory.path(), Command::new(program));
        weed.current_dir(directory).env_clear().env("HOME", directory).env("TMPDIR", directory);
        weed.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        weed.args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock"]);
        weed.args(["-filer.localSocket=filer.sock", "-filer.dirListLimit=100000", "-master.peers=none"]);
        weed.args(["-master.volumeSizeLimitMB=1024", "-volume.max=100", "-volume.minFreeSpace=100MiB"]);
        for (service, port) in self.services() {
            weed.args([format!("-{service}.port={port}"), format!("-{service}.port.grpc={}", port + 1)]);
        }
        let log = fs::File::create(directory.join("log")).unwrap();
        weed.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        self.process = Some(Background(weed.spawn().unwrap()));
        let is_ready = wait_within(TIMEOUT, || {
            for bucket in [BUCKET, PUBLIC_BUCKET] {
                request(self.filer_port(), "POST", &format!("/buckets/{bucket}/"), &[]).ok()?;
            }
            let written = request(self.port, "PUT", &format!("/{PUBLIC_BUCKET}/ready"), b"ready").ok()?;
            (written.0 == 200).then_some(())
        });
        assert!(is_ready.is_some(), "SeaweedFS:\n{}", fs::read_to_string(directory.join("log")).unwrap());
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
        // No option moves these.
        for (service, port) in self.services() {
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{service}-grpc-{}.sock", port + 1));
        }
    }

    /// The port of the S3 API.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The lines of `server.properties` for the prefix `cluster` of [`BUCKET`].
    #[must_use]
    pub fn properties(&self) -> String {
        properties(self.port, BUCKET)
    }

    /// The sizes of the objects below the prefix `cluster` of [`BUCKET`], by their keys relative to it.
    #[must_use]
    pub fn objects(&self) -> BTreeMap<String, u64> {
        let (root, mut objects) = (object_path(""), BTreeMap::new());
        let mut directories = vec![root.clone()];
        while let Some(directory) = directories.pop() {
            let (_, body) =
                request(self.filer_port(), "GET", &format!("{directory}?limit=100000"), &[]).unwrap();
            let listing: Value = serde_json::from_slice(&body).unwrap_or_default();
            for entry in listing["Entries"].as_array().into_iter().flatten() {
                let path = entry["FullPath"].as_str().unwrap();
                if entry["Mode"].as_u64().unwrap() & DIRECTORY_MODE == 0 {
                    objects.insert(path[root.len()..].to_owned(), entry["FileSize"].as_u64().unwrap());
                } else {
                    directories.push(format!("{path}/"));
                }
            }
        }
        objects
    }

    /// Reads one of the [`objects`](Self::objects).
    #[must_use]
    pub fn get(&self, key: &str) -> Vec<u8> {
        self.call_filer("GET", key, &[])
    }

    pub fn put(&self, key: &str, bytes: &[u8]) {
        self.call_filer("PUT", key, bytes);
    }

    pub fn delete(&self, key: &str) {
        self.call_filer("DELETE", key, &[]);
    }

    /// The filer has the objects as files, and needs no signature.
    fn call_filer(&self, method: &str, key: &str, body: &[u8]) -> Vec<u8> {
        let (status, body) = request(self.filer_port(), method, &object_path(key), body).unwrap();
        assert!(status < 300, "{method} {key}: {status} {}", String::from_utf8_lossy(&body));
        body
    }

    fn filer_port(&self) -> u16 {
        self.port + 2
    }

    fn services(&self) -> impl Iterator<Item = (&'static str, u16)> {
        SERVICES.into_iter().zip((self.port..).step_by(2))
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.kill();
    }
}

fn object_path(key: &str) -> String {
    format!("/buckets/{BUCKET}/cluster/{key}")
}

/// Returns the status code and the body. SeaweedFS may close a connection half a minute after its response.
fn request(port: u16, method: &str, path: &str, body: &[u8]) -> io::Result<(u16, Vec<u8>)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let headers = format!("Host: 127.0.0.1\r\nAccept: application/json\r\nContent-Length: {}", body.len());
    stream
        .write_all(&[format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes(), body].concat())?;
    let (mut response, mut body) = (BufReader::new(stream), Vec::new());
    let head = read_head(&mut response)?;
    let status = head.first().and_then(|line| line.split(' ').nth(1)?.parse().ok());
    (&mut response).take(content_length(&head)).read_to_end(&mut body)?;
    if head.iter().any(|line| header(line, "transfer-encoding").is_some()) {
        // Each chunk is a line with its size, its bytes, and an end of line.
        while let Some(size) = (&mut response).lines().map_while(Result::ok).find(|line| !line.is_empty())
            && let Ok(size @ 1..) = u64::from_str_radix(&size, 16)
        {
            (&mut response).take(size).read_to_end(&mut body)?;
        }
    }
    Ok((status.ok_or(io::ErrorKind::InvalidData)?, body))
}
