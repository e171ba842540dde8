image:
  # Required. No image is published: build deploy/Containerfile and push it to your registry.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Must be set to true: the internal, controller and admin ports authenticate no client.
allowUnauthenticatedListeners: false

# Pod N has node id N. Move its partitions away before you scale a pod down.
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

# A listener for clients outside Kubernetes, with one Service per pod.
external:
  enabled: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # PLAINTEXT or SSL.
  securityProtocol: PLAINTEXT
  # The advertised HOST:PORT of each pod, in order. PORT becomes the port, or node port, of its Service.
  addresses: []
  annotations: {}

resources:
  requests:
    cpu: 250m
    memory: 512Mi

# Pause between pods in a rolling update, in which the restarted pod's replicas catch up.
minReadySeconds: 30
terminationGracePeriodSeconds: 60

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Default: prefer a different Kubernetes node for each pod.
affinity: {}
