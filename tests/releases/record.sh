#!/bin/sh
# record.sh BINARY NAME: writes NAME.tar.gz with the log directories of three killed nodes of that release.
# tests/tests/clusters/upgrade.rs starts the current build on each archive. Record one before a format changes.
set -eu
quorate=$1
archive="$(cd "$(dirname "$0")" && pwd)/$2.tar.gz"
data=$(mktemp -d)
trap 'rm -rf "$data"' EXIT

client() {
    "$quorate" "$@" --bootstrap-server 127.0.0.1:9592
}

"$quorate" dev --nodes 3 --port 9592 --data-dir "$data/cluster" >"$data/output" &
cluster=$!
until grep -q '^ready' "$data/output"; do
    kill -0 "$cluster"
    sleep 0.1
done
client topic create empty
client topic create written --config retention.ms=-1
seq 1 5 | client produce written
client consume written --group readers
seq 6 10 | client produce written
pkill -KILL -P "$cluster"
kill "$cluster"
wait
(cd "$data/cluster" && tar --create --gzip --owner=0 --group=0 --file "$archive" node-*/data)
