{{- $v := .Values }}
{{- range include "quorate.pools" . | fromJsonArray }}
{{- $scheme := $v.security.enabled | ternary "HTTPS" "HTTP" }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "quorate.metadata" (list $ (trimPrefix (include "quorate.name" $) .set) dict (dict "quorate/source" (dir $.Template.BasePath))) | nindent 2 }}
spec:
  serviceName: {{ include "quorate.name" $ }}-nodes
  replicas: {{ int .replicas }}
  ordinals:
    start: {{ int .firstNodeId }}
  {{- /* A bootstrap needs all voters. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "quorate.nodeLabels" $ | nindent 6 }}
      quorate/pool: {{ quote .name }}
  template:
    metadata:
      labels: {{- include "quorate.nodeLabels" $ | nindent 8 }}
        quorate/pool: {{ quote .name }}
        quorate/broker: {{ quote .broker }}
        {{- with include "quorate.podLabels" $ }}{{ nindent 8 . }}{{ end }}
      annotations:
        {{- /* It covers neither the voters nor the number of nodes, so that a change of size restarts nothing. */}}
        checksum/config: {{ include "quorate.nodeFile" (list $ . "0") | sha256sum }}
        {{- /* The exception: a node's checks depend on whether its file lists further voters. */}}
        {{- if eq (int $v.controllers.replicas) 1 }}
        quorate/single-controller: "true"
        {{- end }}
        {{- with $v.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec: {{- include "quorate.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: {{ int $v.terminationGracePeriodSeconds }}
      nodeSelector: {{ toJson .nodeSelector }}
      tolerations: {{ toJson .tolerations }}
      {{- /* The scheduler applies neither spread constraint to hosts without a zone. */}}
      {{- $peers := dict "matchLabels" (set (include "quorate.nodeLabels" $ | fromYaml) "quorate/pool" .name) }}
      {{- $apart := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $peers) }}
      {{- $affinity := dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $apart)) }}
      affinity: {{ mergeOverwrite $affinity (.affinity | default dict) | toJson }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: {{ $v.spread }}
          labelSelector: {{ toJson $peers }}
        {{- end }}
      containers:
        - {{ include "quorate.container" $ | indent 10 | trim }}
          args: [server, /etc/quorate/config/$(POD).properties{{ if .recovers }}, --recovery{{ end }}]
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: KAFKA_BROKER_RACK
              {{- with .rack }}
              value: {{ quote . }}
              {{- else }}
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
              {{- end }}
            - name: QUORATE_SHARDS
              valueFrom:
                resourceFieldRef:
                  resource: requests.cpu
            {{- /* An earlier release refuses these keys in a file, and ignores them here. */}}
            - name: QUORATE_SHUTDOWN_WAIT_MS
              value: {{ sub $v.terminationGracePeriodSeconds 30 | mul 1000 | quote }}
            - name: QUORATE_SHUTDOWN_SETTLE_MS
              value: {{ mul $v.dnsCacheSeconds 1000 | quote }}
            - name: QUORATE_METADATA_VERSION_AUTO_UPGRADE
              value: {{ not $v.upgrade.holdMetadataVersion | quote }}
            - name: QUORATE_LOG_LOSS_ACTION
              value: wait
            - name: _QUORATE_STOP_FILE
              value: /etc/quorate/config/$(POD).stopped
            {{- include "quorate.env" (list $ .) | nindent 12 }}
          ports:
            - {name: http, containerPort: 9644}
            {{- if .broker }}
            - {name: client, containerPort: 9092}
            - {name: internal, containerPort: 9095}
              {{- if $v.external.type }}
            - {name: external, containerPort: 9094}
              {{- end }}
            {{- end }}
            {{- if .controller }}
            - {name: controller, containerPort: 9093}
            {{- end }}
          readinessProbe: {{- toYaml $v.readinessProbe | nindent 12 }}
          {{- /* It suspends the other probes while the node is in recovery.stopped. */}}
          startupProbe:
            exec: {command: [quorate, --version, unless-stopped]}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 999999
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson .resources }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/quorate
            {{- include "quorate.volumeMounts" (list $ .) | nindent 12 }}
      volumes:
        - name: config
          configMap:
            name: {{ include "quorate.configMap" $ }}
        {{- include "quorate.volumes" (list $ .) | indent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "quorate.text" .storage.size | quote }}
{{- end }}
