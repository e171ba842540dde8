{{/* Checks the `tieredStorage` values and gives their settings as YAML. No error quotes a value, which may hold a key. */}}
{{- define "kontiki.tierSettings" }}
{{- $url := .url | default "" }}
{{- $scheme := regexFind "^[a-z0-9]+" $url }}
{{- $credentials := .credentials }}
{{- if or (not $url) (regexMatch "^file:///[^?#]*$" $url) }}
{{- range $name, $value := omit . "url" }}
{{- if and $value (not (and $url (hasPrefix "backup" $name))) }}
{{- fail (printf "tieredStorage.%s %s" $name (ternary "has no effect without tieredStorage.url" "does not apply to file:// URLs" (not $url))) }}
{{- end }}
{{- end }}
{{- else if not (regexMatch "^(s3|az|gs)://[A-Za-z0-9][A-Za-z0-9._-]*(/[^?#]*)?$" $url) }}
{{- fail "tieredStorage.url must be s3://BUCKET[/PREFIX], az://CONTAINER[/PREFIX], gs://BUCKET[/PREFIX] or file:///PATH, without keys or a query" }}
{{- else if and .endpoint (not (regexMatch "^https?://[^/?#@ ][^?#@ ]*$" (.endpoint | default ""))) }}
{{- fail "tieredStorage.endpoint must be http[s]://HOST[:PORT][/PATH], without keys or a query" }}
{{- else if and .region (ne $scheme "s3") }}
{{- fail "tieredStorage.region applies only to s3:// URLs" }}
{{- else if not (or .credentials .credentialsSecret) }}
{{- fail "the bucket needs credentials; set tieredStorage.credentialsSecret, or tieredStorage.credentials for a cloud identity" }}
{{- else if and .credentialsSecret (eq (toString .credentials) "instance") }}
{{- fail "tieredStorage.credentials=instance uses no keys; remove tieredStorage.credentialsSecret" }}
{{- else }}
{{- /* GCS's own variable names a file, so a key in a variable must be a setting. */}}
{{- $credentials = .credentials | default (ternary "static" "environment" (eq $scheme "gs")) }}
{{- end }}
{{- range $name, $value := dict "url" $url "region" .region "endpoint" .endpoint "credentials" $credentials }}
{{- if $value }}
remote.storage.{{ $name }}: {{ quote $value }}
{{- end }}
{{- end }}
{{- /* A number from a values file is a float, which would be printed with an exponent. */}}
{{- range $name, $value := dict "interval.ms" .backupIntervalMs "keep" .backupKeep }}
{{- if $value }}
remote.backup.{{ $name }}: {{ int64 $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of a setting's name and value. Keeps the bucket's secrets out of the ConfigMap; a placeholder is none. */}}
{{- define "kontiki.checkBucketSecret" }}
{{- $isKey := regexMatch `^rsm\.config\.storage\.(aws\.secret\.access\.key|aws\.session\.token|azure\.account\.key|azure\.sas\.token|gcs\.credentials\.json)$` (first .) }}
{{- $isOfConnection := regexMatch `^remote\.storage\.(.*\.password|ssl\.keystore\.key)$` (first .) }}
{{- if and (or $isKey $isOfConnection) (last .) (not (regexMatch `^\$\{[^}]+\}$` (toString (last .)))) }}
{{- fail (printf "config: %s would be readable in the ConfigMap; use tieredStorage.credentialsSecret or a config provider" (first .)) }}
{{- end }}
{{- end }}
