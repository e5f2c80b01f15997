# What `npm start` serves. Keys are the names of the agent's flags (`./proglog agent --help`);
# PROGLOG_* variables and flags go before this file, so PROGLOG_HTTP_PORT=4001 npm start works.
data-dir: ./proglog-data
bind-addr: 127.0.0.1:8401
rpc-port: 8400
http-port: 8080
console: true
kafka-port: if-free
kafka-create-topics: true
kafka-group-delay: 0
kafka-session-timeout-min: 100ms
kafka-transaction-timeout-max: 1h
