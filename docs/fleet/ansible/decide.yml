# Plans, and lets the stores answer, until no question is left: not even an optional one.
- name: Plan
  run_once: true
  delegate_to: localhost
  vars:
    ansible_become: false
    lost: >-
      {{ groups.lost | default([]) | difference(groups.pd | default([]) | difference(groups.tikv))
      | sort | map('extract', hostvars, 'address') | join(',') }}
  ansible.builtin.shell: |
    umask 077; work={{ work | quote }}; set -- "$work"/*.report
    for f in "$work"/*.answers; do [ ! -e "$f" ] || set -- "$@" "$f"; done
    chmod 600 "$@" && rm -f "$work/questions.json" || exit
    [ $# -lt {{ 25 * groups.all | length }} ] || { echo "the questions do not end"; exit 1; }
    {{ tool | quote }} plan --quiet "$@" -o "$work/plan.json" {{ plan_flags | default('') }} \
      {{ '--failed-stores=' ~ lost | quote if lost else '' }} {{ to_ts_flag }} 2>&1 || exit
    # apply.yml must not find a plan with open questions
    ! grep -q 'questions": *\[' "$work/plan.json" || mv "$work/plan.json" "$work/questions.json"
  register: decided
  failed_when: false
- name: Show the plan
  run_once: true
  when: (work ~ '/questions.json') is not exists
  ansible.builtin.debug: { var: decided.stdout_lines }
- name: Stop if the plan is refused
  when: decided.rc != 0
  ansible.builtin.fail: { msg: "plan has ended with status {{ decided.rc }}: see above" }
- import_tasks: tasks/run.yml
  when: not is_pd and (work ~ '/questions.json') is exists
  vars:
    put: questions.json
    get: "{{ now(utc=true, fmt='%Y%m%dT%H%M%S.%f') }}.answers"
    step: collect --quiet --answer {{ repair_files | quote }}/questions.json
- include_tasks: "{{ playbook_dir }}/decide.yml"
  when: (work ~ '/questions.json') is exists
