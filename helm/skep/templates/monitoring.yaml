{{- $name := include "skep.name" . }}
{{- if and (or .Values.prometheusRule.enabled .Values.grafanaDashboard.enabled) (not .Values.serviceMonitor.enabled) }}
{{- fail "prometheusRule and grafanaDashboard need the managers' metrics: set serviceMonitor.enabled=true" }}
{{- end }}
{{- /* The Prometheus operator names a job after its Service. Other releases may share the Prometheus. */}}
{{- $selector := printf `job="%s-peers", namespace="%s"` $name .Release.Namespace }}
{{- if .Values.prometheusRule.enabled }}
{{- $spec := .Files.Get "files/prometheus-alerts.yaml" | replace `job=~"skep.*"` $selector | replace "by (job" "by (namespace, job" | fromYaml }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- include "skep.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
{{- if .Values.grafanaDashboard.enabled }}
{{- $release := printf "%s/%s" .Release.Namespace $name }}
{{- $escaped := replace `"` `\"` $selector }}
{{- $dashboard := .Files.Get "files/grafana-dashboard.json" | replace `job=\"$job\"` $escaped | replace "(skep_raft_term," (printf "(skep_raft_term{%s}," $escaped) | mustFromJson }}
{{- $_ := set $dashboard "uid" (printf "skep-%s" (sha256sum $release | trunc 12)) }}
{{- $_ = set $dashboard "title" (printf "Skep (%s)" $release) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-grafana
  labels: {{- include "skep.labels" . | nindent 4 }}
    {{- with .Values.grafanaDashboard.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with .Values.grafanaDashboard.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{ $dashboard.uid }}.json: {{ toRawJson $dashboard | quote }}
{{- end }}
