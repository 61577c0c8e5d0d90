//! Generates `docs/protocol.md` from the table that dispatches requests.

use quorate_core::{
    handler::{self, APIS},
    protocol::apis::{Api, ListenerPurposes},
};
use quorate_tests::generated::assert_current;

const INTRODUCTION: &str = "\
# Protocol

<!-- Generated from the declarations of the APIs by tests/tests/protocol_page.rs. -->

Quorate serves the APIs below in every version that is stable in Apache Kafka 4.4. It does not serve the APIs that only KRaft's
own nodes use, such as Vote and FetchSnapshot. [Differences from Kafka](differences.md) lists the responses that differ.

- An unsupported API or version closes the connection. Only ApiVersions returns `UNSUPPORTED_VERSION` instead.
- As in Kafka, Produce is advertised from version 0. Otherwise librdkafka before 2.11 would not compress.
- Only nodes with an [authorizer](acls.md) check permissions. Without one, the ACL APIs return `SECURITY_DISABLED`.
- Tools with `--bootstrap-controller` (KIP-919) can use the APIs of the controller listener.

## For clients and tools
";

const INTERNAL: &str = "\
## For nodes, the `quorate` command and the console

These APIs are not advertised. Quorate nodes and Kafka nodes cannot form one cluster.
";

#[test]
fn the_protocol_page_is_current() {
    assert_current("docs/protocol.md", &[INTRODUCTION, &table(true), INTERNAL, &table(false)].join("\n"));
}

fn table(advertised: bool) -> String {
    let rows: String = APIS.iter().filter(|api| api.advertised == advertised).map(row).collect();
    format!("| key | API | versions | listeners | permission |\n|--:|---|---|---|---|\n{rows}")
}

fn row(api: &Api) -> String {
    let capitalized = |word: &str| word[..1].to_owned() + &word[1..].to_lowercase();
    let name: String = api.key.to_string().split('_').map(capitalized).collect();
    let versions =
        if api.min == api.max { api.min.to_string() } else { format!("{}–{}", api.min, api.max) };
    let purposes = [
        (ListenerPurposes::CLIENTS, "client"),
        (ListenerPurposes::INTER_BROKER, "inter-broker"),
        (ListenerPurposes::CONTROLLER, "controller"),
    ];
    let served = purposes.into_iter().filter(|(purpose, _)| api.listeners.intersects(*purpose));
    let listeners: Vec<&str> = served.map(|(_, name)| name).collect();
    let permission = handler::permission(api.key).expect("the API is served");
    format!("| {} | {name} | {versions} | {} | {permission} |\n", api.key.0, listeners.join(", "))
}
