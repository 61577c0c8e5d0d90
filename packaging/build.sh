#!/bin/sh
# Usage: packaging/build.sh [GLIBC_BINARY STATIC_BINARY]
# Writes the packages to target/dist. Without arguments it compiles both binaries. cross.sh selects another architecture.
set -eu
umask 022

root=$(cd "$(dirname "$0")/.." && pwd)
dist=$root/target/dist
machine=${CROSS_MACHINE:-$(uname -m)}
glibc_target=$machine-unknown-linux-gnu
static_target=$machine-unknown-linux-musl
# Plugins and the conformance suite need the dynamic loader.
static_features=etcd,openraft,raftrs

fail() {
    echo "packaging/build.sh: $*" >&2
    exit 1
}

# require PROGRAM DEBIAN_PACKAGE
require() {
    command -v "$1" >/dev/null || fail "$1 is missing: run 'apt-get install $2'"
}

# with_static_options COMMAND…: appends the options of cargo for the static binary.
with_static_options() {
    "$@" --target "$static_target" --no-default-features --features "$static_features"
}

compile() (
    cd "$root"
    [ -n "${CROSS_MACHINE:-}" ] || require musl-gcc musl-tools
    require perl perl
    for target in "$glibc_target" "$static_target"; do
        [ -d "$(rustc --print target-libdir --target "$target")" ] || fail "the Rust target is missing: run 'rustup target add $target'"
    done
    cargo build --profile packages --locked --target-dir target --bin quorate ${CROSS_MACHINE:+--target "$glibc_target"}
    with_static_options cargo build --profile packages --locked --target-dir target --bin quorate
)

# copy_documents DIRECTORY
copy_documents() {
    install -D -m 644 -t "$1" README.md ARCHITECTURE.md CONTRIBUTING.md SECURITY.md LICENSE
    install -D -m 644 -t "$1/docs" docs/*.md docs/*.png docs/*.svg
    install -D -m 644 -t "$1/docs/performance" docs/performance/*
}

# copy_monitoring DIRECTORY
copy_monitoring() {
    install -D -m 644 -t "$1/monitoring" packaging/monitoring/*
}

# library_dependencies BINARY: dpkg-shlibdeps runs only in the tree of a source package.
library_dependencies() (
    mkdir "$staging/debian"
    cd "$staging"
    echo "Source: quorate" >debian/control
    # The loader may prefer libraries that belong to no package, such as those of a GCC in /opt.
    directory=/usr/lib/$machine-linux-gnu
    [ -z "${CROSS_MACHINE:-}" ] || directory=/usr/$machine-linux-gnu/lib
    variable=$(dpkg-shlibdeps "-l$directory" -O "$1")
    # The libraries of a cross compiler have names such as libc6:arm64 and libgcc-s1-arm64-cross.
    echo "${variable#shlibs:Depends=}" | sed -E 's/:(arm64|amd64)|-(arm64|amd64)-cross//g'
)

# debian_package STRIPPED_BINARY
debian_package() {
    tree=$staging/deb
    install -D "$1" "$tree/usr/bin/quorate"
    install -D -m 644 -t "$tree/etc/quorate" packaging/server.properties
    install -D -m 644 -t "$tree/lib/systemd/system" packaging/quorate.service
    copy_documents "$tree/usr/share/doc/quorate"
    copy_monitoring "$tree/usr/share/quorate"
    install -m 644 LICENSE "$tree/usr/share/doc/quorate/copyright"

    install -D -t "$tree/DEBIAN" packaging/debian/postinst packaging/debian/prerm packaging/debian/postrm
    install -m 644 -t "$tree/DEBIAN" packaging/debian/conffiles
    (cd "$tree" && find lib usr -type f | sort | xargs md5sum >DEBIAN/md5sums)
    libraries=$(library_dependencies "$tree/usr/bin/quorate")
    sed -e "s/@VERSION@/$version/" \
        -e "s/@ARCHITECTURE@/${DEB_HOST_ARCH:-$(dpkg --print-architecture)}/" \
        -e "s/@SIZE@/$(du -sk --apparent-size "$tree" | cut -f 1)/" \
        -e "s/@LIBRARIES@/$libraries/" \
        packaging/debian/control >"$tree/DEBIAN/control"
    dpkg-deb --root-owner-group --build "$tree" "$dist"
}

# tarball STATIC_BINARY NAME
tarball() {
    tree=$staging/$2
    install -D --strip --strip-program="${CROSS_STRIP:-strip}" "$1" "$tree/quorate"
    install -m 644 -t "$tree" packaging/server.properties packaging/quorate.service
    copy_documents "$tree"
    copy_monitoring "$tree"
    tar --create --gzip --file "$dist/$2.tar.gz" --directory "$staging" \
        --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" "$2"
}

require dpkg-shlibdeps dpkg-dev
require python3 python3
require jq jq
require "${CROSS_ROOT:-}/bin/bash-static" bash-static
[ -d "${CROSS_ROOT:-}/usr/share/doc/busybox-static" ] || fail "the static busybox is missing: run 'apt-get install busybox-static'"
if [ $# = 0 ]; then
    compile
    set -- "$root/target/${CROSS_MACHINE:+$glibc_target/}packages/quorate" "$root/target/$static_target/packages/quorate"
fi
[ $# = 2 ] || fail "expected no arguments, or GLIBC_BINARY STATIC_BINARY"
glibc_binary=$(realpath -e "$1")
static_binary=$(realpath -e "$2")

cd "$root"
# With fixed timestamps, the same binaries result in the same archives.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export SOURCE_DATE_EPOCH
version=$("${CROSS_EMULATOR:-env}" "$glibc_binary" --version)
version=${version#quorate }
name=quorate-$version-$machine-linux
staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
rm -rf "$dist"

install -D --strip --strip-program="${CROSS_STRIP:-strip}" "$glibc_binary" "$dist/$name-gnu"
debian_package "$dist/$name-gnu"
tarball "$static_binary" "$name-musl"
packaging/image/build.sh "$static_binary" "$dist/$name.oci.tar"
packaging/image/build.sh "$static_binary" "$dist/$name-tools.oci.tar" tools
packaging/sbom.py --target "$glibc_target" >"$dist/$name-gnu.cdx.json"
with_static_options packaging/sbom.py >"$dist/$name-musl.cdx.json"
with_static_options env ${CROSS_ROOT:+"DPKG_ADMINDIR=$CROSS_ROOT"} packaging/sbom.py --tools >"$dist/$name-tools.cdx.json"
(cd "$dist" && sha256sum quorate* >SHA256SUMS)
ls -lh "$dist"
