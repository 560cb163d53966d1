# Repairs all stores as plan.yml has shown. If it stops half-way, run it again, or undo.yml.
- name: Apply
  hosts: tikv:pd:!lost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_tasks: step.yml
      vars: { step: apply }
