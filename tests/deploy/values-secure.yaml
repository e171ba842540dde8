# Applied on top of values.yaml.
security:
  enabled: true
  tlsSecret: node-tls
  adminSecret: admin
external:
  securityProtocol: SASL_SSL
  addresses: ["localhost:30190", "localhost:30191", "localhost:30192", "localhost:30193"]
