# Prints what a repair would do, and writes nothing to any store.
- name: Plan
  hosts: tikv:pd:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  tasks:
    - name: Forget the last plan, unless stores have changed already
      run_once: true
      delegate_to: localhost
      vars: { ansible_become: false }
      ansible.builtin.shell: |
        umask 077 && mkdir -p {{ work | quote }} && cd {{ work | quote }} || exit
        ! ls ./*.result 2> /dev/null || { echo "apply.yml has begun: run it again, or undo.yml." \
          "If TiKV has run since, move $PWD away: it is of an old repair" >&2; exit 1; }
        rm -f plan.json {{ '' if keep_reports is defined else './*.report ./*.answers' }}
    - block:
        - import_tasks: tasks/begin.yml
        - import_tasks: tasks/run.yml
          when: keep_reports is undefined
          vars:
            get: report
            step: >-
              collect --quiet {{ '--pd' if is_pd else to_ts_flag }}
              {{ '--raft-lost' if ' --raft-lost' in run and not is_pd else '' }}
        - import_tasks: decide.yml
      always: [import_tasks: tasks/end.yml]
