# shellcheck shell=sh disable=SC2016,SC2154 # Quoted commands run in a container, and ../test.sh sets the variables.
# The cases of ../test.sh for the image quorate:tools.

# start_tools NAME OPTION… quorate:tools [COMMAND…]
start_tools() {
    podman run --detach --name "$@" >/dev/null
}

# logs CONTAINER PATTERN
logs() {
    podman logs "$1" 2>&1 | grep "$2"
}

# in_shell CONTAINER SCRIPT
in_shell() {
    podman exec "$1" sh -ec "$2" || fail "this has failed in $1: $2"
}

tools_archive_is_small_and_reproducible() {
    [ "$(wc -c <"$tools_archive")" -lt 31000000 ] || fail "the archive has 31 MB or more"
    created=$(podman image inspect --format '{{.Created.Unix}}' quorate:tools)
    (umask 077 && SOURCE_DATE_EPOCH=$created "$root/packaging/image/build.sh" "$binary" again.tar tools)
    cmp "$tools_archive" again.tar
    grep -q 'busybox (= .*glibc (= ' tools/usr/share/doc/SOURCES || fail "the image does not name the source of BusyBox"
}

tools_run_programs_and_commands() {
    [ "$(podman run --rm quorate:tools --version)" = "$("$binary" --version)" ] || fail "a flag does not reach quorate"
    [ "$(podman run --rm quorate:tools id -un)" = appuser ] || fail "the user is not that of Kafka's images"
    podman run --rm quorate:tools kafka-run-class 2>&1 | grep -q 'not found' || fail "an unknown program is not reported"
    for command in $("$binary" --help | sed -n '/^Commands:/,/^$/s/^  \([a-z-]*\) .*/\1/p'); do
        [ ! -L "tools/usr/bin/$command" ] || fail "a program hides the command $command"
    done
    start_tools node quorate:tools server
    eventually podman exec node quorate health
    podman run --rm --network container:node quorate:tools topic create orders >/dev/null
    in_shell node 'for script in kafka-topics{,.sh} {/usr,}/bin/kafka-topics {/opt,./opt,/opt/bitnami}/kafka/bin/kafka-topics.sh; do
        $script --bootstrap-server localhost:9092 --list | grep -qx orders
    done'
    stop node
}

tools_probe_ports_and_brokers() {
    start_tools node --hostname kafka quorate:tools
    eventually logs node 'Kafka Server started'
    in_shell node 'quorate health; wget -q -O - localhost:9644/readyz; : </dev/tcp/kafka/9092
        nc -z localhost 9092; nc -zvw1 kafka 9092 2>&1 | grep succeeded; nc kafka 9092 -w 1 -z
        timeout 10s nc -z kafka 9092; env A=b sh -c "nc -z kafka 9092"; echo 9092 | xargs nc -z kafka
        printf "GET /livez HTTP/1.0\r\n\r\n" | nc -w 5 localhost 9644 >/dev/null
        cub kafka-ready -b kafka:9092 1 30; ub kafka-ready 1 30 --bootstrap-servers=kafka:9092; dub wait kafka 9092 30' >/dev/null
    for probe in 'nc -z kafka 9' 'nc -vz kafka 9' 'cub kafka-ready -b kafka:9092 2 1' 'cub kafka-ready -b kafka:9 1 1'; do
        ! podman exec node sh -c "$probe" 2>/dev/null || fail "$probe succeeds"
    done
    eventually podman exec node sh -c '! ps -o stat,comm | grep -w "timeout\|busybox"'
}

# serves_after START_COMMAND [OPTION…]
serves_after() {
    start_command=$1
    shift
    start_tools node -p 9092:9092 "$@" --entrypoint sh quorate:tools -c "$start_command"
    eventually logs node 'Transitioning from RECOVERY to RUNNING'
    podman exec node quorate health >/dev/null || fail "the node has announced its start before it is ready"
    produce one
}

tools_start_as_each_image_does() {
    for command in '/etc/kafka/docker/run KAFKA_NODE_ID=3' 'kafka-server-start.sh /opt/kafka/config/kraft/server.properties' \
        'exec /entrypoint.sh /run.sh' 'cd /opt/bitnami/scripts/kafka && ./setup.sh && ./entrypoint.sh ./run.sh'; do
        serves_after "$command" --user 1001:0 --read-only
        stop node
        podman rm node >/dev/null
    done
    serves_after 'kafka-server-start -daemon /etc/kafka/server.properties && sleep infinity'
}

tools_run_edited_steps() {
    serves_after 'cd /etc/confluent/docker && sed -i /KAFKA_ZOOKEEPER_CONNECT/d configure &&
        echo "echo num.partitions=4 >>/etc/kafka/kafka.properties" >>configure &&
        echo "kafka-storage format -g -t $(kafka-storage random-uuid) -c /etc/kafka/kafka.properties \
            --add-scram SCRAM-SHA-512=[name=alice,password=secret]" >>ensure && ./run'
    in_shell node 'quorate user list | grep alice
        kafka-topics --bootstrap-server localhost:9092 --describe --topic records | grep "PartitionCount: 4"' >/dev/null
    stop node

    mkdir -p mounted && touch mounted/server.properties
    podman run --rm -v "$PWD/mounted:/mnt/shared/config" quorate:tools \
        sh -c 'echo >>/opt/kafka/config/server.properties; /run.sh' 2>&1 | grep -q 'merge them' || fail "a file is ignored"
}

tools_evaluate_the_variables_of_wurstmeister() {
    serves_after start-kafka.sh -e 'KAFKA_CREATE_TOPICS=plain:2:1, compacted:1:1:compact' -e 'BROKER_ID_COMMAND=expr 6 + 1' \
        -e 'HOSTNAME_COMMAND=echo localhost' -e KAFKA_INTER_BROKER_LISTENER_NAME=INSIDE \
        --hostname kafka -e KAFKA_LISTENERS=OUTSIDE://:9092,INSIDE://kafka:19092 \
        -e 'KAFKA_ADVERTISED_LISTENERS=OUTSIDE://_{HOSTNAME_COMMAND}:9092,INSIDE://kafka:19092'
    eventually logs node 'Created topic compacted'
    in_shell node 'kafka-topics.sh --bootstrap-server localhost:9092 --describe >topics
        grep "plain.*Partition: 1.*Leader: 7" topics; grep "compacted.*cleanup.policy=compact" topics' >/dev/null
    stop node
}

# refuses TEXT OPTION…
refuses() {
    text=$1
    shift
    ! podman run --rm --timeout 30 "$@" quorate:tools >refusal 2>&1 || fail "the node ignores $*"
    grep -q "$text" refusal || fail "the node does not report '$text' for $*: $(cat refusal)"
}

tools_ignore_no_command_and_no_file() {
    refuses 'VOTERS_COMMAND has failed' -e 'KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND=echo 1@localhost:9093; false'
    refuses 'HOSTNAME_COMMAND has failed' -e 'HOSTNAME_COMMAND=docker info | cut -d " " -f 2'
    mkdir -p init
    echo num.partitions=many >init/server.properties
    echo 'echo num.partitions=many >>"$KAFKA_CONF_FILE"' >init/edit.sh
    refuses num.partitions -v "$PWD/init/server.properties:/etc/kafka/docker/server.properties"
    refuses num.partitions -v "$PWD/init:/docker-entrypoint-initdb.d"
    refuses num.partitions -e 'CUSTOM_INIT_SCRIPT=echo num.partitions=many >>$KAFKA_HOME/config/server.properties'
}

tools_announce_no_start_without_a_quorum() {
    start_tools node -e KAFKA_NODE_ID=1 -e KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9093,2@localhost:7093 quorate:tools
    eventually logs node 'not ready'
    ! logs node 'started (\|to RUNNING' || fail "a node without a quorum has announced its start"
}

testcontainers_start_the_image() (
    [ -d "$root/.deps/testcontainers" ] || fail "run 'tests/install.sh testcontainers' first"
    export DOCKER_HOST="unix://$TMPDIR/podman.sock" HOME="$TMPDIR" TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CHECKS_DISABLE=true
    export TESTCONTAINERS_HOST_OVERRIDE=localhost
    podman system service --time 0 "$DOCKER_HOST" 2>service.log &
    service=$!
    trap 'kill $service' EXIT
    eventually test -S podman.sock
    podman tag quorate:tools quorate:8.0.0
    "$root/.deps/bin/quorate-testcontainers"
    java -XX:TieredStopAtLevel=1 -Duser.home="$HOME" -cp "$root/.deps/testcontainers:$root/.deps/testcontainers/*" Modules
)
