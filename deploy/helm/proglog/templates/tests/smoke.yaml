{{- $tls := .Values.tls -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "proglog.fullname" . }}-smoke
  labels: {{- include "proglog.smokeLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- include "proglog.podSecurity" . | nindent 4 }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ . | quote }}
    {{- end }}
  {{- end }}
  containers:
    - name: smoke
      image: {{ include "proglog.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - smoke
        - --address={{ include "proglog.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.cluster.dnsDomain }}:{{ .Values.ports.rpc }}
        - --servers={{ .Values.replicas }}
        - --records={{ .Values.smoke.records }}
        - --timeout={{ .Values.smoke.timeoutSeconds }}
      securityContext: {{- include "proglog.containerSecurity" . | nindent 8 }}
      resources:
        requests:
          cpu: 50m
          memory: 128Mi
        limits:
          memory: 256Mi
      {{- if ne $tls.mode "disabled" }}
      env:
        - name: PROGLOG_TLS_CA_FILE
          value: /etc/proglog/tls/ca.crt
        - name: PROGLOG_TLS_CERT_FILE
          value: /etc/proglog/tls/tls.crt
        - name: PROGLOG_TLS_KEY_FILE
          value: /etc/proglog/tls/tls.key
      volumeMounts:
        - name: tls
          mountPath: /etc/proglog/tls
          readOnly: true
      {{- end }}
  {{- if ne $tls.mode "disabled" }}
  volumes:
    - name: tls
      {{- if and (eq $tls.mode "csi") (not .Values.smoke.existingSecret) }}
      csi:
        driver: csi.cert-manager.io
        readOnly: true
        volumeAttributes:
          csi.cert-manager.io/issuer-name: {{ $tls.issuer.name | quote }}
          csi.cert-manager.io/issuer-kind: {{ $tls.issuer.kind | quote }}
          csi.cert-manager.io/issuer-group: {{ $tls.issuer.group | quote }}
          csi.cert-manager.io/common-name: {{ .Values.smoke.subject | quote }}
          csi.cert-manager.io/dns-names: {{ include "proglog.fullname" . }}-smoke
          csi.cert-manager.io/key-usages: digital signature,client auth
          {{- with include "proglog.userId" . }}
          csi.cert-manager.io/fs-group: {{ . | quote }}
          {{- end }}
      {{- else }}
      secret:
        secretName: {{ default (printf "%s-client" (include "proglog.fullname" .)) .Values.smoke.existingSecret | quote }}
        defaultMode: 0440
      {{- end }}
  {{- end }}
