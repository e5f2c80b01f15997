# cert-manager without its CSI driver, and a load balancer for each server.
image: { repository: registry.invalid/proglog }
gossip: { existingSecret: proglog-gossip }
tls:
  mode: certificates
  issuer: { name: proglog, kind: ClusterIssuer }
smoke: { existingSecret: proglog-root }
externalAccess:
  mode: loadBalancer
  domain: log.example.com
  loadBalancer: { sourceRanges: [203.0.113.0/24] }
