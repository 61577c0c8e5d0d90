#!/bin/sh
# Installs what the tests need, pinned, into .deps at the root of the checkout (git ignores it), and by apt (Debian)
# what comes as system packages. What is there is used, a step that is done is not done again.
# `tests/install.sh bench` adds librdkafka's own measuring program and MirrorMaker 2, `tests/install.sh librdkafka` its test suite,
# `tests/install.sh clients` further clients, and `tests/install.sh mirror-maker` MirrorMaker 2.
# `tests/install.sh migration` adds the earlier releases of Apache Kafka.
# `tests/install.sh applications NAME…` adds programs of tests/clients/applications.
# `tests/install.sh testcontainers` adds the programs that start the container image with Testcontainers.
# `tests/install.sh apicurio` adds that schema registry.
# `tests/install.sh compose` adds Docker Compose.
# `tests/install.sh power-cuts` adds the programs that create ext4 and XFS.
# `tests/install.sh screenshots` adds the font that the console prefers.
# `tests/install.sh lint` installs only the linters of tests/lint/run.sh and cargo-deny.
# `tests/install.sh helm` installs only Helm, and `tests/install.sh kubernetes` only the programs of tests/kubernetes.
# `tests/install.sh seaweedfs` installs only that S3 server, and `tests/install.sh tiered` adds it and a storage plugin for Apache Kafka.
# `tests/install.sh arm` installs only the C compiler and the emulator for aarch64, and the Python client.
# `tests/install.sh nextest` installs only the test runner, and `tests/install.sh mdbook` only mdBook. Both need only cargo.
set -eu
root=$(cd "$(dirname "$0")/.." && pwd)
deps="$root/.deps"
shared="$deps/librdkafka-shared"
rust_clients="$root/tests/clients/rust/Cargo.toml"
mkdir -p "$deps/bin" "$deps/done"

fail() {
    echo "tests/install.sh: $*" >&2
    exit 1
}

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

# step NAME FILE… : true if NAME is not yet done for the present contents of the files.
step() {
    name=$1
    shift
    mark="$deps/done/$name-$(cat "$@" 2>/dev/null | cksum | tr ' ' '-')"
    [ -e "$mark" ] && return 1
    echo "installing $name"
    rm -f "$deps/done/$name-"*
    return 0
}

# A registry that does not answer is asked again: an installation is no place to give up at the first lost packet.
again() {
    for wait in 2 5 10; do
        "$@" && return 0
        sleep "$wait"
    done
    "$@"
}

# require NAME VERSION COMMAND… : fails unless the first version that the command prints is that one or later.
require() {
    language=$1 least=$2
    shift 2
    found=$("$@" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | head -n 1)
    [ "$(printf '%s\n' "$least" "$found" | sort -V | head -n 1)" = "$least" ] ||
        fail "the tests need $language $least or later in PATH, and found ${found:-none}"
}

# python_packages FOLDER REQUIREMENTS
python_packages() {
    require Python "$(cat "$root/.python-version")" python3 --version
    python3 -m venv "$1"
    again "$1/bin/pip" install -q -r "$2"
}

# node_packages FOLDER [OPTION]
node_packages() {
    require Node.js 26 node --version
    (cd "$1" && shift && again npm ci --no-audit --no-fund --loglevel error "$@")
}

system_packages() {
    missing=
    for pair in kcat:kcat make:make strace:strace openssl:openssl ip:iproute2 faketime:faketime xz:xz-utils perldoc:perl; do
        command -v "${pair%%:*}" >/dev/null 2>&1 || missing="$missing ${pair##*:}"
    done
    command -v "${CHROMIUM:-chromium-headless-shell}" >/dev/null 2>&1 || command -v chromium >/dev/null 2>&1 ||
        missing="$missing chromium-headless-shell fonts-dejavu-core"
    install_missing
}

install_missing() {
    [ -n "$missing" ] || return 0
    echo "installing system packages:$missing"
    again as_root apt-get update -qq
    # shellcheck disable=SC2086
    again as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing
}

python_client() {
    files="$root/tests/clients/python/requirements.txt"
    step python "$files" || return 0
    python_packages "$deps/python" "$files"
    touch "$mark"
}

# The clients of `make clients`, which are not part of every test.
more_clients() {
    shared_librdkafka
    files="$root/tests/clients/python/requirements-more.txt"
    if step python-more "$files"; then
        python_packages "$deps/python" "$files"
        touch "$mark"
    fi
    node_clients
    go_program sarama "$root/tests/clients/sarama" quorate-sarama-client
    go_program kafka-go "$root/tests/clients/kafka-go" quorate-kafka-go-client
    PKG_CONFIG_PATH="$shared/usr/lib/pkgconfig" \
        cargo build -q --locked --manifest-path "$rust_clients" --target-dir "$deps/rust"
}

node_clients() {
    step node "$root"/tests/clients/node/package*.json || return 0
    mkdir -p "$deps/node"
    cp "$root"/tests/clients/node/package*.json "$deps/node/"
    # node-rdkafka is compiled with the headers of the installed Node.js, and linked with the shared librdkafka.
    prefix=$(node -p 'path.resolve(process.execPath, "../..")')
    (
        export BUILD_LIBRDKAFKA=0 CXXFLAGS=-O0 npm_config_nodedir="$prefix"
        export CPATH="$shared/usr/include/librdkafka:$prefix/include" LIBRARY_PATH="$shared/usr/lib"
        node_packages "$deps/node"
    )
    touch "$mark"
}

# Playwright drives the Chromium of the system, and downloads no browser.
playwright() {
    mkdir -p "$deps/console"
    step playwright "$root"/tests/console/package*.json || return 0
    cp "$root"/tests/console/package*.json "$deps/console/"
    node_packages "$deps/console" --ignore-scripts
    touch "$mark"
}

screenshot_font() {
    missing=
    dpkg -s fonts-inter >/dev/null 2>&1 || missing=" fonts-inter"
    install_missing
}

# jars POM FOLDER
jars() {
    require Java 25 javac --version
    require Maven 3.10 mvn --version --quiet
    again mvn -q -B -f "$1" org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory="$2"
}

java_client() {
    pom="$root/tests/clients/java/pom.xml"
    step java "$pom" "$root"/tests/clients/java/*.java || return 0
    rm -rf "$deps/java"
    jars "$pom" "$deps/java/jars"
    javac -cp "$deps/java/jars/*" -d "$deps/java/classes" "$root"/tests/clients/java/*.java
    touch "$mark"
}

# java_program NAME
java_program() {
    pom="$root/tests/clients/$1/pom.xml"
    step "$1" "$pom" || return 0
    rm -rf "${deps:?}/$1"
    jars "$pom" "$deps/$1"
    touch "$mark"
}

# Release 3.3.3 cannot return the Protobuf schemas that confluent-kafka has registered in the format that it requests.
apicurio() {
    version=2.3.1.Final
    step "apicurio-$version" /dev/null || return 0
    rm -rf "$deps/apicurio"
    again mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
        -Dartifact="io.apicurio:apicurio-registry-app:$version:tar.gz:all" -DoutputDirectory="$deps/apicurio"
    (cd "$deps/apicurio" && tar xzf ./*.tar.gz && rm ./*.tar.gz && mv ./*-runner.jar registry.jar)
    touch "$mark"
}

# application NAME : each has its own libraries, because their versions conflict.
application() {
    from="$root/tests/clients/applications/$1"
    to="$deps/applications/$1"
    [ -d "$from" ] || fail "unknown application $1: choose from $(cd "$root/tests/clients/applications" && echo *)"
    if [ "$1" = connect ]; then
        missing=
        command -v curl >/dev/null 2>&1 || missing=" curl"
        ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 || missing="$missing postgresql"
        install_missing
    fi
    step "application-$1" "$from"/* || return 0
    rm -rf "$to"
    if [ -e "$from/pom.xml" ]; then
        jars "$from/pom.xml" "$to"
        find "$from" -name '*.java' -exec javac -Xlint:all -Werror -cp "$to/*" -d "$to" {} +
    else
        # Its version of confluent-kafka has no build for a later Python.
        command -v micromamba >/dev/null 2>&1 || fail "Python 3.13 comes from conda-forge: install micromamba, and put it in PATH"
        again conda_program python 3.13.16 python3.13
        "$deps/bin/python3.13" -m venv "$to"
        again "$to/bin/pip" install -q -r "$from/requirements.txt"
    fi
    touch "$mark"
}

# go_program NAME FOLDER PROGRAM
go_program() {
    step "$1" "$2"/go.mod "$2"/go.sum "$2"/*.go || return 0
    require Go 1.27 go version
    (cd "$2" && again go build -trimpath -o "$deps/bin/$3" .)
    touch "$mark"
}

testcontainers() {
    from="$root/tests/clients/testcontainers"
    go_program testcontainers-go "$from" quorate-testcontainers
    step testcontainers-java "$from/pom.xml" "$from"/*.java || return 0
    rm -rf "$deps/testcontainers"
    jars "$from/pom.xml" "$deps/testcontainers"
    javac -cp "$deps/testcontainers/*" -d "$deps/testcontainers" "$from"/*.java
    touch "$mark"
}

# debian_server NAME PACKAGE… : the version of the Debian release. Unpacked, not installed: installing would start a service.
debian_server() {
    step "$1" /dev/null || return 0
    to="$deps/$1"
    shift
    mkdir -p "$to/debs"
    (cd "$to/debs" && { again apt-get download "$@" ||
        { again as_root apt-get update -qq && again apt-get download "$@"; }; })
    for deb in "$to"/debs/*.deb; do
        dpkg -x "$deb" "$to"
    done
    touch "$mark"
}

# MIT's KDC with its tools, and the GSSAPI plugin of kcat. The names of their libraries depend on the release of Debian.
kerberos() {
    [ ! -e "$deps/kerberos/libraries" ] || return 0
    set -- krb5-kdc krb5-admin-server krb5-user libsasl2-modules-gssapi-mit libverto-libev1
    again as_root apt-get update -qq
    packages=$(apt-get install --simulate --reinstall --no-install-recommends "$@" | awk '$1 == "Inst" { print $2 }')
    # shellcheck disable=SC2046
    debian_server kerberos $(echo "$packages" | grep -E 'krb5|^lib(k5|kadm|kdb|gss|sasl|verto|ev|ss2)')
    (cd "$deps/kerberos" && ln -s usr/lib/*-linux-gnu libraries)
}

# librdkafka_sources FOLDER : copies the sources that a crate carries.
librdkafka_sources() {
    again cargo fetch -q --locked --manifest-path "$rust_clients"
    sources=$(ls -d "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/rdkafka-sys-4.11.1*/librdkafka | head -n 1)
    rm -rf "$1"
    cp -r "$sources" "$1"
}

# One unoptimized librdkafka for its test suite, node-rdkafka and the crate rdkafka.
shared_librdkafka() {
    step shared-librdkafka-ssl "$rust_clients" || return 0
    missing=
    for package in g++ pkg-config libssl-dev libcurl4-openssl-dev zlib1g-dev libzstd-dev rapidjson-dev; do
        dpkg -s "$package" >/dev/null 2>&1 || missing="$missing $package"
    done
    install_missing
    librdkafka_sources "$shared"
    # GCC 15 and later reject an unused template of Debian's RapidJSON, and the cases that need it would skip themselves.
    (cd "$shared" &&
        CXXFLAGS=-Wno-template-body ./configure --prefix="$shared/usr" --disable-optimization --disable-debug-symbols \
            --enable-ssl --disable-gssapi --enable-curl --enable-zstd --enable-zlib &&
        make -j"$(nproc)" install-subdirs &&
        make -j"$(nproc)" -C tests build) >"$shared.log" 2>&1 || fail "building librdkafka failed, see $shared.log"
    touch "$mark"
}

# librdkafka's measuring program.
rdkafka_performance() {
    step rdkafka "$rust_clients" || return 0
    librdkafka_sources "$deps/librdkafka"
    (cd "$deps/librdkafka" && {
        ./configure --disable-ssl --disable-gssapi --disable-zstd --disable-curl
        make -C src librdkafka.a
        make -C examples rdkafka_performance
    } >"$deps/rdkafka.log" 2>&1) || fail "building rdkafka_performance failed, see $deps/rdkafka.log"
    cp "$deps/librdkafka/examples/rdkafka_performance" "$deps/bin/"
    touch "$mark"
}

# conda_program PACKAGE VERSION [PROGRAM] : takes conda-forge's build, which saves minutes of compiling. Fails without micromamba.
conda_program() {
    command -v micromamba >/dev/null 2>&1 &&
        micromamba create -q -y -p "$deps/conda/$1" --override-channels -c conda-forge "$1=$2" >/dev/null &&
        ln -sf "../conda/$1/bin/${3:-$1}" "$deps/bin/${3:-$1}"
}

# cargo_program NAME VERSION
cargo_program() {
    step "$1-$2" /dev/null || return 0
    conda_program "$1" "$2" || again cargo install -q --locked --force --root "$deps" "$1@$2"
    touch "$mark"
}

actionlint() {
    version=1.7.12
    step "actionlint-$version" /dev/null || return 0
    conda_program actionlint "$version" ||
        again env GOBIN="$deps/bin" go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
    touch "$mark"
}

helm() {
    version=4.2.0
    step "helm-$version" /dev/null || return 0
    conda_program kubernetes-helm "$version" helm ||
        again env GOBIN="$deps/bin" go install "helm.sh/helm/v4/cmd/helm@v$version"
    touch "$mark"
}

compose() {
    version=5.5.1
    step "compose-$version" /dev/null || return 0
    command -v micromamba >/dev/null 2>&1 || fail "Docker Compose comes from conda-forge: install micromamba, and put it in PATH"
    again conda_program docker-compose "$version"
    touch "$mark"
}

# `go install` cannot build it. Release 4.16 let concurrent conditional writes all succeed.
seaweedfs() {
    version=4.18
    step "seaweedfs-$version" /dev/null || return 0
    command -v micromamba >/dev/null 2>&1 || fail "SeaweedFS comes from conda-forge: install micromamba, and put it in PATH"
    again conda_program seaweedfs "$version" weed
    touch "$mark"
}

# `go install` cannot build the programs of Kubernetes.
kubernetes() {
    missing=
    for pair in crun:crun ip:iproute2 openssl:openssl strip:binutils; do
        command -v "${pair%%:*}" >/dev/null 2>&1 || missing="$missing ${pair##*:}"
    done
    install_missing
    python_client
    go_program etcd "$root/tests/etcd" etcd
    helm
    version=1.34.3
    step "kubernetes-$version" /dev/null || return 0
    command -v micromamba >/dev/null 2>&1 || fail "Kubernetes comes from conda-forge: install micromamba, and put it in PATH"
    again conda_program kubernetes-client "$version" kubectl
    again conda_program kubernetes-server "$version" kube-apiserver
    ln -sf ../conda/kubernetes-server/bin/kube-controller-manager ../conda/kubernetes-server/bin/kube-scheduler "$deps/bin"
    touch "$mark"
}

arm() {
    missing=
    for package in gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user iproute2; do
        dpkg -s "$package" >/dev/null 2>&1 || missing="$missing $package"
    done
    install_missing
    python_client
}

# ShellCheck has the version of the Debian release.
linters() {
    missing=
    command -v shellcheck >/dev/null 2>&1 || missing=" shellcheck"
    install_missing
    require Go 1.27 go version
    actionlint
    cargo_program cargo-deny 0.19.0
    lint="$root/tests/lint"
    step linters "$lint/requirements.txt" "$lint"/package*.json "$lint/eslint.config.mjs" || return 0
    python_packages "$deps/lint/python" "$lint/requirements.txt"
    cp "$lint"/package*.json "$lint/eslint.config.mjs" "$deps/lint/"
    node_packages "$deps/lint"
    touch "$mark"
}

case "${1:-}" in
arm | helm | kubernetes | seaweedfs)
    "$1"
    exit
    ;;
lint)
    linters
    exit
    ;;
mdbook)
    cargo_program mdbook 0.5.2
    exit
    ;;
esac

cargo_program cargo-nextest 0.9.132
[ "${1:-}" != nextest ] || exit 0

system_packages
python_client
java_client
go_program go "$root/tests/clients/go" quorate-go-client
go_program etcd "$root/tests/etcd" etcd
# Debian's 3.4 is the oldest etcd that works.
debian_server etcd-floor etcd-server etcd-client
debian_server prometheus prometheus
kerberos
playwright
case "${1:-}" in
apicurio) apicurio ;;
applications)
    shift
    for selected; do application "$selected"; done
    ;;
bench)
    rdkafka_performance
    java_program mirror-maker
    ;;
clients) more_clients ;;
compose) compose ;;
librdkafka) shared_librdkafka ;;
migration)
    java_program kafka-2.8
    java_program kafka-3.9
    ;;
mirror-maker) java_program mirror-maker ;;
power-cuts)
    missing=
    for pair in ext4:e2fsprogs xfs:xfsprogs; do
        [ -x "/usr/sbin/mkfs.${pair%%:*}" ] || missing="$missing ${pair##*:}"
    done
    install_missing
    ;;
screenshots) screenshot_font ;;
testcontainers) testcontainers ;;
tiered)
    seaweedfs
    java_program kafka-tiered
    ;;
esac
