# TLS for the cluster of compose.yaml, with the certificates in the folder SERVER_FILES. See README.md.
#
#     docker compose -f compose.yaml -f deploy/compose-tls.yaml up --build --wait

x-environment: &environment
  PROGLOG_INSECURE: "false"
  PROGLOG_SERVER_TLS_CA_FILE: /etc/proglog/ca.pem

services:
  log-0:
    environment:
      <<: *environment
      PROGLOG_SERVER_TLS_CERT_FILE: /etc/proglog/log-0.pem
      PROGLOG_SERVER_TLS_KEY_FILE: /etc/proglog/log-0-key.pem
  log-1:
    environment:
      <<: *environment
      PROGLOG_SERVER_TLS_CERT_FILE: /etc/proglog/log-1.pem
      PROGLOG_SERVER_TLS_KEY_FILE: /etc/proglog/log-1-key.pem
  log-2:
    environment:
      <<: *environment
      PROGLOG_SERVER_TLS_CERT_FILE: /etc/proglog/log-2.pem
      PROGLOG_SERVER_TLS_KEY_FILE: /etc/proglog/log-2-key.pem
