# Brings the program to each host. No store is touched before all hosts have answered.
- name: Name the hosts that --limit leaves out
  run_once: true
  when: ansible_limit is defined
  vars: { all: "{{ query('inventory_hostnames', 'tikv:pd:!lost') }}" }
  ansible.builtin.debug:
    msg: >-
      warning: this run leaves out
      {{ all | difference(query('inventory_hostnames', ansible_limit)) | sort | join(', ') }}
- name: Make a private directory for the program and its small files
  ansible.builtin.shell: |
    umask 077 && mkdir -p {{ repair_files | quote }} && [ -O {{ remote | quote }} ] && [ -O {{ repair_files | quote }} ] ||
      { echo "set remote to a directory that belongs to $(id -un)" >&2; exit 1; }
- name: Copy the program
  ansible.builtin.copy: { src: "{{ tool }}", dest: "{{ remote }}/tikv-repair", mode: "0700" }
