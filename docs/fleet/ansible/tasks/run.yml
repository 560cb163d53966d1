# Runs one step of tikv-repair on each host. The file put goes there, and the file get comes back.
- name: Copy a file
  when: put | default('') != ''
  ansible.builtin.copy: { src: "{{ work }}/{{ put }}", dest: "{{ repair_files }}/{{ put }}", mode: "0600" }
  diff: false # it can hold rows
- name: Run the step # only collect has --raft-lost
  ansible.builtin.command: >-
    {{ run | replace(' --raft-lost', '') }} {{ step }} {{ data_dir | quote }}
    {{ '-o ' ~ repair_files | quote ~ '/out' if get | default('') else '' }}
  register: ran
  failed_when: false # first the files of the other hosts
- name: Fetch its file
  when: get | default('') != '' and ran.rc == 0
  ansible.builtin.fetch:
    { src: "{{ repair_files }}/out", dest: "{{ work }}/{{ inventory_hostname }}.{{ get }}", flat: true }
- name: Stop if the step has failed
  when: ran.rc != 0
  ansible.builtin.fail: { msg: "{{ ran.stdout_lines + ran.stderr_lines }}" }
