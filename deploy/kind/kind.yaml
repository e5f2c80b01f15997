# A Kubernetes cluster on this machine: kind create cluster --config deploy/kind/kind.yaml
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: proglog
nodes:
  - role: control-plane
    # A port for each server: externalAccess.nodePort.basePort of the chart, and the next two. Then the
    # same from kafkaBasePort, for Kafka clients.
    extraPortMappings:
      - { containerPort: 30840, hostPort: 30840, listenAddress: 127.0.0.1 }
      - { containerPort: 30841, hostPort: 30841, listenAddress: 127.0.0.1 }
      - { containerPort: 30842, hostPort: 30842, listenAddress: 127.0.0.1 }
      - { containerPort: 30940, hostPort: 30940, listenAddress: 127.0.0.1 }
      - { containerPort: 30941, hostPort: 30941, listenAddress: 127.0.0.1 }
      - { containerPort: 30942, hostPort: 30942, listenAddress: 127.0.0.1 }
  - role: worker
  - role: worker
  - role: worker
