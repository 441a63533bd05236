{{- define "skep.name" -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}
{{- else if contains "skep" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-skep{{ end -}}
{{- end }}

{{- define "skep.selector" -}}
app.kubernetes.io/name: skep
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "skep.labels" -}}
{{ include "skep.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "skep.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{- define "skep.pullSecrets" -}}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
{{- range . }}
  - name: {{ . }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Where the manager with the number .number is. */ -}}
{{- define "skep.manager" -}}
{{- $name := include "skep.name" .root -}}
{{ $name }}-{{ .number }}.{{ $name }}-peers.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}:2377
{{- end }}

{{- /* Where each manager is, in the order of their pods: the first one may begin the cluster. */ -}}
{{- define "skep.managers" -}}
{{- range $number := until (int .Values.managers.replicas) }}
{{ include "skep.manager" (dict "root" $ "number" $number) }}
{{- end }}
{{- end }}

{{- define "skep.serverSecret" -}}
{{ .Values.api.serverSecret | default (printf "%s-server" (include "skep.name" .)) }}
{{- end }}

{{- define "skep.clientSecret" -}}
{{ .Values.api.clientSecret | default (printf "%s-client" (include "skep.name" .)) }}
{{- end }}

{{- /* The source of a volume with ca.pem, cert.pem and key.pem from the Secret .name. */ -}}
{{- define "skep.certificates" -}}
secretName: {{ .name }}
defaultMode: 0440
{{- if and .root.Values.api.serverSecret (eq (toString .root.Values.api.secretFormat) "kubernetes") }}
items:
  - {key: ca.crt, path: ca.pem}
  - {key: tls.crt, path: cert.pem}
  - {key: tls.key, path: key.pem}
{{- end }}
{{- end }}

{{- /* A container that runs one of the chart's scripts and may do nothing else. */ -}}
{{- define "skep.confined" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{- /* A pod that runs .script of the ConfigMap .settings on the Docker API, with .args after it;
.mounts and .volumes are optional. */ -}}
{{- define "skep.apiClient" -}}
{{- $name := include "skep.name" .root -}}
{{- include "skep.pullSecrets" .root }}
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 2377
  runAsGroup: 2377
  fsGroup: 2377
  seccompProfile: {type: RuntimeDefault}
containers:
  - name: script
    image: {{ include "skep.image" .root }}
    imagePullPolicy: {{ .root.Values.image.pullPolicy }}
    command: [tini, --, /usr/lib/skep/bin/python3, /etc/skep/settings/{{ .script }}]
    args:
      - {{ $name }}.{{ .root.Release.Namespace }}.svc:{{ .root.Values.api.service.port }}
      - /etc/skep/client
      {{- toYaml .args | nindent 6 }}
    securityContext: {{- include "skep.confined" . | nindent 6 }}
    volumeMounts:
      - {name: settings, mountPath: /etc/skep/settings, readOnly: true}
      - {name: client, mountPath: /etc/skep/client, readOnly: true}
      {{- with .mounts }}{{ toYaml . | nindent 6 }}{{ end }}
volumes:
  - name: settings
    configMap: {name: {{ .settings }}}
  - name: client
    secret: {{- include "skep.certificates" (dict "root" .root "name" (include "skep.clientSecret" .root)) | nindent 6 }}
  {{- with .volumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
