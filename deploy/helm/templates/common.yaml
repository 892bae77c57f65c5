{{- $root := . -}}
{{- include "skerry.checkName" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-config
  labels: {{- include "skerry.labels" . | nindent 4 }}
data:
  placement.yaml: {{ toYaml .Values.placement.config | quote }}
  # This is not in the pod template, where a change would restart the remaining members.
  joined: {{ join "\n" .Values.placement.joined | quote }}
  store.yaml: {{ toYaml .Values.store.config | quote }}
{{- range $server, $port := dict "placement" 4000 "store" 4100 }}
{{- $name := printf "%s-%s" $root.Release.Name $server }}
{{- $selector := dict "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/component" $server }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "skerry.labels" $root | nindent 4 }}
    app.kubernetes.io/component: {{ $server }}
spec:
  clusterIP: None
  # Servers find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{ toJson $selector }}
  ports:
    {{- range $index := until (eq $server "store" | ternary (include "skerry.processes" $root | int) 1) }}
    - { name: {{ include "skerry.portName" (dict "name" $server "index" $index) }}, port: {{ add $port $index }} }
    - { name: {{ include "skerry.portName" (dict "name" "metrics" "index" $index) }}, port: {{ add 9100 $index }} }
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: {{ $name }} }
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ toJson $selector }} }
{{- if and (include "skerry.hasTls" $root) $root.Values.tls.issuer.name }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: {{ $name }} }
spec:
  secretName: {{ $name }}-tls
  issuerRef: {{ toJson $root.Values.tls.issuer }}
  usages: [server auth, client auth]
  uris: ["skerry://{{ $server }}"]
  dnsNames:
    - "*.{{ $name }}.{{ $root.Release.Namespace }}.svc"
    - "{{ $name }}.{{ $root.Release.Namespace }}.svc"
    {{- range $front, $enabled := dict "redis" $root.Values.store.redis "deno-kv" $root.Values.store.denoKv }}
    {{- if and $enabled (eq $server "store") }}
    {{- $service := printf "%s-%s" $root.Release.Name $front }}
    - "{{ $service }}"
    - "{{ $service }}.{{ $root.Release.Namespace }}"
    - "{{ $service }}.{{ $root.Release.Namespace }}.svc"
    - "{{ $service }}.{{ $root.Release.Namespace }}.svc.{{ $root.Values.clusterDomain | default "cluster.local" }}"
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
{{- $secret := include "skerry.metricsSecret" . }}
{{- if and (include "skerry.hasTls" .) .Values.tls.issuer.name (not .Values.tls.secrets.metrics) }}
---
# Prometheus is a user without roles. The certificate of a server would allow it everything.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: {{ .Release.Name }}-metrics }
spec:
  secretName: {{ $secret }}
  issuerRef: {{ toJson .Values.tls.issuer }}
  usages: [client auth]
  uris: ["skerry://user/prometheus"]
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- merge (dict "app.kubernetes.io/name" "skerry") .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector: { matchLabels: { app.kubernetes.io/instance: {{ .Release.Name | quote }} } }
  endpoints:
    {{- range $server, $firstPod := dict "placement" 1 "store" 0 }}
    {{- range $index := until (eq $server "store" | ternary (include "skerry.processes" $root | int) 1) }}
    - port: {{ include "skerry.portName" (dict "name" "metrics" "index" $index) }}
      relabelings:
        - { sourceLabels: [__meta_kubernetes_service_label_app_kubernetes_io_component], regex: {{ $server }}, action: keep }
        # The job names are those of deploy/prometheus.
        - { targetLabel: job, replacement: skerry-{{ $server }} }
        - { targetLabel: skerry_cluster, replacement: "{{ $root.Release.Namespace }}/{{ $root.Release.Name }}" }
      {{- if include "skerry.hasTls" $root }}
      {{- $name := printf "%s-%s" $root.Release.Name $server }}
      scheme: https
      tlsConfig:
        ca: { secret: { name: {{ $secret }}, key: ca.crt } }
        cert: { secret: { name: {{ $secret }}, key: tls.crt } }
        keySecret: { name: {{ $secret }}, key: tls.key }
        # Prometheus dials IP addresses. All pods of a kind share one certificate, which names the first pod.
        serverName: {{ $name }}-{{ $firstPod }}.{{ $name }}.{{ $root.Release.Namespace }}.svc
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
