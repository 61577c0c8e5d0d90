#!/bin/sh
# Lints the chart, and checks what it renders and refuses. It needs no Kubernetes: `make kubernetes` runs the chart.
set -eu
cd "$(dirname "$0")/../.."
helm=${HELM:-.deps/bin/helm}
chart=packaging/helm/quorate
required=image.repository=quorate,security.tlsSecret=tls
pool=pools.a.replicas=2,pools.a.firstNodeId=100

fail() {
    echo "packaging/helm/test.sh: $*" >&2
    exit 1
}

# render VALUES [OPTION…]
render() {
    "$helm" template quorate "$chart" --set "$required" --set "$@"
}

# renders TEXT VALUES [OPTION…]
renders() {
    expected=$1
    shift
    output=$(render "$@")
    case $output in
    *"$expected"*) ;;
    *) fail "$* does not render '$expected'" ;;
    esac
}

# refuses KEY VALUES. Helm names the key of a violated schema with slashes.
refuses() {
    ! output=$(render "$2" 2>&1) || fail "$2 is accepted"
    case $(printf %s "$output" | tr / .) in
    *"$1"*) ;;
    *) fail "the error for $2 does not name $1: $output" ;;
    esac
}

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
renders "image: \"quorate:$version\"" "$pool"

everything="$pool,controllers.broker=false,replicationFactor=2,consensus=etcd,etcd.endpoints={https://etcd:2379},etcd.prefix=/p"
everything="$everything,etcd.tlsSecret=e,etcd.clientCertificate=true,etcd.loginSecret=l,external.type=LoadBalancer"
everything="$everything,external.host=k-{id}.example.com,security.tlsSecret=,security.issuerRef.name=ca,security.firstUsersSecret=u"
everything="$everything,monitoring.podMonitor=true,monitoring.loginSecret=m,console.enabled=true,upgrade.throttle=50000000"
for values in "$pool" security.enabled=false,security.tlsSecret= "$everything"; do
    "$helm" lint --strict --quiet "$chart" --set "$required" --set "$values"
    [ "$(render "$values")" = "$(render "$values")" ] || fail "two renderings of $values differ"
done

renders '"*.example.com"' "$everything"
renders '"--keep","100,101","--timeout","60","--throttle","50000000"' "$everything"
renders 'up{job="quorate/default/quorate"}' "$everything" --set-file monitoring.alerts=packaging/monitoring/alerts.yml
renders log.retention.bytes=10000000000 "$pool" --set-json 'config={"log.retention.bytes":10000000000}'
renders 'ssl.principal.mapping.rules=a\\b\nnode.id=9' "$pool" --set-json 'config={"ssl.principal.mapping.rules":"a\\b\nnode.id=9"}'
renders '"--keep","1,2,3","--timeout"' "$pool,pools.a.replicas=0"
renders 'quorate.http.listener=:9644' "$pool"
renders '{"nodeAffinity":{"a":"b"},"podAntiAffinity":{"preferred' "$pool,affinity.nodeAffinity.a=b"
for value in podLabels podAnnotations; do
    renders 'mesh: none' "$value.mesh=none" --show-only templates/jobs.yaml
done

renders quorate.console.enable=true "$everything"
renders offsets.topic.replication.factor=1 controllers.replicas=1,replicationFactor=1,minInSyncReplicas=1
! render upgrade.canStop=false | grep -q can-stop || fail "upgrade.canStop=false keeps its Job"
! render jobs.enabled=false | grep -q 'helm.sh/hook: p' || fail "jobs.enabled=false keeps a hook"

checksums() {
    render "$pool,external.type=NodePort,external.host=h,$1" | grep checksum/config
}
[ "$(checksums controllers.replicas=3)" = "$(checksums controllers.replicas=5,pools.a.replicas=7)" ] || fail "a change of size restarts pods"
[ "$(checksums controllers.replicas=3)" != "$(checksums 'config.num\.partitions=3')" ] || fail "a changed config restarts no pod"
[ "$(render "$pool,controllers.replicas=1" | grep -c single-controller)" = 2 ] || fail "a change to one controller restarts no pool"
own='pools.a.config.auto\.create\.topics\.enable=false'
[ "$(checksums "$own" | grep -cxF "$(checksums "$pool")")" = 1 ] || fail "the config of a pool does not restart just that pool"
renders '"--override","auto.create.topics.enable=false","--override","num.partitions=3"' \
    "$pool,$own"',config.auto\.create\.topics\.enable=true,config.num\.partitions=3'

renders 'loadBalancerClass: "example.com/lb"' "$everything,external.loadBalancerClass=example.com/lb"
renders ,quorate-console.default,quorate-console,proxy 'console.enabled=true,config.quorate\.console\.hosts=proxy'
renders 1@bus-1.bus-nodes.default fullnameOverride=bus
renders 1@quorate-bus-1. nameOverride=bus
renders quorate-a-101.stopped "$pool,recovery.enabled=true,recovery.stopped={101}"
renders quorate-drain 'recovery.stopped={2}'
sets() {
    render "$everything,$1" --show-only templates/statefulsets.yaml
}
[ "$(sets 'recovery.stopped={2,101}')" = "$(sets "$pool")" ] || fail "a stopped node restarts other pods"
[ "$(sets recovery.enabled=true | grep -c ETCD_PASSWORD)" = 1 ] || fail "a running pool has the login of etcd"
[ "$(sets 'recovery.enabled=true,recovery.stopped={101}' | grep -c ETCD_PASSWORD)" = 2 ] || fail "a stopped pool lacks the login of etcd"
relabeled="$everything,monitoring.relabelings[0].targetLabel=job,monitoring.relabelings[0].replacement=kafka"
renders 'up{job="kafka"}' "$relabeled" --set-file monitoring.alerts=packaging/monitoring/alerts.yml
renders 'action: labeldrop' "$everything,monitoring.metricRelabelings[0].action=labeldrop"

count() {
    printf '%s\n' "$output" | grep -c "$1"
}
output=$(render "$everything,commonLabels.team=a,commonAnnotations.owner=b")
[ "$(count 'team.*:')" = "$(count '^ *labels:')" ] || fail "commonLabels are missing, or in a selector"
[ "$(count 'owner: b')" = "$(count ^kind:)" ] || fail "an object lacks commonAnnotations"

parent=$(mktemp -d)
trap 'rm -rf "$parent"' EXIT
mkdir "$parent/charts"
cp -r "$chart" "$parent/charts"
cat >"$parent/Chart.yaml" <<END
apiVersion: v2
name: shop
version: 1.0.0
dependencies: [{name: quorate, version: $version, alias: a, condition: a.enabled}, {name: quorate, version: $version, alias: b}]
END
cat >"$parent/values.yaml" <<END
a: {enabled: true, image: {repository: quorate}, security: {tlsSecret: tls}}
b: {instance: shop-b, image: {repository: quorate}, security: {issuerRef: {name: ca}}}
END
output=$("$helm" template shop "$parent")
[ "$(count 'instance: "shop"')" = "$(count 'instance: "shop-b"')" ] || fail "two dependencies select the same pods"
[ "$("$helm" template shop "$parent" --set a.fullnameOverride=shop-quorate)" = "$output" ] || fail "the present name changes a dependency"
output=$("$helm" template shop "$parent" --set a.nameOverride=orders)
[ "$(count 'configMap: {name: "shop-quorate"')" -gt 0 ] || fail "the Jobs of a renamed dependency do not find its installation"
output=$("$helm" template shop "$parent" --is-upgrade)
[ "$(count _QUORATE_HOOK)" = "$(count 'helm.sh/hook: pre-')" ] || fail "a Job needs a cluster that the parent adds"

refuses fullnameOverride fullnameOverride=a.b
refuses commonLabels commonLabels.quorate/pool=a
refuses external.loadBalancerClass external.loadBalancerClass=lb
refuses pools.a.config.log.dirs "$pool"',pools.a.config.log\.dirs=/data'
refuses instance instance=a.b
refuses recovery.stopped 'recovery.enabled=true,recovery.stopped={4}'
refuses image.repository image.repository=
refuses replica replica=3
refuses controllers.replicas controllers.replicas=2
refuses storage.size storage.size=20GB
refuses resources.requests.cpu resources.requests.cpu=null
refuses security.tlsSecret security.tlsSecret=
refuses security.tlsSecret security.enabled=false
refuses replicationFactor controllers.replicas=1
refuses minInSyncReplicas minInSyncReplicas=4
refuses firstNodeId pools.a.replicas=1
refuses pools.b.firstNodeId "$pool,pools.b.replicas=1,pools.b.firstNodeId=101"
refuses consensus consensus=zookeeper
refuses etcd.endpoints consensus=etcd
refuses etcd.prefix 'consensus=etcd,etcd.endpoints={http://etcd:2379}'
refuses external.host external.type=NodePort
refuses external.host external.type=LoadBalancer,external.host=kafka.example.com
refuses monitoring.loginSecret monitoring.podMonitor=true
refuses config.log.dirs 'config.log\.dirs=/data'
echo "ok: $chart"
