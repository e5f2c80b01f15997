# One certificate for all servers, so that adding servers does not restart the others.
image: { repository: registry.invalid/proglog }
gossip: { existingSecret: proglog-gossip }
tls:
  mode: certificates
  shared: true
  issuer: { name: proglog }
