#!/usr/bin/env bash
# Plays docs/fleet on this machine: run.sh [ansible] [tiup] [kubernetes]. The directories of a
# fixture are the hosts. Ansible comes from PyPI; kube-apiserver, its controllers and etcd from
# conda-forge, or from the directory KUBE_BIN.
set -euo pipefail
cd "$(dirname "$0")/../.."
(($#)) || set -- ansible tiup kubernetes
cache=$PWD/.cache/fleet
export KUBE_BIN=${KUBE_BIN:-$cache/kubernetes/bin} ANSIBLE_BIN=$cache/ansible/bin
export TOOL=${TOOL:-$PWD/bin/tikv-repair} FLEET=${FLEET:-$PWD/docs/fleet} UNPACK=$cache/unpack
CGO_ENABLED=0 go build -trimpath -buildvcs=false -o "$UNPACK" ./tests/demo/unpack

install_tiup() { :; }
install_ansible() {
  [[ ! -e $ANSIBLE_BIN/ansible-playbook ]] || return 0
  python3 -m venv --clear "$cache/ansible"
  "$ANSIBLE_BIN/pip" install --quiet --disable-pip-version-check 'ansible-core==2.22.*'
}
install_kubernetes() {
  CGO_ENABLED=0 go test -c -trimpath -buildvcs=false -vet=off -o "$cache/kube.test" ./tests/fleet || return
  [[ ! -e $KUBE_BIN/kube-apiserver ]] || return 0
  micromamba create --yes --quiet --prefix "$cache/kubernetes" --override-channels -c conda-forge \
    kubernetes-server=1.34 kubernetes-client=1.34 etcd
}

# Each part has a network of its own, and its servers end with it.
alone=(unshare --net --pid --fork --kill-child --mount-proc)
((EUID == 0)) || alone+=(--map-root-user)

play() {
  [[ $1 == kubernetes ]] || { "${alone[@]}" bash "tests/fleet/$1.sh"; return; }
  local root=()
  ((EUID == 0)) || root=(sudo -n) # the pods run as another user
  cd tests/fleet
  "${root[@]}" "$cache/kube.test" -test.v -test.parallel 4 -test.run TestKubernetes \
    -kube-bin "$KUBE_BIN" -tool "$TOOL" -kills "${KILLS:-3}" -sample "${TIKV_REPAIR_SAMPLE:-0}"
}

declare -A running
for part; do
  if [[ $part == kubernetes && ! -e $KUBE_BIN/kube-apiserver ]] && ! command -v micromamba > /dev/null; then
    echo 'kubernetes: SKIPPED: install micromamba, or set KUBE_BIN'
    continue
  fi
  { "install_$part" && play "$part"; } &> "$cache/$part.log" < /dev/null &
  running[$part]=$!
done
status=0
for part in "${!running[@]}"; do
  if wait "${running[$part]}"; then
    echo "$part: $(grep -Ec '^=== .*\)$|--- PASS: .*/' "$cache/$part.log") cases passed; see .cache/fleet/$part.log"
  else
    tail -n 40 "$cache/$part.log"
    echo "$part: FAILED" && status=1
  fi
done
exit $status
