# Creates a Service for each pod of every StatefulSet that has these two annotations. Needs metacontroller
# (helm install metacontroller oci://ghcr.io/metacontroller/metacontroller-helm).
apiVersion: metacontroller.k8s.io/v1alpha1
kind: DecoratorController
metadata:
  name: proglog-service-per-pod
spec:
  resources:
    - apiVersion: apps/v1
      resource: statefulsets
      annotationSelector:
        matchExpressions:
          - { key: service-per-pod-label, operator: Exists }
          - { key: service-per-pod-ports, operator: Exists }
  attachments:
    - apiVersion: v1
      resource: services
      updateStrategy: { method: InPlace }
  hooks:
    sync:
      webhook:
        url: http://proglog-service-per-pod.metacontroller:8080/sync
---
apiVersion: v1
kind: Service
metadata:
  name: proglog-service-per-pod
  namespace: metacontroller
spec:
  selector: { app: proglog-service-per-pod }
  ports: [{ name: http, port: 8080 }]
---
# The hook runs in the image of proglog, whose Node version can run TypeScript:
# kubectl -n metacontroller create configmap proglog-service-per-pod --from-file=deploy/metacontroller/hook.ts
apiVersion: apps/v1
kind: Deployment
metadata:
  name: proglog-service-per-pod
  namespace: metacontroller
spec:
  replicas: 1
  selector:
    matchLabels: { app: proglog-service-per-pod }
  template:
    metadata:
      labels: { app: proglog-service-per-pod }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: hook
          # Replace this with the image that you have built for the chart.
          image: registry.invalid/proglog:0.10.0-dev
          command: [/nodejs/bin/node, /hook/hook.ts]
          ports: [{ name: http, containerPort: 8080 }]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 10m, memory: 64Mi }
            limits: { memory: 128Mi }
          volumeMounts: [{ name: hook, mountPath: /hook, readOnly: true }]
      volumes:
        - name: hook
          configMap: { name: proglog-service-per-pod }
