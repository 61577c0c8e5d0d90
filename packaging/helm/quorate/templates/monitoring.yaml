{{- $v := .Values }}
{{- $job := printf "quorate/%s/%s" .Release.Namespace .Release.Name }}
{{- if $v.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
    {{- with $v.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "quorate.nodeLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      relabelings:
        - {targetLabel: job, replacement: {{ quote $job }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if $v.security.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ include "quorate.bootstrapHost" . }}
        ca:
          secret: {name: {{ include "quorate.tlsSecret" . | quote }}, key: ca.crt}
      basicAuth:
        username: {name: {{ quote $v.monitoring.loginSecret }}, key: username}
        password: {name: {{ quote $v.monitoring.loginSecret }}, key: password}
      {{- end }}
{{- end }}
{{- with $v.monitoring.alerts }}
{{- $rules := replace "job=~\"quorate.*\"" (printf "job=%q" $job) . | fromYaml }}
{{- if not $rules.groups }}{{ fail "monitoring.alerts has no groups of rules: use --set-file monitoring.alerts=FILE" }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "quorate.metadata" (list $ "") | nindent 2 }}
    {{- with $v.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
