{{/* Short enough for the suffixes of pods and services. */}}
{{- define "kontiki.name" -}}
{{ ternary .Release.Name (print .Release.Name "-kontiki") (contains "kontiki" .Release.Name) | trunc 48 | trimSuffix "-" }}
{{- end }}

{{- define "kontiki.domain" -}}
{{ include "kontiki.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "kontiki.selector" -}}
app.kubernetes.io/name: kontiki
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "kontiki.labels" -}}
{{ include "kontiki.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* Not selected by the Services and the disruption budget. */}}
{{- define "kontiki.updaterSelector" -}}
app.kubernetes.io/name: kontiki-updater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "kontiki.image" -}}
{{- $repository := required "set image.repository to an image built from deploy/Containerfile" .Values.image.repository -}}
"{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
{{- end }}

{{/* Tells the updater whether the StatefulSet is from its own release. */}}
{{- define "kontiki.checksum" -}}
{{ list .Chart.Version .Values | toJson | sha256sum | quote }}
{{- end }}

{{/* Lines of a properties file. Nested maps, which `--set config.a.b=1` creates, become dotted keys. */}}
{{- define "kontiki.properties" }}
{{- range $key, $value := .settings }}
{{- $name := print $.prefix $key }}
{{- include "kontiki.checkBucketSecret" (list $name $value) }}
{{- if kindIs "map" $value }}
{{- include "kontiki.properties" (dict "prefix" (print $name ".") "settings" $value "reserved" $.reserved) }}
{{- else if has $name $.reserved }}
{{- fail (printf "config: %s is managed by the chart; remove it" $name) }}
{{- else if kindIs "slice" $value }}
{{ $name }}={{ join "," $value | replace "\\" "\\\\" }}
{{- else if kindIs "string" $value }}
{{ $name }}={{ $value | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{- else if not (kindIs "invalid" $value) }}
{{- /* Without toJson, 604800000 would be written as 6.048e+08. */}}
{{ $name }}={{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of the `external` values and a node id. */}}
{{- define "kontiki.externalAddress" }}
{{- if ge (last .) (len (first .).addresses) }}
{{- fail "external.addresses needs one HOST:PORT for each replica" }}
{{- end }}
{{- index (first .).addresses (last .) }}
{{- end }}
