# Repairs all stores as plan.yml has shown. If it stops half-way, run it again, or undo.yml.
- name: Apply
  hosts: tikv:pd:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  tasks:
    - block:
        - import_tasks: tasks/begin.yml
        - import_tasks: tasks/run.yml # all stores are fenced before the first one changes
          when: not is_pd
          vars: { put: plan.json, step: "apply --quiet {{ planned }} --until=fence" }
        - import_tasks: tasks/run.yml
          vars:
            put: "{{ 'plan.json' if is_pd else '' }}"
            get: "{{ '' if is_pd else 'result' }}"
            step: apply --quiet {{ planned }} {{ '--pd' if is_pd else '' }}
        - name: Put all results into one file
          run_once: true
          delegate_to: localhost
          vars: { ansible_become: false }
          ansible.builtin.shell: >-
            umask 077 && cd {{ work | quote }} && chmod 600 ./*.result && cat ./*.result > all.results
        - import_tasks: tasks/run.yml
          when: not is_pd
          vars: { put: all.results, step: "release {{ planned }} {{ repair_files | quote }}/all.results" }
        - name: Show the steps to a running cluster
          when: not is_pd and 'resume' in ran.stdout
          ansible.builtin.debug:
            msg: "{{ ran.stderr_lines + (ran.stdout | replace(repair_files, work)).splitlines() }}"
      always: [import_tasks: tasks/end.yml]
