use std::time::Duration;

use quorate_consensus::runtime::Clock;
use quorate_security::Properties;
use quorate_tls::{Acceptor, Authentication, Authority, Validity};
use serde_json::json;

use super::{mock_registry::MockRegistry, *};
use crate::{Part, RegistryConfig};

fn config(urls: Option<&str>, file: &str) -> Result<Option<RegistryConfig>, String> {
    RegistryConfig::read(
        urls,
        &file.split(' ').filter_map(|line| line.split_once('=')).collect::<Properties>(),
    )
}

/// Has no timeout that a busy machine could reach, unless `file` sets one.
fn connect(urls: &str, file: &str) -> Schemas {
    let file = format!("schema.registry.http.read.timeout.ms=60000 {file}");
    Schemas::default().with_registry(config(Some(urls), &file).unwrap().unwrap())
}

/// Has an Avro schema with the id 1.
async fn start() -> MockRegistry {
    let registry = MockRegistry::start(None).await;
    registry.add("/schemas/ids/1", &json!({ "schema": ORDER }));
    registry
}

async fn describe_order(schemas: &Schemas, id: i32) -> String {
    describe_value(&mut decoder(schemas, "auto"), &framed(id, ORDER_BYTES)).await
}

fn decoded_order() -> String {
    format!("avro #1 {ORDER_JSON}")
}

#[tokio::test]
async fn a_schema_is_loaded_once_with_its_references_in_its_context() {
    let registry = MockRegistry::start(None).await;
    let record = |name: &str, kind: &str| {
        json!({"type": "record", "name": name, "fields": [{"name": "f", "type": kind}]}).to_string()
    };
    let references = |names: &[&str]| -> Vec<_> {
        names.iter().map(|name| json!({"name": name, "subject": format!("a/{name}"), "version": 2})).collect()
    };
    let root = json!({"schema": record("A", "B"), "subject": ":.eu:orders-value", "references": references(&["B", "C"])});
    registry.add("/apis/v7/schemas/ids/1?subject=orders-value", &root);
    let path = |name| format!("/apis/v7/subjects/%3A.eu%3Aa%2F{name}/versions/2?deleted=true");
    registry.add(&path("B"), &json!({"schema": record("B", "C"), "references": references(&["C"])}));
    registry.add(
        &path("C"),
        &json!({"schema": record("C", "int"), "schemaType": null, "references": references(&["B"])}),
    );
    let (schemas, value) = (connect(&format!("{}/apis/v7/", registry.url), ""), framed(1, b"\x02"));
    let (mut first, mut second) = (decoder(&schemas, "auto"), decoder(&schemas, "registry"));
    let (one, other) = tokio::join!(describe_value(&mut first, &value), describe_value(&mut second, &value));
    assert_eq!([one, other], [r#"avro #1 {"f":{"f":{"f":1}}}"#; 2]);
    assert!(at_once(describe_value(&mut decoder(&schemas, "auto"), &value)).starts_with("avro"));
    assert_eq!(registry.take_requests().len(), 3);
}

#[tokio::test]
async fn protobuf_has_its_message_indexes_after_the_id_or_in_the_header() {
    let (registry, guid) = (start().await, uuid::Uuid::from_u128(77));
    let shop = json!({"schema": SHOP, "schemaType": "PROTOBUF", "id": 3});
    for path in
        ["/subjects/orders-value/versions/latest", "/schemas/ids/3", &format!("/schemas/guids/{guid}")]
    {
        registry.add(path, &shop);
    }
    let schemas = connect(&registry.url, "");
    for (name, json, indexes) in
        [("registry", r#"{"items":3}"#, &[0][..]), ("id:3#Line", r#"{"count":3}"#, &[4, 2, 0])]
    {
        let bytes = schemas
            .encoder("orders", Part::Value, &format(name))
            .await
            .unwrap()
            .encode(json.as_bytes())
            .unwrap();
        assert_eq!(bytes, framed(3, &[indexes, b"\x08\x03"].concat()));
        assert_eq!(
            describe_value(&mut decoder(&schemas, "auto"), &bytes).await,
            format!("protobuf #3 {json}")
        );
        let header = ("__value_schema_id".into(), Some([&[1][..], guid.as_bytes(), indexes].concat()));
        let record = NewRecord { headers: vec![header], ..valued(b"\x08\x03") };
        let described =
            decode(&mut decoder(&schemas, "auto"), &record, |record| describe(&record.value)).await;
        assert_eq!(described, format!("protobuf #{guid} {json}"));

        let line = decode(&mut decoder(&schemas, "auto"), &valued(bytes), |record| record.json_line()).await;
        let mut reader = schemas.line_reader("copy", &Format::Auto, &Format::Auto);
        let edited = reader.read(line.replacen(":3}", ":4}", 1).as_bytes()).await.unwrap().unwrap();
        assert_eq!(edited.record.value.unwrap(), framed(3, &[indexes, b"\x08\x04"].concat()));
    }
    let mut by_subject = decoder(&schemas, "subject:orders-value");
    assert_eq!(describe_value(&mut by_subject, b"\x08\x03").await, r#"protobuf {"items":3}"#);
    assert_eq!(describe_value(&mut by_subject, &framed(1, ORDER_BYTES)).await, decoded_order());
    assert_eq!(schemas.has_subject("orders", Part::Value).await, Ok(true));
    assert_eq!(schemas.has_subject("orders", Part::Key).await, Ok(false));
    assert!(registry.take_requests().iter().all(|request| request.starts_with("GET ")));
}

#[tokio::test]
async fn the_failure_of_one_schema_has_its_reason_and_leaves_the_others() {
    let (registry, elsewhere) = (start().await, start().await);
    let failures = [
        (
            "404 Not Found\r\n\r\n{\"error_code\":40403,\"message\":\"No\\u001b\"}",
            "schema 2 is unknown to the schema registry (HTTP 404 Not Found: No?)",
        ),
        ("404 Not Found\r\n\r\n<html>", "check the path"),
        ("403 Forbidden\r\n\r\n", "denied"),
        ("500 Oops\r\n\r\n", "has failed"),
        ("200 OK\r\n\r\n<html>", "not a schema"),
        ("200 OK\r\n\r\n{\"schema\":\"{\"}", "invalid Avro schema"),
        ("200 OK\r\n\r\n{\"schema\":\"\",\"schemaType\":\"XSD\"}", "XSD is not supported"),
        (&format!("200 OK\r\n\r\n{}", " ".repeat(9 << 20)), "exceeds 8 MiB"),
        (
            &format!("307 Moved\r\nlocation: {}/schemas/ids/1\r\n\r\n", elsewhere.url),
            "redirects are not followed",
        ),
    ];
    let schemas = connect(&registry.url, "");
    for (id, (response, expected)) in (2..).zip(failures) {
        assert_eq!(describe_order(&schemas, 1).await, decoded_order());
        registry.respond(&format!("/schemas/ids/{id}"), response);
        let described = describe_order(&schemas, id).await;
        assert!(
            described.starts_with(&format!("bytes #{id} ! ")) && described.contains(expected),
            "{described}"
        );
        assert_eq!(at_once(describe_order(&schemas, id)), described);
    }
    assert!(elsewhere.take_requests().is_empty());
}

#[tokio::test]
async fn numbers_that_look_like_ids_cause_few_requests_and_no_label() {
    let registry = start().await;
    let (mut decoder, begun) = (decoder(&connect(&registry.url, ""), "auto"), Clock::system().now());
    for number in 0..2000_i64 {
        let record =
            NewRecord { key: Some((number << 24).to_be_bytes().into()), ..valued(framed(1, ORDER_BYTES)) };
        let described =
            decode(&mut decoder, &record, |record| [describe(&record.key), describe(&record.value)]).await;
        assert_eq!(described, ["bytes".to_owned(), decoded_order()]);
    }
    let seconds = Clock::system().now().since(begun).as_secs() as usize;
    assert!(registry.take_requests().len() <= 2 * (34 + seconds));
}

#[tokio::test]
async fn a_hanging_registry_costs_one_wait_and_is_used_again_after_it() {
    let (registry, clock) = (start().await, Clock::system());
    let schemas = connect(&registry.url, "schema.registry.http.read.timeout.ms=300");
    let mut decoder = decoder(&schemas, "auto");
    registry.set_hanging(true);
    let expected =
        format!("! the schema registry {} is unavailable: no response within 300 ms", registry.url);
    let begun = clock.now();
    for id in 1..100 {
        assert_eq!(
            describe_value(&mut decoder, &framed(id, ORDER_BYTES)).await,
            format!("bytes #{id} {expected}")
        );
    }
    assert!(registry.take_requests().len() as u64 <= 1 + clock.now().since(begun).as_secs());
    registry.set_hanging(false);
    let recovery = async {
        while describe_value(&mut decoder, &framed(1, ORDER_BYTES)).await != decoded_order() {
            clock.sleep(Duration::from_millis(20)).await;
        }
    };
    clock.timeout(Duration::from_secs(60), recovery).await.unwrap();
}

#[tokio::test]
async fn an_overloaded_server_is_retried_and_a_failed_one_is_replaced() {
    let (failed, registry) = (MockRegistry::start(None).await, MockRegistry::start(None).await);
    failed.respond("/schemas/ids/1", "503 Unavailable\r\n\r\n");
    registry.respond("/schemas/ids/1", "429 Too Many Requests\r\nretry-after: 0\r\n\r\n");
    registry.add("/schemas/ids/1", &json!({ "schema": ORDER }));
    // Karapace finds an id only in its own subjects.
    registry.respond("/schemas/ids/2?subject=orders-value", "404 Not Found\r\n\r\n");
    registry.add("/schemas/ids/2", &json!({ "schema": ORDER }));
    let schemas = connect(&format!("{}, {}", failed.url, registry.url), "");
    assert_eq!(describe_order(&schemas, 1).await, decoded_order());
    assert_eq!(describe_order(&schemas, 2).await, format!("avro #2 {ORDER_JSON}"));
    assert_eq!([failed, registry].map(|server| server.take_requests().len()), [2, 4]);
}

#[tokio::test]
async fn each_login_is_sent_and_never_shown() {
    let (registry, provider) = (start().await, MockRegistry::start(None).await);
    provider.add("/token", &json!({"access_token": "issued", "expires_in": 3600}));
    registry.respond("/schemas/ids/2", "401 Unauthorized\r\n\r\n");
    let (url, basic) = (registry.url.as_str(), "authorization: Basic YUBiOmh1c2grLw==");
    let oauth = format!(
        "bearer.auth.issuer.endpoint.url={}/token bearer.auth.client.id=a bearer.auth.client.secret=hush",
        provider.url
    );
    for (url, file, expected) in [
        (url.replace("//", "//a%40b:hush+/@").as_str(), "", basic),
        (url, "basic.auth.credentials.source=USER_INFO basic.auth.user.info=a@b:hush+/", basic),
        (url, "schema.registry.basic.auth.user.info=a@b:hush+/", basic),
        (url, "basic.auth.credentials.source=SASL_INHERIT sasl.username=a@b sasl.password=hush+/", basic),
        (url, "bearer.auth.token=hush", "authorization: Bearer hush"),
        (url, "bearer.auth.token=hush bearer.auth.logical.cluster=lsrc-ä", "target-sr-cluster: lsrc-ä"),
        (url, &oauth, "authorization: Bearer issued"),
    ] {
        let schemas = connect(url, file);
        assert_eq!(describe_order(&schemas, 1).await, decoded_order());
        let rejected = describe_order(&schemas, 2).await;
        assert!(rejected.contains("has rejected the login"), "{rejected}");
        assert!(registry.take_requests().iter().all(|request| request.contains(expected)), "{file}");
        let shown = format!("{rejected} {schemas:?} {:?}", config(Some(url), file));
        assert!(!shown.contains("hush") && !shown.contains("YUBi"), "{shown}");
    }
    assert_eq!(provider.take_requests().len(), 1);
}

#[test]
fn an_invalid_setting_is_named_without_its_value() {
    assert!(config(None, "basic.auth.user.info=a:hush").unwrap().is_none());
    for (file, expected) in [
        ("schema.registry.url=a:hush@registry:8081", "invalid URL"),
        ("url=http://a:hush", "invalid URL"),
        ("url=http://a/?hush", "invalid URL"),
        ("url=http://a basic.auth.user.info=hush", "not USER:PASSWORD"),
        ("url=http://a basic.auth.credentials.source=USER_INFO", "basic.auth.user.info: not set"),
        ("url=http://a:hush@a bearer.auth.token=hush", "a basic and a bearer login"),
        ("url=http://a bearer.auth.token=hushé", "bearer.auth.token"),
        ("url=http://a bearer.auth.credentials.source=CUSTOM", "use STATIC_TOKEN"),
        ("url=http://a bearer.auth.issuer.endpoint.url=http://b", "bearer.auth.client.id: not set"),
        ("url=https://a schema.registry.ssl.ca.pem=hush", "schema.registry.ssl.ca.pem"),
    ] {
        let error = config(None, file).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hush"), "{file}: {error}");
    }
}

#[tokio::test]
async fn tls_verifies_the_server_and_presents_the_clients_certificate() {
    let (directory, validity) = (tempfile::tempdir().unwrap(), Validity::days(1));
    let authority = Authority::generate("ca", validity).unwrap();
    let save = |name: &str, text: &str| {
        std::fs::write(directory.path().join(name), text).unwrap();
        directory.path().join(name).display().to_string()
    };
    let ca = save("ca", &authority.pem().certificate);
    let other_ca = save("other", &Authority::generate("other", validity).unwrap().pem().certificate);
    let node =
        save("node", authority.issue_node("node", &["127.0.0.1"], validity).unwrap().key_store().expose());
    let user = save("user", authority.issue_user("user", validity).unwrap().key_store().expose());
    let server = [
        ("ssl.keystore.location", &*node),
        ("ssl.truststore.location", &ca),
        ("ssl.client.auth", "required"),
    ];
    let acceptor = Acceptor::read(&server.into_iter().collect(), Authentication::Certificate).unwrap();
    let registry = MockRegistry::start(Some(acceptor)).await;
    registry.add("/schemas/ids/1", &json!({ "schema": ORDER }));
    let java = |ca| {
        format!("schema.registry.ssl.truststore.location={ca} schema.registry.ssl.keystore.location={user}")
    };
    for (file, is_accepted) in [
        (format!("{} ssl.truststore.location={other_ca}", java(&ca)), true),
        (format!("ssl.ca.location={ca} ssl.certificate.location={user} ssl.key.location={user}"), true),
        (java(&other_ca), false),
        (
            format!(
                "security.protocol=SSL ssl.keystore.location={user} schema.registry.ssl.ca.location={ca}"
            ),
            false,
        ),
    ] {
        let described = describe_order(&connect(&registry.url, &file), 1).await;
        assert!(
            if is_accepted { described == decoded_order() } else { described.contains("unavailable") },
            "{described}"
        );
    }
}

#[tokio::test]
async fn a_number_keeps_its_branch_in_a_schema_that_reorders_the_union() {
    let registry = MockRegistry::start(None).await;
    registry.add("/schemas/ids/1", &json!({ "schema": r#"["int","long"]"# }));
    registry.add("/subjects/copy-value/versions/latest", &json!({ "id": 2, "schema": r#"["long","int"]"# }));
    let (schemas, record) = (connect(&registry.url, ""), valued(framed(1, &[2, 14])));
    let line = decode(&mut decoder(&schemas, "auto"), &record, |record| record.json_line()).await;
    let read = schemas.line_reader("copy", &Format::Auto, &Format::REGISTRY).read(line.as_bytes()).await;
    assert_eq!(read.unwrap().unwrap().record.value, Some(framed(2, &[0, 14])));
}
