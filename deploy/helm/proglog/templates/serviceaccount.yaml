{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "proglog.serviceAccountName" . | quote }}
  labels: {{- include "proglog.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
# Servers use the API of Kubernetes only with kubernetesDiscovery, which mounts its own token.
automountServiceAccountToken: false
{{- end }}
