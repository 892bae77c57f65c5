{{/* The settings of every container. With skerry.podBasics, they meet the "restricted" Pod Security Standard. */}}
{{- define "skerry.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
{{- end }}

{{- define "skerry.labels" -}}
app.kubernetes.io/name: skerry
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/*
A pod of a StatefulSet gets a label with the set's name and a hash of up to 11 characters, and a label has at
most 63. The name of a Service must begin with a letter.
*/}}
{{- define "skerry.checkName" -}}
{{- $lengthMax := sub 52 (len "-placement") -}}
{{- if gt (len .Release.Name) $lengthMax -}}
{{ fail (printf "the release name has %d characters, but Kubernetes accepts its pods only with at most %d" (len .Release.Name) $lengthMax) }}
{{- end -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" .Release.Name) -}}
{{ fail "the release name must begin with a letter and contain no dot, because it names Services" }}
{{- end -}}
{{- end }}

{{/* The host on which the servers listen, as it is written before a port. */}}
{{- define "skerry.listenHost" -}}
{{- $host := .Values.listenHost | default "0.0.0.0" -}}
{{- if not (has $host (list "0.0.0.0" "::")) }}{{ fail "set listenHost to 0.0.0.0, or to :: for IPv6" }}{{ end -}}
{{ eq $host "::" | ternary "[::]" $host }}
{{- end }}

{{/* The address of pod N of a server. */}}
{{- define "skerry.members" -}}
{{- $root := . -}}
{{- range $i := until (int .Values.placement.replicas) -}}
{{- if $i }},{{ end }}{{ $root.Release.Name }}-placement-{{ add1 $i }}.{{ $root.Release.Name }}-placement.{{ $root.Release.Namespace }}.svc:4000
{{- end -}}
{{- end }}

{{- define "skerry.namedMembers" -}}
{{- range $i, $member := splitList "," (include "skerry.members" .) -}}
{{- if $i }},{{ end }}{{ add1 $i }}={{ $member }}
{{- end -}}
{{- end }}

{{/* The stores per pod. Their ports must be known here, so `auto` is not possible. */}}
{{- define "skerry.processes" -}}
{{- $count := .Values.store.processes | default 1 | int -}}
{{- if lt $count 1 }}{{ fail "set store.processes to a whole number from 1" }}{{ end -}}
{{ $count }}
{{- end }}

{{/* The name of a port of store number `index`. The first store has the plain name. */}}
{{- define "skerry.portName" -}}
{{ .name }}{{ if .index }}-{{ .index }}{{ end }}
{{- end }}

{{- define "skerry.hasTls" -}}
{{- if not .Values.tls.insecure }}yes{{ end }}
{{- end }}

{{/* The secret with a server's certificate. */}}
{{- define "skerry.secret" -}}
{{- if .root.Values.tls.issuer.name -}}
{{ .root.Release.Name }}-{{ .server }}-tls
{{- else -}}
{{ required "set tls.issuer.name, tls.secrets or tls.insecure: true" (get .root.Values.tls.secrets .server) }}
{{- end -}}
{{- end }}

{{/* The secret with the client certificate of Prometheus. */}}
{{- define "skerry.metricsSecret" -}}
{{ .Values.tls.secrets.metrics | default (printf "%s-metrics-tls" .Release.Name) }}
{{- end }}

{{/* Settings that both servers have. The skerry command in a pod uses the server's certificate. */}}
{{- define "skerry.environment" -}}
{{- $prefix := printf "SKERRY_%s" (upper .server) -}}
- { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: POD_REVISION, valueFrom: { fieldRef: { fieldPath: "metadata.labels['controller-revision-hash']" } } }
- { name: SKERRY_PLACEMENT, value: "{{ include "skerry.members" .root }}" }
- { name: {{ $prefix }}_CONFIG, value: /config/{{ .server }}.yaml }
- { name: {{ $prefix }}_DATA_DIR, value: /data }
- { name: {{ $prefix }}_METRICS_ADDRESS, value: "{{ include "skerry.listenHost" .root }}:9100" }
{{- if include "skerry.hasTls" .root }}
{{- range $name, $file := dict "CERT" "tls.crt" "KEY" "tls.key" "CA" "ca.crt" }}
- { name: {{ $prefix }}_TLS_{{ $name }}, value: /certs/{{ $file }} }
- { name: SKERRY_TLS_{{ $name }}, value: /certs/{{ $file }} }
{{- end }}
{{- else }}
- { name: {{ $prefix }}_INSECURE, value: "true" }
{{- end }}
{{- end }}

{{- define "skerry.mounts" -}}
- { name: data, mountPath: /data }
- { name: config, mountPath: /config, readOnly: true }
{{- if include "skerry.hasTls" . }}
- { name: certs, mountPath: /certs, readOnly: true }
{{- end }}
{{- end }}

{{- define "skerry.volumes" -}}
- { name: config, configMap: { name: {{ .root.Release.Name }}-config } }
{{- if include "skerry.hasTls" .root }}
- { name: certs, secret: { secretName: {{ include "skerry.secret" . | quote }} } }
{{- end }}
{{- end }}

{{/* The settings of every pod. `values` is the section of its component. */}}
{{- define "skerry.podBasics" -}}
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
# Services are discovered through DNS.
enableServiceLinks: false
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Each of `ports` is open once its server serves. `helm upgrade --reuse-values` may leave waitForHealth unset. */}}
{{- define "skerry.readiness" -}}
readinessProbe:
  periodSeconds: 5
  {{- if eq (toString .root.Values.waitForHealth) "false" }}
  # The replicas get 30 seconds to catch up. A parallel StatefulSet ignores minReadySeconds in a rollout.
  successThreshold: 7
  tcpSocket: { port: {{ last .ports }} }
  {{- else }}
  timeoutSeconds: 60
  exec: { command: [bash, -c, {{ .root.Files.Get "files/readiness.sh" | toJson }}, readiness{{ range .ports }}, "{{ . }}"{{ end }}] }
  {{- end }}
{{- end }}

{{/* The pod settings of both servers, except for their containers. */}}
{{- define "skerry.pod" -}}
{{ include "skerry.podBasics" (dict "root" .root "values" (get .root.Values .server)) }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector: { matchLabels: { app.kubernetes.io/instance: {{ .root.Release.Name | quote }}, app.kubernetes.io/component: {{ .server }} } }
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: { matchLabels: { app.kubernetes.io/instance: {{ .root.Release.Name | quote }}, app.kubernetes.io/component: {{ .server }} } }
{{- end }}

{{- define "skerry.claim" -}}
- metadata: { name: data }
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .className }}
    storageClassName: {{ . | quote }}
    {{- end }}
    resources: { requests: { storage: {{ .size }} } }
{{- end }}
