#!/bin/sh
# Usage: packaging/image/test.sh ARCHIVE TOOLS_ARCHIVE [CASE…]
# Runs the images and the compose files in Podman, without changing this machine. Needs root, and `tests/install.sh testcontainers`.
set -eu

fail() {
    echo "packaging/image/test.sh: $*" >&2
    exit 1
}

print_logs() {
    for container in $(podman ps --all --format '{{.Names}}'); do
        echo "the log of $container:"
        podman logs --tail 30 "$container"
    done
}

# eventually COMMAND…
eventually() {
    deadline=$(($(date +%s) + 120))
    until output=$("$@" 2>&1); do
        [ "$(date +%s)" -lt "$deadline" ] || fail "$* still fails: $output"
        sleep 0.5
    done
}

# start NAME OPTION…
start() {
    podman run --detach --name "$@" quorate >/dev/null
}

# wait_until_healthy CONTAINER…
wait_until_healthy() {
    for container; do
        eventually podman healthcheck run "$container"
    done
}

# stop CONTAINER [EXIT_CODE]
stop() {
    podman stop --time 60 "$1" >/dev/null
    [ "$(podman inspect --format '{{.State.ExitCode}}' "$1")" = "${2:-0}" ] || fail "SIGTERM has not shut $1 down"
}

# produce VALUE [OPTION…]: the client runs outside of the containers, and connects to their published ports.
produce() {
    "$binary" produce records --timeout 60 --value "$@" >/dev/null
}

# consumes VALUES [OPTION…]
consumes() {
    expected=$1
    shift
    found=$("$binary" consume records --timeout 60 "$@" | xargs)
    [ "$found" = "$expected" ] || fail "the records are '$found' instead of '$expected'"
}

# get PORT/PATH
get() {
    curl --silent --fail --noproxy '*' --max-time 60 "http://localhost:$1"
}

archive_is_small_and_reproducible() {
    [ "$(wc -c <"$archive")" -lt 29000000 ] || fail "the archive has 29 MB or more"
    created=$(podman image inspect --format '{{.Created.Unix}}' quorate)
    (umask 077 && SOURCE_DATE_EPOCH=$created "$root/packaging/image/build.sh" "$binary" again.tar)
    cmp "$archive" again.tar
    grep -q 'BEGIN CERTIFICATE' rootfs/etc/ssl/certs/ca-certificates.crt || fail "the image trusts no CA"
}

# The files of the archive replace the stage that compiles, whose base image needs a registry.
dockerfile_has_the_same_configuration() {
    mkdir context
    cp -a rootfs tools context
    { printf 'FROM scratch AS build\nCOPY . /\n' && sed -n '/^FROM scratch/,$p' "$root/Dockerfile"; } >context/Dockerfile
    podman build --quiet --format docker --layers=false --tag built context >/dev/null
    podman build --quiet --format docker --layers=false --tag built:tools --target tools context >/dev/null
    for image in quorate built quorate:tools built:tools; do
        podman image inspect "$image" | jq --sort-keys '.[0] | {Config, Healthcheck}
            | del(.Config.Labels["io.buildah.version", "org.opencontainers.image.version"])' >"$image.json"
    done
    diff quorate.json built.json
    diff quorate:tools.json built:tools.json
}

single_node_keeps_its_data_in_the_volume() {
    start first -p 9092:9092 -p 9644:9644 -v data:/var/lib/quorate
    wait_until_healthy first
    status=/proc/$(podman inspect --format '{{.State.Pid}}' first)/status
    [ "$(awk '/^(Name|Uid|NSpid):/ { print $NF }' "$status" | xargs)" = "quorate 1000 1" ] ||
        fail "the node is not process 1 of the image's user: $(cat "$status")"
    get 9644/readyz >/dev/null || fail "a probe from outside fails"
    ! get 9644/topics || fail "the console is on by default"
    produce one
    consumes one --group readers
    stop first

    start second -p 9092:9092 -p 9644:9644 -v data:/var/lib/quorate --read-only --cap-drop all -e QUORATE_CONSOLE_ENABLE=true
    wait_until_healthy second
    podman exec second quorate produce records --value two >/dev/null
    consumes "one two"
    consumes two --group readers
    get 9644/topics | grep -q 'name=records' || fail "the console does not show the topic"
}

command_ends_on_a_signal_as_process_1() {
    start node -p 9092:9092
    produce one
    podman run --detach --name reader --network host quorate consume records --follow >/dev/null
    eventually sh -c 'podman logs reader | grep -x one'
    stop reader 143
}

# reports CONTAINER TEXT
reports() {
    podman exec "$1" quorate health 2>&1 | grep "$2"
}

health_check_reports_the_node_of_its_own_container() {
    start ready --user 4711:0 -e QUORATE_HTTP_LISTENER=none
    start waiting --network container:ready -e KAFKA_NODE_ID=2 -e KAFKA_LISTENERS=PLAINTEXT://:7092,CONTROLLER://:7093 \
        -e KAFKA_CONTROLLER_QUORUM_VOTERS=2@localhost:7093,3@localhost:7094
    wait_until_healthy ready
    eventually reports waiting "not ready"
    ! podman healthcheck run waiting >/dev/null || fail "a node without a quorum is healthy"
    kill -STOP "$(podman inspect --format '{{.State.Pid}}' ready)"
    reports ready "timed out" >/dev/null || fail "a blocked node is not reported"
    stop waiting
    podman rm waiting >/dev/null
}

# Kafka's examples have such listeners and such a log directory. Compose passes unnamed volumes to a recreated container.
environment_of_kafka_keeps_its_data() {
    set -- --hostname kafka -p 9092:9092 -e CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qg -e KAFKA_NODE_ID=5 \
        -e KAFKA_CONTROLLER_QUORUM_VOTERS=5@kafka:7093 -e KAFKA_LOG_DIRS=/tmp/kraft-combined-logs \
        -e KAFKA_LISTENERS=CONTROLLER://:7093,OUTSIDE://:9092,PLAINTEXT://:7092 \
        -e KAFKA_ADVERTISED_LISTENERS=OUTSIDE://localhost:9092,PLAINTEXT://kafka:7092
    start first "$@"
    produce one
    stop first
    start second --volumes-from first "$@"
    wait_until_healthy second
    consumes one
}

volume_at_the_default_of_kafka_keeps_the_data() {
    start first -p 9092:9092 -v kafka:/tmp/kafka-logs
    produce one
    stop first
    start second -p 9092:9092 -v kafka:/tmp/kafka-logs
    wait_until_healthy second
    consumes one
}

mounted_file_secures_a_node() {
    "$binary" secure --nodes localhost secured --override log.dirs=/var/lib/kafka/data \
        --override quorate.audit.log.file=/var/lib/kafka/data/audit.log >/dev/null
    set -- -p 9092:9092 -v "$PWD/secured/node-1:/mnt/shared/config:ro" \
        -e KAFKA_LISTENERS=CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9095,MUTUAL://:9098 \
        -e QUORATE_HTTP_LISTENER=0.0.0.0:8443 -e QUORATE_HTTP_SSL_ENABLE=true -e KAFKA_LISTENER_NAME_HTTP_SSL_CLIENT_AUTH=required
    chmod 700 secured/node-1
    podman run --rm "$@" quorate server --check 2>&1 | grep -q "Permission denied" || fail "an unreadable file is ignored"
    chown -R 1000 secured/node-1
    start secured "$@"
    wait_until_healthy secured
    produce one --command-config secured/users/admin/client.properties
    consumes one --command-config secured/users/admin/client.properties
}

# compose_up FILE
compose_up() {
    podman-compose --project-name "$1" --file "$root/packaging/compose/$1.yaml" up --detach --no-build >compose.log 2>&1 ||
        fail "$(cat compose.log)"
    wait_until_healthy "$1_node-1_1" "$1_node-2_1" "$1_node-3_1"
}

# cluster_serves FILE BACKEND
cluster_serves() {
    compose_up "$1"
    produce one
    for port in 9644 9645 9646; do
        [ "$(get $port/readyz | jq -r .backend)" = "$2" ] || fail "the backend is not $2"
        get $port/topics | grep -q 'name=records' || fail "the console on port $port does not show the topic"
        get "$port/record?topic=records&partition=0&offset=0" | grep -qw one || fail "the console on port $port cannot fetch"
    done
    stop "$1_node-1_1"
    produce two --bootstrap localhost:9102

    podman rm --all --force >/dev/null
    compose_up "$1"
    consumes "one two" --bootstrap localhost:9112 --group readers
}

compose_file_runs_on_raft() {
    cluster_serves raft raftrs
}

# The base of etcd's image needs a registry, so the image is made of Debian's binary and its libraries.
compose_file_runs_on_etcd() {
    install -D -t etcd/usr/bin "$root/.deps/etcd-floor/usr/bin/etcd"
    ldd etcd/usr/bin/etcd | grep -o '/[^ ]*' | xargs cp --parents -t etcd
    tar --create --directory etcd . | podman import --quiet - quorate-etcd >/dev/null
    cluster_serves etcd etcd
}

root=$(cd "$(dirname "$0")/../.." && pwd)
if [ "${1:-}" != --isolated ]; then
    for archive in "${1:-}" "${2:-}"; do
        [ -f "$archive" ] || fail "there is no image '$archive': run 'make package'"
    done
    [ "$(id -u)" = 0 ] || fail "namespaces need root: run 'make package-test'"
    for package in aardvark-dns crun curl iptables jq netavark podman podman-compose; do
        PATH=$PATH:/usr/lib/podman command -v "$package" >/dev/null || fail "run 'apt-get install $package' first"
    done
    exec "$root/packaging/image/isolate.sh" "$0" --isolated "$@"
fi

# shellcheck source=/dev/null
. "$root/packaging/image/tools/tests.sh"
archive=$(realpath "$2")
tools_archive=$(realpath "$3")
shift 3
[ $# != 0 ] || set -- archive_is_small_and_reproducible dockerfile_has_the_same_configuration \
    single_node_keeps_its_data_in_the_volume health_check_reports_the_node_of_its_own_container \
    environment_of_kafka_keeps_its_data volume_at_the_default_of_kafka_keeps_the_data command_ends_on_a_signal_as_process_1 \
    mounted_file_secures_a_node compose_file_runs_on_raft compose_file_runs_on_etcd \
    tools_archive_is_small_and_reproducible tools_run_programs_and_commands tools_probe_ports_and_brokers \
    tools_start_as_each_image_does tools_run_edited_steps tools_evaluate_the_variables_of_wurstmeister \
    tools_ignore_no_command_and_no_file tools_announce_no_start_without_a_quorum testcontainers_start_the_image
cd "$TMPDIR"

# Both manifests are loaded: that of OCI for the files, and Docker's to run, because Podman 4 reads a health check only there.
podman load --quiet --input "$archive" >/dev/null
cp -a "$(podman image mount quorate)" rootfs
binary=$PWD/rootfs/usr/bin/quorate
podman rmi --force quorate >/dev/null
podman pull --quiet "docker-archive:$archive" >/dev/null
podman pull --quiet "docker-archive:$tools_archive" >/dev/null
cp -a "$(podman image mount quorate:tools)" tools

failed=
for case; do
    # The shell ignores `set -e` in a condition, so the case runs in the background.
    "$case" &
    if wait $!; then
        echo "ok: $case"
    else
        print_logs
        failed="$failed $case"
    fi
    podman rm --all --force --time 0 >/dev/null
done
[ -z "$failed" ] || fail "these cases have failed:$failed"
