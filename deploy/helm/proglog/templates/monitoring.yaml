{{- $monitoring := .Values.monitoring -}}
{{- if $monitoring.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "proglog.fullname" . }}
  labels:
    {{- include "proglog.labels" . | nindent 4 }}
    {{- with $monitoring.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "proglog.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - path: /metrics
      {{- with $monitoring.podMonitor.existingSecret }}
      # With TLS, only the RPC port's metrics have the names of topics, groups and clients.
      port: rpc
      scheme: https
      tlsConfig:
        # Prometheus connects to a pod's IP address, which is not in its certificate.
        serverName: {{ include "proglog.fullname" $ }}.{{ $.Release.Namespace }}.svc
        ca:
          secret: { name: {{ quote . }}, key: ca.crt }
        cert:
          secret: { name: {{ quote . }}, key: tls.crt }
        keySecret: { name: {{ quote . }}, key: tls.key }
      {{- else }}
      port: health
      {{- end }}
      interval: {{ $monitoring.podMonitor.interval }}
      # Alerts such as ProglogNoLeader are evaluated for each job, so each cluster needs its own. The name of the job must
      # contain proglog.
      relabelings:
        - targetLabel: job
          replacement: proglog/{{ .Release.Namespace }}/{{ include "proglog.fullname" . }}
{{- end }}
{{- if $monitoring.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "proglog.fullname" . }}
  labels:
    {{- include "proglog.labels" . | nindent 4 }}
    {{- with $monitoring.rules.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/prometheus-rules.yaml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "proglog.fullname" . }}-dashboard
  labels:
    {{- include "proglog.labels" . | nindent 4 }}
    {{- with $monitoring.dashboard.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  proglog.json: |
    {{- .Files.Get "files/proglog.json" | nindent 4 }}
{{- end }}
