{{/* The fields of every pod, also of a Job. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The fields of every container. */}}
{{- define "quorate.container" -}}
name: quorate
image: {{ include "quorate.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
command: [quorate]
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The Secrets that a node of a pool mounts below /etc/quorate, by directory, as JSON. From the root context and the pool. */}}
{{- define "quorate.secrets" -}}
{{- $ := first . }}{{ $pool := last . }}{{ $v := $.Values }}{{ $secrets := dict }}
{{- if $v.security.enabled }}
  {{- $_ := set $secrets "tls" (include "quorate.tlsSecret" $) }}
  {{- if and $pool.controller $v.security.firstUsersSecret }}{{ $_ := set $secrets "first-users" $v.security.firstUsersSecret }}{{ end }}
  {{- if and $pool.broker $v.external.tlsSecret }}{{ $_ := set $secrets "external" $v.external.tlsSecret }}{{ end }}
{{- end }}
{{- if and $pool.usesEtcd $v.etcd.tlsSecret }}{{ $_ := set $secrets "etcd" $v.etcd.tlsSecret }}{{ end }}
{{- toJson $secrets }}
{{- end }}

{{/* From the root context and the pool. With `mayLackSecrets` in the pool, a pod starts before its Secrets exist. */}}
{{- define "quorate.volumes" -}}
{{- $pool := last . }}
{{- range $name, $secret := include "quorate.secrets" . | fromJson }}
- name: {{ $name }}
  secret:
    secretName: {{ quote $secret }}
    {{- /* The first users are needed only once. */}}
    optional: {{ or $pool.mayLackSecrets (eq $name "first-users") }}
{{- end }}
{{- with (first .).Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "quorate.volumeMounts" -}}
- name: config
  mountPath: /etc/quorate/config
  readOnly: true
{{- range $name, $_ := include "quorate.secrets" . | fromJson }}
- name: {{ $name }}
  mountPath: /etc/quorate/{{ $name }}
  readOnly: true
{{- end }}
{{- with (first .).Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "quorate.env" -}}
{{- $v := (first .).Values -}}
- name: QUORATE_COMMAND_CONFIG
  value: /etc/quorate/config/client.properties
{{- if and (last .).usesEtcd $v.etcd.loginSecret }}
  {{- range list "username" "password" }}
- name: QUORATE_CONSENSUS_ETCD_{{ upper . }}
  valueFrom:
    secretKeyRef:
      name: {{ quote $v.etcd.loginSecret }}
      key: {{ . }}
      {{- if (last $).mayLackSecrets }}
      optional: true
      {{- end }}
  {{- end }}
{{- end }}
{{- with $v.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/*
The template of a pod that runs one command, from the root context and an entry of jobs.yaml. Its files are annotations, because a
hook runs before the ConfigMap is created or changed.

For `helm template` every rendering is an installation, and Argo CD runs the hooks of an upgrade in every sync. So such a pod compares
the new pods with the installed ConfigMap. Without one, it skips a command that needs the cluster.

A parent chart can also add the cluster in an upgrade, and creates its Secrets after the hooks. Once the cluster is installed, a missing
Secret fails the check of a pool, because the new pods could not start.
*/}}
{{- define "quorate.commandPod" -}}
{{- $ := first . }}{{ $job := last . }}{{ $pools := include "quorate.pools" $ | fromJsonArray }}
{{- $pool := $job.pool | default dict | deepCopy }}
{{- $isAdded := not (or $.Chart.IsRoot (lookup "v1" "ConfigMap" $.Release.Namespace (include "quorate.configMap" $))) }}
{{- $readsInstallation := and (hasPrefix "pre-" $job.hooks) (or $.Release.IsInstall $isAdded) }}
{{- $requires := list }}{{ $pods := list }}
{{- if not $job.pool }}
  {{- $requires = list "/etc/quorate/installed/client.properties" }}
{{- else if not $.Chart.IsRoot }}
  {{- range $name, $_ := include "quorate.secrets" (list $ $pool) | fromJson }}
    {{- with get (dict "tls" "ca.crt" "etcd" "ca.crt" "external" "tls.crt") $name }}
      {{- $requires = append $requires (printf "/etc/quorate/%s/%s" $name .) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $_ := set $pool "mayLackSecrets" (and $readsInstallation (not (and $job.pool $.Chart.IsRoot))) }}
{{- range $each := $pools }}{{ range .ids }}{{ $pods = append $pods (printf "%s-%s" $each.set .) }}{{ end }}{{ end -}}
metadata:
  labels: {{- include "quorate.labels" $ | nindent 4 }}
    app.kubernetes.io/component: command
    {{- with include "quorate.podLabels" $ }}{{ nindent 4 . }}{{ end }}
  annotations:
    {{- with $.Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
    client.properties: {{ include "quorate.clientFile" $ | quote }}
    {{- if $job.pool }}
    server.properties: {{ printf "controller.quorum.voters=%s\n%s" (include "quorate.voters" $) (include "quorate.nodeFile" (list $ $pool (first $pool.ids))) | quote }}
    {{- end }}
spec: {{- include "quorate.pod" $ | nindent 2 }}
  restartPolicy: Never
  nodeSelector: {{ toJson (first $pools).nodeSelector }}
  tolerations: {{ toJson (first $pools).tolerations }}
  containers:
    - {{ include "quorate.container" $ | indent 6 | trim }}
      args: {{ toJson $job.args }}
      env: {{- include "quorate.env" (list $ $pool) | nindent 8 }}
        {{- if $readsInstallation }}
        - name: _QUORATE_HOOK
          value: {{ dict "installed" "/etc/quorate/installed" "pods" $pods "requires" $requires | toJson | quote }}
        {{- end }}
      resources: {{ toJson $.Values.jobs.resources }}
      volumeMounts: {{- include "quorate.volumeMounts" (list $ $pool) | nindent 8 }}
        {{- if $readsInstallation }}
        - {name: installed, mountPath: /etc/quorate/installed, readOnly: true}
        {{- end }}
  volumes:
    {{- if $readsInstallation }}
    - name: installed
      configMap: {name: {{ include "quorate.configMap" $ | quote }}, optional: true}
    {{- end }}
    - name: config
      downwardAPI:
        items:
          {{- range list "client.properties" (and $job.pool "server.properties") | compact }}
          - path: {{ . }}
            fieldRef:
              fieldPath: metadata.annotations['{{ . }}']
          {{- end }}
    {{- include "quorate.volumes" (list $ $pool) | indent 4 }}
{{- end }}
