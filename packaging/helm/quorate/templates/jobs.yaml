{{- /* The hooks, in their order. Each command is a Job, because Helm prints no log of an init container that fails. */}}
{{- $v := .Values }}
{{- $voters := include "quorate.voters" . }}
{{- $brokers := include "quorate.brokers" . }}
{{- $jobs := list }}

{{- /* The Secret of cert-manager does not exist before the installation. */}}
{{- $context := . }}
{{- if and .Release.IsInstall $v.security.issuerRef }}
  {{- $open := deepCopy $v }}
  {{- $_ := set $open.security "enabled" false }}
  {{- $context = dict "Values" $open "Release" .Release "Chart" .Chart }}
{{- end }}
{{- $pools := include "quorate.pools" . | fromJsonArray }}
{{- range $pools }}{{ if or .controller (and .ids (not (deepEqual .config (first $pools).config))) }}
  {{- /* An unknown key is an error only on the command line. Kubernetes expands $(NAME) in arguments. */}}
  {{- $check := list "server" "/etc/quorate/config/server.properties" "--check" }}
  {{- range $key, $value := .config }}
    {{- $check = concat $check (list "--override" (printf "%s=%s" $key (include "quorate.text" $value | replace "$" "$$"))) }}
  {{- end }}
  {{- $name := .controller | ternary "check-config" (printf "%s-check" .name) }}
  {{- $jobs = append $jobs (dict "name" $name "hooks" "pre-install,pre-upgrade" "args" $check "context" $context "pool" .) }}
{{- end }}{{ end }}
{{- $configChecks := $jobs }}

{{- /* A rollback is often the repair of a pod that is down. */}}
{{- if and $v.upgrade.canStop (not ($v.recovery).stopped) }}
  {{- $jobs = append $jobs (dict "name" "can-stop" "hooks" "pre-upgrade" "args" (list "broker" "can-stop" "--each" "--timeout" "30")) }}
{{- end }}

{{- $drain := list "broker" "drain" "--keep" $brokers "--timeout" "60" }}
{{- if not $v.upgrade.drain }}
  {{- $drain = append $drain "--check" }}
{{- else if $v.upgrade.throttle }}
  {{- $drain = concat $drain (list "--throttle" (int64 $v.upgrade.throttle | toString)) }}
{{- end }}
{{- $setVoters := list "consensus" "set-voters" $voters "--timeout" "240" }}
{{- $before := "pre-upgrade,pre-rollback" }}
{{- $after := "post-upgrade,post-rollback" }}
{{- $jobs = concat $jobs (list
  (dict "name" "check-voters" "hooks" $before "args" (concat $setVoters (list "--consensus" $v.consensus "--dry-run")))
  (dict "name" "drain" "hooks" $before "args" $drain)
  (dict "name" "remove-voters" "hooks" $before "args" (append $setVoters "--remove-only"))
  (dict "name" "set-voters" "hooks" $after "args" $setVoters)
  (dict "name" "unregister" "hooks" $after "args" (list "broker" "unregister" "--keep" $brokers "--timeout" "240"))) }}

{{- if ($v.recovery).enabled }}{{ $jobs = $configChecks }}{{ end }}
{{- if not $v.jobs.enabled }}{{ $jobs = list }}{{ end }}

{{- range $index, $job := append $jobs (dict "name" "doctor" "hooks" "test" "args" (list "doctor") "logs" "hook-succeeded,hook-failed") }}
{{- $annotations := dict
  "helm.sh/hook" .hooks
  "helm.sh/hook-weight" (toString $index)
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded"
  "helm.sh/hook-output-log-policy" (.logs | default "hook-failed") }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "quorate.metadata" (list $ (printf "-%s" .name) dict $annotations) | nindent 2 }}
spec:
  backoffLimit: 0
  template: {{- include "quorate.commandPod" (list (.context | default $) .) | nindent 4 }}
{{- end }}
