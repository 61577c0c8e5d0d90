#!/bin/sh
# Usage: packaging/image/isolate.sh COMMAND…
# Runs a command as root with an empty Podman, in namespaces without a route to any other host. No file, port, firewall rule,
# cgroup or process remains. TMPDIR is a directory in memory.
set -eu

if [ "$1" != --isolated ]; then
    scratch=$(mktemp -d)
    trap 'rmdir "$scratch"' EXIT
    trap 'exit 1' INT TERM
    TMPDIR=$scratch unshare --mount --net --ipc --pid --kill-child --mount-proc "$0" --isolated "$@"
    exit
fi
shift

for directory in "$TMPDIR" /run /dev/shm; do
    mount -t tmpfs tmpfs "$directory"
done
for directory in /etc /var/lib /var/cache; do
    mkdir -p "$TMPDIR/upper$directory" "$TMPDIR/work$directory"
    mount -t overlay overlay -o "lowerdir=$directory,upperdir=$TMPDIR/upper$directory,workdir=$TMPDIR/work$directory" "$directory"
done
# crun does not support a mixture of both versions of cgroups.
mount -t tmpfs tmpfs /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
ip link set lo up
rm -f /etc/resolv.conf /etc/hosts
# The address of Podman's own bridge. It would replace one on loopback with public servers.
echo "nameserver 10.88.0.1" >/etc/resolv.conf
echo "127.0.0.1 localhost" >/etc/hosts

# The timers of health checks need systemd.
export DISABLE_HC_SYSTEMD=true
export CONTAINERS_CONF="$TMPDIR/containers.conf" CONTAINERS_STORAGE_CONF="$TMPDIR/storage.conf"
cat >"$CONTAINERS_CONF" <<END
[containers]
cgroups = "disabled"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[network]
default_subnet = "10.88.0.0/16"
network_backend = "netavark"
network_config_dir = "$TMPDIR/networks"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
pull_policy = "never"
runtime = "crun"
END
cat >"$CONTAINERS_STORAGE_CONF" <<END
[storage]
driver = "vfs"
graphroot = "$TMPDIR/storage"
runroot = "/run/storage"
END

# This shell stays process 1, which reaps the monitors of the containers.
"$@" &
wait $!
