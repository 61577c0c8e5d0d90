#!/bin/sh
# Usage: packaging/test-install.sh [OPTION…]
# Installs the last commit from its git URL as the README does, and writes and reads a record on three nodes. The options
# go to `cargo install`, which builds nothing if target/installed has that commit. The nodes use 30 ports from PORT, by default 9692.
set -eu

fail() {
    echo "packaging/test-install.sh: $*" >&2
    exit 1
}

root=$(cd "$(dirname "$0")/.." && pwd)
port=${PORT:-9692}
scratch=$(mktemp -d)
cluster=
trap '[ -z "$cluster" ] || { kill "$cluster"; wait; }; rm -rf "$scratch"' EXIT
cd "$scratch"

# Cargo assumes that no file in its git checkouts changes, so it would install the crates that it has built for another commit.
commit=$(git -C "$root" rev-parse HEAD)
build=$root/target/installed/build
if [ -d "$build" ] && ! grep -qsx "$commit" "$build.commit"; then
    "${CARGO:-cargo}" clean --manifest-path "$root/Cargo.toml" --target-dir "$build" --workspace --release
fi
# Cargo cleans only a directory that it has created itself.
mkdir -p "$root/target/installed"
echo "$commit" >"$build.commit"

# Hides a protoc that this machine may have.
mkdir path
ln -s /bin/false path/protoc
env -u PROTOC PATH="$scratch/path:$PATH" "${CARGO:-cargo}" install --locked --git "file://$root" --rev "$commit" \
    --root "$root/target/installed" --target-dir "$build" "$@" quorate
cp -r "$root/target/installed/bin" .

bin/quorate dev --nodes 3 --port "$port" >log 2>&1 &
cluster=$!
bin/quorate produce installed --value record --timeout 120 -b "127.0.0.1:$port" || fail "the nodes have logged: $(cat log)"
[ "$(bin/quorate consume installed --timeout 120 -b "127.0.0.1:$port")" = record ] || fail "the record is missing"
echo "ok: cargo install --git"
