# Brings the program to each host. No store is touched before all hosts have answered.
- name: Name the hosts that --limit leaves out
  run_once: true
  vars:
    others: "{{ query('ansible.builtin.inventory_hostnames', repair_hosts) | difference(ansible_play_hosts_all) }}"
  ansible.builtin.debug: { msg: "warning: this run leaves out {{ others | sort | join(', ') }}" }
  when: others | length > 0
- name: Make a private directory for the program and its small files
  ansible.builtin.shell: |
    umask 077 && mkdir -p {{ repair_files | quote }} || exit
    for d in {{ remote | quote }} {{ repair_files | quote }}; do
      [ -O "$d" ] || { echo "$d belongs to another user: set remote to a new directory" >&2; exit 1; }
    done
- name: Copy the program
  ansible.builtin.copy: { src: "{{ tool }}", dest: "{{ remote }}/tikv-repair", mode: "0700" }
