# Repairs all stores as plan.yml has shown. If it stops half-way, run it again, or undo.yml.
- name: Apply
  hosts: tikv:pd:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  vars: { repair_hosts: "tikv:pd:!lost" }
  tasks:
    - block:
        - ansible.builtin.import_tasks: tasks/begin.yml
        - ansible.builtin.import_tasks: tasks/put-plan.yml

        - when: "'pd' not in group_names"
          block:
            - name: Change the store. TiKV cannot start yet
              ansible.builtin.command: >-
                {{ repair_run }} apply --quiet --plan {{ repair_plan | quote }} --yes
                -o {{ repair_files | quote }}/result {{ repair_dir }}
              register: applied
              failed_when: false # first the results of the other stores
            - name: Fetch the result
              ansible.builtin.fetch:
                src: "{{ repair_files }}/result"
                dest: "{{ work }}/{{ inventory_hostname }}.result"
                flat: true
              when: applied.rc == 0
            - name: Stop if a store is not done
              ansible.builtin.fail: { msg: "{{ applied.stdout_lines + applied.stderr_lines }}" }
              when: applied.rc != 0
            - name: Verify
              ansible.builtin.command: >-
                {{ repair_run }} verify --quiet --plan {{ repair_plan | quote }} {{ repair_dir }}

        - when: "'pd' in group_names"
          block:
            - name: Make PD forget the old regions
              ansible.builtin.command: "{{ repair_run }} clean --quiet --yes --json {{ repair_dir }}"
              register: cleaned
            - name: Keep the id of that change, for undo.yml
              delegate_to: localhost
              vars:
                ansible_become: false
                id: "{{ (cleaned.stdout | from_json).directories[0].repair_id | default('') }}"
              ansible.builtin.copy:
                { content: "{{ id }}", dest: "{{ work }}/{{ inventory_hostname }}.cleaned", mode: "0600" }
              when: id | length > 0

        - name: Put all results into one file
          run_once: true
          delegate_to: localhost
          vars: { ansible_become: false }
          ansible.builtin.shell: >-
            umask 077 && cd {{ work | quote }} && chmod 600 ./*.result && cat ./*.result > all.results
        - when: "'pd' not in group_names"
          block:
            - name: Copy the results
              ansible.builtin.copy:
                { src: "{{ work }}/all.results", dest: "{{ repair_files }}/results", mode: "0600" }
            - name: Let TiKV start, if all stores are done and their replicas agree
              ansible.builtin.command: >-
                {{ repair_run }} release --plan {{ repair_plan | quote }} --yes
                {{ repair_dir }} {{ repair_files | quote }}/results
              register: released
        - name: Show the steps to a running cluster
          run_once: true
          vars:
            stores: "{{ ansible_play_hosts | map('extract', hostvars, 'released') | selectattr('cmd', 'defined') | list }}"
            one: "{{ (stores | selectattr('stdout', 'search', 'resume') | list + stores)[0] }}"
            text: "{{ one.stderr }}\n{{ one.stdout }}"
            there: "{{ one.cmd[one.cmd.index('--plan') + 1] }}"
          ansible.builtin.debug:
            msg: "{{ (text | replace(there, work ~ '/plan.json') | trim).splitlines() }}"
          when: stores | length > 0
      always:
        - ansible.builtin.import_tasks: tasks/end.yml
