# Plans again from the reports that plan.yml has fetched, and lets the stores answer all questions.
- name: Answer
  hosts: tikv:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  vars: { repair_hosts: "tikv:!lost" }
  tasks:
    - ansible.builtin.import_tasks: tasks/not-begun.yml
    - block:
        - ansible.builtin.import_tasks: tasks/begin.yml
        - ansible.builtin.import_tasks: tasks/rounds.yml
      always:
        - ansible.builtin.import_tasks: tasks/end.yml
