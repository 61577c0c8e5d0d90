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
{{- if and $pool.controller $v.etcd.tlsSecret }}{{ $_ := set $secrets "etcd" $v.etcd.tlsSecret }}{{ end }}
{{- toJson $secrets }}
{{- end }}

{{/* From the root context and the pool. */}}
{{- define "quorate.volumes" -}}
{{- range $name, $secret := include "quorate.secrets" . | fromJson }}
- name: {{ $name }}
  secret:
    secretName: {{ quote $secret }}
    {{- /* The first users are needed only once. */}}
    optional: {{ eq $name "first-users" }}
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
{{- if and (last .).controller $v.etcd.loginSecret }}
  {{- range list "username" "password" }}
- name: QUORATE_CONSENSUS_ETCD_{{ upper . }}
  valueFrom:
    secretKeyRef:
      name: {{ quote $v.etcd.loginSecret }}
      key: {{ . }}
  {{- end }}
{{- end }}
{{- with $v.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/*
The template of a pod that runs one command, from the root context and the arguments. Its files are annotations, because a hook
runs before the ConfigMap is created or changed.
*/}}
{{- define "quorate.commandPod" -}}
{{- $ := first . }}{{ $pool := include "quorate.pools" $ | fromJsonArray | first -}}
metadata:
  labels: {{- include "quorate.labels" $ | nindent 4 }}
    app.kubernetes.io/component: command
    {{- with $.Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    {{- with $.Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
    client.properties: {{ include "quorate.clientFile" $ | quote }}
    server.properties: {{ printf "controller.quorum.voters=%s\n%s" (include "quorate.voters" $) (include "quorate.nodeFile" (list $ $pool "1")) | quote }}
spec: {{- include "quorate.pod" $ | nindent 2 }}
  restartPolicy: Never
  nodeSelector: {{ toJson $pool.nodeSelector }}
  tolerations: {{ toJson $pool.tolerations }}
  containers:
    - {{ include "quorate.container" $ | indent 6 | trim }}
      args: {{ toJson (last .) }}
      env: {{- include "quorate.env" (list $ $pool) | nindent 8 }}
      resources: {{ toJson $.Values.jobs.resources }}
      volumeMounts: {{- include "quorate.volumeMounts" (list $ $pool) | nindent 8 }}
  volumes:
    - name: config
      downwardAPI:
        items:
          {{- range list "client.properties" "server.properties" }}
          - path: {{ . }}
            fieldRef:
              fieldPath: metadata.annotations['{{ . }}']
          {{- end }}
    {{- include "quorate.volumes" (list $ $pool) | indent 4 }}
{{- end }}
