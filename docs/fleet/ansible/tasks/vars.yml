# What the playbooks derive from the inventory.
repair_files: "{{ remote }}/{{ inventory_hostname }}.files" # one machine can have several entries
repair_plan: "{{ repair_files }}/plan.json"
repair_dir: "{{ data_dir | quote }}"
repair_run: "{{ run | replace(' --raft-lost', '') }}" # only collect has that flag
