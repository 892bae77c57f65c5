{{- $about := dict "root" . "server" "placement" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-placement
  labels: {{- include "skerry.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-placement
  replicas: {{ .Values.placement.replicas }}
  ordinals: { start: 1 }
  # The initial members start together, because they need a quorum.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app.kubernetes.io/instance: {{ .Release.Name | quote }}, app.kubernetes.io/component: placement } }
  template:
    metadata:
      labels:
        {{- include "skerry.labels" . | nindent 8 }}
        app.kubernetes.io/component: placement
      annotations: { skerry/config: {{ .Values.placement.config | toYaml | sha256sum }} }
    spec:
      {{- include "skerry.pod" $about | nindent 6 }}
      terminationGracePeriodSeconds: 30
      containers:
        - name: placement
          {{- include "skerry.container" . | nindent 10 }}
          # A member that has lost its data would be rejected under its old id.
          command:
            - sh
            - -c
            - |
              if grep -qx "$SKERRY_PLACEMENT_MEMBER_ID" /config/joined; then
                unset SKERRY_PLACEMENT_MEMBER_ID SKERRY_PLACEMENT_MEMBERS
                export SKERRY_PLACEMENT_JOIN="$SKERRY_PLACEMENT"
                export SKERRY_PLACEMENT_ADDRESS="$POD_NAME.{{ .Release.Name }}-placement.{{ .Release.Namespace }}.svc:4000"
              fi
              exec node bin/skerry-placement.js
          env:
            {{- include "skerry.environment" $about | nindent 12 }}
            - name: SKERRY_PLACEMENT_MEMBER_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            - { name: SKERRY_PLACEMENT_MEMBERS, value: "{{ include "skerry.namedMembers" . }}" }
            - { name: SKERRY_PLACEMENT_ADDRESS, value: "{{ include "skerry.listenHost" . }}:4000" }
            - { name: SKERRY_PLACEMENT_DASHBOARD_ADDRESS, value: "127.0.0.1:9102" }
          ports: [{ name: placement, containerPort: 4000 }, { name: metrics, containerPort: 9100 }]
          {{- include "skerry.readiness" (dict "root" . "ports" (list 4000)) | nindent 10 }}
          resources: {{- toYaml .Values.placement.resources | nindent 12 }}
          volumeMounts: {{- include "skerry.mounts" . | nindent 12 }}
      volumes: {{- include "skerry.volumes" $about | nindent 8 }}
  volumeClaimTemplates: {{- include "skerry.claim" .Values.placement.storage | nindent 4 }}
