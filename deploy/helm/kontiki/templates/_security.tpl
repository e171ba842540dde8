{{/* Each of these takes the `security` values and gives settings as YAML. */}}

{{/* Settings that `config` cannot replace. */}}
{{- define "kontiki.securitySettings" -}}
{{ include "kontiki.secretProvider" . }}
inter.broker.listener.name: REPLICATION
admin.listener: https://:9292
ssl.keystore.location: /etc/kontiki-tls/{{ .keyStore }}
ssl.truststore.location: /etc/kontiki-tls/{{ .trustStore }}
listener.name.controller.ssl.client.auth: required
listener.name.replication.ssl.client.auth: required
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
peer.principals: {{ quote .nodePrincipal }}
super.users: {{ concat (list "User:admin" .nodePrincipal) .superUsers | join ";" | quote }}
{{- end }}

{{/* Settings that `config` can replace. */}}
{{- define "kontiki.securityDefaults" -}}
sasl.enabled.mechanisms: SCRAM-SHA-512,SCRAM-SHA-256
sasl.scram.initial.users: SCRAM-SHA-512=[name=admin,password="${dir:/etc/kontiki-admin:password}"]
{{- end }}

{{/* For `kontiki` commands inside the pods. */}}
{{- define "kontiki.adminClient" -}}
{{ include "kontiki.secretProvider" . }}
security.protocol: SASL_SSL
ssl.truststore.location: /etc/kontiki-tls/{{ .trustStore }}
sasl.mechanism: SCRAM-SHA-512
sasl.username: admin
sasl.password: ${dir:/etc/kontiki-admin:password}
{{- end }}

{{- define "kontiki.secretProvider" -}}
config.providers: dir,env,file
config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.file.class: org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- end }}
