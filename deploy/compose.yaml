# Three nodes on one host: docker compose -f deploy/compose.yaml up --wait
# Containers on this network connect to kontiki-1:9092, programs on the host to 127.0.0.1:9092.
name: kontiki

x-node: &node
  build:
    context: ..
    dockerfile: deploy/Containerfile
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]

x-settings: &settings
  KONTIKI_PROCESS_ROLES: broker,controller
  KONTIKI_CONTROLLER_QUORUM_VOTERS: 1@kontiki-1:9192,2@kontiki-2:9192,3@kontiki-3:9192
  KONTIKI_LISTENERS: INTERNAL://:9092,HOST://:9094,CONTROLLER://:9192
  KONTIKI_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KONTIKI_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KONTIKI_INTER_BROKER_LISTENER_NAME: INTERNAL
  KONTIKI_ADMIN_LISTENER: ":9292"
  # Ports are published on the host's loopback address only.
  KONTIKI_ALLOW_UNAUTHENTICATED_LISTENERS: "true"

services:
  kontiki-1:
    <<: *node
    environment:
      <<: *settings
      KONTIKI_NODE_ID: "1"
      KONTIKI_ADVERTISED_LISTENERS: INTERNAL://kontiki-1:9092,HOST://127.0.0.1:9092
      KONTIKI_ADVERTISED_ADMIN_LISTENER: kontiki-1:9292
    ports: ["127.0.0.1:9092:9094", "127.0.0.1:9292:9292"]
    volumes: ["data-1:/var/lib/kontiki"]

  kontiki-2:
    <<: *node
    environment:
      <<: *settings
      KONTIKI_NODE_ID: "2"
      KONTIKI_ADVERTISED_LISTENERS: INTERNAL://kontiki-2:9092,HOST://127.0.0.1:9093
      KONTIKI_ADVERTISED_ADMIN_LISTENER: kontiki-2:9292
    ports: ["127.0.0.1:9093:9094", "127.0.0.1:9293:9292"]
    volumes: ["data-2:/var/lib/kontiki"]

  kontiki-3:
    <<: *node
    environment:
      <<: *settings
      KONTIKI_NODE_ID: "3"
      KONTIKI_ADVERTISED_LISTENERS: INTERNAL://kontiki-3:9092,HOST://127.0.0.1:9094
      KONTIKI_ADVERTISED_ADMIN_LISTENER: kontiki-3:9292
    ports: ["127.0.0.1:9094:9094", "127.0.0.1:9294:9292"]
    volumes: ["data-3:/var/lib/kontiki"]

volumes:
  data-1:
  data-2:
  data-3:
