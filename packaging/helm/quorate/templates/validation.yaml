{{/* The rules between values, which values.schema.json cannot state with a clear message. This file has no output. */}}
{{- $v := .Values }}
{{- $pools := include "quorate.pools" . | fromJsonArray }}

{{- $owners := dict }}
{{- range $pool := $pools }}
  {{- if and (not .controller) (eq .name "controllers") }}{{ fail "pools.controllers: choose another name" }}{{ end }}
  {{- /* Kubernetes appends 11 characters for a label of at most 63. The name of a Job has a suffix of up to 14. */}}
  {{- if gt (len .set) (.controller | ternary 48 52) }}
    {{- fail (printf "the name %s is too long: set a shorter fullnameOverride%s" .set (.controller | ternary "" (printf ", or shorten the name of pools.%s" .name))) }}
  {{- end }}
  {{- if not (dig "requests" "cpu" "" .resources) }}{{ fail "resources.requests.cpu is required: it is the number of network threads" }}{{ end }}
  {{- range .ids }}
    {{- if hasKey $owners . }}{{ fail (printf "pools.%s.firstNodeId: node %s is also in pools.%s" $pool.name . (get $owners .)) }}{{ end }}
    {{- $_ := set $owners . $pool.name }}
    {{- if and (eq $v.external.type "NodePort") (gt (add $v.external.nodePort .) 65535) }}
      {{- fail (printf "external.nodePort plus the node id %s is above 65535" .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- range list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" "quorate/pool" "quorate/broker" }}
  {{- if hasKey ($v.commonLabels | default dict) . }}{{ fail (printf "commonLabels: %s is set by the chart, which selects pods by it" .) }}{{ end }}
{{- end }}
{{- range include "quorate.stopped" . | fromJsonArray }}
  {{- if not (hasKey $owners .) }}{{ fail (printf "recovery.stopped: there is no node %s" .) }}{{ end }}
{{- end }}

{{- /* The claims are named after the pool, and no Job drains an id that stays. After `helm template`, the Jobs check this. */}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
  {{- $labels := .spec.selector.matchLabels | default dict }}{{ $pool := get $labels "quorate/pool" }}
  {{- $instance := get $labels "app.kubernetes.io/instance" }}{{ $annotations := .metadata.annotations | default dict }}
  {{- if and $pool (eq $instance (include "quorate.instance" $)) }}
    {{- if and (eq $pool "controllers") (ne .metadata.name (include "quorate.name" $)) }}
      {{- fail (printf "the volumes have the name %s: nameOverride and fullnameOverride cannot change it, and a further cluster needs its own instance" .metadata.name) }}
    {{- end }}
    {{- range untilStep (int .spec.ordinals.start) (int (add .spec.ordinals.start .spec.replicas)) 1 }}
      {{- $owner := get $owners (toString .) | default $pool }}
      {{- if ne $owner $pool }}
        {{- fail (printf "pools.%s.firstNodeId: node %d has its volume in pools.%s: choose other ids, or keep that name" $owner . $pool) }}
      {{- end }}
    {{- end }}
  {{- else if and $pool (eq (get $annotations "meta.helm.sh/release-name") $.Release.Name) }}
    {{- if or $.Chart.IsRoot (eq .metadata.name (include "quorate.name" $)) (eq (get $annotations "quorate/source") (dir $.Template.BasePath)) }}
      {{- fail (printf "the volumes belong to the instance %s: it cannot change" $instance) }}
    {{- else if not (hasKey $annotations "quorate/source") }}
      {{- fail (printf "the volumes belong to the instance %s: it cannot change, and a further cluster needs a separate upgrade" $instance) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $brokers := include "quorate.brokers" . | splitList "," | compact | len }}
{{- if lt $brokers (int $v.replicationFactor) }}
  {{- fail (printf "replicationFactor is %d, and there are %d brokers: lower it, or add brokers in pools" (int $v.replicationFactor) $brokers) }}
{{- end }}
{{- if gt (int $v.minInSyncReplicas) (int $v.replicationFactor) }}{{ fail "minInSyncReplicas is above replicationFactor" }}{{ end }}

{{- if and (eq $v.consensus "etcd") (not $v.etcd.endpoints) }}{{ fail "etcd.endpoints is required with consensus=etcd" }}{{ end }}
{{- if and $v.etcd.endpoints (not $v.etcd.prefix) }}
  {{- fail "etcd.prefix is required: choose one that no other installation has used, such as /quorate/orders" }}
{{- end }}
{{- if and $v.etcd.clientCertificate (not $v.etcd.tlsSecret) }}{{ fail "etcd.clientCertificate needs etcd.tlsSecret" }}{{ end }}

{{- if $v.security.enabled }}
  {{- if eq (empty $v.security.tlsSecret) (empty $v.security.issuerRef) }}
    {{- fail "set either security.tlsSecret or security.issuerRef; for a cluster without TLS and logins, set security.enabled=false" }}
  {{- end }}
  {{- if $v.security.issuerRef }}
    {{- if not $v.security.issuerRef.name }}{{ fail "security.issuerRef.name is required" }}{{ end }}
    {{- if $v.security.subject }}{{ fail "security.subject applies only with security.tlsSecret" }}{{ end }}
  {{- end }}
  {{- if and $v.monitoring.podMonitor (not $v.monitoring.loginSecret) }}
    {{- fail "monitoring.loginSecret is required: the metrics of a secured cluster need a login" }}
  {{- end }}
{{- else }}
  {{- range $key, $value := omit $v.security "enabled" }}
    {{- if $value }}{{ fail (printf "security.%s has no effect with security.enabled=false" $key) }}{{ end }}
  {{- end }}
  {{- if $v.external.tlsSecret }}{{ fail "external.tlsSecret has no effect with security.enabled=false" }}{{ end }}
{{- end }}

{{- if and $v.external.type (not $v.external.host) }}{{ fail "external.host is required: it is the address that brokers advertise" }}{{ end }}
{{- if and (not $v.external.type) (or $v.external.host $v.external.tlsSecret) }}{{ fail "external.type is required: NodePort or LoadBalancer" }}{{ end }}
{{- if and (eq $v.external.type "LoadBalancer") (not (contains "{id}" $v.external.host)) }}
  {{- fail "external.host needs {id} with LoadBalancer, as in kafka-{id}.example.com" }}
{{- end }}
{{- range list "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- if and (get $v.external .) (ne $v.external.type "LoadBalancer") }}
    {{- fail (printf "external.%s has no effect without external.type=LoadBalancer" .) }}
  {{- end }}
{{- end }}
{{- if and $v.monitoring.alerts (not $v.monitoring.podMonitor) }}{{ fail "monitoring.alerts needs monitoring.podMonitor" }}{{ end }}

{{- $owned := dict
  "node.id" "firstNodeId" "broker.id" "firstNodeId" "process.roles" "controllers.broker" "controller.quorum.voters" "controllers.replicas"
  "controller.quorum.bootstrap.servers" "controllers.replicas" "listeners" "external" "advertised.listeners" "external"
  "listener.security.protocol.map" "security" "controller.listener.names" "" "inter.broker.listener.name" "" "log.dirs" "storage"
  "log.dir" "storage" "metadata.log.dir" "storage" "broker.rack" "rack" "consensus" "consensus" "consensus.etcd.endpoints" "etcd.endpoints"
  "consensus.etcd.prefix" "etcd.prefix" "super.users" "security.superUsers" "quorate.http.listener" "" "quorate.http.ssl.enable" "security"
  "quorate.console.enable" "console.enabled" "quorate.shards" "resources.requests.cpu" "quorate.shutdown.wait.ms" "terminationGracePeriodSeconds"
  "quorate.metadata.version.auto.upgrade" "upgrade.holdMetadataVersion" "quorate.log.loss.action" ""
  "quorate.shutdown.settle.ms" "dnsCacheSeconds" "controller.quorum.auto.join.enable" "" }}
{{- $configs := dict "config" $v.config "controllers.config" $v.controllers.config }}
{{- range $name, $pool := $v.pools }}{{ $_ := set $configs (printf "pools.%s.config" $name) $pool.config }}{{ end }}
{{- range $path, $config := $configs }}{{ range $key, $_ := $config }}
  {{- if hasKey $owned $key }}
    {{- fail (printf "%s.%s is set by the chart%s" $path $key (get $owned $key | empty | ternary "" (printf ": use the value %s" (get $owned $key)))) }}
  {{- end }}
{{- end }}{{ end }}
