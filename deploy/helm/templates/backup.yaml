{{- $backup := .Values.backup | default dict -}}
{{- if $backup.enabled }}
{{- $name := printf "%s-backup" .Release.Name }}
{{- $to := $backup.to | default (ternary "/backups" "" (not (empty $backup.existingClaim))) }}
{{- if not (or $backup.existingClaim (hasPrefix "s3://" $to)) }}
{{- fail "set backup.to to s3://BUCKET/PREFIX, or backup.existingClaim to a volume claim" }}
{{- end }}
{{- if not (or (hasPrefix "s3://" $to) (regexMatch "^/backups(/|$)" $to)) }}
{{- fail "backup.existingClaim is mounted at /backups, so backup.to must be empty or a path below it" }}
{{- end }}
{{- $secret := .Values.tls.secrets.backup | default (printf "%s-tls" $name) }}
{{- if and (include "skerry.hasTls" .) (not .Values.tls.secrets.backup) }}
{{- if not .Values.tls.issuer.name }}
{{- fail "set tls.secrets.backup to the secret with the client certificate of the backup job" }}
{{- end }}
# The job is a user, so that grants can limit it. The certificate of a server would allow it everything.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: {{ $name }} }
spec:
  secretName: {{ $secret }}
  issuerRef: {{ toJson .Values.tls.issuer }}
  usages: [client auth]
  uris: ["skerry://user/backup"]
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  labels: {{- include "skerry.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | default "0 3 * * *" | quote }}
  {{- with $backup.timeZone }}
  timeZone: {{ quote . }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels:
            {{- include "skerry.labels" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          {{- include "skerry.podBasics" (dict "root" . "values" $backup) | nindent 10 }}
          restartPolicy: Never
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ . }}
          {{- end }}
          containers:
            - name: backup
              {{- include "skerry.container" . | nindent 14 }}
              {{- $command := list "node" "bin/skerry.js" "backup" "create" "--to" $to "--incremental" }}
              {{- with $backup.keep }}
              {{- $command = concat $command (list "--keep" .) }}
              {{- end }}
              command: {{ concat $command ($backup.extraArgs | default list) | toStrings | toJson }}
              env:
                - { name: SKERRY_PLACEMENT, value: "{{ include "skerry.members" . }}" }
                {{- if include "skerry.hasTls" . }}
                {{- range $variable, $file := dict "CERT" "tls.crt" "KEY" "tls.key" "CA" "ca.crt" }}
                - { name: SKERRY_TLS_{{ $variable }}, value: /certs/{{ $file }} }
                {{- end }}
                {{- end }}
                {{- if $backup.encryptionKeySecret }}
                - { name: SKERRY_BACKUP_KEY_FILE, value: /encryption/key }
                {{- end }}
              {{- with $backup.environmentSecret }}
              envFrom: [{ secretRef: { name: {{ . | quote }} } }]
              {{- end }}
              resources: {{ $backup.resources | default dict | toJson }}
              {{- $mounts := list }}
              {{- $volumes := list }}
              {{- if include "skerry.hasTls" . }}
              {{- $mounts = append $mounts (dict "name" "certs" "mountPath" "/certs" "readOnly" true) }}
              {{- $volumes = append $volumes (dict "name" "certs" "secret" (dict "secretName" $secret)) }}
              {{- end }}
              {{- with $backup.encryptionKeySecret }}
              {{- $mounts = append $mounts (dict "name" "encryption" "mountPath" "/encryption" "readOnly" true) }}
              {{- $volumes = append $volumes (dict "name" "encryption" "secret" (dict "secretName" .)) }}
              {{- end }}
              {{- with $backup.existingClaim }}
              {{- $mounts = append $mounts (dict "name" "backups" "mountPath" "/backups") }}
              {{- $volumes = append $volumes (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .)) }}
              {{- end }}
              volumeMounts: {{ toJson $mounts }}
          volumes: {{ toJson $volumes }}
{{- end }}
