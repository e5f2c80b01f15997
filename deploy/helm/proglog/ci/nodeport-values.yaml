# For kind: plaintext, on ports of the machine.
image: { repository: registry.invalid/proglog }
gossip: { existingSecret: proglog-gossip }
tls: { mode: disabled, insecure: true }
ports: { kafka: 9092, kafkaExternal: 9094 }
config: { kafka-create-topics: true }
externalAccess:
  mode: nodePort
  nodePort: { host: 127.0.0.1 }
