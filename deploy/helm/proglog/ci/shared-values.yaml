# One certificate for all servers, so that adding servers does not restart the others. OpenShift sets the user.
userId: auto
image: { repository: registry.invalid/proglog }
gossip: { existingSecret: proglog-gossip }
tls:
  mode: certificates
  shared: true
  issuer: { name: proglog }
