# metacontroller creates the external Services.
image: { repository: registry.invalid/proglog }
gossip: { existingSecret: proglog-gossip }
tls: { mode: secret, existingSecret: proglog-tls }
smoke: { existingSecret: proglog-root }
externalAccess: { mode: metacontroller, domain: log.example.com }
