- name: Copy the plan
  ansible.builtin.copy:
    src: "{{ work }}/{{ repair_source | default('plan.json') }}"
    dest: "{{ repair_plan }}"
    mode: "0600"
  diff: false # it can hold rows
  when: "'pd' not in group_names"
