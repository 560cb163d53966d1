# The shipped playbooks and inventory. Both stores that are left are on one host, behind a stand-in
# for ssh; PD has a local connection.
. tests/fleet/lib.sh || exit
program ssh << EOF
#!/usr/bin/env bash
[[ " \$* " == *" -l admin -p 2222 -i /a key -o ConnectTimeout=12 10.0.1.1 env "* ]] || exit 255
[[ ! -e $t/down ]] || exit 255
while [[ \$1 != env ]]; do shift; done
exec sh -c "\$*"
EOF
mkdir -m 1777 "$t/remote"
cat > "$t/here.yml" << EOF
all:
  vars:
    { tool: $TOOL, work: $WORK, remote: $t/remote, run: "{{ remote }}/tikv-repair --raft-lost",
      ansible_become: true, ansible_user: admin, ansible_port: 2222,
      ansible_ssh_private_key_file: /a key, ansible_python_interpreter: $ANSIBLE_BIN/python }
  hosts:
    tikv-1: { data_dir: $d/store0 }
    tikv-2: { data_dir: $d/store1, ansible_host: 10.0.1.1 }
    tikv-3: { address: "127.0.0.1:24030" }
    tikv-4: { address: "127.0.0.1:24040" }
    tikv-5: { address: "127.0.0.1:24050" }
    pd-1: { data_dir: $d/pd, ansible_connection: local }
EOF
export ANSIBLE_PIPELINING=1 ANSIBLE_HOME=$t/ansible PYTHONWARNINGS=ignore
export TIKV_REPAIR_REMOTE_PATH=$TOOL # saves the time of the copies
play() {
  "$ANSIBLE_BIN/ansible-playbook" -i "$FLEET/ansible/inventory.yml" -i "$t/here.yml" \
    "$FLEET/ansible/$1" "${@:2}"
}

fixture multi5-lost3
printf '\377%.0s' {1..64} | # one store is damaged, too
  dd of="$d/store1/db/000004.log" bs=1 seek=1540000 conv=notrunc status=none
remember

title 'two stores on one host get a plan'
ends 0 play plan.yml -e plan_flags=--force=wal-damage
says 'wal-damage'
unchanged store0 store1 pd

title 'a part of the hosts, or a silent host, stops apply before it begins'
ends 2 play apply.yml --limit tikv-1
says 'Leave --limit out'
touch "$t/down"
ends 2 play apply.yml
says "reach tikv-1:$d/store0"
rm "$t/down"
unchanged store0 store1 pd

title 'apply leaves no file of root'
ends 0 play apply.yml
says 'resume --pd-url'
released store0 store1 pd
tidy

title 'no new plan on changed stores'
ends 2 play answer.yml
says 'apply has begun'

title 'undo takes back PD, too; the copies of the program are gone'
TIKV_REPAIR_REMOTE_PATH='' ends 0 play undo.yml
unchanged store0 store1 pd
rmdir "$t/remote"
