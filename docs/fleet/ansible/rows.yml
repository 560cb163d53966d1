# Saves the rows that a rewind has deleted, in the directory work. Run it after resume.
- name: Save the deleted rows
  hosts: tikv:!lost
  gather_facts: false
  any_errors_fatal: true
  vars_files: [tasks/vars.yml]
  tasks:
    - block:
        - import_tasks: tasks/begin.yml
        - name: Pack the undo files, without the old files of the store
          ansible.builtin.shell: >-
            umask 077 && cd {{ data_dir | quote }} && tar -cf {{ repair_files | quote }}/out
            --exclude=files db/CURRENT tikv-repair $(ls file.dict key.dict 2> /dev/null)
        - name: Fetch them
          ansible.builtin.fetch:
            { src: "{{ repair_files }}/out", dest: "{{ work }}/undo/{{ inventory_hostname }}.tar", flat: true }
        - name: Write the file
          run_once: true
          delegate_to: localhost
          vars: { ansible_become: false }
          ansible.builtin.shell: |
            umask 077 && cd {{ work | quote }} || exit
            trap 'rm -rf undo' EXIT
            for f in undo/*.tar; do mkdir -p "$f.d" && tar -xof "$f" -C "$f.d" || exit; done
            {{ tool | quote }} deleted-rows {{ rows_flags | default('') }} undo/*.d
          register: saved
        - name: Show the result
          run_once: true
          ansible.builtin.debug: { var: saved.stdout_lines }
      always: [import_tasks: tasks/end.yml]
