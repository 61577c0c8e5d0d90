#!/bin/sh
# Installs and starts each package in target/dist. Needs root and Debian with systemd installed.
# It runs in its own mount, network and PID namespaces, so no file, user, port or process remains on the host.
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
    serves chroot --userspec="$(unit_value User):$(unit_value Group)" "$system" $(unit_value ExecStart)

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
    unshare --mount --net --pid --kill-child --mount-proc "$0" --isolated "$scratch"
    exit
fi

scratch=$2
mount -t tmpfs tmpfs "$scratch"
ip link set lo up
binary=$(echo "$dist"/*-linux-gnu)
(cd "$dist" && sha256sum --check SHA256SUMS)
for package in stripped_binary debian_package static_tarball; do
    "$package"
    echo "ok: $package"
done
