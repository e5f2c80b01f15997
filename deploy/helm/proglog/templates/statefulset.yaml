{{- include "proglog.guards" . -}}
{{- $name := include "proglog.fullname" . -}}
{{- $tls := .Values.tls -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "proglog.labels" . | nindent 4 }}
  annotations:
    proglog.dev/cluster-name: {{ .Values.cluster.name | quote }}
    {{- if eq .Values.externalAccess.mode "metacontroller" }}
    # deploy/metacontroller creates a Service for each pod of a StatefulSet with these annotations.
    service-per-pod-label: statefulset.kubernetes.io/pod-name
    service-per-pod-ports: "rpc:{{ .Values.ports.rpc }}:{{ ternary .Values.ports.external .Values.ports.rpc (ne "" .Values.externalAccess.domain) }}"
    {{- end }}
spec:
  serviceName: {{ include "proglog.headless" . }}
  replicas: {{ .Values.replicas }}
  # After an outage of all servers, none can be ready before a majority runs.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: {{ .Values.minReadySeconds }}
  revisionHistoryLimit: 5
  # The log remains after an uninstall or a lower number of replicas, until the claims are deleted.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- include "proglog.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "proglog.selectorLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include "proglog.configFile" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "proglog.serviceAccountName" . | quote }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- include "proglog.podSecurity" . | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "proglog.selectorLabels" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "proglog.selectorLabels" . | nindent 20 }}
          {{- end }}
      {{- if .Values.zoneSpread }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "proglog.selectorLabels" . | nindent 14 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: proglog
          image: {{ include "proglog.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [agent]
          securityContext: {{- include "proglog.containerSecurity" . | nindent 12 }}
          env: {{- include "proglog.environment" . | nindent 12 }}
          ports:
            - name: rpc
              containerPort: {{ .Values.ports.rpc }}
            - name: gossip
              containerPort: {{ .Values.ports.gossip }}
            - name: gossip-udp
              containerPort: {{ .Values.ports.gossip }}
              protocol: UDP
            - name: health
              containerPort: {{ .Values.ports.health }}
            {{- if include "proglog.externalAddress" . }}
            - name: external
              containerPort: {{ .Values.ports.external }}
            {{- end }}
            {{- if gt (int .Values.ports.http) 0 }}
            - name: http
              containerPort: {{ .Values.ports.http }}
            {{- end }}
            {{- if gt (int .Values.ports.kafka) 0 }}
            - name: kafka
              containerPort: {{ .Values.ports.kafka }}
            {{- end }}
          # The log is open. This can take minutes after a crash, but needs no majority.
          startupProbe:
            grpc:
              port: {{ .Values.ports.health }}
              service: startup
            periodSeconds: 2
            failureThreshold: 150
            timeoutSeconds: 3
          # The server is a member, knows the leader and has caught up. An election takes less time than three failures.
          readinessProbe:
            grpc:
              port: {{ .Values.ports.health }}
              service: readiness
            periodSeconds: 5
            failureThreshold: 3
            timeoutSeconds: 3
          # The process responds. Independent of leader and majority, because a restart would not help.
          livenessProbe:
            grpc:
              port: {{ .Values.ports.health }}
              service: liveness
            periodSeconds: 10
            failureThreshold: 6
            timeoutSeconds: 5
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          lifecycle:
            preStop:
              sleep:
                seconds: {{ .Values.preStopSleepSeconds }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/proglog
            - name: tmp
              mountPath: /tmp
            - name: config
              mountPath: /etc/proglog/config
              readOnly: true
            {{- if ne $tls.mode "disabled" }}
            - name: tls
              mountPath: /etc/proglog/tls
              readOnly: true
            {{- end }}
            {{- if include "proglog.hasPolicy" . }}
            - name: acl
              mountPath: /etc/proglog/acl
              readOnly: true
            {{- end }}
            {{- if include "proglog.kafkaUsers" . }}
            - name: kafka-users
              mountPath: /etc/proglog/kafka
              readOnly: true
            {{- end }}
      volumes:
        - name: tmp
          emptyDir:
            sizeLimit: 64Mi
        - name: config
          configMap:
            name: {{ $name }}
            items:
              - key: proglog.yaml
                path: proglog.yaml
        {{- if ne $tls.mode "disabled" }}
        - name: tls
          {{- include "proglog.tlsVolume" . | nindent 10 }}
        {{- end }}
        {{- if include "proglog.hasPolicy" . }}
        - name: acl
          configMap:
            name: {{ default $name .Values.acl.existingConfigMap | quote }}
            items:
              - key: policy.csv
                path: policy.csv
        {{- end }}
        {{- with include "proglog.kafkaUsers" . }}
        - name: kafka-users
          secret:
            secretName: {{ . | quote }}
            defaultMode: 0440
            items:
              - key: {{ $.Values.kafka.secretKey | default "kafka-users" | quote }}
                path: users
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "proglog.selectorLabels" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
