#!/bin/sh
# Installs each package in target/dist, and runs a node and a cluster from it. Needs root and Debian with systemd installed.
# Each case runs in its own mount, network and PID namespaces, so no file, user, port or process remains on the host.
set -eu

fail() {
    echo "packaging/test.sh: $*" >&2
    exit 1
}

# serves COMMAND…: starts a node, writes and reads a record, and shuts the node down.
serves() {
    "$@" 2>"$scratch/log" &
    node=$!
    "$binary" produce packaged --value "from $node" --timeout 60 || fail "the node has logged: $(cat "$scratch/log")"
    "$binary" consume packaged | grep -qx "from $node" || fail "the record is missing"
    kill -TERM "$node"
    wait "$node" || fail "the controlled shutdown has failed: $(cat "$scratch/log")"
}

# cluster_serves DATA COMMAND…: three nodes keep a record when one of them is killed. DATA is a directory as they see it.
cluster_serves() {
    data=$1 nodes=
    shift
    for id in 1 2 3; do
        "$@" --override "node.id=$id" --override "log.dirs=$data/node-$id" --override "quorate.http.listener=127.0.0.$id:9644" \
            --override "listeners=PLAINTEXT://127.0.0.$id:9092,CONTROLLER://127.0.0.$id:9093" \
            --override controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.2:9093,3@127.0.0.3:9093 \
            --override default.replication.factor=3 --override min.insync.replicas=2 2>"$scratch/log-$id" &
        nodes="$nodes $!"
    done
    # shellcheck disable=SC2086 # The list has three process ids.
    set -- $nodes
    "$binary" produce replicated --value one --timeout 60 || fail "the nodes have logged: $(cat "$scratch"/log-*)"
    kill -KILL "$1"
    "$binary" produce replicated --value two --timeout 60 -b 127.0.0.2:9092 || fail "the nodes have logged: $(cat "$scratch"/log-*)"
    [ "$("$binary" consume replicated -b 127.0.0.3:9092 | xargs)" = "one two" ] || fail "a record is missing"
    kill -KILL "$2" "$3"
    wait
}

stripped_binary() {
    if readelf --sections "$binary" | grep -qE 'symtab|debug_line'; then
        fail "$binary is not stripped"
    fi
    serves "$binary" server "$root/packaging/server.properties" --override "log.dirs=$scratch/data"
}

# The unpacked directory is the root, so no library of the host is available.
static_tarball() {
    tree=$scratch/static
    mkdir -p "$tree/proc"
    mount -t proc proc "$tree/proc"
    tar --extract --strip-components=1 --directory "$tree" --file "$dist"/*-musl.tar.gz
    serves chroot "$tree" /quorate server /server.properties
    cluster_serves /cluster chroot "$tree" /quorate server /server.properties
    chroot "$tree" /quorate server /server.properties --consensus plugin:/backend.so 2>&1 |
        grep -q "cannot load plugins" || fail "the static binary does not reject a plugin"
}

# Mounts a copy of the host at $system, whose changes are kept in memory.
mount_overlay() {
    system=$scratch/system
    mkdir "$system" "$scratch/upper" "$scratch/work"
    mount -t overlay overlay -o "lowerdir=/,upperdir=$scratch/upper,workdir=$scratch/work" "$system"
    mount -t proc proc "$system/proc"
    mount -t tmpfs tmpfs "$system/run"
    mount --rbind /dev "$system/dev"
}

unit_value() {
    sed -n "s/^$1=//p" "$system/lib/systemd/system/quorate.service"
}

debian_package() {
    mount_overlay
    cp "$dist"/*.deb "$system/run/quorate.deb"
    chroot "$system" dpkg --install /run/quorate.deb
    chroot "$system" systemd-analyze verify --recursive-errors=no quorate.service
    # shellcheck disable=SC2046 # The words of ExecStart are the command and its arguments.
    set -- chroot --userspec="$(unit_value User):$(unit_value Group)" "$system" $(unit_value ExecStart)
    cluster_serves /var/lib/quorate "$@"
    rm -r "$system"/var/lib/quorate/node-?
    serves "$@"

    configuration=$system/etc/quorate/server.properties
    echo broker.rack=edited >>"$configuration"
    chroot "$system" dpkg --install /run/quorate.deb
    grep -q edited "$configuration" || fail "an upgrade has replaced the configuration"

    chroot "$system" dpkg --purge quorate
    [ ! -e "$configuration" ] || fail "the configuration remains after a purge"
    [ -d "$system/var/lib/quorate/packaged-0" ] || fail "a purge has deleted records"
}

root=$(cd "$(dirname "$0")/.." && pwd)
dist=$root/target/dist
[ -e "$dist/SHA256SUMS" ] || fail "there are no packages: run 'make package'"
[ "$(id -u)" = 0 ] || fail "namespaces need root: run 'sudo make package-test'"

if [ "${1:-}" != --isolated ]; then
    scratch=$(mktemp -d)
    trap 'rmdir "$scratch"' EXIT
    (cd "$dist" && sha256sum --check SHA256SUMS)
    failed=
    for package in stripped_binary debian_package static_tarball; do
        if unshare --mount --net --pid --kill-child --mount-proc "$0" --isolated "$scratch" "$package"; then
            echo "ok: $package"
        else
            failed="$failed $package"
        fi
    done
    [ -z "$failed" ] || fail "these cases have failed:$failed"
    exit
fi

scratch=$2
mount -t tmpfs tmpfs "$scratch"
ip link set lo up
binary=$(echo "$dist"/*-linux-gnu)
cd "$scratch"
"$3"
