#!/usr/bin/env bash
# Collects the programs of a Kubernetes in FOLDER/bin, and custom resource definitions in
# FOLDER/kinds. Programs that are already there are kept, so you can try other versions.
# containerd, runc, the CNI plugins and nftables are Debian packages.
#
#     build.sh FOLDER
set -euo pipefail
PACKAGES=(kubernetes-server=1.34.3 etcd=3.4.16 coredns=1.8.4)
folder=$1
mkdir -p "$folder/bin" "$folder/kinds"
# Parts of the proof may run at the same time.
exec 9>"$folder/lock"
flock 9

for program in etcd coredns kubelet kube-{apiserver,controller-manager,scheduler,proxy}; do
  [[ ! -x $folder/bin/$program ]] || continue
  [[ -x $folder/conda/bin/$program ]] ||
    micromamba create --quiet --yes --prefix "$folder/conda" --channel conda-forge "${PACKAGES[@]}"
  ln -sf "../conda/bin/$program" "$folder/bin/"
done

# kinds MODULE FOLDER NAME...: definitions of which the chart creates objects, without their
# controllers. They are files of Go modules; nothing is compiled.
kinds() {
  for name in "${@:3}"; do
    [[ ! -f $folder/kinds/$name.yaml ]] || continue
    files=$(go mod download -json "$1" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')/$2
    install -m 644 "$files/$name.yaml" "$folder/kinds/"
  done
}
export GOMODCACHE="$folder/go" GOTOOLCHAIN=local
PATH="$PATH:/usr/local/go/bin"
kinds sigs.k8s.io/gateway-api@v1.5.1 config/crd/standard gateway.networking.k8s.io_{gateways,tlsroutes}
kinds github.com/cert-manager/cert-manager@v1.20.3 deploy/crds cert-manager.io_{certificates,issuers}
kinds github.com/prometheus-operator/prometheus-operator@v0.92.1 example/prometheus-operator-crd \
  monitoring.coreos.com_{podmonitors,prometheusrules}
