# Lets the stores answer the questions of the plan, and plans again. plan.yml imports it.
- name: Answer the questions of the plan
  hosts: tikv:!lost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: End this round if the plan has no questions
      ansible.builtin.meta: end_play
      when: lookup('ansible.builtin.file', work ~ '/plan.json') is not search('questions.:')
    - name: Copy the plan
      ansible.builtin.copy: { src: "{{ work }}/plan.json", dest: "{{ remote }}/plan.json", mode: "0644" }
    - name: Answer
      ansible.builtin.command: >-
        {{ run }} collect --quiet --answer {{ remote }}/plan.json
        -o {{ remote }}/answers {{ data_dir }}
    - name: Fetch the answers
      ansible.builtin.fetch:
        { src: "{{ remote }}/answers", dest: "{{ work }}/{{ inventory_hostname }}.{{ round }}.answers", flat: true }

- name: Plan again, with the answers
  hosts: localhost
  gather_facts: false
  become: false
  tasks:
    - name: Decide for all stores
      ansible.builtin.import_tasks: decide.yml
