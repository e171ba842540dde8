{{- $name := include "kontiki.name" . }}
{{- $security := .Values.security | default dict }}
{{- $settings := pick .Values "config" "external" "controllers" "clusterDomain" }}
{{- $scheme := "HTTP" }}
{{- if $security.enabled }}
{{- $settings = merge $settings (pick .Values "security" "allowUnauthenticatedListeners") }}
{{- $scheme = "HTTPS" }}
{{- end }}
{{- $tier := .Values.tieredStorage | default dict }}
{{- if $tier.url }}
{{- $settings = merge $settings (pick .Values "tieredStorage") }}
{{- end }}
{{- range $label, $_ := include "kontiki.labels" . | fromYaml }}
{{- if hasKey ($.Values.podLabels | default dict) $label }}
{{- fail (printf "podLabels: %s is managed by the chart; remove it" $label) }}
{{- end }}
{{- end }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- include "kontiki.checkScaleDown" (dict "root" . "installed" $installed) }}
{{- range $strategy := include "kontiki.updateStrategies" $installed | fromYamlArray }}
{{- with $ }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  annotations:
    checksum/release: {{ include "kontiki.checksum" . }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicas }}
  # The first pod cannot become ready without a quorum.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate stops the last pod even while another is down. See updater.yaml.
  updateStrategy: {{- toYaml $strategy | nindent 4 }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "kontiki.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kontiki.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # Restarts the pods when their settings change, but not when only `replicas` does.
        checksum/config: {{ list .Chart.Version $settings | toJson | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      affinity:
        {{- if .Values.affinity }}{{ toYaml .Values.affinity | nindent 8 }}{{ else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "kontiki.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: kontiki
          image: {{ include "kontiki.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [server, --config, /etc/kontiki/$(POD_NAME).properties]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            {{- if $security.enabled }}
            - { name: KONTIKI_BOOTSTRAP, value: "$(POD_NAME).{{ include "kontiki.domain" . }}:9092" }
            - { name: KONTIKI_COMMAND_CONFIG, value: /etc/kontiki/admin.properties }
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with $tier.credentialsSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: controller, containerPort: 9192 }
            - { name: admin, containerPort: 9292 }
            {{- if (.Values.schemaRegistry).enabled }}
            - { name: registry, containerPort: 8081 }
            {{- end }}
            {{- if $security.enabled }}
            - { name: replication, containerPort: 9091 }
            {{- end }}
            {{- if .Values.external.enabled }}
            - { name: external, containerPort: 9094 }
            {{- end }}
          # Holds back an update or a node drain for up to a week, while the pod recovers its logs and catches up.
          startupProbe:
            httpGet: { path: "/readyz?in_sync=true", port: admin, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 302400
          lifecycle:
            preStop:
              exec:
                command: [curl, --fail, --silent, --show-error, --insecure, --noproxy, "*", --max-time, "5",
                  --retry, "100000", --retry-delay, "1", --retry-max-time, "{{ max 1 (div .Values.terminationGracePeriodSeconds 2) }}",
                  "{{ lower $scheme }}://127.0.0.1:9292/safe-to-stop"]
          livenessProbe:
            httpGet: { path: /healthz, port: admin, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kontiki }
            - { name: config, mountPath: /etc/kontiki, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- if $security.enabled }}
            - { name: security-tls, mountPath: /etc/kontiki-tls, readOnly: true }
            - { name: security-admin, mountPath: /etc/kontiki-admin, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        - name: tmp
          emptyDir: {}
        {{- if $security.enabled }}
        - name: security-tls
          secret:
            secretName: {{ required "set security.tlsSecret to a Secret with the pods' certificate" $security.tlsSecret | quote }}
            defaultMode: 0440
        - name: security-admin
          secret:
            secretName: {{ required "set security.adminSecret to a Secret with the key `password`" $security.adminSecret | quote }}
            defaultMode: 0440
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
{{- end }}
{{- end }}
