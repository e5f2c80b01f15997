{{- $external := .Values.externalAccess -}}
{{- $name := include "proglog.fullname" . -}}
{{- if has $external.mode (list "nodePort" "loadBalancer" "tlsRoute") }}
{{- range $i := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $name $i }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  labels: {{- include "proglog.labels" $ | nindent 4 }}
  {{- if eq $external.mode "loadBalancer" }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $pod }}.{{ $external.domain }}
    {{- with $external.loadBalancer.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
spec:
  {{- if eq $external.mode "nodePort" }}
  type: NodePort
  {{- else if eq $external.mode "loadBalancer" }}
  type: LoadBalancer
  externalTrafficPolicy: Local
  {{- with $external.loadBalancer.sourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- else }}
  type: ClusterIP
  {{- end }}
  # As with the name of the pod inside the cluster: a server can lead before its pod is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "proglog.selectorLabels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: rpc
      {{- if eq $external.mode "loadBalancer" }}
      port: {{ $external.loadBalancer.port }}
      {{- else }}
      port: {{ $.Values.ports.rpc }}
      {{- end }}
      targetPort: external
      {{- if eq $external.mode "nodePort" }}
      nodePort: {{ add (int $external.nodePort.basePort) $i }}
      {{- end }}
    {{- with $.Values.ports.kafkaExternal }}
    - name: kafka
      port: {{ . }}
      targetPort: kafka-external
      {{- if eq $external.mode "nodePort" }}
      nodePort: {{ add (include "proglog.kafkaBasePort" $) $i }}
      {{- end }}
    {{- end }}
{{- if eq $external.mode "tlsRoute" }}
{{- $routes := dict $pod $.Values.ports.rpc }}
{{- with $.Values.ports.kafkaExternal }}{{ $_ := set $routes (printf "%s-kafka" $pod) . }}{{ end }}
{{- range $route, $port := $routes }}
---
# A GRPCRoute would terminate TLS, and the servers would not see the certificates of clients.
apiVersion: gateway.networking.k8s.io/{{ $external.tlsRoute.apiVersion }}
kind: TLSRoute
metadata:
  name: {{ $route }}
  labels: {{- include "proglog.labels" $ | nindent 4 }}
spec:
  parentRefs:
    - name: {{ $external.tlsRoute.gateway.name | quote }}
      {{- with $external.tlsRoute.gateway.namespace }}
      namespace: {{ . | quote }}
      {{- end }}
      {{- with $external.tlsRoute.gateway.sectionName }}
      sectionName: {{ . | quote }}
      {{- end }}
  hostnames:
    - {{ $route }}.{{ $external.domain }}
  rules:
    - backendRefs:
        - name: {{ $pod }}-external
          port: {{ $port }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
