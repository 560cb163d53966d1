# plan_flags are more flags of tikv-repair plan, such as --force=empty-region.
- name: Plan
  run_once: true
  delegate_to: localhost
  vars:
    ansible_become: false
    addresses: >-
      {{ groups.lost | default([]) | difference(groups.pd | default([]) | difference(groups.tikv))
      | sort | map('extract', hostvars, 'address') | join(',') }}
  ansible.builtin.shell: |
    umask 077; work={{ work | quote }}
    set -- "$work"/*.report
    for f in "$work"/*.answers; do [ ! -e "$f" ] || set -- "$@" "$f"; done
    chmod 600 "$@" && rm -f "$work/plan.json" "$work/questions.json" || exit
    {{ tool | quote }} plan --quiet "$@" -o "$work/plan.json" {{ plan_flags | default('') }} \
      {{ '--failed-stores=' ~ addresses | quote if addresses else '' }} \
      {{ '--to-ts=' ~ to_ts | string | quote if to_ts | default('') else '' }} 2>&1 || exit
    # apply.yml must not find a plan with open questions
    if grep -q 'questions": *\[' "$work/plan.json"; then mv "$work/plan.json" "$work/questions.json"; fi
  register: decided
  failed_when: false
- name: Show the plan, unless it still has questions
  run_once: true
  ansible.builtin.debug: { var: decided.stdout_lines }
  when: (work ~ '/questions.json') is not exists
- name: Stop if the plan is refused
  run_once: true
  ansible.builtin.fail: { msg: "plan has ended with status {{ decided.rc }}: see above" }
  when: decided.rc != 0
