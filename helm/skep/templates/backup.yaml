{{- $backup := .Values.backup | default dict }}
{{- if $backup.schedule }}
{{- $name := include "skep.name" . }}
{{- $claim := required "backup.claimName must name the volume claim for the backups" $backup.claimName }}
{{- $key := required "backup.keySecret must name the Secret with the backups' key" $backup.keySecret }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-backup
  labels: {{- include "skep.labels" . | nindent 4 }}
data:
  cluster_api.py: |- {{- .Files.Get "files/cluster_api.py" | trim | nindent 4 }}
  back_up.py: |- {{- .Files.Get "files/back_up.py" | trim | nindent 4 }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "skep.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 1800
      template:
        metadata:
          labels: {{- include "skep.labels" . | nindent 12 }}
        spec:
          {{- $args := list "/etc/skep/backup/key" "/backups" (toString (int ($backup.keep | default 14))) }}
          {{- $mounts := list (dict "name" "key" "mountPath" "/etc/skep/backup" "readOnly" true) (dict "name" "backups" "mountPath" "/backups") }}
          {{- $volumes := list (dict "name" "key" "secret" (dict "secretName" $key "defaultMode" 288)) (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" $claim)) }}
          {{- include "skep.apiClient" (dict "root" . "script" "back_up.py" "settings" (print $name "-backup") "args" $args "mounts" $mounts "volumes" $volumes) | nindent 10 }}
{{- end }}
