{{/* These read the installed StatefulSet, which is empty for an installation and for `helm template`. */}}

{{/*
The StatefulSet is applied once with each of these strategies.

For chart 0.1.0, Kubernetes filled in `rollingUpdate`, which OnDelete forbids. A patch removes it with null, but server-side
apply removes only what it has set before. There a first apply sets it, with a partition that updates no pod.
*/}}
{{- define "kontiki.updateStrategies" }}
{{- $isApplied := false }}
{{- range dig "metadata" "managedFields" list . }}
{{- $isApplied = or $isApplied (eq .operation "Apply") }}
{{- end }}
{{- if and $isApplied (dig "spec" "updateStrategy" "rollingUpdate" nil .) }}
- { type: RollingUpdate, rollingUpdate: { partition: 999999 } }
{{- end }}
- { type: OnDelete{{ if not $isApplied }}, rollingUpdate: null{{ end }} }
{{- end }}

{{/* A scale-down deletes all surplus pods at once. A decommissioned broker's pod is never ready. */}}
{{- define "kontiki.checkScaleDown" }}
{{- $replicas := int .root.Values.replicas }}
{{- range $id := untilStep $replicas (dig "spec" "replicas" 0 .installed | int) 1 }}
{{- $pod := lookup "v1" "Pod" $.root.Release.Namespace (printf "%s-%d" $.installed.metadata.name $id) }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- fail (printf "replicas=%d would stop broker %d, which is in service; run `kontiki broker decommission %d --wait` first" $replicas $id $id) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
