{{- $name := include "kontiki.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  selector: {{- include "kontiki.selector" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    {{- if (.Values.schemaRegistry).enabled }}
    - { name: registry, port: 8081, targetPort: registry }
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Pods must find each other before any of them can become ready.
  publishNotReadyAddresses: true
  selector: {{- include "kontiki.selector" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: controller, port: 9192, targetPort: controller }
    - { name: admin, port: 9292, targetPort: admin }
    {{- if (.Values.security).enabled }}
    - { name: replication, port: 9091, targetPort: replication }
    {{- end }}
{{- if .Values.external.enabled }}
{{- range $id := until (int .Values.replicas) }}
{{- $port := include "kontiki.externalAddress" (list $.Values.external $id) | splitList ":" | last }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  labels: {{- include "kontiki.labels" $ | nindent 4 }}
  annotations: {{- toYaml $.Values.external.annotations | nindent 4 }}
spec:
  type: {{ $.Values.external.type }}
  # Clients choose brokers by cluster metadata, which changes sooner than a probe's result.
  publishNotReadyAddresses: true
  selector:
    {{- include "kontiki.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: external
      port: {{ $port }}
      targetPort: external
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
{{- end }}
