//! `quorate config`.

use quorate_tests::cluster::Cluster;
use serde_json::json;

use super::succeed;
use crate::json_output::assert_fields;

pub(super) fn check(cluster: &Cluster) {
    let get = |key: &str, flags: &str, value: &str, source: &str| {
        let expected = json!({ "configs": [{ "key": key, "value": value, "source": source }] });
        assert_fields(cluster, &format!("config get {key}{flags}"), expected);
    };
    let key = "log.cleaner.backoff.ms";
    get(key, "", "15000", "default");
    let set = json!({ "resource_type": "cluster", "resource_name": null, "keys": [key] });
    assert_fields(cluster, &format!("config set {key}=1000"), set);
    succeed(
        cluster,
        &format!("config set --broker 1 {key}=2000 max.connections.per.ip.overrides=10.0.0.1:5,10.0.0.2:6"),
        "",
    );
    get(key, " --broker 1", "2000", "broker");
    get(key, "", "1000", "cluster");
    get("max.connections.per.ip.overrides", " --broker 1", "10.0.0.1:5,10.0.0.2:6", "broker");
    assert_fields(
        cluster,
        &format!("config delete {key} typo --broker 1"),
        json!({ "resource_name": "1", "absent_keys": ["typo"] }),
    );
    assert_eq!(succeed(cluster, &format!("config delete {key} --broker 1"), ""), "");
    get(key, " --broker 1", "1000", "cluster");

    assert_fields(
        cluster,
        &format!("config set {key}=3000 log.retention.ms=soon"),
        json!({ "error": "log.retention.ms" }),
    );
    get(key, "", "1000", "cluster");
    assert_fields(cluster, "config get no.such.key", json!({ "error": "quorate config list --all -b " }));
    assert_fields(cluster, "config list --broker 7", json!({ "error": "not among the brokers (1)" }));
    assert_fields(cluster, "config list --topic absent", json!({ "error": "unknown topic" }));

    let secret = json!({ "configs": [{ "value": null, "sensitive": true, "read_only": true }] });
    assert_fields(cluster, "config get delegation.token.secret.key --broker 1", secret);
    let listed = succeed(cluster, "config list --broker 1", "");
    assert!(
        listed.contains("(hidden)") && !listed.contains("secret-of") && !listed.contains("user_alice"),
        "{listed}"
    );

    succeed(cluster, "config set --group tuned share.auto.offset.reset=earliest", "");
    let own = json!({ "configs": [{ "key": "share.auto.offset.reset", "source": "group" }] });
    assert_fields(cluster, "config list --group tuned", own);
    succeed(cluster, "config set --client-metrics app metrics=a.,b. match=client_id=billing-.*", "");
    get("match", " --client-metrics app", "client_id=billing-.*", "subscription");
    let resources =
        json!([{ "resource_name": "tuned" }, { "resource_type": "client_metrics", "resource_name": "app" }]);
    assert_fields(cluster, "config resources", json!({ "resources": resources }));
    succeed(cluster, "config set --logger 1 quorate_core.partition=WARN", "");
    get("quorate_core.partition", " --logger 1", "WARN", "logger");
}
