{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.nodeLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9092}, {port: 9094}, {port: 9644}]
    - ports: [{port: 9093}, {port: 9095}]
      from:
        - podSelector:
            matchLabels: {{- include "quorate.labels" . | nindent 14 }}
{{- end }}
