# Restores all stores and PD as they were before apply.yml. Run it before you start TiKV on any.
- name: Undo
  hosts: tikv:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  vars: { repair_hosts: "tikv:!lost" }
  tasks:
    - block:
        - ansible.builtin.import_tasks: tasks/begin.yml
        - ansible.builtin.import_tasks: tasks/put-plan.yml
        - name: Put the old files back
          ansible.builtin.command: >-
            {{ repair_run }} undo --quiet --plan {{ repair_plan | quote }} --yes {{ repair_dir }}
        - name: Forget the result
          delegate_to: localhost
          vars: { ansible_become: false }
          ansible.builtin.file: { path: "{{ work }}/{{ inventory_hostname }}.result", state: absent }
      always:
        - ansible.builtin.import_tasks: tasks/end.yml

- name: Undo in PD
  hosts: pd:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  vars: { repair_hosts: "pd:!lost" }
  tasks:
    - vars: { id_file: "{{ work }}/{{ inventory_hostname }}.cleaned" }
      when: id_file is exists
      block:
        - ansible.builtin.import_tasks: tasks/begin.yml
        - name: Put region-meta back. If that fails, PD makes a new one
          ansible.builtin.command: >-
            {{ repair_run }} undo --quiet --yes {{ repair_dir }}
            --plan-id {{ lookup('ansible.builtin.file', id_file) | quote }}
          ignore_errors: true
      always:
        - ansible.builtin.import_tasks: tasks/end.yml
