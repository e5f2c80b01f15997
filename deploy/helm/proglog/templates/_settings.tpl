{{/* What a server reads at its start: its file of settings, its variables and its certificates. */}}

{{- define "proglog.configFile" -}}
{{- toYaml .Values.config -}}
{{- end -}}

{{/* All pods have the same variables, except for the name and the zone, which Kubernetes inserts. */}}
{{- define "proglog.environment" -}}
{{- $tls := .Values.tls -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{- if eq .Values.externalAccess.mode "nodePort" }}
- name: POD_INDEX
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
{{- end }}
- name: PROGLOG_CONFIG_FILE
  value: /etc/proglog/config/proglog.yaml
- name: PROGLOG_NODE_NAME
  value: $(POD_NAME)
- name: PROGLOG_CLUSTER_NAME
  value: {{ .Values.cluster.name | quote }}
{{- if .Values.rackFromZone }}
# Kubernetes copies this label from the node when it schedules the pod.
- name: PROGLOG_RACK
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['topology.kubernetes.io/zone']
{{- end }}
- name: PROGLOG_DATA_DIR
  value: /var/lib/proglog
- name: PROGLOG_BIND_ADDR
  {{- if contains ":" .Values.bindHost }}
  value: "[{{ .Values.bindHost }}]:{{ .Values.ports.gossip }}"
  {{- else }}
  value: {{ .Values.bindHost }}:{{ .Values.ports.gossip }}
  {{- end }}
- name: PROGLOG_RPC_PORT
  value: {{ .Values.ports.rpc | quote }}
- name: PROGLOG_HEALTH_PORT
  value: {{ .Values.ports.health | quote }}
{{- if gt (int .Values.ports.http) 0 }}
- name: PROGLOG_HTTP_PORT
  value: {{ .Values.ports.http | quote }}
{{- end }}
- name: PROGLOG_ADVERTISE_RPC_ADDR
  value: $(POD_NAME).{{ include "proglog.podDomain" . }}:{{ .Values.ports.rpc }}
{{- if gt (int .Values.ports.http) 0 }}
- name: PROGLOG_ADVERTISE_HTTP_ADDR
  value: $(POD_NAME).{{ include "proglog.podDomain" . }}:{{ .Values.ports.http }}
{{- end }}
{{- if gt (int .Values.ports.kafka) 0 }}
- name: PROGLOG_KAFKA_PORT
  value: {{ .Values.ports.kafka | quote }}
- name: PROGLOG_ADVERTISE_KAFKA_ADDR
  value: $(POD_NAME).{{ include "proglog.podDomain" . }}:{{ .Values.ports.kafka }}
{{- end }}
{{- with include "proglog.kafkaExternalAddress" . }}
- name: PROGLOG_KAFKA_EXTERNAL_PORT
  value: {{ $.Values.ports.kafkaExternal | quote }}
- name: PROGLOG_ADVERTISE_KAFKA_EXTERNAL_ADDR
  value: {{ . }}
{{- end }}
{{- if include "proglog.kafkaUsers" . }}
- name: PROGLOG_KAFKA_USERS_FILE
  value: /etc/proglog/kafka/users
{{- end }}
{{- if .Values.kubernetesDiscovery }}
- name: PROGLOG_JWT_CA_FILE
  value: /etc/proglog/discovery/ca.crt
- name: PROGLOG_JWT_DISCOVERY_TOKEN_FILE
  value: /etc/proglog/discovery/token
{{- end }}
{{- with include "proglog.externalAddress" . }}
- name: PROGLOG_ADVERTISE_EXTERNAL_ADDR
  value: {{ . }}
# Clients on this port get the external addresses of the servers, not those of the cluster's DNS.
- name: PROGLOG_EXTERNAL_PORT
  value: {{ $.Values.ports.external | quote }}
{{- end }}
- name: PROGLOG_BOOTSTRAP_EXPECT
  value: {{ include "proglog.bootstrapExpect" . | quote }}
- name: PROGLOG_START_JOIN_ADDRS
  value: {{ include "proglog.podDomain" . }}:{{ .Values.ports.gossip }}
- name: PROGLOG_GOSSIP_KEY
  valueFrom:
    secretKeyRef:
      name: {{ .Values.gossip.existingSecret | quote }}
      key: {{ .Values.gossip.secretKey | quote }}
{{- if eq $tls.mode "disabled" }}
- name: PROGLOG_INSECURE
  value: "true"
# Without TLS, the HTTP API accepts only known names in the Host header.
- name: PROGLOG_HTTP_ALLOW_HOST
  value: {{ include "proglog.plaintextNames" . }}
{{- else }}
{{- $file := ternary "tls" "$(POD_NAME)" (or (eq $tls.mode "csi") $tls.shared) }}
# The same certificate for clients and for other servers. Changed files are loaded without a restart.
- name: PROGLOG_SERVER_TLS_CERT_FILE
  value: /etc/proglog/tls/{{ $file }}.crt
- name: PROGLOG_SERVER_TLS_KEY_FILE
  value: /etc/proglog/tls/{{ $file }}.key
- name: PROGLOG_SERVER_TLS_CA_FILE
  value: /etc/proglog/tls/ca.crt
{{- if $tls.shared }}
- name: PROGLOG_PEER_TLS_SHARED
  value: "true"
{{- end }}
{{- end }}
{{- if include "proglog.hasPolicy" . }}
- name: PROGLOG_ACL_POLICY_FILE
  value: /etc/proglog/acl/policy.csv
{{- end }}
{{- if .Values.acl.model }}
- name: PROGLOG_ACL_MODEL_FILE
  value: /etc/proglog/acl/model.conf
{{- end }}
{{- /* With --reuse-values, an upgrade may lack the whole section. */}}
{{- $archive := default dict .Values.archive }}
{{- with $archive.location }}
- name: PROGLOG_ARCHIVE
  value: {{ . | quote }}
{{- range $key := list "interval" "retention" "endpoint" "region" "credentials" }}
{{- with get $archive $key }}
- name: PROGLOG_ARCHIVE_{{ upper $key }}
  value: {{ . | quote }}
{{- end }}
{{- end }}
{{- with $archive.localBytes }}
- name: PROGLOG_LOCAL_BYTES
  value: {{ . | quote }}
{{- end }}
{{- with $secret := $archive.existingSecret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ . }}
  valueFrom:
    secretKeyRef:
      name: {{ $secret | quote }}
      key: {{ . }}
{{- end }}
{{- end }}
{{- end }}
- name: NODE_OPTIONS
  value: --max-old-space-size-percentage={{ .Values.heapPercent }}
# DNS and the disk share these threads. With the default of four, slow name resolution would leave few for reads.
- name: UV_THREADPOOL_SIZE
  value: "8"
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "proglog.tlsVolume" -}}
{{- $tls := .Values.tls -}}
{{- $name := include "proglog.fullname" . -}}
{{- if eq $tls.mode "csi" -}}
csi:
  driver: csi.cert-manager.io
  readOnly: true
  volumeAttributes:
    csi.cert-manager.io/issuer-name: {{ $tls.issuer.name | quote }}
    csi.cert-manager.io/issuer-kind: {{ $tls.issuer.kind | quote }}
    csi.cert-manager.io/issuer-group: {{ $tls.issuer.group | quote }}
    csi.cert-manager.io/dns-names: {{ include "proglog.certificateNames" (list . "${POD_NAME}") | quote }}
    {{- with include "proglog.certificateAddresses" (list . "${POD_NAME}") }}
    csi.cert-manager.io/ip-sans: {{ . | quote }}
    {{- end }}
    csi.cert-manager.io/uri-sans: spiffe://{{ .Values.cluster.name }}/node/${POD_NAME}
    csi.cert-manager.io/key-usages: digital signature,server auth,client auth
    csi.cert-manager.io/key-encoding: PKCS8
    csi.cert-manager.io/duration: {{ $tls.duration }}
    csi.cert-manager.io/renew-before: {{ $tls.renewBefore }}
    {{- with include "proglog.userId" . }}
    csi.cert-manager.io/fs-group: {{ . | quote }}
    {{- end }}
{{- else if and (eq $tls.mode "certificates") $tls.shared -}}
secret:
  secretName: {{ $name }}-tls
  defaultMode: 0440
{{- else if eq $tls.mode "certificates" -}}
projected:
  defaultMode: 0440
  sources:
    {{- range $i := until (int .Values.replicas) }}
    - secret:
        name: {{ $name }}-{{ $i }}-tls
        items:
          - key: tls.crt
            path: {{ $name }}-{{ $i }}.crt
          - key: tls.key
            path: {{ $name }}-{{ $i }}.key
          {{- if eq $i 0 }}
          - key: ca.crt
            path: ca.crt
          {{- end }}
    {{- end }}
{{- else -}}
secret:
  secretName: {{ $tls.existingSecret | quote }}
  defaultMode: 0440
{{- end -}}
{{- end -}}
