# Prints what a repair would do, and writes nothing to any store.
- name: Plan
  hosts: tikv:pd:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  vars: { repair_hosts: "tikv:pd:!lost" }
  tasks:
    - ansible.builtin.import_tasks: tasks/not-begun.yml
    - block:
        - ansible.builtin.import_tasks: tasks/begin.yml
        - name: Write a report
          vars:
            store_flags: >-
              {{ '--raft-lost' if ' --raft-lost' in run else '' }}
              {{ '--to-ts=' ~ to_ts | string | quote if to_ts | default('') else '' }}
          ansible.builtin.command: >-
            {{ repair_run }} collect --quiet -o {{ repair_files | quote }}/report
            {{ '--pd' if 'pd' in group_names else store_flags }} {{ repair_dir }}
        - name: Forget the last plan
          run_once: true
          delegate_to: localhost
          vars: { ansible_become: false }
          ansible.builtin.shell: >-
            umask 077 && mkdir -p {{ work | quote }} && cd {{ work | quote }} &&
            rm -f -- *.report *.answers *.cleaned plan.json
        - name: Fetch the report
          ansible.builtin.fetch:
            src: "{{ repair_files }}/report"
            dest: "{{ work }}/{{ inventory_hostname }}.report"
            flat: true
        - ansible.builtin.import_tasks: tasks/rounds.yml
      always:
        - ansible.builtin.import_tasks: tasks/end.yml
