{{- $name := include "kontiki.name" . }}
{{- $domain := include "kontiki.domain" . }}
{{- $replicas := int .Values.replicas }}
{{- $controllers := int .Values.controllers }}
{{- $external := .Values.external }}
{{- $security := .Values.security | default dict }}
{{- $open := .Values.allowUnauthenticatedListeners }}
{{- if and (not $security.enabled) (or $security.tlsSecret $security.adminSecret $security.superUsers) }}
{{- fail "the security values have no effect without security.enabled=true" }}
{{- end }}
{{- if and $security.enabled $external.enabled (eq $external.securityProtocol "PLAINTEXT") (not $open) }}
{{- fail "the external listener is PLAINTEXT; set external.securityProtocol=SASL_SSL" }}
{{- end }}
{{- if not (or $security.enabled $open) }}
{{- fail "every pod that reaches Kontiki's ports has full access; set security.enabled=true, or confirm with --set allowUnauthenticatedListeners=true" }}
{{- end }}
{{- if gt $controllers $replicas }}
{{- fail "replicas must be at least controllers; for a new one-node cluster set both to 1" }}
{{- end }}
{{- $tier := include "kontiki.tierSettings" (.Values.tieredStorage | default dict) | fromYaml }}
{{- $voters := list }}
{{- range until $controllers }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9192" . $name . $domain) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
data:
  {{- if $security.enabled }}
  admin.properties: |
    {{- include "kontiki.properties" (dict "prefix" "" "settings" (include "kontiki.adminClient" $security | fromYaml) "reserved" list) | trim | nindent 4 }}
  {{- end }}
  {{- range $id := until $replicas }}
  {{- $host := printf "%s-%d.%s" $name $id $domain }}
  {{- $roles := list "broker" }}
  {{- $listeners := list "INTERNAL://:9092" }}
  {{- $advertised := list (printf "INTERNAL://%s:9092" $host) }}
  {{- if lt $id $controllers }}
  {{- $roles = append $roles "controller" }}
  {{- $listeners = append $listeners "CONTROLLER://:9192" }}
  {{- end }}
  {{- if $external.enabled }}
  {{- $listeners = append $listeners "EXTERNAL://:9094" }}
  {{- $advertised = append $advertised (print "EXTERNAL://" (include "kontiki.externalAddress" (list $external $id))) }}
  {{- end }}
  {{- $protocols := "INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT" }}
  {{- if $security.enabled }}
  {{- $protocols = "INTERNAL:SASL_SSL,REPLICATION:SSL,CONTROLLER:SSL" }}
  {{- $listeners = append $listeners "REPLICATION://:9091" }}
  {{- $advertised = append $advertised (printf "REPLICATION://%s:9091" $host) }}
  {{- end }}
  {{- $own := dict
    "node.id" $id
    "process.roles" $roles
    "controller.quorum.voters" $voters
    "listeners" $listeners
    "advertised.listeners" $advertised
    "listener.security.protocol.map" (print $protocols ",EXTERNAL:" $external.securityProtocol)
    "controller.listener.names" "CONTROLLER"
    "inter.broker.listener.name" "INTERNAL"
    "admin.listener" ":9292"
    "advertised.admin.listener" (print $host ":9292")
    "allow.unauthenticated.listeners" $open
    "data.dir" "/var/lib/kontiki/data" }}
  {{- if $security.enabled }}
  {{- $own = mergeOverwrite $own (include "kontiki.securitySettings" $security | fromYaml) }}
  {{- end }}
  {{- $own = merge $own $tier }}
  {{- /* Other directories would put the data outside the persistent volume. */}}
  {{- $reserved := concat (keys $own) (list "broker.id" "log.dir" "log.dirs" "metadata.log.dir") }}
  {{- if $security.enabled }}
  {{- $own = mergeOverwrite $own (include "kontiki.securityDefaults" $security | fromYaml) }}
  {{- end }}
  {{- if ($.Values.schemaRegistry).enabled }}
  {{- $_ := set $own "schema.registry.listeners" (empty $security.enabled | ternary "http://:8081" "https://:8081") }}
  {{- $reserved = append $reserved "schema.registry.listeners" }}
  {{- $service := print $name "." $.Release.Namespace }}
  {{- $_ = set $own "admin.host.names" (list $name $service (print $service ".svc") (print $service ".svc." $.Values.clusterDomain)) }}
  {{- end }}
  {{ $name }}-{{ $id }}.properties: |
    {{- include "kontiki.properties" (dict "prefix" "" "settings" $own "reserved" list) | trim | nindent 4 }}
    {{- include "kontiki.properties" (dict "prefix" "" "settings" $.Values.config "reserved" $reserved) | trim | nindent 4 }}
  {{- end }}
