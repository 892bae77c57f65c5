{{- $about := dict "root" . "server" "store" -}}
{{- $processes := include "skerry.processes" . | int -}}
{{- $ports := untilStep 4100 (add 4100 $processes | int) 1 | join " " -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-store
  labels: {{- include "skerry.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-store
  replicas: {{ .Values.store.replicas }}
  podManagementPolicy: Parallel
  selector: { matchLabels: { app.kubernetes.io/instance: {{ .Release.Name | quote }}, app.kubernetes.io/component: store } }
  template:
    metadata:
      labels:
        {{- include "skerry.labels" . | nindent 8 }}
        app.kubernetes.io/component: store
      annotations: { skerry/config: {{ .Values.store.config | toYaml | sha256sum }} }
    spec:
      {{- include "skerry.pod" $about | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.store.terminationGracePeriodSeconds }}
      {{- if .Values.zones }}
      serviceAccountName: {{ .Release.Name }}-store
      initContainers:
        - name: where
          {{- include "skerry.container" . | nindent 10 }}
          command: [node, -e, {{ .Files.Get "files/node_labels.cjs" | quote }}]
          env:
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: NODE_EXTRA_CA_CERTS, value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt }
          volumeMounts: [{ name: where, mountPath: /where }]
      {{- end }}
      containers:
        - name: store
          {{- include "skerry.container" . | nindent 10 }}
          # A restarted store ends its maintenance. The command is retried until placement has a leader.
          command:
            - sh
            - -c
            - |
              if [ -f /where/labels ]; then export SKERRY_STORE_LABELS="$(cat /where/labels)"; fi
              # An image before 0.5.0 exits if it is given a memory budget.
              if [ -n "$POD_MEMORY_REQUEST" ] && node bin/skerry-store.js --help | grep -e --memory-bytes > /dev/null; then
                export SKERRY_STORE_MEMORY_BYTES="$POD_MEMORY_REQUEST"
              fi
              for port in {{ $ports }}; do
                until node bin/skerry.js store drain "${SKERRY_STORE_ADVERTISE_ADDRESS%:*}:$port" --cancel --leaders-only; do sleep 15; done
              done &
              exec node bin/skerry-store.js
          env:
            {{- include "skerry.environment" $about | nindent 12 }}
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: SKERRY_STORE_PLACEMENT, value: "{{ include "skerry.members" . }}" }
            {{- if gt $processes 1 }}
            - { name: SKERRY_STORE_PROCESSES, value: "{{ $processes }}" }
            {{- end }}
            {{- $resources := .Values.store.resources | default dict }}
            {{- if and ($resources.requests | default dict).memory (not ($resources.limits | default dict).memory) (not (.Values.store.config | default dict).memory_bytes) }}
            # A store finds a memory limit by itself, but not a request.
            - { name: POD_MEMORY_REQUEST, valueFrom: { resourceFieldRef: { resource: requests.memory } } }
            {{- end }}
            - { name: SKERRY_STORE_ADDRESS, value: "{{ include "skerry.listenHost" . }}:4100" }
            - { name: SKERRY_STORE_ADVERTISE_ADDRESS, value: "$(POD_NAME).{{ .Release.Name }}-store.{{ .Release.Namespace }}.svc:4100" }
            {{- if .Values.store.redis }}
            - { name: SKERRY_STORE_REDIS_ADDRESS, value: "{{ include "skerry.listenHost" . }}:6379" }
            - { name: SKERRY_STORE_REDIS_ADVERTISE_ADDRESS, value: "$(POD_NAME).{{ .Release.Name }}-store.{{ .Release.Namespace }}.svc:6379" }
            {{- end }}
            {{- if .Values.store.denoKv }}
            - { name: SKERRY_STORE_DENO_KV_ADDRESS, value: "{{ include "skerry.listenHost" . }}:4512" }
            {{- end }}
            # This applies without zone labels. Otherwise the file in /where replaces it.
            - { name: SKERRY_STORE_LABELS, value: "host=$(NODE_NAME)" }
          ports:
            {{- range $index := until $processes }}
            - { name: {{ include "skerry.portName" (dict "name" "store" "index" $index) }}, containerPort: {{ add 4100 $index }} }
            - { name: {{ include "skerry.portName" (dict "name" "metrics" "index" $index) }}, containerPort: {{ add 9100 $index }} }
            {{- end }}
          # The metrics port opens when the store serves, whereas the client port opens before recovery.
          {{- include "skerry.readiness" (dict "root" . "ports" (untilStep 9100 (add 9100 $processes | int) 1)) | nindent 10 }}
          # The pod waits until every shard can spare it, and transfers its leaders to avoid elections. A hook cannot
          # prevent the stop, so the leaders then move regardless. The remaining time is for closing the Raft log.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    for port in {{ $ports }}; do
                      drain="node bin/skerry.js store drain ${SKERRY_STORE_ADVERTISE_ADDRESS%:*}:$port --leaders-only --wait"
                      { timeout 60 $drain || timeout 30 $drain --force; } &
                    done
                    wait
          resources: {{- toYaml .Values.store.resources | nindent 12 }}
          volumeMounts:
            {{- include "skerry.mounts" . | nindent 12 }}
            - { name: where, mountPath: /where }
      volumes:
        {{- include "skerry.volumes" $about | nindent 8 }}
        - { name: where, emptyDir: {} }
  volumeClaimTemplates: {{- include "skerry.claim" .Values.store.storage | nindent 4 }}
{{- range $name, $port := dict "redis" (ternary 6379 0 .Values.store.redis) "deno-kv" (ternary 4512 0 .Values.store.denoKv) }}
{{- if $port }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{- include "skerry.labels" $ | nindent 4 }}
spec:
  selector: { app.kubernetes.io/instance: {{ $.Release.Name | quote }}, app.kubernetes.io/component: store }
  ports: [{ name: {{ $name }}, port: {{ $port }} }]
{{- end }}
{{- end }}
{{- if .Values.zones }}
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: {{ .Release.Name }}-store }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: {{ .Release.Namespace }}-{{ .Release.Name }}-store }
rules: [{ apiGroups: [''], resources: [nodes], verbs: [get] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: {{ .Release.Namespace }}-{{ .Release.Name }}-store }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Release.Namespace }}-{{ .Release.Name }}-store }
subjects: [{ kind: ServiceAccount, name: {{ .Release.Name }}-store, namespace: {{ .Release.Namespace | quote }} }]
{{- end }}
