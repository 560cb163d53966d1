# Prints what a repair would do, and writes nothing to any store.
- name: Plan
  hosts: tikv:pd:!lost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_tasks: decide.yml
