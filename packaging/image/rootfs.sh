#!/bin/sh
# Usage: packaging/image/rootfs.sh STATIC_BINARY LAYER
# Writes the files of the image to the tar archive LAYER, for build.sh and the Dockerfile. It needs no root.
set -eu
umask 022

root=$(cd "$(dirname "$0")/../.." && pwd)
layer=$2
# The user of Kafka's image has this id, so files that are mounted for it stay readable.
user=1000
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT

archive() {
    tar --file "$layer" --directory "$tree" --format=ustar --sort=name --numeric-owner \
        --mtime="@${SOURCE_DATE_EPOCH:-0}" "$@"
}

install -D --strip "$1" "$tree/usr/bin/quorate"
install -D -m 644 -t "$tree/usr/share/doc/quorate" "$root/LICENSE"
mkdir -p "$tree/etc/ssl/certs" "$tree/etc/kafka/secrets" "$tree/mnt/shared/config" "$tree/var/lib/kafka"
mkdir -m 1777 "$tree/tmp"
# Only the public CAs of the package ca-certificates: the bundle in /etc also has the private ones of this machine.
LC_ALL=C sh -c 'cat /usr/share/ca-certificates/mozilla/*.crt' >"$tree/etc/ssl/certs/ca-certificates.crt"
printf '%s\n' root:x:0:0::/:/sbin/nologin "quorate:x:$user:$user::/tmp:/sbin/nologin" >"$tree/etc/passwd"
printf '%s\n' root:x:0: "quorate:x:$user:" >"$tree/etc/group"
archive --create --owner=0 --group=0 etc mnt tmp usr var

# The default of log.dirs, and the values that are common with Kafka's image. A new volume inherits owner and mode. An
# engine that runs the image as another user gives it the group 0.
for directory in var/lib/quorate var/lib/kafka/data tmp/kafka-logs tmp/kraft-combined-logs; do
    mkdir -m 775 "$tree/$directory"
    archive --append --owner="$user" --group=0 "$directory"
done
