# The shipped playbooks and inventory. All entries are on one host, and share the directory remote.
# The connection is not ssh, and the stand-in for sudo wants a password.
. tests/fleet/lib.sh || exit
program sudo << 'END'
#!/usr/bin/env bash
while [[ $1 != -u ]]; do
  [[ $1 != -p ]] || { printf %s "$2" >&2 && read -r password; }
  shift
done
[[ $password == secret ]] && exec "${@:3}"
END
program ssh <<< $'#!/bin/sh\nexit 255'
echo secret > "$t/password"
cat > "$t/here.yml" << END
all:
  vars:
    { tool: $TOOL, work: $WORK, remote: $t/remote, run: "{{ remote }}/tikv-repair --raft-lost",
      ansible_connection: local, ansible_python_interpreter: $ANSIBLE_BIN/python,
      ansible_remote_tmp: $t/tmp }
  hosts:
    tikv-1: { data_dir: $d/store0 }
    tikv-2: { data_dir: $d/store1, ansible_connection: "{{ second | default('local') }}" }
    tikv-3: { address: "127.0.0.1:24030" }
    tikv-4: { address: "127.0.0.1:24040" }
    tikv-5: { address: "127.0.0.1:24050" }
    pd-1: { data_dir: $d/pd }
END
export ANSIBLE_PIPELINING=1 ANSIBLE_HOME=$t/ansible PYTHONWARNINGS=ignore
export ANSIBLE_BECOME_ALLOW_SAME_USER=1
unset PYTHONUNBUFFERED # Python would read each module from its pipe byte by byte
export COMPILED_MODULES=$t/python PYTHONPATH=$t/python
install -D -t "$t/python" tests/fleet/sitecustomize.py
inventory=(-i "$FLEET/ansible/inventory.yml" -i "$t/here.yml")
play() {
  "$ANSIBLE_BIN/ansible-playbook" "${inventory[@]}" --become-password-file "$t/password" \
    "$FLEET/ansible/$1" "${@:2}"
}
gone() { [[ ! -e $t/remote ]] || fail "files stay on the host: $(find "$t/remote")"; }

fixture multi5-lost3
printf '\377%.0s' {1..64} | # one store is damaged, too
  dd of="$d/store1/db/000004.log" bs=1 seek=1540000 conv=notrunc status=none
remember

title 'two stores on one host get a plan, with all questions answered'
ends 0 play plan.yml -e plan_flags=--force=wal-damage
says 'wal-damage'
! grep -q 'questions":' "$WORK/plan.json" || fail 'questions are left'
unchanged store0 store1 pd
gone

title 'a silent host stops apply before it begins'
ends 4 play apply.yml -e second=ssh
says 'tikv-2.*UNREACHABLE'
unchanged store0 store1 pd
gone

title 'apply fences all stores before it changes one'
program refusing << END
#!/bin/sh
case "\$*" in *--until=fence*) exec $t/remote/tikv-repair "\$@" ;; esac
exit 1
END
ends 2 play apply.yml -e "run=$t/bin/refusing"
fenced store0 store1
ends 0 play undo.yml
unchanged store0 store1 pd
for store in store0 store1; do ends 0 "$TOOL" discard --yes "$d/$store"; done

title '--limit changes one store, which stays fenced'
ends 2 play apply.yml --limit tikv-1
says 'leaves out pd-1, tikv-2'
fenced store0
unchanged store1 pd
gone

title 'apply leaves no file of root'
ends 0 play apply.yml
says "resume .*$WORK/plan.json"
released store0 store1 pd
tidy
gone

title 'no new plan on changed stores'
ends 2 play answer.yml
says 'apply.yml has begun'

title 'undo fences all stores before it changes one, and keeps them fenced until all are done'
program failing << END
#!/bin/sh
case "\$*" in *--until=restore*store1*) exit 1 ;; esac
exec $t/remote/tikv-repair "\$@"
END
ends 2 play undo.yml -e "run=$t/bin/failing"
fenced store0 store1
diff -r --exclude=tikv-repair --exclude=LOCK --exclude=panic_mark_file "$t/before/store0" "$d/store0"

title 'undo takes back PD, too'
ends 0 play undo.yml
unchanged store0 store1 pd
gone

# left FIXTURE LINE… puts another cluster into the inventory.
left() {
  fixture "$1"
  remember
  sed '/^  hosts:/,$d' "$t/here.yml" > "$t/other.yml"
  printf '  %s\n' 'children:' "  pd: { hosts: { pd-1: { data_dir: $d/pd } } }" "${@:2}" >> "$t/other.yml"
  inventory=(-i "$t/other.yml")
}

title 'a rewind is previewed, and refused by plan'
left v857-restored3 "  tikv: { vars: { data_dir: '$d/{{ inventory_hostname }}' }," \
  '    hosts: { store0: , store1: , store2: } }'
ends 2 play plan.yml -e to_ts=471206527097896961
says most-rows-lost
says '433 commits with about 464 rows' # as reset counts them
[[ ! -e $WORK/plan.json ]] || fail 'a refused plan can be applied'
unchanged store0 store1 store2
gone

title 'release gets the hashes of all replicas of a rewind'
ends 0 play answer.yml -e to_ts=471206527097896961 -e plan_flags=--force=most-rows-lost
ends 0 play apply.yml
(($(grep -c region_hashes "$WORK/all.results") == 3)) || fail 'a result has no hashes'
lacks 'not compared'
released store0 store1 store2

title 'the undo files of all hosts give one deleted-rows file'
ends 2 play rows.yml --limit store0
says 'rows may be missing'
rm "$WORK"/deleted-rows-*.jsonl
ends 0 play rows.yml
ends 0 "$TOOL" deleted-rows -o "$t/rows.jsonl" "$d"/store?
[[ -s $t/rows.jsonl ]] && cmp "$t/rows.jsonl" "$WORK"/deleted-rows-*.jsonl || fail 'another file'
tidy
gone

title 'min-resolved-ts; only one store changes'
left multi3-dr-autosync "  tikv: { hosts: { store2: { data_dir: $d/store2 } } }" \
  '  lost: { hosts: { a: { address: 1 }, b: { address: 3 } } }'
ends 0 play plan.yml -e to_ts=min-resolved-ts -e plan_flags=--force=most-rows-lost
says 470610604671107073
ends 0 play apply.yml
says "resume .*$WORK/plan.json"
released store2
