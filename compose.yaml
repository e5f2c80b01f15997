# A cluster of three servers on this machine, to try it. Plaintext, on loopback ports. See deploy/README.md.
#
#     export PROGLOG_GOSSIP_KEY="$(head -c 32 /dev/urandom | base64)"
#     docker compose up --build --wait
#     docker compose exec log-0 /nodejs/bin/node /app/dist/cli/main.js smoke --servers 3

x-server: &server
  image: proglog:local
  build:
    context: .
    dockerfile: deploy/Dockerfile
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # A shutdown can take 50 s.
  stop_grace_period: 60s
  mem_limit: 1g
  networks: [log]

x-environment: &environment
  PROGLOG_BIND_ADDR: 0.0.0.0:8401
  PROGLOG_HEALTH_PORT: "8402"
  # Clients on this machine use this port, and get the published ports below as addresses of the servers.
  PROGLOG_EXTERNAL_PORT: "8403"
  # A server has one address for Kafka clients. Here it is the published one, so they run on this machine.
  PROGLOG_KAFKA_PORT: "9092"
  PROGLOG_KAFKA_CREATE_TOPICS: "true"
  PROGLOG_CONSOLE: "true"
  PROGLOG_BOOTSTRAP_EXPECT: "3"
  PROGLOG_START_JOIN_ADDRS: log-0:8401,log-1:8401,log-2:8401
  PROGLOG_GOSSIP_KEY: ${PROGLOG_GOSSIP_KEY:?create one with head -c 32 /dev/urandom | base64}
  # Allowed because only this network, and this machine through the ports below, can reach the servers.
  PROGLOG_INSECURE: "true"
  # A continuous archive, if PROGLOG_ARCHIVE is set to s3://bucket/prefix. Empty variables count as not set.
  PROGLOG_ARCHIVE: ${PROGLOG_ARCHIVE:-}
  AWS_ENDPOINT_URL: ${AWS_ENDPOINT_URL:-}
  AWS_REGION: ${AWS_REGION:-}
  AWS_ACCESS_KEY_ID: ${AWS_ACCESS_KEY_ID:-}
  AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY:-}
  NODE_OPTIONS: --max-old-space-size-percentage=60

services:
  log-0:
    <<: *server
    hostname: log-0
    ports: ["127.0.0.1:8400:8403", "127.0.0.1:9092:9092"]
    volumes: ["log-0:/var/lib/proglog"]
    environment:
      <<: *environment
      PROGLOG_NODE_NAME: log-0
      PROGLOG_ADVERTISE_RPC_ADDR: log-0:8400
      PROGLOG_ADVERTISE_EXTERNAL_ADDR: 127.0.0.1:8400
      PROGLOG_ADVERTISE_KAFKA_ADDR: 127.0.0.1:9092
  log-1:
    <<: *server
    hostname: log-1
    ports: ["127.0.0.1:8410:8403", "127.0.0.1:9102:9092"]
    volumes: ["log-1:/var/lib/proglog"]
    environment:
      <<: *environment
      PROGLOG_NODE_NAME: log-1
      PROGLOG_ADVERTISE_RPC_ADDR: log-1:8400
      PROGLOG_ADVERTISE_EXTERNAL_ADDR: 127.0.0.1:8410
      PROGLOG_ADVERTISE_KAFKA_ADDR: 127.0.0.1:9102
  log-2:
    <<: *server
    hostname: log-2
    ports: ["127.0.0.1:8420:8403", "127.0.0.1:9112:9092"]
    volumes: ["log-2:/var/lib/proglog"]
    environment:
      <<: *environment
      PROGLOG_NODE_NAME: log-2
      PROGLOG_ADVERTISE_RPC_ADDR: log-2:8400
      PROGLOG_ADVERTISE_EXTERNAL_ADDR: 127.0.0.1:8420
      PROGLOG_ADVERTISE_KAFKA_ADDR: 127.0.0.1:9112

networks:
  log: {}

volumes:
  log-0: {}
  log-1: {}
  log-2: {}
