# tiup/repair.sh, and with it steps.sh. The host h1 has stores and PD. A stand-in plays ssh.
. tests/fleet/lib.sh || exit
program rsh << EOF
#!/bin/sh
case \${1#*@} in h1 | h2) [ ! -e $t/\${1#*@}.down ] && exec sh ;; esac
echo "no route to \$1" >&2
exit 255
EOF
export TIUP_HOME=$t/tiup TIKV_REPAIR_RSH=$t/bin/rsh TIKV_REPAIR_REMOTE_PATH=$TOOL
export CLUSTER=prod STORES='h1 h2' PD=h1 LOST=
repair=$FLEET/tiup/repair.sh

# cluster FIXTURE HOST:DIR… writes tiup's files. The directories of the stores are relative.
cluster() {
  local port=20160 s
  fixture "$1"
  remember
  mkdir -p "$TIUP_HOME/storage/cluster/clusters/prod"
  {
    printf '%s\n' 'user: tidb' 'topology:' '  pd_servers:' "  - { host: h1, data_dir: $d/pd }" \
      "  - { host: gone, data_dir: $d/pd }" '  tikv_servers:' "  - { host: gone, data_dir: $d/gone }"
    for s in "${@:2}"; do
      echo "  - { host: ${s%:*}, port: $((port++)), deploy_dir: $d, data_dir: ${s#*:} }"
    done
  } > "$TIUP_HOME/storage/cluster/clusters/prod/meta.yaml"
}

cluster multi5-lost3 h1:store0 h2:store1

title 'a refused plan shows its preview, and cannot be applied'
ends 1 "$repair" plan
says '--failed-stores'
says '^Recover 2 of 5 stores'
ends 16 "$repair" apply

title 'names that match no node, and flags that a step cannot obey'
export LOST='1 5 9'
STORES='h1 h3' ends 16 "$repair" plan
PD=h2 ends 16 "$repair" plan
FLAGS=--dry-run ends 16 "$repair" plan

title 'without PD'
PD='' ends 0 "$repair" plan --alloc-id 100000

title 'names with a port; flags that only some commands have'
export STORES='h1:20160 h2' PD=h1:2379 FLAGS='--raft-lost --force empty-region --threads 1'
ends 0 "$repair" plan
unchanged store0 store1 pd

title 'each host must answer'
touch "$t/h2.down"
ends 8 "$repair" apply
says 'reach tidb@h2:'
unchanged store0 store1 pd
rm "$t/h2.down"

title 'apply leaves no file of root'
ends 0 "$repair" apply
released store0 store1 pd
tidy
ends 1 "$repair" plan
says 'apply has begun'

title 'undo changes no store while one is silent'
touch "$t/h2.down"
ends 8 "$repair" undo
rm "$t/h2.down"
released store0 store1
ends 0 "$repair" undo
unchanged store0 store1 pd
unset FLAGS

title 'min-resolved-ts; only one store changes'
cluster multi3-dr-autosync h2:store2
export STORES=h2 PD=h1 LOST='1 3'
TO_TS=min-resolved-ts ends 0 "$repair" plan --force=most-rows-lost
says 470610604671107073
ends 0 "$repair" apply
says "resume --tiup prod --pd-url .*/store2$"
released store2

title 'a rewind that loses most rows is refused by plan; two stores on one host'
cluster v857-restored3 h1:store0 h1:store1 h2:store2
export STORES='h1 h2' LOST='' TO_TS=471206527097896961
ends 1 "$repair" plan
says most-rows-lost
ends 16 "$repair" apply
ends 0 "$repair" plan --force=most-rows-lost
ends 0 "$repair" apply
lacks 'not compared'
released store0 store1 store2
