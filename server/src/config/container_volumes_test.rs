//! The selection of a container's log directory and file among its volumes.

use quorate_consensus::runtime::Rng;

use super::{
    container,
    container_test::{Container, ID, OWN_DATA, environment},
};

const NAMED: &str = "/var/lib/docker/volumes/data/_data";

#[test]
fn a_volume_at_a_default_of_kafka_holds_the_data() {
    for (point, dir) in [
        ("/var/lib/quorate", "/var/lib/quorate"),
        ("/var/lib/kafka/data", "/var/lib/kafka/data"),
        ("/var/lib/kafka", "/var/lib/kafka/quorate"),
        ("/bitnami", "/bitnami/kafka/data"),
        ("/bitnami/kafka", "/bitnami/kafka/data"),
        ("/bitnami/kafka/data", "/bitnami/kafka/data"),
        ("/kafka", "/kafka/data"),
        ("/tmp", "/tmp/kraft-combined-logs"),
        ("/tmp/kafka-logs", "/tmp/kafka-logs"),
        ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
        ("/tmp/kafka-logs-old", "/var/lib/quorate"),
        ("/bitnami/kafka/config", "/var/lib/quorate"),
    ] {
        for source in [NAMED, "/home/a/data", &format!("/var/lib/docker/volumes/{ID}/_data/claims/pvc-1")] {
            assert_eq!(
                Container::with(&[(point, source)]).log_dir("KAFKA_NODE_ID=1"),
                dir,
                "{point} {source}"
            );
        }
    }
}

#[test]
fn a_volume_that_ends_with_the_container_yields_to_a_persistent_one() {
    let of_containerd = format!("/var/lib/containerd/cri/containers/{ID}/volumes/{ID}");
    for source in [&of_containerd, "/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/a", "/"] {
        let container = Container::with(&[("/var/lib/kafka/data", source), ("/var/lib/quorate", "/claim")]);
        assert_eq!(container.log_dir("KAFKA_NODE_ID=1"), "/var/lib/quorate");
    }
    assert_eq!(Container::with(&[("/tmp", "/")]).log_dir(""), "/var/lib/quorate");
    assert_eq!(Container::with(&[("/tmp/kafka-logs", "/")]).log_dir(""), "/tmp/kafka-logs");
}

#[test]
fn the_variables_decide_between_two_persistent_volumes() {
    let container = Container::with(&[("/var/lib/kafka/data", "/a"), ("/var/lib/quorate", "/b")]);
    assert_eq!(container.log_dir(""), "/var/lib/quorate");
    assert_eq!(container.log_dir("KAFKA_NODE_ID=1 QUORATE_SHARDS=1"), "/var/lib/quorate");
    assert_eq!(container.log_dir("KAFKA_NODE_ID=1"), "/var/lib/kafka/data");
    assert!(container.start("").unwrap().1.contains("the volume at /var/lib/kafka/data is not used"));
}

#[test]
fn an_unnamed_volume_of_an_unknown_engine_never_replaces_the_own_one() {
    for (unnamed, named) in [("/run/1/a", "/run/1/b"), ("/run/1/a", "/data")] {
        let container = Container::with(&[
            ("/tmp", unnamed),
            ("/var/lib/kafka/data", unnamed),
            ("/var/lib/quorate", named),
        ]);
        assert_eq!(container.log_dir("KAFKA_NODE_ID=1"), "/var/lib/quorate");
        let restarted = container.write("/var/lib/quorate/meta.properties", OWN_DATA);
        assert!(restarted.start("").unwrap().1.contains("the volume at /var/lib/kafka/data is not used"));
    }
}

#[test]
fn existing_data_wins_and_data_in_two_places_is_an_error() {
    let container =
        Container::with(&[("/bitnami", NAMED)]).write("/var/lib/quorate/meta.properties", OWN_DATA);
    assert_eq!(container.log_dir(""), "/var/lib/quorate");
    assert!(container.start("").unwrap().1.contains("lost with this container"));
    assert!(container.log_dir("KAFKA_LOG_DIRS=/bitnami/a").contains("/var/lib/quorate has the data"));
    let container = container.write("/bitnami/kafka/data/meta.properties", OWN_DATA);
    assert!(container.log_dir("").contains("both /var/lib/quorate and /bitnami/kafka/data"));
    assert_eq!(container.log_dir("KAFKA_LOG_DIRS=/bitnami/kafka/data"), "/bitnami/kafka/data");
}

#[test]
fn the_files_of_kafka_are_an_error_unless_the_node_has_data() {
    for (point, dir, variables) in [
        ("/var/lib/kafka/data", "/var/lib/kafka/data", ""),
        ("/kafka", "/kafka/kafka-logs-4f2a", ""),
        ("/data", "/data", "KAFKA_LOG_DIRS=/data"),
    ] {
        let file = format!("{dir}/meta.properties");
        let container = Container::with(&[(point, NAMED)]).write(&file, "#\r\nversion=0\r\nbroker.id=1\r\n");
        assert!(container.log_dir(variables).contains(&format!("{dir} has the files of Apache Kafka")));
        assert_eq!(
            container.write("/var/lib/quorate/meta.properties", OWN_DATA).log_dir(""),
            "/var/lib/quorate"
        );
    }
}

#[test]
fn any_table_of_mounts_selects_a_known_directory() {
    const PIECES: [&str; 10] = ["1 ", " - ", "/ ", "/bitnami ", "rw ", "ro ", "tmpfs ", "\n", "é", "/_data "];
    let (rng, mut container) = (Rng::seeded(1), Container::with(&[]));
    for _ in 0..50 {
        let piece = |_| PIECES[usize::try_from(rng.below(10)).unwrap()];
        container = container.write("/proc/self/mountinfo", &(0..60).map(piece).collect::<String>());
        assert!(["/var/lib/quorate", "/bitnami/kafka/data"].contains(&&*container.log_dir("")));
    }
}

#[test]
fn a_mounted_file_of_another_image_is_read() {
    let file = "/bitnami/kafka/config/server.properties";
    let found = |mounts: &[(&str, &str)]| {
        let container = Container::with(mounts).write(file, "");
        container::default_file(&environment("QUORATE_CONTAINER=true"), container.0.path())
    };
    assert_eq!((found(&[("/bitnami", NAMED)]), found(&[])), (Some(file.into()), None));
}
