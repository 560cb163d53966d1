# Prints what a repair would do, and writes nothing to any store.
- name: Collect
  hosts: tikv:pd:!lost
  gather_facts: false
  any_errors_fatal: true
  vars: { to_ts: "" }
  tasks:
    - name: Begin anew, unless stores have changed already
      run_once: true
      delegate_to: localhost
      become: false
      ansible.builtin.shell: |
        ! ls {{ work | quote }}/*.result 2> /dev/null || {
          echo 'apply.yml has begun: run it again, or undo.yml.' \
            'If TiKV has run since, move the directory work away: it is of an old repair' >&2; exit 1; }
        mkdir -p {{ work | quote }} && cd {{ work | quote }} && rm -f *.report *.answers plan.json
    - name: Make a directory for the tool and its small files
      ansible.builtin.file: { path: "{{ remote }}", state: directory, mode: "0755" }
    - name: Copy the tool
      ansible.builtin.copy: { src: "{{ tool }}", dest: "{{ remote }}/tikv-repair", mode: "0755" }
    - name: Write a report
      ansible.builtin.command: >-
        {{ run }} collect --quiet -o {{ remote }}/report
        {{ '--pd' if 'pd' in group_names else '--to-ts=' ~ to_ts if to_ts else '' }} {{ data_dir }}
    - name: Fetch the report
      ansible.builtin.fetch:
        { src: "{{ remote }}/report", dest: "{{ work }}/{{ inventory_hostname }}.report", flat: true }

- name: Plan
  hosts: localhost
  gather_facts: false
  become: false
  tasks:
    - name: Decide for all stores
      ansible.builtin.import_tasks: decide.yml

# Answers can lead to more questions.
- ansible.builtin.import_playbook: answer.yml
  vars: { round: 1 }
- ansible.builtin.import_playbook: answer.yml
  vars: { round: 2 }
- ansible.builtin.import_playbook: answer.yml
  vars: { round: 3 }
- ansible.builtin.import_playbook: answer.yml
  vars: { round: 4 }

- name: Result
  hosts: localhost
  gather_facts: false
  become: false
  tasks:
    - name: Show the plan
      ansible.builtin.debug: { var: decided.stdout_lines }
