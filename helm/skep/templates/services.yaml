{{- $name := include "skep.name" . }}
# Names of the managers' pods, for one another and for agents; also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {{- include "skep.labels" . | nindent 4 }}
    app.kubernetes.io/component: manager
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "skep.selector" . | nindent 4 }}
    app.kubernetes.io/component: manager
  ports:
    - {name: cluster, port: 2377, targetPort: cluster}
    - {name: metrics, port: 9323, targetPort: metrics}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "skep.labels" . | nindent 4 }}
  {{- with .Values.api.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.api.service.type }}
  selector: {{- include "skep.selector" . | nindent 4 }}
    app.kubernetes.io/component: manager
  ports:
    - {name: docker, port: {{ .Values.api.service.port }}, targetPort: docker}
{{- range .Values.published }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ .name }}
  labels: {{- include "skep.labels" $ | nindent 4 }}
spec:
  type: {{ .type | default "ClusterIP" }}
  selector: {{- include "skep.selector" $ | nindent 4 }}
    app.kubernetes.io/component: ingress
  ports:
    - {name: {{ .name }}, port: {{ .port }}, targetPort: {{ .published | default .port }}, protocol: {{ .protocol | default "TCP" }}}
{{- end }}
