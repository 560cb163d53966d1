- name: Remove the program and its small files
  ansible.builtin.shell: |
    rm -rf {{ repair_files | quote }} && rm -f {{ remote | quote }}/tikv-repair || exit
    rmdir {{ remote | quote }} 2> /dev/null || true
