# One server, with files made with proglog certs, and an archive.
replicas: 1
image: { repository: registry.invalid/proglog }
gossip: { existingSecret: proglog-gossip }
tls: { mode: secret, existingSecret: proglog-tls }
smoke: { existingSecret: proglog-root }
archive:
  location: s3://logs/shop
  endpoint: https://s3.example.com
  retention: 30d
  localBytes: 5GiB
  existingSecret: proglog-archive
