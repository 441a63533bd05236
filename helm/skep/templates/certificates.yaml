{{- /* Made once: later the Secrets that are there count. */ -}}
{{- $name := include "skep.name" . }}
{{- if ne (empty .Values.api.serverSecret) (empty .Values.api.clientSecret) }}
{{- fail "api.serverSecret and api.clientSecret belong together: one authority signs both certificates" }}
{{- end }}
{{- if not .Values.api.serverSecret }}
{{- $server := (lookup "v1" "Secret" .Release.Namespace (print $name "-server")).data }}
{{- $client := (lookup "v1" "Secret" .Release.Namespace (print $name "-client")).data }}
{{- /* The authority's key is not kept, so the certificate cannot get more names. */}}
{{- $named := concat .Values.api.names .Values.api.addresses | join " " }}
{{- $kept := dig "metadata" "annotations" "skep/names" "unknown" (lookup "v1" "Secret" .Release.Namespace (print $name "-server")) }}
{{- if and $server $client }}
{{- if ne $kept "unknown" }}
{{- range concat .Values.api.names .Values.api.addresses }}
{{- if not (has . (splitList " " $kept)) }}
{{- fail (printf "the API's certificate lacks %s: delete the Secrets %s-server and %s-client, upgrade again, restart the managers, and give clients the new certificate" . $name $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $named = $kept }}
{{- else }}
{{- $days := 3650 }}
{{- $ca := genCA (print $name "-docker-api") $days }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $names := concat (list $name $service (print $service ".svc") (printf "%s.svc.%s" $service .Values.clusterDomain) "localhost") .Values.api.names }}
{{- $made := genSignedCert $name (concat (list "127.0.0.1") .Values.api.addresses) $names $days $ca }}
{{- $server = dict "ca.pem" ($ca.Cert | b64enc) "cert.pem" ($made.Cert | b64enc) "key.pem" ($made.Key | b64enc) }}
{{- $made = genSignedCert (print $name "-client") (list) (list) $days $ca }}
{{- $client = dict "ca.pem" ($ca.Cert | b64enc) "cert.pem" ($made.Cert | b64enc) "key.pem" ($made.Key | b64enc) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-server
  labels: {{- include "skep.labels" . | nindent 4 }}
  annotations:
    skep/names: {{ $named | quote }}
data: {{- toYaml $server | nindent 2 }}
---
# Whoever has this is an administrator of the cluster.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-client
  labels: {{- include "skep.labels" . | nindent 4 }}
data: {{- toYaml $client | nindent 2 }}
{{- end }}
