{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "skep.name" . }}
  labels: {{- include "skep.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "skep.selector" . | nindent 6 }}
      app.kubernetes.io/component: manager
  endpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if or .Values.prometheusRule.enabled .Values.grafanaDashboard.enabled }}
      # Otherwise the name of Kubernetes' Service replaces the metrics' own label `service`.
      honorLabels: true
      {{- end }}
{{- end }}
