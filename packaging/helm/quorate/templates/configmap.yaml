apiVersion: v1
kind: ConfigMap
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
data:
  client.properties: | {{- include "quorate.clientFile" . | nindent 4 }}
  {{- range $pool := include "quorate.pools" . | fromJsonArray }}
  {{- range .ids }}
  {{ $pool.set }}-{{ . }}.properties: |
    controller.quorum.voters={{ include "quorate.voters" $ }}
    {{- include "quorate.nodeFile" (list $ $pool .) | nindent 4 }}
  {{- end }}
  {{- end }}
