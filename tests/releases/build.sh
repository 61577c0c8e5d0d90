#!/bin/sh
# build.sh COMMIT: builds that release from the git history, unless it is built already, and prints the path of its binary.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
binary=$root/target/releases/quorate-$1

if [ ! -x "$binary" ]; then
    git -C "$root" cat-file -e "$1^{commit}" || {
        echo "tests/releases/build.sh: $1 is not in this clone: run 'git fetch --unshallow'" >&2
        exit 1
    }
    # Outside of this workspace, so that cargo reads none of its files.
    source=$(mktemp -d)
    trap 'rm -rf "$source"' EXIT
    git -C "$root" archive "$1" | tar --extract --directory "$source"
    (cd "$source" && "${CARGO:-cargo}" build --release --locked --target-dir target --bin quorate >&2)
    install -D "$source/target/release/quorate" "$binary"
fi
echo "$binary"
