{{- /* `helm upgrade --reuse-values` from chart 0.1.0 has no `updater` values. */}}
{{- $updater := .Values.updater | default dict }}
{{- if dig "enabled" true $updater }}
{{- $name := include "kontiki.name" . }}
{{- $pods := list }}
{{- range until (int .Values.replicas) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-updater
  labels: {{- include "kontiki.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-updater
  labels: {{- include "kontiki.labels" . | nindent 4 }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get] }
  - { apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [get, delete] }
  - { apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-updater
  labels: {{- include "kontiki.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-updater }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}-updater, namespace: {{ quote .Release.Namespace }} }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-updater
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  replicas: 1
  # Each upgrade starts a new pod, which is ready when the update has ended. `helm upgrade --wait` waits for that.
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  progressDeadlineSeconds: 604800
  selector:
    matchLabels: {{- include "kontiki.updaterSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kontiki.updaterSelector" . | nindent 8 }}
      {{- with $updater.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}-updater
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: updater
          image: {{ include "kontiki.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - /bin/bash
            - -c
            - |
              {{- .Files.Get "files/updater.sh" | trim | nindent 14 }}
          env:
            - { name: NAME, value: {{ quote $name }} }
            - { name: NAMESPACE, value: {{ quote .Release.Namespace }} }
            - { name: RELEASE, value: {{ include "kontiki.checksum" . }} }
          readinessProbe:
            exec:
              command: [test, -e, /tmp/done]
            periodSeconds: 5
            timeoutSeconds: 5
          {{- with $updater.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- else }}
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { cpu: 500m, memory: 64Mi }
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tmp
          emptyDir: {}
{{- end }}
