{{/* The text of a value. Helm reads a number as a float, which it would print with an exponent. */}}
{{- define "quorate.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{- define "quorate.escaped" -}}
{{ include "quorate.text" . | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{- end }}

{{/* The certificate of the nodes, for them and for the commands. A provider reads the files again when they are renewed. */}}
{{- define "quorate.stores" -}}
ssl.keystore.type=PEM
ssl.keystore.key=${dir:/etc/quorate/tls:tls.key}
ssl.keystore.certificate.chain=${dir:/etc/quorate/tls:tls.crt}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/quorate/tls/ca.crt
{{- end }}

{{- define "quorate.providers" -}}
config.providers=dir,env
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
{{- end }}

{{/* The client file of the Jobs and of `kubectl exec`. */}}
{{- define "quorate.clientFile" -}}
bootstrap.servers={{ include "quorate.bootstrapHost" . }}:9095
{{- if .Values.security.enabled }}
security.protocol=SSL
{{ include "quorate.providers" . }}
{{ include "quorate.stores" . }}
{{- end }}
{{- end }}

{{/* The file of a node without its voters, from the root context, the pool and the id. */}}
{{- define "quorate.nodeFile" -}}
{{- $ := index . 0 }}{{ $pool := index . 1 }}{{ $id := index . 2 }}{{ $v := $.Values }}
{{- $host := printf "%s-%s.%s" $pool.set $id (include "quorate.nodesDomain" $) }}
{{- $roles := list }}{{ $listeners := list }}{{ $advertised := list }}
{{- if $pool.broker }}
  {{- $roles = list "broker" }}
  {{- $listeners = list "CLIENT://:9092" "INTERNAL://:9095" }}
  {{- $advertised = list (printf "CLIENT://%s:9092" $host) (printf "INTERNAL://%s:9095" $host) }}
  {{- if $v.external.type }}
    {{- $port := eq $v.external.type "NodePort" | ternary (add $v.external.nodePort $id) 9094 }}
    {{- $listeners = append $listeners "EXTERNAL://:9094" }}
    {{- $advertised = append $advertised (printf "EXTERNAL://%s:%d" (replace "{id}" $id $v.external.host) $port) }}
  {{- end }}
{{- end }}
{{- if $pool.controller }}
  {{- $roles = append $roles "controller" }}
  {{- $listeners = append $listeners "CONTROLLER://:9093" }}
  {{- $advertised = append $advertised (printf "CONTROLLER://%s:9093" $host) }}
{{- end }}
{{- $clients := $v.security.enabled | ternary "SASL_SSL" "PLAINTEXT" }}
{{- $nodes := $v.security.enabled | ternary "SSL" "PLAINTEXT" -}}
node.id={{ $id }}
process.roles={{ join "," $roles }}
listeners={{ join "," $listeners }}
advertised.listeners={{ join "," $advertised }}
listener.security.protocol.map=CLIENT:{{ $clients }},EXTERNAL:{{ $clients }},INTERNAL:{{ $nodes }},CONTROLLER:{{ $nodes }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
log.dirs=/var/lib/quorate/data
quorate.http.listener=:9644
quorate.console.enable={{ and $v.console.enabled $pool.broker }}
default.replication.factor={{ int $v.replicationFactor }}
offsets.topic.replication.factor={{ int $v.replicationFactor }}
transaction.state.log.replication.factor={{ int $v.replicationFactor }}
min.insync.replicas={{ int $v.minInSyncReplicas }}
transaction.state.log.min.isr={{ int $v.minInSyncReplicas }}
share.coordinator.state.topic.replication.factor={{ int $v.replicationFactor }}
share.coordinator.state.topic.min.isr={{ int $v.minInSyncReplicas }}
controller.quorum.auto.join.enable={{ $pool.controller }}
consensus={{ $v.consensus }}
{{ include "quorate.providers" $ }}
{{- if and $pool.usesEtcd $v.etcd.endpoints }}
consensus.etcd.endpoints={{ join "," $v.etcd.endpoints | include "quorate.escaped" }}
consensus.etcd.prefix={{ include "quorate.escaped" $v.etcd.prefix }}
  {{- if $v.etcd.tlsSecret }}
consensus.etcd.tls.ca.file=/etc/quorate/etcd/ca.crt
  {{- end }}
  {{- if $v.etcd.clientCertificate }}
consensus.etcd.tls.cert.file=/etc/quorate/etcd/tls.crt
consensus.etcd.tls.key.file=/etc/quorate/etcd/tls.key
  {{- end }}
{{- end }}
{{- if $v.security.enabled }}
  {{- $subject := $v.security.subject | default (printf "CN=%s" (include "quorate.name" $)) }}
{{ include "quorate.stores" $ }}
listener.name.internal.ssl.client.auth=required
listener.name.controller.ssl.client.auth=required
quorate.http.ssl.enable=true
sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users={{ prepend $v.security.superUsers (printf "User:%s" $subject) | join ";" | include "quorate.escaped" }}
  {{- if and $pool.controller $v.security.firstUsersSecret }}
quorate.first.users.file=/etc/quorate/first-users/users
  {{- end }}
  {{- if and $pool.broker $v.external.tlsSecret }}
listener.name.external.ssl.keystore.key=${dir:/etc/quorate/external:tls.key}
listener.name.external.ssl.keystore.certificate.chain=${dir:/etc/quorate/external:tls.crt}
  {{- end }}
{{- end }}
{{- $config := $pool.config | default dict | deepCopy }}
{{- if and $v.console.enabled $pool.broker }}
  {{- $_ := list (include "quorate.serviceHosts" $) (get $config "quorate.console.hosts") | compact | join "," | set $config "quorate.console.hosts" }}
{{- end }}
{{- range $key, $value := $config }}
{{ $key }}={{ include "quorate.escaped" $value }}
{{- end }}
{{- end }}
