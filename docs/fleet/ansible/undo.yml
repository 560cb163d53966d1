# Restores all stores and PD as they were before apply.yml. Run it before you start TiKV on any.
- name: Undo
  hosts: tikv:pd:!lost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_tasks: step.yml
      vars: { step: undo }
