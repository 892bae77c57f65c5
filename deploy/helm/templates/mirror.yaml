{{- $mirror := .Values.mirror | default dict -}}
{{- if $mirror.keyspaces }}
{{- $name := printf "%s-mirror" .Release.Name }}
{{- if not $mirror.source }}
{{- fail "set mirror.source to the placement members of the source cluster" }}
{{- end }}
{{- $secret := .Values.tls.secrets.mirror | default (printf "%s-tls" $name) }}
{{- if and (include "skerry.hasTls" .) (not .Values.tls.secrets.mirror) }}
{{- if not .Values.tls.issuer.name }}
{{- fail "set tls.secrets.mirror to the secret with the client certificate of the mirror" }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: {{ $name }} }
spec:
  secretName: {{ $secret }}
  issuerRef: {{ toJson .Values.tls.issuer }}
  usages: [client auth]
  uris: ["skerry://user/mirror"]
{{- end }}
{{- range $keyspace := $mirror.keyspaces | toStrings }}
{{- /* Keyspace names may have characters that Kubernetes does not allow. The hash keeps the results distinct. */}}
{{- $label := regexReplaceAll "[^a-z0-9]+" (lower $keyspace) "-" | trunc 24 | trimAll "-" }}
{{- if ne $label $keyspace }}
{{- $label = printf "%s-%s" $label (sha256sum $keyspace | trunc 8) | trimPrefix "-" }}
{{- end }}
{{- $selector := dict "app.kubernetes.io/instance" $.Release.Name "app.kubernetes.io/component" "mirror" "skerry/keyspace" $label }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-{{ $label }}
  labels: {{- include "skerry.labels" $ | nindent 4 }}
spec:
  replicas: {{ $mirror.replicas | default 1 }}
  selector: { matchLabels: {{ toJson $selector }} }
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/name" "skerry") $selector | toJson }}
    spec:
      {{- include "skerry.podBasics" (dict "root" $ "values" $mirror) | nindent 6 }}
      containers:
        - name: mirror
          {{- include "skerry.container" $ | nindent 10 }}
          {{- $command := list "node" "bin/skerry.js" "mirror" "run" "--keyspace" $keyspace }}
          command: {{ concat $command ($mirror.extraArgs | default list) | toStrings | toJson }}
          env:
            - { name: SKERRY_PLACEMENT, value: "{{ include "skerry.members" $ }}" }
            - { name: SKERRY_SOURCE_PLACEMENT, value: {{ join "," $mirror.source | quote }} }
            {{- /* A Deployment restarts every exit. Unlike a flag, the variable is ignored by an older image. */}}
            - { name: SKERRY_MIRROR_KEEP_RUNNING, value: "true" }
            {{- range $variable, $file := dict "CERT" "tls.crt" "KEY" "tls.key" "CA" "ca.crt" }}
            {{- if include "skerry.hasTls" $ }}
            - { name: SKERRY_TLS_{{ $variable }}, value: /certs/{{ $file }} }
            {{- end }}
            {{- if $mirror.sourceTlsSecret }}
            - { name: SKERRY_SOURCE_TLS_{{ $variable }}, value: /source-certs/{{ $file }} }
            {{- end }}
            {{- end }}
          {{- with $mirror.environmentSecret }}
          envFrom: [{ secretRef: { name: {{ . | quote }} } }]
          {{- end }}
          resources: {{ $mirror.resources | default dict | toJson }}
          {{- $mounts := list }}
          {{- $volumes := list }}
          {{- if include "skerry.hasTls" $ }}
          {{- $mounts = append $mounts (dict "name" "certs" "mountPath" "/certs" "readOnly" true) }}
          {{- $volumes = append $volumes (dict "name" "certs" "secret" (dict "secretName" $secret)) }}
          {{- end }}
          {{- with $mirror.sourceTlsSecret }}
          {{- $mounts = append $mounts (dict "name" "source-certs" "mountPath" "/source-certs" "readOnly" true) }}
          {{- $volumes = append $volumes (dict "name" "source-certs" "secret" (dict "secretName" .)) }}
          {{- end }}
          volumeMounts: {{ toJson $mounts }}
      volumes: {{ toJson $volumes }}
{{- end }}
{{- end }}
