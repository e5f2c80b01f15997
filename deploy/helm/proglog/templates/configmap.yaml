apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "proglog.fullname" . }}
  labels: {{- include "proglog.labels" . | nindent 4 }}
data:
  proglog.yaml: |
    {{- include "proglog.configFile" . | nindent 4 }}
  {{- with .Values.acl.policy }}
  policy.csv: |
    {{- . | nindent 4 }}
  {{- end }}
  {{- with .Values.acl.model }}
  model.conf: {{ . | quote }}
  {{- end }}
