image:
  # Required. No image is published: run `make image` and push the result to your registry.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# TLS on every port, SCRAM for clients, certificates between pods, and ACLs.
security:
  enabled: false
  # A Secret with the pods' key store and trust store. Renewals apply without a restart.
  tlsSecret: ""
  # Keys of that Secret. The defaults are cert-manager's, with the output format CombinedPEM.
  keyStore: tls-combined.pem
  trustStore: ca.crt
  # The subject of the pods' certificate.
  nodePrincipal: User:CN=kontiki
  # A Secret whose key `password` is the initial password of the super user `admin`.
  adminSecret: ""
  # Further super users, e.g. [User:alice].
  superUsers: []

# Must be true without `security`: the internal, controller and admin ports then authenticate no client.
allowUnauthenticatedListeners: false

# Pod N has node id N. Decommission its broker before you scale a pod down.
replicas: 3
# How many of the first pods are also controllers. Do not change it after the installation.
controllers: 3
clusterDomain: cluster.local

# Further settings under Kafka's names, e.g. `log.retention.hours: 48`. Quote numbers above 2^53.
config: {}
# For secrets, such as KONTIKI_SSL_KEYSTORE_PASSWORD and the key store itself.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

storage:
  size: 20Gi
  # Default: the cluster's default class.
  className: ""

# The built-in schema registry, on port 8081 of the bootstrap Service. It has the admin port's TLS and logins.
schemaRegistry:
  enabled: false

# The bucket for topics with remote.storage.enable=true.
tieredStorage:
  # s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, gs://BUCKET/PREFIX or file:///PATH. For file://, mount a volume that all
  # pods share with extraVolumes and extraVolumeMounts; the chart neither creates nor checks it.
  url: ""
  # For S3. Default: us-east-1.
  region: ""
  # Default: the provider's.
  endpoint: ""
  # environment, instance or static. Default with credentialsSecret: environment, but static for gs://.
  credentials: ""
  # An existing Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  # Pods read it only at their start.
  credentialsSecret: ""
  # Milliseconds between backups of the cluster to this bucket. 0 takes none.
  backupIntervalMs: 0
  # How many of those backups are kept, from 1 to 100. Default: 3.
  backupKeep: null

# A listener for clients outside Kubernetes, with one Service per pod.
external:
  enabled: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
  securityProtocol: PLAINTEXT
  # The advertised HOST:PORT of each pod, in order. PORT becomes the port, or node port, of its Service.
  addresses: []
  annotations: {}

resources:
  requests:
    cpu: 250m
    memory: 512Mi

# A small Deployment that replaces outdated pods one at a time, when that is safe. It needs a Role.
updater:
  # If false, an upgrade restarts nothing, and you delete the pods yourself.
  enabled: true
  # Default: requests of 10m and 32Mi, limits of 500m and 64Mi.
  resources: {}
  podAnnotations: {}

# Topics, ACLs, users and quotas (docs/apply.md). A job applies them after each install and upgrade.
apply:
  # The contents of the file, e.g. {topics: [{name: orders, partitions: 6}]}.
  file: {}
  # Flags of `kontiki apply`, e.g. [--prune].
  flags: []
  # A Secret whose keys become variables, for `password_env`.
  passwordSecret: ""

# Pause between pods in an update, after the restarted pod's replicas have caught up.
minReadySeconds: 10
# Up to half of it is spent waiting until the pod is safe to stop.
terminationGracePeriodSeconds: 120

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
# An existing ServiceAccount for the brokers' pods, e.g. one with a cloud identity. Default: that of the namespace.
serviceAccountName: ""
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Default: prefer a different Kubernetes node for each pod.
affinity: {}
