# One Gateway for all servers, and all optional features.
replicas: 5
cluster: { bootstrapExpect: 3 }
gossip: { existingSecret: proglog-gossip }
tls: { issuer: { name: proglog }, extraDnsNames: [log.example.com] }
acl:
  existingConfigMap: proglog-policy
  model: |
    [request_definition]
    r = sub, obj, act
    [policy_definition]
    p = sub, obj, act
    [policy_effect]
    e = some(where (p.eft == allow))
    [matchers]
    m = r.sub == p.sub && keyMatch(r.obj, p.obj) && r.act == p.act
ports: { http: 8080, kafka: 9092, kafkaExternal: 9094 }
kafka: { existingSecret: proglog-kafka }
config: { autopilot-remove-after: 3d, autopilot-voters-min: 3, retention-total-bytes: 80GiB }
antiAffinity: hard
nodeSelector: { cloud.google.com/gke-nodepool: log }
tolerations: [{ key: dedicated, operator: Equal, value: log, effect: NoSchedule }]
priorityClassName: log
persistence: { size: 100Gi, storageClass: premium-rwo }
image:
  {
    repository: registry.invalid/proglog,
    digest: "sha256:0000000000000000000000000000000000000000000000000000000000000000",
    pullSecrets: [registry],
  }
extraEnv:
  - { name: OTEL_EXPORTER_OTLP_ENDPOINT, value: "http://collector:4318" }
extraVolumes: [{ name: authorities, configMap: { name: company-ca } }]
extraVolumeMounts: [{ name: authorities, mountPath: /etc/company, readOnly: true }]
userId: 1000680000
serviceAccount: { annotations: { example.com/owner: log } }
externalAccess:
  mode: tlsRoute
  domain: log.example.com
  tlsRoute: { gateway: { name: edge, namespace: gateways, sectionName: tls } }
networkPolicy:
  enabled: true
  clients: [{ namespaceSelector: { matchLabels: { team: log } } }]
monitoring:
  podMonitor: { enabled: true, existingSecret: proglog-prometheus, labels: { release: prometheus } }
  rules: { enabled: true }
  dashboard: { enabled: true }
