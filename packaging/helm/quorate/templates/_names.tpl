{{/* The name of the bootstrap Service, and the prefix of all other names. */}}
{{- define "quorate.name" -}}
{{- $word := .Values.nameOverride | default "quorate" }}{{ $instance := include "quorate.instance" . }}
{{- .Values.fullnameOverride | default (contains $word $instance | ternary $instance (printf "%s-%s" $instance $word)) }}
{{- end }}

{{/* Identifies the cluster in its namespace. The guards against a new name find it by this, so it must not depend on the name. */}}
{{- define "quorate.instance" -}}
{{- .Values.instance | default .Release.Name }}
{{- end }}

{{/* It ignores nameOverride and fullnameOverride, so that a Job finds the installation when they change. */}}
{{- define "quorate.configMap" -}}
{{- $instance := include "quorate.instance" . }}
{{- $instance }}{{ if not (contains "quorate" $instance) }}-quorate{{ end }}
{{- end }}

{{- define "quorate.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.bootstrapHost" -}}
{{ include "quorate.name" . }}.{{ include "quorate.domain" . }}
{{- end }}

{{/* All names of the bootstrap Service and the console's, separated by commas. */}}
{{- define "quorate.serviceHosts" -}}
{{- $name := include "quorate.name" . }}{{ $namespace := .Release.Namespace }}
{{- range $index, $service := .Values.console.enabled | ternary (list $name (print $name "-console")) (list $name) }}
  {{- if $index }},{{ end }}{{ . }}.{{ include "quorate.domain" $ }},{{ . }}.{{ $namespace }}.svc,{{ . }}.{{ $namespace }},{{ . }}
{{- end }}
{{- end }}

{{/* The host name of a pod is its name, a dot, and this. */}}
{{- define "quorate.nodesDomain" -}}
{{ include "quorate.name" . }}-nodes.{{ include "quorate.domain" . }}
{{- end }}

{{- define "quorate.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "quorate.tlsSecret" -}}
{{ .Values.security.tlsSecret | default (printf "%s-tls" (include "quorate.name" .)) }}
{{- end }}

{{/* The labels of all objects. They have no version, which would restart the pods with every new chart. */}}
{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ include "quorate.instance" . | quote }}
{{- end }}

{{/* The labels that select the nodes, and not the pods of Jobs. */}}
{{- define "quorate.nodeLabels" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* The metadata of an object, from the root context, the suffix of its name, and perhaps further labels and annotations. */}}
{{- define "quorate.metadata" -}}
{{- $ := first . }}{{ $further := concat (slice . 2) (list dict dict) -}}
name: {{ include "quorate.name" $ }}{{ index . 1 }}
namespace: {{ $.Release.Namespace | quote }}
labels: {{- mergeOverwrite (include "quorate.labels" $ | fromYaml) ($.Values.commonLabels | default dict) (index $further 0 | default dict) | toYaml | nindent 2 }}
{{- with mergeOverwrite dict ($.Values.commonAnnotations | default dict) (index $further 1 | default dict) }}
{{- /* In Argo CD a wave replaces the weight, which orders the Jobs. */}}
annotations: {{- hasKey . "helm.sh/hook" | ternary (omit . "argocd.argoproj.io/sync-wave") . | toYaml | nindent 2 }}
{{- end }}
{{- end }}

{{/* The user's labels of every pod. No selector has them, so they can change. */}}
{{- define "quorate.podLabels" -}}
{{- with mergeOverwrite dict (.Values.commonLabels | default dict) (.Values.podLabels | default dict) }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* The controllers and the pools as a JSON array, each with all its settings and its node ids. */}}
{{- define "quorate.pools" -}}
{{- $name := include "quorate.name" . }}
{{- $common := pick .Values "config" "rack" "resources" "storage" "nodeSelector" "tolerations" "affinity" }}
{{- $first := dict "name" "controllers" "set" $name "controller" true "firstNodeId" 1 }}
{{- $pools := list (mergeOverwrite (deepCopy $common) (deepCopy .Values.controllers) $first) }}
{{- range $key, $pool := .Values.pools }}
  {{- $own := dict "name" $key "set" (printf "%s-%s" $name $key) "controller" false "broker" true }}
  {{- $pools = append $pools (mergeOverwrite (deepCopy $common) (deepCopy $pool) $own) }}
{{- end }}
{{- range $pools }}
  {{- $ids := list }}
  {{- range untilStep (int .firstNodeId) (int (add .firstNodeId .replicas)) 1 }}{{ $ids = append $ids (toString .) }}{{ end }}
  {{- $_ := set . "ids" $ids }}
  {{- /* Pools without a stopped node keep their pods, which serve records during a recovery. */}}
  {{- $takesPart := .controller }}
  {{- range include "quorate.stopped" $ | fromJsonArray }}{{ $takesPart = or $takesPart (has . $ids) }}{{ end }}
  {{- $_ := set . "recovers" (and ($.Values.recovery).enabled $takesPart) }}
  {{- /* A broker needs etcd only for `accept-restore`. */}}
  {{- $_ := set . "usesEtcd" (or .controller .recovers) }}
{{- end }}
{{- toJson $pools }}
{{- end }}

{{/* The ids in recovery.stopped as a JSON array of strings. `--reuse-values` omits a value that an earlier chart lacked. */}}
{{- define "quorate.stopped" -}}
{{- $ids := list }}
{{- range (.Values.recovery).stopped }}{{ $ids = append $ids (int . | toString) }}{{ end }}
{{- toJson $ids }}
{{- end }}

{{/* The ids of the brokers, separated by commas. */}}
{{- define "quorate.brokers" -}}
{{- $ids := list }}
{{- range include "quorate.pools" . | fromJsonArray }}{{ if .broker }}{{ $ids = concat $ids .ids }}{{ end }}{{ end }}
{{- join "," $ids }}
{{- end }}

{{- define "quorate.voters" -}}
{{- range $index := until (int .Values.controllers.replicas) }}
  {{- if $index }},{{ end }}{{ add1 $index }}@{{ include "quorate.name" $ }}-{{ add1 $index }}.{{ include "quorate.nodesDomain" $ }}:9093
{{- end }}
{{- end }}
