{{/*
Checks that the schema cannot express, mostly about several values. Each message names the value, the problem and the
solution.
*/}}
{{- define "proglog.guards" -}}
{{- include "proglog.guardReplicas" . -}}
{{- include "proglog.guardNames" . -}}
{{- include "proglog.guardPorts" . -}}
{{- include "proglog.guardSecrets" . -}}
{{- include "proglog.guardTokens" . -}}
{{- include "proglog.guardArchive" . -}}
{{- include "proglog.guardExternal" . -}}
{{- include "proglog.guardKafkaExternal" . -}}
{{- include "proglog.guardVolumes" . -}}
{{- include "proglog.guardRack" . -}}
{{- include "proglog.clusterGuards" . -}}
{{- end -}}

{{- define "proglog.guardRack" -}}
{{- $version := .Capabilities.KubeVersion.Version -}}
{{- if and .Values.rackFromZone (semverCompare "<1.35.0-0" $version) -}}
{{- fail (printf "rackFromZone needs the pod topology labels of Kubernetes 1.35, and this is %s: upgrade Kubernetes, or remove rackFromZone" $version) -}}
{{- end -}}
{{- end -}}

{{- define "proglog.guardReplicas" -}}
{{- $replicas := int .Values.replicas -}}
{{- if eq 0 (mod $replicas 2) -}}
{{- fail (printf "replicas: %d is even, and tolerates no more failures than %d: set it to %d or %d" $replicas (sub $replicas 1) (sub $replicas 1) (add $replicas 1)) -}}
{{- end -}}
{{- $expect := int .Values.cluster.bootstrapExpect -}}
{{- if gt $expect $replicas -}}
{{- fail (printf "cluster.bootstrapExpect: %d servers are expected, but replicas is only %d: lower it, or remove it" $expect $replicas) -}}
{{- end -}}
{{- if and (gt $expect 0) (eq 0 (mod $expect 2)) -}}
{{- fail (printf "cluster.bootstrapExpect: %d is even: set it to the number of replicas with which the cluster was created" $expect) -}}
{{- end -}}
{{/* Otherwise enough new servers could form a second cluster while the existing ones are down. */}}
{{- if and (gt $expect 0) (le (mul 2 $expect) $replicas) -}}
{{- fail (printf "cluster.bootstrapExpect: %d of %d servers could create a second cluster while the others are down: set it to more than half of replicas, or remove it (then all pods restart once, one by one)" $expect $replicas) -}}
{{- end -}}
{{- $needed := add (int .Values.preStopSleepSeconds) 30 -}}
{{- if le (int .Values.terminationGracePeriodSeconds) $needed -}}
{{- fail (printf "terminationGracePeriodSeconds: %d s are too short for a shutdown: set more than %d (preStopSleepSeconds plus 30)" (int .Values.terminationGracePeriodSeconds) $needed) -}}
{{- end -}}
{{- if not (dig "limits" "memory" "" .Values.resources) -}}
{{- fail "resources.limits.memory is missing, so heapPercent would be a share of the machine's memory: set a limit, such as 1Gi" -}}
{{- end -}}
{{- end -}}

{{- define "proglog.guardNames" -}}
{{- $name := include "proglog.fullname" . -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]*$" $name) -}}
{{- fail (printf "the name %s is not valid for a Service, which needs letters, digits and hyphens, and a letter first: use another release name, or set fullnameOverride" $name) -}}
{{- end -}}
{{- if gt (len $name) 40 -}}
{{- fail (printf "the name %s has %d characters, and labels of Kubernetes allow 40 here: use a shorter release name, or set fullnameOverride" $name (len $name)) -}}
{{- end -}}
{{- if not .Values.image.repository -}}
{{- fail (printf "image.repository: no image is published: build one with docker build -f deploy/Dockerfile -t REGISTRY/proglog:%s . and push it, then add --set image.repository=REGISTRY/proglog" (default .Chart.AppVersion .Values.image.tag)) -}}
{{- end -}}
{{- if eq .Values.image.tag "latest" -}}
{{- fail "image.tag: with latest, a restart could change the version: set a version, or remove it to use the chart's" -}}
{{- end -}}
{{- end -}}

{{- define "proglog.guardPorts" -}}
{{- $ports := .Values.ports -}}
{{- range $one, $port := $ports -}}
{{- range $other, $same := $ports -}}
{{- if and (lt $one $other) (gt (int $port) 0) (eq (int $port) (int $same)) -}}
{{- fail (printf "ports.%s and ports.%s are both %d: set different ports" $one $other (int $port)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "proglog.guardSecrets" -}}
{{- if not .Values.gossip.existingSecret -}}
{{- fail "gossip.existingSecret is missing: gossip needs a key. Create one with head -c 32 /dev/urandom | base64 | kubectl create secret generic proglog-gossip --from-file=gossip-key=/dev/stdin, and set gossip.existingSecret=proglog-gossip" -}}
{{- end -}}
{{- $tls := .Values.tls -}}
{{- if and (has $tls.mode (list "csi" "certificates")) (not $tls.issuer.name) -}}
{{- fail (printf "tls.issuer.name is missing: tls.mode %s needs an issuer of cert-manager. Set it, or use tls.mode secret (files made with proglog certs) or disabled" $tls.mode) -}}
{{- end -}}
{{- if and (eq $tls.mode "secret") (not $tls.existingSecret) -}}
{{- fail "tls.existingSecret is missing: tls.mode secret needs a Secret with ca.crt, and <pod>.crt and <pod>.key for each pod. The chart's README shows how to create it" -}}
{{- end -}}
{{- if and $tls.existingSecret (ne $tls.mode "secret") -}}
{{- fail (printf "tls.existingSecret is set, but tls.mode %s does not use it: set tls.mode to secret, or remove tls.existingSecret" $tls.mode) -}}
{{- end -}}
{{- if and $tls.shared (not (has $tls.mode (list "certificates" "secret"))) -}}
{{- fail (printf "tls.shared: true works only with tls.mode certificates and secret, and the mode is %s: remove it" $tls.mode) -}}
{{- end -}}
{{- if and (eq $tls.mode "disabled") (not $tls.insecure) -}}
{{- fail "tls.mode: with disabled, every client that reaches the port can read and write everything: set tls.insecure=true to accept this, or use csi, certificates or secret" -}}
{{- end -}}
{{- if and (ne $tls.mode "disabled") $tls.insecure -}}
{{- fail (printf "tls.insecure: true contradicts tls.mode %s: remove it, or set tls.mode to disabled" $tls.mode) -}}
{{- end -}}
{{- if and (eq $tls.mode "disabled") (include "proglog.hasPolicy" .) -}}
{{- fail "acl: without TLS, clients have no identity, and the access list would reject all of them: use another tls.mode, or remove the access list" -}}
{{- end -}}
{{- $basicAuth := get (.Values.config | default dict) "basic-auth" -}}
{{- if and $basicAuth (not (include "proglog.kafkaUsers" .)) -}}
{{- fail "config.basic-auth is set, but there are no users: set kafka.existingSecret" -}}
{{- end -}}
{{- if and $basicAuth (eq .Values.tls.mode "disabled") -}}
{{- fail "config.basic-auth: without TLS, passwords would be sent in plaintext: use another tls.mode" -}}
{{- end -}}
{{- if and (include "proglog.kafkaUsers" .) (eq 0 (int .Values.ports.kafka)) (eq $tls.mode "disabled") -}}
{{- fail "kafka.existingSecret is set, but there is no port for Kafka clients, and the other ports accept passwords only over TLS: set ports.kafka=9092, or use another tls.mode" -}}
{{- end -}}
{{- if and .Values.monitoring.podMonitor.existingSecret (eq $tls.mode "disabled") -}}
{{- fail "monitoring.podMonitor.existingSecret is a client certificate, but tls.mode is disabled: remove it" -}}
{{- end -}}
{{- if and .Values.acl.model (not (include "proglog.hasPolicy" .)) -}}
{{- fail "acl.model is set, but there is no access list, so every client could do everything: set acl.policy or acl.existingConfigMap, or remove the model" -}}
{{- end -}}
{{- if and .Values.acl.policy .Values.acl.existingConfigMap -}}
{{- fail "acl: policy and existingConfigMap are both set: remove one of them" -}}
{{- end -}}
{{- end -}}

{{- define "proglog.guardTokens" -}}
{{- $config := .Values.config | default dict -}}
{{- $issuer := get $config "jwt-issuer" -}}
{{- $keysFile := get $config "jwt-keys-file" -}}
{{- $discovery := pick $config "jwt-ca-file" "jwt-discovery-token-file" | keys | sortAlpha -}}
{{- $proxy := get $config "jwt-proxy" -}}
{{- if not $issuer -}}
{{- range keys $config | sortAlpha -}}
{{- if hasPrefix "jwt-" . -}}
{{- fail (printf "config.%s has no effect without config.jwt-issuer: set both" .) -}}
{{- end -}}
{{- end -}}
{{- if .Values.kubernetesDiscovery -}}
{{- fail "kubernetesDiscovery needs config.jwt-issuer: set it to the issuer that kubectl get --raw /.well-known/openid-configuration prints" -}}
{{- end -}}
{{- else if not (get $config "jwt-audience") -}}
{{- fail "config.jwt-audience is missing: set it to the audience of the clients' tokens, such as proglog" -}}
{{- else if not (include "proglog.hasPolicy" .) -}}
{{- fail "config.jwt-issuer needs an ACL, because any pod can request a token for any audience: set acl.policy or acl.existingConfigMap" -}}
{{- else if not (or $keysFile (regexMatch "^(https://|http://(localhost|127(\\.[0-9]+){3}|\\[::1\\])([:/]|$))" $issuer)) -}}
{{- fail (printf "config.jwt-issuer: %s is not an https URL, which discovery needs: correct it, or set config.jwt-keys-file" $issuer) -}}
{{- else if and .Values.kubernetesDiscovery (or $keysFile $discovery) -}}
{{- fail (printf "kubernetesDiscovery and config.%s are both set: remove one of them" (first $discovery | default "jwt-keys-file")) -}}
{{- else if and $keysFile $discovery -}}
{{- fail (printf "config.%s is for discovery, which config.jwt-keys-file replaces: remove one of them" (first $discovery)) -}}
{{- else if and (or .Values.kubernetesDiscovery (has "jwt-discovery-token-file" $discovery)) (hasPrefix "http:" $issuer) -}}
{{- fail (printf "config.jwt-issuer: the discovery token is sent only over HTTPS, but the issuer is %s: use an https URL" $issuer) -}}
{{- else if and $keysFile $proxy -}}
{{- fail "config.jwt-proxy is for discovery, which config.jwt-keys-file replaces: remove one of them" -}}
{{- else if contains "@" $proxy -}}
{{- fail "config.jwt-proxy has credentials, which a ConfigMap would show: set PROGLOG_JWT_PROXY from a Secret with extraEnv instead" -}}
{{- else if and $proxy (not (regexMatch "^https?://[^/?#]+/?$" $proxy)) -}}
{{- fail "config.jwt-proxy is not an http or https URL without a path: use one such as http://proxy:3128" -}}
{{- else if regexMatch "^(node:|CN=)" (get $config "jwt-principal-prefix") -}}
{{- fail "config.jwt-principal-prefix cannot begin with node: or CN=, which identify servers and certificates: use another prefix" -}}
{{- end -}}
{{- end -}}

{{- define "proglog.guardArchive" -}}
{{- $archive := default dict .Values.archive -}}
{{- $hasRole := eq (default "env" $archive.credentials) "aws" -}}
{{- if not $archive.location -}}
{{- if or $hasRole $archive.existingSecret $archive.endpoint $archive.region $archive.interval $archive.retention $archive.localBytes -}}
{{- fail "archive.location is missing, so the other values of archive have no effect: set it to s3://bucket/prefix, or remove them" -}}
{{- end -}}
{{- else if and $hasRole $archive.existingSecret -}}
{{- fail "archive.existingSecret is set, and its keys would replace the role of archive.credentials aws: remove one of them" -}}
{{- else if not (or $hasRole $archive.existingSecret) -}}
{{- fail "archive.existingSecret is missing: set it to a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or set archive.credentials=aws to use a role" -}}
{{- end -}}
{{- with $archive.localBytes -}}
{{- $size := $.Values.persistence.size -}}
{{- if ge (include "proglog.bytes" . | float64) (include "proglog.bytes" $size | float64) -}}
{{- fail (printf "archive.localBytes: %s is not less than persistence.size %s, so the disk would be full before any record is left to the archive: set it to about half of the volume" . $size) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "proglog.guardExternal" -}}
{{- $external := .Values.externalAccess -}}
{{- $mode := $external.mode -}}
{{- if and (has $mode (list "loadBalancer" "tlsRoute")) (not $external.domain) -}}
{{- fail (printf "externalAccess.domain is missing: with mode %s, clients connect to <pod>.<domain>. Set the domain" $mode) -}}
{{- end -}}
{{- if and $external.domain (not (has $mode (list "loadBalancer" "tlsRoute" "metacontroller"))) -}}
{{- fail (printf "externalAccess.domain is set, but mode %s does not use it: set externalAccess.mode to loadBalancer or tlsRoute, or remove the domain" $mode) -}}
{{- end -}}
{{- if and $external.nodePort.host (ne $mode "nodePort") -}}
{{- fail (printf "externalAccess.nodePort.host is set, but externalAccess.mode is %s: set the mode to nodePort, or remove the host" $mode) -}}
{{- end -}}
{{- if and $external.tlsRoute.gateway.name (ne $mode "tlsRoute") -}}
{{- fail (printf "externalAccess.tlsRoute.gateway is set, but externalAccess.mode is %s: set the mode to tlsRoute, or remove the gateway" $mode) -}}
{{- end -}}
{{- if eq $mode "tlsRoute" -}}
{{- if eq .Values.tls.mode "disabled" -}}
{{- fail "externalAccess.mode: tlsRoute selects a server by its TLS name, but tls.mode is disabled: use another tls.mode, or mode nodePort or loadBalancer" -}}
{{- end -}}
{{- if not $external.tlsRoute.gateway.name -}}
{{- fail "externalAccess.tlsRoute.gateway.name is missing: set the Gateway whose TLS listener (mode Passthrough) the routes use" -}}
{{- end -}}
{{- end -}}
{{- if eq $mode "nodePort" -}}
{{- if not $external.nodePort.host -}}
{{- fail "externalAccess.nodePort.host is missing: set the address that clients use, a machine of the cluster or a name for all of them" -}}
{{- end -}}
{{- if ne 0 (mod (int $external.nodePort.basePort) 10) -}}
{{- fail (printf "externalAccess.nodePort.basePort: %d does not end in 0, and the pod's number becomes the last digit: set a port such as 30840" (int $external.nodePort.basePort)) -}}
{{- end -}}
{{- if not (semverCompare ">=1.28.0-0" .Capabilities.KubeVersion.Version) -}}
{{- fail (printf "externalAccess.mode: nodePort needs the label apps.kubernetes.io/pod-index of Kubernetes 1.28, and this is %s: use loadBalancer or tlsRoute" .Capabilities.KubeVersion.Version) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "proglog.guardKafkaExternal" -}}
{{- $external := .Values.externalAccess -}}
{{- with $port := int .Values.ports.kafkaExternal -}}
{{- if not $.Values.ports.kafka -}}
{{- fail "ports.kafkaExternal is set, but it needs the port for Kafka clients inside too: set ports.kafka=9092" -}}
{{- end -}}
{{- if not (include "proglog.externalAddress" $) -}}
{{- fail "ports.kafkaExternal is set, but the servers have no external addresses: set externalAccess.mode, with its domain or host" -}}
{{- end -}}
{{- if and (eq $external.mode "loadBalancer") (eq $port (int $external.loadBalancer.port)) -}}
{{- fail (printf "ports.kafkaExternal and externalAccess.loadBalancer.port are both %d: set different ports" $port) -}}
{{- end -}}
{{- $base := include "proglog.kafkaBasePort" $ | int -}}
{{- if and (eq $external.mode "nodePort") (or (mod $base 10) (eq $base (int $external.nodePort.basePort))) -}}
{{- fail (printf "externalAccess.nodePort.kafkaBasePort: %d must end in 0 and differ from basePort, because the pod's number becomes the last digit: set another port" $base) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Kubernetes may accept a StatefulSet with these mistakes, and fail only when it replaces a pod. */}}
{{- define "proglog.guardVolumes" -}}
{{- $names := list "data" -}}
{{- $pod := (include "proglog.pod" . | fromYaml).spec -}}
{{- range $pod.volumes -}}
{{- if has .name $names -}}
{{- fail (printf "extraVolumes: the pods already have a volume %s: use another name" .name) -}}
{{- end -}}
{{- $names = append $names .name -}}
{{- end -}}
{{- $paths := list -}}
{{- range (first $pod.containers).volumeMounts -}}
{{- if not (has .name $names) -}}
{{- fail (printf "extraVolumeMounts: there is no volume %s: add it to extraVolumes" .name) -}}
{{- end -}}
{{- if has .mountPath $paths -}}
{{- fail (printf "extraVolumeMounts: the pods already have a volume at %s: use another mountPath" .mountPath) -}}
{{- end -}}
{{- $paths = append $paths .mountPath -}}
{{- end -}}
{{- end -}}
