apiVersion: v2
name: proglog
description: A distributed commit log, one durable, totally ordered, append-only log replicated by Raft
type: application
version: 0.10.0-dev
appVersion: "0.10.0-dev"
# gRPC probes are stable since 1.27. Newer features are used if the cluster has them.
kubeVersion: ">=1.27.0-0"
keywords: [log, raft, commit-log, grpc, serf]
annotations:
  artifacthub.io/license: Apache-2.0
