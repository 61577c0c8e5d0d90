//! The console's guards, limits and logins, over plain HTTP.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpStream,
    time::Duration,
};

use quorate_tests::{
    backend::Backend,
    cluster::{Cluster, http_get, quorate, wait_for},
    security::{ADMIN, password},
    token_server::TokenServer,
};

pub(crate) const ENABLED: &str = "quorate.console.enable=true\n";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Sends the same header lines with each request.
pub(crate) struct Visitor {
    port: u16,
    headers: String,
}

/// The connection stays open until this is dropped.
pub(crate) struct Response {
    pub(crate) status: u16,
    head: String,
    body: BufReader<TcpStream>,
}

impl Visitor {
    fn of(cluster: &mut Cluster) -> Self {
        Self::at(cluster, 1)
    }

    pub(crate) fn at(cluster: &mut Cluster, node: u32) -> Self {
        Self { port: cluster.node(node).http_port(), headers: "Host: localhost:1\r\n".to_owned() }
    }

    fn with(&self, header: &str) -> Self {
        Self { port: self.port, headers: format!("{}{header}\r\n", self.headers) }
    }

    pub(crate) fn get(&self, url: &str) -> Response {
        self.send("GET", url, "")
    }

    pub(crate) fn send(&self, method: &str, url: &str, body: &str) -> Response {
        let stream = self.begin(method, url, body, body.len());
        let (mut head, mut body) = (String::new(), BufReader::new(stream));
        while body.read_line(&mut head).unwrap() > 2 {}
        Response { status: head.split(' ').nth(1).unwrap().parse().unwrap(), head, body }
    }

    /// Sends the beginning of a body of `length` bytes.
    fn begin(&self, method: &str, url: &str, body: &str, length: usize) -> TcpStream {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let request =
            format!("{method} {url} HTTP/1.0\r\n{}Content-Length: {length}\r\n\r\n{body}", self.headers);
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    pub(crate) fn log_in(&self, mechanism: &str, user: &str, password: &str) -> Self {
        let response =
            self.send("POST", "/login", &format!("mechanism={mechanism}&user={user}&password={password}"));
        self.with(&format!("Cookie: {}", response.header("set-cookie").split(';').next().unwrap()))
    }

    pub(crate) fn create_topic(&self, name: &str) -> Response {
        self.send("POST", "/topic/create", &format!("name={name}"))
    }
}

impl Response {
    fn header(&self, name: &str) -> &str {
        let value = self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        value.unwrap_or_else(|| panic!("no {name} in {}", self.head))
    }

    pub(crate) fn text(self) -> String {
        std::io::read_to_string(self.body).unwrap()
    }

    /// Reads up to a line with `text`. A stream sends a line at least every 2 s.
    pub(crate) fn contains(&mut self, text: &str) -> bool {
        (&mut self.body).lines().take(300).any(|line| line.unwrap().contains(text))
    }
}

pub(crate) fn started(mut cluster: Cluster) -> (Cluster, Visitor) {
    cluster.node(1).start();
    cluster.wait_ready();
    let visitor = Visitor::of(&mut cluster);
    (cluster, visitor)
}

pub(crate) fn prepared(extra: &str) -> Cluster {
    Cluster::prepare_with(1, &Backend::Raftrs, &format!("{ENABLED}{extra}"))
}

#[test]
fn a_server_has_no_console_by_default() {
    let (_cluster, visitor) = started(Cluster::prepare(1, &Backend::Raftrs));
    assert_eq!(["/", "/topics", "/assets/console.css"].map(|path| visitor.get(path).status), [404; 3]);
}

#[test]
fn a_node_does_not_start_with_a_console_that_cannot_work() {
    let refusal = |cluster: &mut Cluster, setting: &str| {
        let file = cluster.node(1).properties().to_str().unwrap();
        let output = quorate(&["server", "--check", file, "--override", setting], "");
        assert!(!output.ok, "{setting}");
        output.stderr
    };
    let mut secured = prepared("").secured();
    for (setting, expected) in [
        ("quorate.http.listener=none", "needs an address"),
        ("quorate.console.hosts=https://a.example", "without scheme"),
        ("quorate.console.listener.name=CONTROLLER", "not among"),
        ("quorate.console.listener.name=INTERNAL", "needs a login"),
        ("listener.name.client.ssl.client.auth=required", "needs a login"),
    ] {
        assert!(refusal(&mut secured, setting).contains(expected), "{setting}");
    }
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    assert!(refusal(&mut prepared(""), authorizer).contains("needs a login"));
    assert!(
        refusal(&mut Cluster::prepare_apart(1, 1, &Backend::Raftrs, ""), ENABLED.trim())
            .contains("only brokers")
    );
}

#[test]
fn other_sites_and_host_names_are_refused_and_proxies_pass() {
    let (cluster, visitor) = started(prepared("quorate.console.hosts=proxy.example\n"));
    let at = |host: &str| Visitor { port: visitor.port, headers: format!("Host: {host}\r\n") };
    assert_eq!(["/", "/live/", "/livez"].map(|path| at("other.example").get(path).status), [403, 403, 200]);
    for header in [
        "Origin: http://localhost:2",
        "Origin: null",
        "Sec-Fetch-Site: cross-site",
        "Sec-Fetch-Site: same-site",
    ] {
        let other_site = visitor.with(header);
        assert_eq!(other_site.get("/live/").status, 403, "{header}");
        let navigation = other_site.with("Sec-Fetch-Dest: document");
        assert_eq!(
            [navigation.create_topic("forged").status, navigation.get("/").status],
            [403, 200],
            "{header}"
        );
    }
    assert_eq!(at("proxy.example").with("Origin: https://proxy.example").create_topic("proxied").status, 303);
    assert!(!cluster.quorate(&["topic", "list"], "").stdout.contains("forged"));

    for response in [visitor.get("/"), visitor.get("/nothing"), at("other.example").get("/")] {
        let policy = response.header("content-security-policy");
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"));
        assert_eq!(response.header("cache-control"), "no-store");
    }
    let cached =
        visitor.with(&format!("If-None-Match: {}", visitor.get("/assets/console.js").header("etag")));
    let assets = ["console.js", "console.css", "../Cargo.toml"];
    assert_eq!(assets.map(|name| cached.get(&format!("/assets/{name}")).status), [304, 200, 404]);
    assert_eq!([32_768, 10 << 20].map(|bytes| visitor.create_topic(&"x".repeat(bytes)).status), [400, 413]);
}

#[test]
fn live_views_leave_room_for_probes_and_end_their_connections() {
    let mut cluster = prepared("");
    // As in a container with a mapped port, the node cannot reach the address that it advertises.
    let unused = cluster.node(1).port() + 9;
    cluster.node(1).set("advertised.listeners", &format!("PLAINTEXT://127.0.0.1:{unused}"));
    let (_cluster, visitor) = started(cluster);
    let is_idle =
        || http_get(visitor.port, "/metrics").unwrap().1.contains("\nquorate_client_connections 0\n");
    assert!(is_idle());
    assert_eq!(visitor.create_topic("mapped").status, 303);
    let mut views: Vec<_> = (0..65).map(|_| visitor.get("/live/topics")).collect();
    assert!(views[0].contains("mapped") && views[64].status == 503);
    assert_eq!(["/livez", "/readyz", "/topics"].map(|path| visitor.get(path).status), [200; 3]);
    drop(views);
    wait_for("the end of all connections", TIMEOUT, || is_idle().then_some(()));
    assert_eq!(visitor.get("/live/topics").status, 200);
}

#[test]
fn a_visitor_has_the_permissions_of_the_login_and_metrics_keep_basic_authentication() {
    let tokens = TokenServer::start();
    let mut cluster =
        prepared("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER\n").secured();
    let node = cluster.node(1);
    tokens.broker_settings("client").iter().for_each(|(key, value)| node.set(key, value));
    node.set("quorate.http.listener", &format!("0.0.0.0:{}", node.http_port()));
    let (_cluster, visitor) = started(cluster);
    assert_eq!(visitor.get("/topics?q=a").header("location"), "/login?next=%2Ftopics%3Fq%3Da");
    assert_eq!(visitor.with("Cookie: quorate-session-1=").get("/live/").status, 401);
    for mechanism in ["SCRAM-SHA-512", "OAUTHBEARER"] {
        let mut failed =
            visitor.send("POST", "/login", &format!("mechanism={mechanism}&user=admin&password=hunter2"));
        assert!(failed.status == 403 && !failed.head.contains("set-cookie") && !failed.contains("hunter2"));
    }
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"] {
        let secret = |user| if mechanism == "OAUTHBEARER" { tokens.token(user) } else { password(user) };
        let [admin, dave] = [ADMIN, "dave"].map(|user| visitor.log_in(mechanism, user, &secret(user)));
        assert!(dave.create_topic(mechanism).contains("permission denied"), "{mechanism}");
        assert_eq!(admin.create_topic(mechanism).header("location"), format!("/topic?name={mechanism}"));
        assert!(!dave.get("/topics").contains(mechanism));
        assert!(admin.get("/metrics").header("www-authenticate").starts_with("Basic"));
    }
    let form = format!("user=bob&password={}&next=//other.example", password("bob"));
    let proxied = visitor.with("Origin: https://localhost:1").send("POST", "/login", &form);
    assert!(proxied.header("set-cookie").ends_with("; HttpOnly; SameSite=Lax; Secure"));
    assert_eq!(proxied.header("location"), "/");
}

#[test]
fn a_logout_a_new_password_and_a_deleted_user_end_the_session_and_its_streams() {
    let (cluster, visitor) = started(prepared("").secured());
    let [other, users @ ..] =
        ["alice", "alice", "bob", "carol"].map(|user| visitor.log_in("", user, &password(user)));
    let mut views = users.each_ref().map(|user| user.get("/live/topics"));
    assert!(views.iter_mut().all(|view| view.contains("event: tick")));
    assert_eq!(users[0].send("POST", "/logout", "").status, 303);
    assert!(cluster.quorate(&["user", "password", "bob"], "another-password\n").ok);
    assert!(cluster.quorate(&["user", "delete", "carol"], "").ok);
    assert_eq!(views.map(|mut view| view.contains("event: reload")), [true; 3]);
    assert_eq!(users.map(|user| user.get("/live/topics").status), [401; 3]);
    assert_eq!(other.get("/topics").status, 200);
}

#[test]
fn a_denial_is_403_and_large_or_slow_forms_leave_room_for_others() {
    let (cluster, visitor) = started(prepared("").secured());
    cluster.create_topic("t", 1, 1);
    let [admin, dave] = [ADMIN, "dave"].map(|user| visitor.log_in("", user, &password(user)));
    let pages = "/topic?name=t /topic/configs?name=t /topic/transactions?name=t /records?topic=t /group?id=g \
                 /record?topic=t&partition=0&offset=0 /transaction?id=x /users /acls /quotas /reassignments /mirrors \
                 /consensus /topic/delete-records?name=t&before=end /topic/replication?name=t&factor=1 \
                 /group/delete-offsets?id=g /group/reset?id=g&to=latest \
                 /acls/why?user=a&operation=Alter&type=Cluster";
    for url in pages.split(' ') {
        let page = dave.get(url);
        assert_eq!(page.status, 403, "{url}");
        assert!(!page.text().contains("/retry"), "{url}");
    }
    for url in ["/live/transaction?id=x", "/records/search?topic=t", "/records/follow?topic=t&from=live"] {
        assert!(dave.get(url).text().contains("event: denied\ndata: Not allowed: "), "{url}");
    }
    let reset = dave.send("POST", "/group/reset?id=g&to=latest", "confirm=other");
    assert!(reset.text().contains("to confirm"), "the outcome is shown although the new preview fails");
    assert_eq!([dave.create_topic("u"), admin.create_topic("t")].map(|form| form.status), [403, 424]);

    let value = "%22".repeat(200_000);
    let _stalled = [0, 20_000]
        .map(|sent| [(); 16].map(|()| admin.begin("POST", "/topic/create", &value[..sent], 1 << 20)));
    let produce =
        |user: &Visitor, path| user.send("POST", &format!("{path}?topic=t"), &format!("value={value}"));
    assert_eq!(
        [admin.get("/topics"), produce(&admin, "/records/produce")].map(|page| page.status),
        [200, 303]
    );
    assert!(produce(&admin, "/command/records/produce").contains("quorate produce t"));
    let rejected = produce(&dave, "/records/produce");
    assert!(rejected.status == 403 && rejected.text().contains(&"&quot;".repeat(200_000)));
}
