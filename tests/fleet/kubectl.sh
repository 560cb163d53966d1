#!/usr/bin/env bash
# The real kubectl, and what a kubelet and operator 2 would add to its calls. A claim's volume is
# the list of directories in the file claims/NAME, each with its place below the mount point.
set -euo pipefail
umask 022
t=$(dirname "${KUBECONFIG:?}") k=("${KUBE_BIN:?}/kubectl" "${@:1:2}") # with --namespace NAME

case "${*:3}" in
  exec*) # runs the command with the claims of the Job's pod, in a mount namespace
    [[ $* =~ job/([^ ]+)\ -c\ repair\ -- ]]
    pod=$t/pods/$2-${BASH_REMATCH[1]}
    [[ -e $pod ]] || { echo "no pod of ${BASH_REMATCH[1]}" >&2; exit 1; }
    while [[ $1 != -- ]]; do shift; done
    exec unshare --mount sh -ec "mount -t tmpfs none /var/lib; $(< "$pod")"' exec "$@"' "$@"
    ;;
  wait*status.ready*) # lets the pods of the Jobs become ready
    for job in "${@:6}"; do
      until pod=$("${k[@]}" get pod -l "job-name=${job#job/}" -o json | jq -e '.items[0]'); do
        sleep 0.3
      done
      jq -r '.spec as $s | $s.containers[0].volumeMounts[] as $m | $s.volumes[]
        | select(.name == $m.name).persistentVolumeClaim // empty
        | "\(.claimName) \($m.mountPath)"' <<< "$pod" |
        while read -r claim path; do
          [[ -e $t/claims/$claim ]] || continue
          read -r dir below < "$t/claims/$claim"
          echo "mkdir -p $path/$below; mount --bind $dir $path/$below;"
        done > "$t/pods/$2-${job#job/}"
      "${k[@]}" patch pod "$(jq -r .metadata.name <<< "$pod")" --subresource status \
        -p '{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}'
    done
    ;;
  delete*job/*) for job in "${@:5}"; do rm -f "$t/pods/$2-${job#job/}"; done ;;
  patch*'"suspendCompute":true'*) "${k[@]}" delete pod -l pingcap.com/cluster=basic --wait=false ;;
esac
exec "$KUBE_BIN/kubectl" "$@"
