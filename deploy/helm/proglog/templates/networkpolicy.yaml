{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "proglog.fullname" . }}
  labels: {{- include "proglog.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "proglog.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The servers among themselves.
    - from:
        - podSelector:
            matchLabels: {{- include "proglog.selectorLabels" . | nindent 14 }}
      ports:
        - port: rpc
        - port: gossip
        - port: gossip-udp
          protocol: UDP
    # Clients, including the pod of helm test.
    - {{- with .Values.networkPolicy.clients }}
      from:
        - podSelector:
            matchLabels: {{- include "proglog.smokeLabels" $ | nindent 14 }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - port: rpc
        {{- if include "proglog.externalAddress" . }}
        - port: external
        {{- end }}
        {{- if gt (int .Values.ports.http) 0 }}
        - port: http
        {{- end }}
        {{- if gt (int .Values.ports.kafka) 0 }}
        - port: kafka
        {{- end }}
        {{- if .Values.ports.kafkaExternal }}
        - port: kafka-external
        {{- end }}
    # Probes and Prometheus. This port has only health checks and metrics, which have no names if clients must log in.
    - ports:
        - port: health
{{- end }}
