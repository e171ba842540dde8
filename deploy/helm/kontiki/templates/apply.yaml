{{- $apply := .Values.apply | default dict }}
{{- if $apply.file }}
{{- $name := include "kontiki.name" . }}
{{- $security := .Values.security | default dict }}
{{- $brokers := list }}
{{- range until (int .Values.replicas) }}
{{- $brokers = append $brokers (printf "%s-%d.%s:9092" $name . (include "kontiki.domain" $)) }}
{{- end }}
{{- $flags := $apply.flags | default list }}
{{- range $flag, $value := dict "--wait-for-brokers" (int .Values.replicas) "--timeout" 280 }}
{{- if not (contains $flag (join " " $flags)) }}
{{- $flags = append $flags (printf "%s=%d" $flag $value) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-apply
  labels: {{- include "kontiki.labels" . | nindent 4 }}
data:
  cluster.json: {{ toPrettyJson $apply.file | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-apply
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # Another attempt cannot help with an invalid file or a refusal.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: { operator: In, values: [1, 2] }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kontiki-apply
        app.kubernetes.io/instance: {{ quote .Release.Name }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      containers:
        - name: apply
          image: {{ include "kontiki.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: {{ concat (list "apply" "/etc/kontiki-apply/cluster.json") $flags | toJson }}
          env:
            - { name: KONTIKI_BOOTSTRAP, value: {{ join "," $brokers | quote }} }
            {{- if $security.enabled }}
            - { name: KONTIKI_COMMAND_CONFIG, value: /etc/kontiki/admin.properties }
            {{- end }}
          {{- with $apply.passwordSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          resources:
            requests: { cpu: 10m, memory: 64Mi }
            limits: { cpu: "1", memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: apply, mountPath: /etc/kontiki-apply, readOnly: true }
            {{- if $security.enabled }}
            - { name: config, mountPath: /etc/kontiki, readOnly: true }
            - { name: security-tls, mountPath: /etc/kontiki-tls, readOnly: true }
            - { name: security-admin, mountPath: /etc/kontiki-admin, readOnly: true }
            {{- end }}
      volumes:
        - { name: apply, configMap: { name: {{ $name }}-apply } }
        {{- if $security.enabled }}
        - { name: config, configMap: { name: {{ $name }} } }
        - { name: security-tls, secret: { secretName: {{ quote $security.tlsSecret }}, defaultMode: 0440 } }
        - { name: security-admin, secret: { secretName: {{ quote $security.adminSecret }}, defaultMode: 0440 } }
        {{- end }}
{{- else if or $apply.flags $apply.passwordSecret }}
{{- fail "apply.flags and apply.passwordSecret have no effect without apply.file" }}
{{- end }}
