# Plans, and lets the stores answer, until no question is left: not even an optional one.
- ansible.builtin.import_tasks: ../decide.yml
- name: Count the rounds
  ansible.builtin.set_fact:
    repair_round: "{{ query('ansible.builtin.fileglob', work ~ '/*.answers') | length }}"
    repair_asks: "{{ (work ~ '/questions.json') is exists }}"
    repair_depth: "{{ repair_depth | default(0) | int + 1 }}"
- when: repair_asks | bool
  block:
    - name: Stop if the questions do not end
      ansible.builtin.fail: { msg: "the plan still has questions after 20 rounds" }
      when: repair_depth | int > 20
    - ansible.builtin.import_tasks: put-plan.yml
      vars: { repair_source: questions.json }
    - name: Answer the questions of the plan
      ansible.builtin.command: >-
        {{ repair_run }} collect --quiet --answer {{ repair_plan | quote }}
        -o {{ repair_files | quote }}/answers {{ repair_dir }}
      when: "'pd' not in group_names"
    - name: Fetch the answers
      ansible.builtin.fetch:
        src: "{{ repair_files }}/answers"
        dest: "{{ work }}/{{ '%05d' % repair_round | int }}.{{ inventory_hostname }}.answers"
        flat: true
      when: "'pd' not in group_names"
- name: Plan again, with the answers
  ansible.builtin.include_tasks: "{{ playbook_dir }}/tasks/rounds.yml"
  when: repair_asks | bool
