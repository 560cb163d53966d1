# Restores all stores and PD as they were before apply.yml. Run it before you start TiKV on any.
- &undo
  name: Undo. All stores take each step before the next one
  hosts: tikv:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  tasks:
    - block:
        - import_tasks: tasks/begin.yml
        - include_tasks: tasks/run.yml
          loop: "{{ [''] if is_pd else ['check', 'fence', 'restore', ''] }}"
          vars:
            put: "{{ 'plan.json' if is_pd or item == 'check' else '' }}"
            step: undo --quiet {{ planned }} --until={{ item }}
        - name: Forget the result
          delegate_to: localhost
          vars: { ansible_become: false }
          ansible.builtin.file: { path: "{{ work }}/{{ inventory_hostname }}.result", state: absent }
      always: [import_tasks: tasks/end.yml]

- <<: *undo
  name: Put region-meta back. If that fails, PD makes a new one
  hosts: pd:!lost
  ignore_errors: true
